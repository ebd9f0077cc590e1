"""Clients that use TTLs, counters, fast batches, schedules and republishing get the behaviour that they ask for."""

from sim import SCENARIOS, Plan, Setup, run
from sim.histories.records import Observed, VectorPlayed
from sim.plans.actions import AddStream, Publish, Send, describe_action

SECOND = 1_000_000_000
TARGET = {"Nats-Schedule-Target": "timed.done.at"}
CLIENTS = (
    Send(0, "s1", 10, 20, "BRIEF", 1, text="x", headers={"Nats-TTL": "1s"}, config={"allow_msg_ttl": True}),
    Send(0, "s2", 10, 20, "SUMS", 1, 1, headers={"Nats-Incr": "+2"}, config={"allow_msg_counter": True}),
    Send(0, "s3", 12, 20, "FAST", 1, text="x", config={"allow_batched": True}, fast=True),
    Send(
        0, "s4", 1, 20, "TIMED", 1, text="x", headers=TARGET | {"Nats-Schedule": "@at 2026-01-01T00:00:04Z"},
        config={"allow_msg_schedules": True},
    ),
    Send(0, "s5", 3, 20, "AGAIN", 1, text="x", config={"republish": {"src": "again.>", "dest": "again-again.>"}}),
)  # fmt: skip


def test_ttl_counter_batch_and_schedule_publishes_take_effect() -> None:
    """A standalone server ends with the contents that the message headers asked for."""
    done = run(SCENARIOS["fuzz"], 1, Plan(5_000, 12_000, (), CLIENTS, Setup(servers=1)))
    held = {record.stream: [value for _, value in record.messages] for record in done.history.of(Observed)}
    said = {record.client: record.said for record in done.history.of(VectorPlayed)}

    assert [verdict.findings for verdict in done.result.verdicts if not verdict.ok] == []
    assert held["BRIEF"] == []
    assert held["SUMS"][-1] == '{"val":"20"}'
    assert held["FAST"] == ["x"] * 12
    assert held["TIMED"] == ["x"]
    assert len(set(said.values())) == len(CLIENTS)


def test_sender_description_names_its_config_and_headers() -> None:
    """The description of a sender gives its stream's configuration and its headers."""
    assert describe_action(CLIENTS[1]) == (
        "s2 sends 10 messages to its own stream SUMS (allow_msg_counter True) with the headers Nats-Incr"
    )


def test_mirror_on_a_standalone_server_passes_the_checkers() -> None:
    """A mirror's messages on a standalone server count as copies, and not as messages that no client published."""
    clients = AddStream(0, "S", 1), AddStream(0, "TWIN", 1, mirror="S"), Publish(0, "p1", 5, 20, stream="S")
    done = run(SCENARIOS["fuzz"], 1, Plan(5_000, 12_000, (), clients, Setup(servers=1)))
    held = {record.stream: [seq for seq, _ in record.messages] for record in done.history.of(Observed)}

    assert [verdict.findings for verdict in done.result.verdicts if not verdict.ok] == []
    assert held == {"S": [1, 2, 3, 4, 5], "TWIN": [1, 2, 3, 4, 5]}
