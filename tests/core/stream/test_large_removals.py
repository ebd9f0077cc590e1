"""A server that removes many messages serves its clients in between, and always shows them a consistent state."""

import json
from itertools import pairwise
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import TurnLimits
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received

_MANY: Final = 12_000
_SUBJECTS: Final = 10
_FEW: Final = 2 * TurnLimits().work


def _filled(storage: str, **config: object) -> tuple[VirtualServer, VirtualClient]:
    server = VirtualServer(BrokerOptions(), disk=MemoryDisk())
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": storage, **config})
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    for start in range(0, _MANY, 1000):
        client.send(b"".join([wire.pub(b"s.%d" % (each % _SUBJECTS), b"x") for each in range(start, start + 1000)]))
        server.advance(MILLISECOND)
    return server, client


def _state(client: VirtualClient) -> dict[str, int]:
    state = ask(client, "STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert isinstance(state, dict)
    assert sum(state.get("subjects", {}).values()) == state["messages"]
    assert ask(client, "CONSUMER.INFO.S.C")["num_pending"] == state["messages"]
    return state


@pytest.mark.req("STR-PRG-001")
@pytest.mark.parametrize("storage", ["memory", "file"])
@pytest.mark.parametrize(
    ("request_body", "count", "has_steps"),
    [
        ({"filter": "s.3", "seq": 5001}, 500, False),
        ({"filter": "s.3"}, _MANY // _SUBJECTS, None),
        ({"filter": "*.*"}, _MANY, True),
        ({"seq": 9001}, 9000, True),
        ({"keep": 100}, _MANY - 100, True),
        ({"filter": "*.*", "keep": 3}, _MANY - 3, True),
        ({"filter": "*.*", "keep": 2000}, _MANY - 2000, True),
        ({"filter": "*.*", "keep": _MANY}, 0, False),
    ],
)
@pytest.mark.long
def test_large_purge_is_incremental_with_consistent_counts(
    storage: str, request_body: object, count: int, *, has_steps: bool | None
) -> None:
    """The counts are correct between steps, and the response comes at the end. A small purge takes one step."""
    server, client = _filled(storage)
    seen, answer = _watch(server, client, "PURGE", request_body)
    assert answer["purged"] == count
    assert has_steps in (None, len(seen) > 1)  # None stands for about one turn's budget.
    assert seen == sorted(seen, reverse=True)
    assert _state(client)["messages"] == _MANY - count


def _watch(
    server: VirtualServer, client: VirtualClient, what: str, body: object
) -> tuple[list[int], dict[str, object]]:
    """Return the stored message count in each turn until a request is answered, and the response."""
    request = wire.pub(f"$JS.API.STREAM.{what}.S".encode(), json.dumps(body).encode(), b"later")
    server.finishes_work = False
    client.send(wire.sub(b"later", b"2") + request)
    seen: list[int] = []
    while not (answers := received(client)):
        seen.append(_count_between_steps(server))
        assert server.run_next_turn()
    server.finishes_work = True
    return seen, json.loads(answers[0].payload)


def _count_between_steps(server: VirtualServer) -> int:
    """Return the number of stored messages, which no client can ask the stream for until the last step."""
    assert server.broker.jetstream is not None
    replica = server.broker.jetstream.streams["$G"].hosts["S"].replica
    store = replica.stream.store
    if server.broker.jetstream.streams["$G"].hosts["S"].pause.is_on:  # No client can read the middle of an entry.
        return len(store)
    assert sum(chain.count for chain in store.subjects.values.values()) == len(store)
    assert all(each.num_pending == len(store) for each in replica.consumers.values() if not each.filters)
    return len(store)


@pytest.mark.req("STR-PRG-001")
def test_restart_during_a_purge_finishes_it() -> None:
    """No client sees half of the purge, and the messages outside it remain."""
    server, client = _filled("file")
    server.finishes_work = False
    client.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"seq":9001}', b"later"))
    assert _MANY - 9000 < _count_between_steps(server) < _MANY
    server.restart()
    server.finishes_work = True
    state = _state(connect(server))
    assert (state["messages"], state["first_seq"], state["last_seq"]) == (_MANY - 9000, 9001, _MANY)


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_publishes_behind_a_purge_of_a_full_stream_evict_nothing(storage: str) -> None:
    """The purge makes room first, so the oldest messages, which are on another subject, stay."""
    client = connect(VirtualServer(BrokerOptions(), disk=MemoryDisk()))
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": storage, "max_msgs": 5010})
    client.send(wire.pub(b"s.old", b"") * 10 + wire.pub(b"s.many", b"") * 5000)
    client.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"filter":"s.many"}', b"x") + wire.pub(b"s.many", b"") * 2000)

    state = ask(client, "STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert isinstance(state, dict)
    assert state["subjects"] == {"s.old": 10, "s.many": 2000}


@pytest.mark.req("STR-LIM-015")
def test_requests_that_wait_for_a_removal_keep_their_order() -> None:
    """A second purge takes the message before it, and leaves the one behind it."""
    _, client = _filled("memory")
    first, second = (
        wire.pub(b"$JS.API.STREAM.PURGE.S", each, b"x") for each in (b'{"keep":5000}', b'{"filter":"*.*"}')
    )
    client.send(first + wire.pub(b"s.1", b"") + second + wire.pub(b"s.2", b""))

    assert _state(client).items() >= {"messages": 1, "first_seq": _MANY + 2}.items()


@pytest.mark.req("STR-LIM-001", "STR-UPD-007")
@pytest.mark.parametrize("limit", [{"max_msgs": 1000}, {"max_bytes": 40_000}])
@pytest.mark.long
def test_lowered_max_msgs_or_max_bytes_is_enforced_incrementally(limit: dict[str, int]) -> None:
    """The update is answered once the limits hold."""
    server, client = _filled("memory")
    config = {"name": "S", "subjects": ["s.*"], "storage": "memory", **limit}
    seen, _ = _watch(server, client, "UPDATE", config)
    assert len(seen) > 1
    state = _state(client)
    assert state["messages"] <= limit.get("max_msgs", _MANY)
    assert state["bytes"] <= limit.get("max_bytes", 1 << 30)
    assert state["messages"] > 900
    assert state["last_seq"] == _MANY


@pytest.mark.req("STR-LIM-003", "STR-UPD-007")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_lowered_per_subject_limit_is_enforced_incrementally(storage: str) -> None:
    """The newest messages of each subject stay, and each turn removes only a few of the others."""
    server, client = _filled(storage)
    config = {"name": "S", "subjects": ["s.*"], "storage": storage, "max_msgs_per_subject": 100}
    seen, _ = _watch(server, client, "UPDATE", config)
    assert len(seen) > _MANY // 2048
    assert max(before - after for before, after in pairwise([*seen, _state(client)["messages"]])) <= _FEW
    assert _state(client)["first_seq"] == _MANY - 100 * _SUBJECTS + 1
    state = ask(client, "STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert isinstance(state, dict)
    assert set(state["subjects"].values()) == {100}


@pytest.mark.req("STR-RET-005")
@pytest.mark.parametrize("is_last", [False, True])
def test_deleting_an_interest_consumer_releases_messages_incrementally(*, is_last: bool) -> None:
    """Another consumer loses no unacknowledged message, and no client waits for the whole removal."""
    server, client = _filled("memory", retention="interest")
    if not is_last:
        other = {"durable_name": "D", "ack_policy": "all", "deliver_policy": "new", "filter_subject": "s.3"}
        ask(client, "CONSUMER.CREATE.S.D", {"stream_name": "S", "config": other})
        client.send(wire.pub(b"s.3", b"x") + wire.pub(b"s.4", b"x"))
    other_client, server.finishes_work = connect(server), False
    client.send(wire.sub(b"later", b"2") + wire.pub(b"$JS.API.CONSUMER.DELETE.S.C", b"", b"later"))
    seen: list[object] = []
    while not (answers := [each for each in received(client) if each.subject == b"later"]):
        seen.append(_count_between_steps(server))
        assert ask(other_client, "STREAM.NAMES")["streams"] == ["S"]
        server.run_next_turn()
    assert json.loads(answers[0].payload)["success"]
    assert (len(seen) > _MANY // _FEW) != is_last
    state = ask(client, "STREAM.INFO.S", {})["state"]
    assert isinstance(state, dict)
    assert (state["messages"], state["first_seq"]) == ((0, _MANY + 1) if is_last else (1, _MANY + 1))


@pytest.mark.req("STR-RET-005", "STR-UPD-007")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_switch_to_interest_retention_removes_messages_incrementally(storage: str) -> None:
    """Messages that no consumer needs are removed before the response. Those that match no consumer's filter stay."""
    server, client = _filled(storage)
    ask(client, "CONSUMER.DELETE.S.C")
    filters: dict[str, dict[str, object]] = {"C": {"filter_subject": "s.3"}, "D": {"filter_subjects": ["s.4", "s.5"]}}
    for name, config in filters.items():
        whole = {"durable_name": name, "ack_policy": "explicit", "deliver_policy": "new", **config}
        ask(client, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": whole})
    client.send(wire.pub(b"s.3", b"x") + wire.pub(b"s.6", b"x"))
    body = json.dumps({"name": "S", "subjects": ["s.*"], "storage": storage, "retention": "interest"})
    server.finishes_work = False
    client.send(wire.sub(b"later", b"2") + wire.pub(b"$JS.API.STREAM.UPDATE.S", body.encode(), b"later"))
    seen: list[int] = []
    while not (answers := received(client)):
        seen.append(_count_between_steps(server))
        assert server.run_next_turn()
    assert json.loads(answers[0].payload)["config"]["retention"] == "interest"
    assert max(before - after for before, after in pairwise([*seen, _messages(client)])) <= _FEW
    assert _messages(client) == _MANY * (_SUBJECTS - 3) // _SUBJECTS + 2


def _messages(client: VirtualClient) -> int:
    state = ask(client, "STREAM.INFO.S", {})["state"]
    assert isinstance(state, dict)
    return int(state["messages"])


@pytest.mark.req("STR-LIM-010", "STR-UPD-007")
def test_lowered_max_age_is_enforced_incrementally() -> None:
    """Older messages are removed in steps before the update is answered."""
    server, client = _filled("memory")
    server.advance(SECOND)
    client.send(wire.pub(b"s.0", b"young"))
    config = {"name": "S", "subjects": ["s.*"], "storage": "memory", "max_age": SECOND, "duplicate_window": SECOND}
    seen, _ = _watch(server, client, "UPDATE", config)
    assert max(before - after for before, after in pairwise([*seen, _state(client)["messages"]])) <= _FEW
    assert _state(client)["messages"] == 1


@pytest.mark.req("STR-LIM-010")
def test_many_expired_messages_are_removed_incrementally() -> None:
    """If many messages expire at once, each turn removes some, and a request waits until all are gone."""
    server, client = _filled("memory", max_age=SECOND)
    server.advance(SECOND + (249 - _MANY // 1000) * MILLISECOND)  # expiry is checked every 250 ms
    server.now, server.finishes_work = server.now + MILLISECOND, False
    assert server.run_next_turn()
    assert 0 < _count_between_steps(server) < _MANY
    client.send(wire.sub(b"later", b"2") + wire.pub(b"$JS.API.STREAM.INFO.S", b"", b"later"))
    assert not received(client)
    server.advance(100)
    assert [json.loads(each.payload)["state"]["messages"] for each in received(client)] == [0]
    assert _state(client)["messages"] == 0


@pytest.mark.req("STR-PRG-001")
@pytest.mark.parametrize("storage", ["memory", "file"])
def test_purge_up_to_a_sequence_removes_at_most_one_budget_per_turn(storage: str) -> None:
    """No turn removes more messages of a purge up to a sequence than its budget allows."""
    server, client = _filled(storage)
    seen, _ = _watch(server, client, "PURGE", {"seq": 3001})
    assert max(before - after for before, after in pairwise([_MANY, *seen])) <= TurnLimits().work
    assert _state(client)["first_seq"] == 3001


@pytest.mark.req("STR-UPD-007")
@pytest.mark.parametrize(
    ("options", "has_steps"),
    [(BrokerOptions(turn=TurnLimits(work=1 << 20)), False), (BrokerOptions(), True)],
)
def test_steps_enforce_limits_in_the_same_order_as_one_entry(options: BrokerOptions, *, has_steps: bool) -> None:
    """``max_msgs`` removes the old subject entirely.  The per-subject limit, applied first, would have kept some."""
    server = VirtualServer(options)
    client = connect(server)
    config = {"name": "S", "subjects": ["s.*"], "storage": "memory"}
    ask(client, "STREAM.CREATE.S", config)
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    many = _FEW + 100
    client.send(wire.pub(b"s.old", b"") * many + wire.pub(b"s.new", b"") * many)

    seen, _ = _watch(server, client, "UPDATE", {**config, "max_msgs": many, "max_msgs_per_subject": 10})

    assert (len(seen) > 1) == has_steps
    state = ask(client, "STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert isinstance(state, dict)
    assert state["subjects"] == {"s.new": 10}
