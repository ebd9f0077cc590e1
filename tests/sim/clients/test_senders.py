"""Clients whose messages ask for more than to be stored: each gets what it asks for."""

from __future__ import annotations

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


def test_messages_go_by_themselves_are_counted_and_come_by_a_schedule() -> None:
    """A lone server has in the end what the headers of its messages asked for."""
    done = run(SCENARIOS["fuzz"], 1, Plan(5_000, 12_000, (), CLIENTS, Setup(servers=1)))
    held = {record.stream: [value for _, value in record.messages] for record in done.history.of(Observed)}
    said = {record.client: record.said for record in done.history.of(VectorPlayed)}

    assert [verdict.findings for verdict in done.result.verdicts if not verdict.ok] == []
    assert held["BRIEF"] == []
    assert held["SUMS"][-1] == '{"val":"20"}'
    assert held["FAST"] == ["x"] * 12
    assert held["TIMED"] == ["x"]
    assert len(set(said.values())) == len(CLIENTS)


def test_senders_are_told_in_words() -> None:
    """A plan says what such a client has and what it asks for."""
    assert describe_action(CLIENTS[1]) == (
        "s2 sends 10 messages to its own stream SUMS (allow_msg_counter True) with the headers Nats-Incr"
    )


def test_a_lone_server_copies_streams() -> None:
    """What a mirror holds on a lone server is a copy, and not published by no client."""
    clients = AddStream(0, "S", 1), AddStream(0, "TWIN", 1, mirror="S"), Publish(0, "p1", 5, 20, stream="S")
    done = run(SCENARIOS["fuzz"], 1, Plan(5_000, 12_000, (), clients, Setup(servers=1)))
    held = {record.stream: [seq for seq, _ in record.messages] for record in done.history.of(Observed)}

    assert [verdict.findings for verdict in done.result.verdicts if not verdict.ok] == []
    assert held == {"S": [1, 2, 3, 4, 5], "TWIN": [1, 2, 3, 4, 5]}
