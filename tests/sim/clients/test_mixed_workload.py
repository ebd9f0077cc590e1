"""Realistic clients: every kind of acknowledgement, and every request of an administrator."""

from collections import Counter
from functools import cache

from sim import SCENARIOS, Plan, Setup, run
from sim.faults import Bridge, ClockDrift, Kill, Reconfigure, Reshape, RollingRestart
from sim.histories.records import (
    AckConfirmed,
    Acked,
    Action,
    Completed,
    ConsumerInfoSeen,
    Delivered,
    Failed,
    Heard,
    Invoked,
    Listed,
    Observed,
    Outcome,
    Placed,
    Requested,
    StreamInfoSeen,
)
from sim.plans.actions import (
    AddConsumer,
    AddStream,
    Delete,
    DeleteMessages,
    Ids,
    Inspect,
    KeyValue,
    PauseConsumer,
    Publish,
    Pull,
    Purge,
    RemovePeer,
    Scale,
    Update,
    Work,
    describe_action,
)
from sim.scenarios.scenario import Run

PUSHED: dict[str, object] = {"deliver_subject": "out", "deliver_group": "all"}
CLIENTS = (
    AddStream(0),
    AddConsumer(0, config={"ack_wait": 2_000_000_000}),
    AddConsumer(0, consumer="pushed", config=PUSHED),
    Publish(0, "p1", 40, 100),
    Work(0, "c1", work_ms=30, progress_ms=10, nak_one_in=3, nak_delay_ms=500, term_one_in=4, forget_one_in=5),
    Work(0, "c2", consumer="pushed", is_deaf=True),
    Inspect(0, "i1", 500),
    DeleteMessages(12_000, 2, 2),
    DeleteMessages(12_000, 1_000),
    PauseConsumer(12_500, 1_000),
    Update(13_000, {"max_msgs": 30}),
    Purge(18_000, keep=10),
)


@cache
def day() -> Run:
    """One run without faults."""
    return run(SCENARIOS["mixed_workload"], 1, Plan(15_000, 45_000, clients=CLIENTS))


def test_workload_uses_ack_nak_term_and_progress() -> None:
    """Messages are acked, nakked, terminated and marked as in progress, and ignored messages are redelivered."""
    history = day().history

    assert day().result.verdicts
    assert [verdict for verdict in day().result.verdicts if not verdict.ok] == []
    assert {acked.kind for acked in history.of(Acked)} == {"ack", "nak", "term", "progress"}
    assert {heard.kind for heard in history.of(Heard)} == {"nak", "progress"}
    assert any(delivered.delivery > 1 for delivered in history.of(Delivered))
    assert {settled.consumer for settled in history.of(AckConfirmed)} == {"ORDERS/worker", "ORDERS/pushed"}


def test_admin_deletes_end_in_success_or_refusal() -> None:
    """Each request of an administrator succeeds or is refused, and is not repeated."""
    history = day().history
    ended = {record.operation: record.outcome for record in history.of(Completed)}
    orders = {record.seq: ended[record.operation] for record in history.of(Requested) if record.action is Action.DELETE}

    assert orders == {2: Outcome.OK, 3: Outcome.OK, 1_000: Outcome.FAIL}


def test_stream_and_consumer_info_are_recorded_in_the_history() -> None:
    """The final info shows the messages that the purge left, the new limit, and no pending messages."""
    stream = list(day().history.of(StreamInfoSeen))[-1]
    consumers = {reported.consumer: reported for reported in day().history.of(ConsumerInfoSeen)}

    assert stream.messages == 10
    assert stream.terms is not None
    assert stream.terms.max_msgs == 30
    assert {reported.pending for reported in consumers.values()} == {0}


def test_each_action_has_a_readable_description() -> None:
    """A plan describes the actions of administrators and clients in sentences."""
    reported = [describe_action(action) for action in CLIENTS[5:]]

    assert describe_action(CLIENTS[4]).endswith(
        "naks one in 3 with a delay of 0.5 s, terminates one in 4, ignores the first delivery of one in 5"
    )
    assert reported == [
        "c2 processes messages from ORDERS/pushed",
        "i1 requests stream and consumer info for ORDERS every 0.5 s",
        "2 messages of ORDERS are deleted, starting at sequence 2",
        "1 message of ORDERS is deleted, starting at sequence 1000",
        "ORDERS/worker is paused for 1 s",
        "ORDERS is updated (max_msgs 30)",
        "ORDERS is purged, keeping the last 10 messages",
    ]


def test_removed_peer_drops_the_stream_and_full_servers_delay_acks() -> None:
    """A removed peer no longer has the stream. While storage is full, publishers retry until there is space."""
    small = Reconfigure(12_500, 20_000, ("n1", "n2", "n3", "n4"), 4_000)
    publish = Publish(0, "p1", 60, 300, padding=200)
    plan = Plan(34_000, 64_000, (small,), (AddStream(0), publish, RemovePeer(12_000, "n1")), Setup(servers=4))
    done = run(SCENARIOS["maintenance"], 1, plan)
    (placed,) = done.history.of(Placed)
    waits = [record.attempts for record in done.history.of(Completed) if record.client == "p1"]

    assert [verdict for verdict in done.result.verdicts if not verdict.ok] == []
    assert "n1" not in placed.servers
    assert max(waits) > 5


def test_kv_workload_passes_the_purge_and_last_value_checks() -> None:
    """Keys are put, updated, deleted and purged. Purged values must be gone, and reads must be recent."""
    bucket = AddStream(0, "KEYS", config={"allow_rollup_hdrs": True, "max_msgs_per_subject": 5})
    users = KeyValue(0, "k1", 25, 100, stream="KEYS"), KeyValue(0, "k2", 25, 100, stream="KEYS")
    done = run(SCENARIOS["maintenance"], 1, Plan(12_000, 42_000, clients=(bucket, *users)))
    checked = {verdict.property_id: verdict for verdict in done.result.verdicts}

    assert [verdict for verdict in checked.values() if not verdict.ok] == []
    assert sum(record.rolls_up for record in done.history.of(Invoked)) == 10
    assert checked["P11"].examined > 5
    assert checked["P15"].examined > 30


def test_purges_deletes_and_stream_recreation_take_effect() -> None:
    """A purge stops at its sequence, a deleted consumer is on no server, and a recreated stream starts at 1."""
    clients = (
        AddStream(0),
        AddStream(0, "OTHER"),
        AddConsumer(0),
        Publish(0, "p1", 20, 10),
        Publish(14_000, "p2", 3, 10, stream="OTHER"),
        Purge(13_000, seq=11),
        Purge(13_500, subject="orders.none", seq=15),
        Delete(13_000, consumer="worker"),
        Publish(0, "p3", 5, 10, stream="OTHER"),
        Delete(13_000, "OTHER"),
        AddStream(13_500, "OTHER"),
    )
    done = run(SCENARIOS["mixed_workload"], 1, Plan(15_000, 40_000, clients=clients))
    held = {record.stream: [seq for seq, _ in record.messages] for record in done.history.of(Observed)}
    (deletions,) = [verdict for verdict in done.result.verdicts if verdict.property_id == "M6"]

    assert [verdict for verdict in done.result.verdicts if not verdict.ok] == []
    assert held == {"ORDERS": [*range(11, 21)], "OTHER": [1, 2, 3]}
    assert deletions.examined > 0
    assert {name for record in done.history.of(Listed) for name in record.names} == {"ORDERS", "OTHER"}
    assert [describe_action(action) for action in clients[5:8]] == [
        "ORDERS is purged before sequence 11",
        "orders.none in ORDERS is purged before sequence 15",
        "ORDERS/worker is deleted",
    ]


def test_resent_message_is_a_duplicate_only_within_the_window() -> None:
    """A message that is published again is a duplicate within the duplicate window, and is new after it."""
    window: dict[str, object] = {"duplicate_window": 1_000_000_000}
    streams = AddStream(0, config=window), AddStream(0, "OTHER", config=window)
    late = Publish(0, "p1", 4, 10, again_one_in=2, again_after_ms=900)
    later = Publish(0, "p2", 4, 10, again_one_in=2, again_after_ms=1_200, stream="OTHER")
    plan = Plan(15_000, 40_000, clients=(*streams, late, later))
    history = run(SCENARIOS["mixed_workload"], 1, plan).history

    reported = {client: [r.duplicate for r in history.of(Completed) if r.client == client] for client in ("p1", "p2")}

    assert reported == {"p1": [False, False, True, False, False, True], "p2": [False] * 6}


def test_ignored_message_is_delivered_max_deliver_times() -> None:
    """A message that the client ignores is delivered as often as ``max_deliver`` allows."""
    limits: dict[str, object] = {"ack_wait": 200_000_000, "max_deliver": 3}
    clients = AddStream(0), AddConsumer(0, config=limits), Publish(0, "p1", 6, 10), Work(0, "c1", ignore_one_in=3)
    done = run(SCENARIOS["mixed_workload"], 1, Plan(15_000, 40_000, clients=clients))
    times = Counter(delivered.seq for delivered in done.history.of(Delivered))

    assert [verdict for verdict in done.result.verdicts if not verdict.ok] == []
    assert times == {1: 1, 2: 1, 3: 3, 4: 1, 5: 1, 6: 3}


def test_retried_create_completes_although_the_stream_was_updated() -> None:
    """An administrator whose unanswered first attempt created the stream does not wait for ever for a response."""
    faults = (
        ClockDrift(1_248, 51, "n2", 239_686),
        RollingRestart(3_667, 548, ("n1", "n2", "n3"), 62, power=True),
        Reshape(3_311, 63, ("n3",)),
        Reshape(4_397, 535, ("n1", "n3")),
        Kill(2_032, 215),
        Kill(1_229, 51),
        Bridge(1_205, 1_081, "n2"),
    )
    clients = (
        AddStream(1_200, "S1", config={"retention": "interest", "allow_atomic": True}),
        Publish(0, "p1", 400, 5, Ids.NONE, stream="S1"),
        Pull(0, "q1", 1, stream="S1", consumer="d"),
        Work(0, "p2", 3, stream="S1", consumer="pushed"),
        Scale(4_823, 3, "S1"),
        Purge(3_183, "S1", keep=10),
    )
    setup = Setup(quicker=8, routes_end=True, snapshot_entries=1_000)
    done = run(SCENARIOS["fuzz"], 17, Plan(5_200, 13_200, faults, clients, setup))

    assert not list(done.history.of(Failed))
