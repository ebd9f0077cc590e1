"""Everything that makes a server work on a stream: API requests, publishes, pulls, acks and timers.

Each operation requires its own success, so that a refusal cannot pass for cheap work.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import headers
from tests.growth.states import ACK_WAIT, DUPLICATE_WINDOW, FILTER_SHARE, FILTERED, GROUP, State, header, list_keys

Action = Callable[[State], object]


@dataclass(frozen=True)
class Operation:
    """``prepare`` runs unmeasured before ``act``. If ``is_small``, the total work must not depend on the state."""

    act: Action
    prepare: Action = lambda _state: None
    is_small: bool = False
    needs_cluster: bool = False
    needs_limits: bool = False
    needs_direction: str = ""


def _request(endpoint: str, body: object = None) -> Action:
    return lambda state: state.require(endpoint, body)


def _update(**changes: object) -> Action:
    return lambda state: state.require("STREAM.UPDATE.S", state.config | changes)


def _create_consumer(name: str = "NEW", **config: object) -> Action:
    return lambda state: state.add_consumer(name, **config)


def _wait(duration: Nanos) -> Action:
    return lambda state: (state.net.heal(), state.net.run(duration))


def _chain(*actions: Action) -> Action:
    return lambda state: [action(state) for action in actions]


def _publish(subject: str, block: bytes = b"", payload: bytes = b"x") -> Action:
    def act(state: State) -> None:
        ack = json.loads(state.await_answer(state.client.ask(subject, payload, block)).payload)
        assert "error" not in ack, ack

    return act


def _publish_expecting_wildcard(state: State) -> None:
    expected = b"Nats-Expected-Last-Subject-Sequence"
    block = b"NATS/1.0\r\n%b: 0\r\n%b-Subject: s.*.*\r\n\r\n" % (expected, expected)
    assert b"wrong last sequence" in state.await_answer(state.client.ask("s.many.0", b"x", block)).payload


def _publish_rollup_among_others(state: State) -> None:
    plain, rollup = b"PUB s.many.0 1\r\nx\r\n", header("Nats-Rollup", "all")
    state.client.send(plain + b"HPUB s.many.0 %d %d\r\n%b\r\n" % (len(rollup), len(rollup), rollup) + plain)
    _publish("s.many.0")(state)


def _publish_atomic_batch(state: State) -> None:
    first = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Rollup", b"sub")]
    state.await_answer(state.client.ask("s.many.0", b"x", headers.build(b"", first)))
    commit = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"2"), (b"Nats-Batch-Commit", b"1")]
    _publish("s.new.x", headers.build(b"", commit))(state)


def _commit_batch_expecting_wildcard(state: State) -> None:
    expected = b"Nats-Expected-Last-Subject-Sequence"
    pairs = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    block = headers.build(b"", [*pairs, (expected, b"0"), (expected + b"-Subject", b"s.*.*")])
    assert b"wrong last sequence" in state.await_answer(state.client.ask("s.many.0", b"x", block)).payload


def _publish_fast_batch(state: State) -> None:
    state.client.messages = []
    state.client.sub("fast.>")
    state.client.pub("s.many.0", b"x", "fast.b.10.ok.1.0.$FI")
    state.client.pub("s.many.0", b"x", "fast.b.10.ok.2.2.$FI")
    state.run_until(lambda: any(b'"count":2' in each.payload for each in state.client.messages))


def _get_directly(**request: object) -> Action:
    def act(state: State) -> None:
        state.client.messages = []
        state.client.pub("$JS.API.DIRECT.GET.S", json.dumps(request).encode(), "inbox")
        is_batch = "batch" in request or "multi_last" in request
        state.run_until(lambda: any(not (is_batch and each.payload) for each in state.client.messages[-1:]))

    return act


def _pull_everything(**request: object) -> Action:
    return lambda state: state.pull("NEW", state.count, **request)


def _push_everything(state: State) -> None:
    state.client.messages, count = [], state.count
    state.add_consumer("PUSH", deliver_subject="inbox", ack_policy="none", ack_wait=0, max_ack_pending=0)
    state.run_until(lambda: len(state.client.messages) >= count)


def _acknowledge(consumer: str, payload: bytes) -> Action:
    def act(state: State) -> None:
        state.await_answer(state.client.ask(state.pull(consumer, 1)[0].reply.decode(), payload))

    return act


def _pull_redeliveries(state: State) -> None:
    state.pull("EACH", max(len(state.host.replica.consumers["EACH"].pending), 1))


def _pull_from_all(state: State) -> None:
    """Leave a waiting pull request on each consumer that has no message."""
    for name, consumer in list(state.host.replica.consumers.items()):
        if not consumer.num_pending:
            state.client.pub(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", b"1", "inbox")
            state.net.run(MILLISECOND // 4)


def _ack_all_but_oldest(*payloads: bytes) -> Action:
    """Respond to the pending deliveries of ``EACH``, while the ack wait of the oldest one keeps running."""

    def prepare(state: State) -> None:
        state.pull("EACH", 1)
        oldest, *others = (
            f"$JS.ACK.S.EACH.1.{seq}.{seq}.0.0" for seq in state.host.replica.consumers["EACH"].pending.seqs()
        )
        for payload in payloads:
            for subject in [oldest, *others] if payload == b"+WPI" else others:
                state.client.pub(subject, payload)
                state.net.run(MILLISECOND // 4)

    return prepare


def _ack_oldest(state: State) -> None:
    state.await_answer(state.client.ask("$JS.ACK.S.EACH.1.1.1.0.0", b"+ACK"))


def _scale_down_others(state: State) -> None:
    """Give the other streams one replica, so that their servers must report their sizes and consumers."""
    for name in [f"T{number}" for number in range(state.size // 15) if "streams" in state.setup.directions]:
        state.require(f"STREAM.UPDATE.{name}", state.require(f"STREAM.INFO.{name}")["config"] | {"num_replicas": 1})


def _give_up_pending(state: State) -> None:
    state.client.pub("$JS.API.CONSUMER.MSG.NEXT.S.EACH", b"1", "inbox")
    _wait(2 * SECOND)(state)  # The checkpoints for the consumer's update begin after one second, and must all count.


def _create_consumer_by_time(state: State) -> None:
    start = format_time(state.net.now - 20 * MILLISECOND)
    state.add_consumer("NEW", deliver_policy="by_start_time", opt_start_time=start, filter_subject="s.*.x")


def _back_up(state: State) -> None:
    state.client.messages = []
    state.require("STREAM.SNAPSHOT.S", {"deliver_subject": "inbox", "chunk_size": 1024, "window_size": 16 << 20})
    state.run_until(lambda: any(not each.payload for each in state.client.messages[-1:]))


def _copy(**origin: object) -> Action:
    def act(state: State) -> None:
        count = state.count
        state.require("STREAM.CREATE.COPY", {"name": "COPY", "num_replicas": state.setup.replicas} | origin)
        while state.require("STREAM.INFO.COPY")["state"]["messages"] < count:
            state.net.run(200 * MILLISECOND)

    return act


def _create_stream(state: State) -> None:
    state.require("STREAM.CREATE.NEW", state.config | {"name": "NEW", "subjects": ["new.*"]})


def _keep_writing(state: State) -> None:
    """Write enough for a checkpoint, whose distance grows with its size."""
    state.net.heal()
    state.publish(("s.new.x", b"", bytes(1024)) for _ in range(state.size // 3))
    # Consumers make a checkpoint large, and one that is due waits some turns for its pages.
    has_consumers = {"consumers", "filters", "readers", "pending"} & {*state.setup.directions}
    for _ in range(state.size // 3 if has_consumers else 0):
        state.client.pub("s.new.x", bytes(2048))
        state.net.run(MILLISECOND // 10)


def _connect_and_leave(state: State) -> None:
    client = state.net.connect("n1")
    client.sub("s.*.x")
    client.pub("s.new.x")
    client.leave()


def _publish_burst(state: State) -> None:
    state.client.send(b"".join(b"PUB s.many.%d 1\r\nx\r\n" % (number % 2) for number in range(100)))
    _publish("s.many.0")(state)


def _ack_with_all_readers(state: State) -> None:
    """Let every other consumer finish with the messages, so that an ack of ``ALL`` must ask each of them."""
    for name in [each for each in state.host.replica.consumers if each != "ALL"]:
        state.require(f"CONSUMER.RESET.S.{name}", {"seq": state.host.replica.stream.store.last_seq})
    state.pull("ALL", state.count - 1)


def _update_keys(state: State) -> None:
    state.net.heal()
    state.publish((subject, b"", b"new") for subject in list_keys(state, 2))
    _publish("s.many.0")(state)


def _get_keys(state: State) -> None:
    for subject in list_keys(state, 2):
        state.await_answer(state.client.ask(f"$JS.API.DIRECT.GET.S.{subject}"))


def _watch_key_updates(state: State) -> None:
    """Update every key while the consumers with many filters wait for messages."""
    state.client.messages = []
    for number in range(FILTERED):
        state.client.pub(f"$JS.API.CONSUMER.MSG.NEXT.S.F{number}", b"%d" % state.size, "inbox")
    _update_keys(state)
    state.run_until(
        lambda: sum(each.payload == b"new" for each in state.client.messages) >= FILTERED * (state.size // FILTER_SHARE)
    )


def _change_leader(state: State) -> None:
    state.require("STREAM.LEADER.STEPDOWN.S")
    state.run_until(lambda: state.net.leader(GROUP) not in ("", "n1"))


def _change_meta_leader(state: State) -> None:
    state.net.heal()
    state.net.crown(state.net.followers()[0])


_NEW: Final = _create_consumer()
_FAR: Final = "2100-01-01T00:00:00Z"
OPERATIONS: Final = {
    "connect and leave": Operation(_connect_and_leave, is_small=True),
    "account info": Operation(_request("INFO")),
    "stream create": Operation(_create_stream),
    "stream delete": Operation(_request("STREAM.DELETE.S")),
    "stream delete, waiting pulls": Operation(_request("STREAM.DELETE.S"), _pull_from_all),
    "stream names": Operation(_request("STREAM.NAMES", {"subject": "s.a"})),
    "stream list": Operation(_request("STREAM.LIST")),
    "stream info": Operation(_request("STREAM.INFO.S"), is_small=True),
    "stream info, subjects": Operation(_request("STREAM.INFO.S", {"subjects_filter": ">"})),
    "stream info, some subjects": Operation(_request("STREAM.INFO.S", {"subjects_filter": "s.*.x"})),
    "stream info, deleted": Operation(
        _request("STREAM.INFO.S", {"deleted_details": True}), _request("STREAM.PURGE.S", {"filter": "s.many.*"})
    ),
    "update, description": Operation(_update(description="new")),
    "update, max_msgs": Operation(_update(max_msgs=1)),
    "update, max_bytes": Operation(_update(max_bytes=100)),
    "update, max_msgs_per_subject": Operation(_update(max_msgs_per_subject=1)),
    "update, max_age": Operation(_update(max_age=SECOND, duplicate_window=SECOND), _wait(2 * SECOND)),
    "update, allow_msg_ttl": Operation(_update(allow_msg_ttl=True)),
    "update, consumer_limits": Operation(_update(consumer_limits={"inactive_threshold": 3600 * SECOND})),
    "update, retention": Operation(_update(retention="interest"), needs_limits=True),
    "update, replicas": Operation(_chain(_update(num_replicas=1), _wait(3 * SECOND)), needs_cluster=True),
    "purge": Operation(_request("STREAM.PURGE.S")),
    "purge, filter": Operation(_request("STREAM.PURGE.S", {"filter": "s.many.*"})),
    "purge, rare filter": Operation(_request("STREAM.PURGE.S", {"filter": "s.*.x"})),
    "purge, keep": Operation(_request("STREAM.PURGE.S", {"keep": 1})),
    "purge, filter and keep": Operation(_request("STREAM.PURGE.S", {"filter": "s.many.*", "keep": 1})),
    "purge, filter and large keep": Operation(
        lambda state: state.require("STREAM.PURGE.S", {"filter": "s.many.*", "keep": state.size // 6})
    ),
    "purge, seq": Operation(lambda state: state.require("STREAM.PURGE.S", {"seq": state.count})),
    "message get, seq": Operation(_request("STREAM.MSG.GET.S", {"seq": 1}), is_small=True),
    "message get, last": Operation(_request("STREAM.MSG.GET.S", {"last_by_subj": "s.first.x"}), is_small=True),
    "message get, last wildcard": Operation(_request("STREAM.MSG.GET.S", {"last_by_subj": "s.*.*"})),
    "message get, next": Operation(  # The publish waits for an uncommitted tail, which has the wanted message.
        _chain(_publish("s.many.0"), _request("STREAM.MSG.GET.S", {"next_by_subj": "s.*.x", "seq": 2}))
    ),
    "message delete": Operation(_request("STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True}), is_small=True),
    "message erase": Operation(_request("STREAM.MSG.DELETE.S", {"seq": 1})),
    "direct get, seq": Operation(_get_directly(seq=1), is_small=True),
    "direct get, last wildcard": Operation(_get_directly(last_by_subj="s.*.x")),
    "direct get, next": Operation(_get_directly(next_by_subj="*.last.*")),
    "direct get, batch": Operation(_get_directly(seq=2, batch=1_000_000)),
    "direct get, filtered batch": Operation(_get_directly(seq=2, batch=5, next_by_subj="s.*.x")),
    "direct get, multi_last": Operation(_get_directly(multi_last=["s.*.x", "s.many.0"], up_to_seq=2)),
    "backup": Operation(_back_up),
    "mirror": Operation(_copy(mirror={"name": "S"}), needs_limits=True),
    "source": Operation(_copy(sources=[{"name": "S"}]), needs_limits=True),
    "step down": Operation(_change_leader, needs_cluster=True),
    "step down, waiting pulls": Operation(_change_leader, _pull_from_all, needs_cluster=True),
    "meta step down": Operation(_change_meta_leader, needs_cluster=True),
    "consumer create": Operation(_NEW),
    "consumer create, filter": Operation(_create_consumer(filter_subject="s.many.*")),
    "consumer create, filters": Operation(_create_consumer(filter_subjects=["s.many.*", "s.*.y"])),
    "consumer create, last": Operation(_create_consumer(filter_subject="s.*.x", deliver_policy="last")),
    "consumer create, last_per_subject": Operation(
        _create_consumer(filter_subject="s.>", deliver_policy="last_per_subject")
    ),
    "consumer create, by_start_sequence": Operation(
        _create_consumer(filter_subject="s.many.*", deliver_policy="by_start_sequence", opt_start_seq=9)
    ),
    "consumer create, by_start_time": Operation(_create_consumer_by_time),
    "consumer update, ack_wait": Operation(_create_consumer("EACH", ack_wait=2 * ACK_WAIT)),
    "consumer update, filter": Operation(_create_consumer("EACH", filter_subject="s.*.x")),
    "consumer info": Operation(_request("CONSUMER.INFO.S.EACH"), is_small=True),
    "consumer names": Operation(_request("CONSUMER.NAMES.S")),
    "consumer list": Operation(_request("CONSUMER.LIST.S")),
    "consumer pause": Operation(_request("CONSUMER.PAUSE.S.EACH", {"pause_until": _FAR})),
    "consumer unpin": Operation(
        _request("CONSUMER.UNPIN.S.NEW", {"group": "g"}),
        _create_consumer(priority_groups=["g"], priority_policy="pinned_client"),
    ),
    "consumer reset": Operation(_request("CONSUMER.RESET.S.EACH", {"seq": 2})),
    "consumer delete": Operation(_request("CONSUMER.DELETE.S.ALL")),
    "consumer delete, last": Operation(_request("CONSUMER.DELETE.S.ALL"), _request("CONSUMER.DELETE.S.EACH")),
    "consumer delete, only reader": Operation(
        _request("CONSUMER.DELETE.S.ALL"),
        _chain(_create_consumer(deliver_policy="new"), _request("CONSUMER.DELETE.S.EACH")),
    ),
    "publish": Operation(_publish("s.many.0"), is_small=True),
    "publish, id": Operation(_publish("s.many.0", header("Nats-Msg-Id", "new")), is_small=True),
    "publish, after the window": Operation(_publish("s.many.0"), _wait(DUPLICATE_WINDOW)),
    "publish, expected subject": Operation(
        _publish("s.first.x", header("Nats-Expected-Last-Subject-Sequence", 1)), is_small=True
    ),
    "publish, expected wildcard": Operation(_publish_expecting_wildcard),
    "publish, pipelined rollup": Operation(_publish_rollup_among_others),
    "publish, rollup sub": Operation(_publish("s.many.0", header("Nats-Rollup", "sub"))),
    "publish, rollup all": Operation(_publish("s.many.0", header("Nats-Rollup", "all"))),
    "publish, atomic batch": Operation(_publish_atomic_batch),
    "publish, atomic batch with an expected wildcard": Operation(_commit_batch_expecting_wildcard),
    "publish, fast batch": Operation(_publish_fast_batch, is_small=True),
    "publish, burst": Operation(_publish_burst),
    "publish, burst at max_msgs": Operation(_publish_burst, lambda state: _update(max_msgs=state.count)(state)),
    "publish, every key": Operation(_update_keys, needs_direction="keys"),
    "publish, every key with waiting pulls": Operation(_watch_key_updates, needs_direction="filters"),
    "direct get, every key": Operation(_get_keys, needs_direction="keys"),
    "pull, many filters": Operation(
        lambda state: state.pull("F0", state.size // FILTER_SHARE), _update_keys, needs_direction="filters"
    ),
    "pull, one": Operation(lambda state: state.pull("EACH", 1), is_small=True),
    "pull, everything": Operation(_pull_everything(), _NEW),
    "pull, max_bytes": Operation(_pull_everything(max_bytes=1 << 40), _NEW),
    "pull, no_wait": Operation(_pull_everything(no_wait=True), _NEW),
    "pull, rare filter": Operation(lambda state: state.pull("NEW", 2), _create_consumer(filter_subject="s.*.x")),
    "pull, redeliveries": Operation(_pull_redeliveries, _wait(ACK_WAIT + SECOND)),
    "pull, max_deliver": Operation(
        _give_up_pending, _chain(_wait(ACK_WAIT + SECOND), _create_consumer("EACH", max_deliver=1))
    ),
    "push": Operation(_push_everything),
    "ack": Operation(_acknowledge("EACH", b"+ACK"), is_small=True),
    "ack, oldest": Operation(_ack_oldest, _ack_all_but_oldest(b"+ACK")),
    "ack, oldest in progress": Operation(_ack_oldest, _ack_all_but_oldest(b"+WPI", b"+ACK")),
    "nak": Operation(_acknowledge("EACH", b"-NAK"), is_small=True),
    "term": Operation(_acknowledge("EACH", b"+TERM"), is_small=True),
    "ack all": Operation(_acknowledge("ALL", b"+ACK")),
    "ack all, last reader": Operation(_acknowledge("ALL", b"+ACK"), _ack_with_all_readers, needs_direction="readers"),
    "consumer delete, last reader": Operation(
        _request("CONSUMER.DELETE.S.ALL"), _ack_with_all_readers, needs_direction="readers"
    ),
    "ack all, new deadlines": Operation(
        _acknowledge("ALL", b"+ACK"), _create_consumer("ALL", ack_policy="all", ack_wait=2 * ACK_WAIT)
    ),
    "timers": Operation(_wait(ACK_WAIT + SECOND)),
    "timer, max_age": Operation(_wait(6 * SECOND), _update(max_age=5 * SECOND, duplicate_window=SECOND)),
    "timer, delete markers": Operation(
        _wait(6 * SECOND),
        _update(max_age=5 * SECOND, duplicate_window=SECOND, allow_msg_ttl=True, subject_delete_marker_ttl=60 * SECOND),
    ),
    "timer, inactive consumer": Operation(_wait(2 * SECOND), _create_consumer("EACH", inactive_threshold=SECOND)),
    "timer, usage reports": Operation(_wait(11 * SECOND), _scale_down_others, needs_cluster=True),
    "checkpoint": Operation(_keep_writing),
}
