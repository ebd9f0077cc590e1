"""Traces in which the server restarts say the same, whatever is new about a server that comes back."""

from __future__ import annotations

import re
from collections.abc import Iterator

from refjs.broker.broker import Broker
from refjs.conform.inprocess import EPOCH, BrokerLink
from refjs.conform.traces.compare import compare, observe
from refjs.conform.traces.play import play
from refjs.conform.traces.restart_traces import restart_trace
from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Ack, Request, Restart, Subscribe, Trace, Unsubscribe, encode
from refjs.engine.options import BrokerOptions
from refjs.storage.memory import MemoryDisk
from refjs.types.units import SECOND, Nanos
from tests.support.stream_scenario import Scenario

HOUR = 3600 * SECOND


def test_a_server_may_have_another_name_after_each_restart() -> None:
    """What it said under the old name is no difference: nats-server without a name takes a new one at each start."""
    script = Scenario(storage="file")
    for _ in range(3):
        script.api("STREAM.INFO.%S")
        script.restart()
    trace = script.trace()
    disk, names = MemoryDisk(), iter(("first", "second", "third", "fourth"))

    def start(now: Nanos) -> Broker:
        return Broker(BrokerOptions(server_name=next(names)), now=now, seed=1, disk=disk)

    link = BrokerLink(start(EPOCH))
    (recording,) = play(link, [trace], ["trace0"], restart=lambda _: link.restart(start, 0))
    assert compare(play_here(trace), observe(recording), 0) is None


def test_traces_that_are_played_together_share_a_kill() -> None:
    """Where one of them kills the server, the recording of each says so, and of a restart none does."""
    traces = [
        Trace(steps=[Restart(at=50, kill=kill), Request(at=100, subject="a")], end=150) for kill in (False, True, False)
    ]
    disk = MemoryDisk()

    def start(now: Nanos) -> Broker:
        return Broker(BrokerOptions(), now=now, seed=1, disk=disk)

    def killed(*played: Trace) -> list[bool]:
        link = BrokerLink(start(EPOCH))
        names = [f"trace{number}" for number in range(len(played))]
        return [each.killed for each in play(link, played, names, restart=lambda _: link.restart(start, 0))]

    assert killed(*traces) == [True, True, True]
    assert killed(traces[0], traces[2]) == [False, False]


def _listening(trace: Trace) -> Iterator[set[str]]:
    """Yield the lanes on which messages may come at each restart."""
    lanes: set[str] = set()
    for step in trace.steps:
        match step:
            case Restart():
                yield set(lanes)
            case Unsubscribe():
                lanes.discard(step.lane)
            case Subscribe() | Request() | Ack() if step.lane.startswith(("sub", "pull", "ack")):
                lanes.add(step.lane)
            case _:
                pass


def _redelivers(trace: Trace) -> bool:
    """Tell whether a consumer delivers again, within an hour, what is not acknowledged."""
    bodies = [step.json for step in trace.steps if isinstance(step, Request) and isinstance(step.json, dict)]
    for config in [body.get("config") for body in bodies]:
        if isinstance(config, dict) and config["ack_policy"] in {"explicit", "all"}:
            wait = config["ack_wait"]
            return isinstance(wait, int) and wait < HOUR
    return False


def test_nobody_listens_at_a_restart_where_something_may_be_due() -> None:
    """Neither at the first restart nor at the second: nats-server forgets there since when a message is out."""
    traces = [restart_trace(1, number) for number in range(300)]
    found = [list(_listening(trace)) for trace in traces if _redelivers(trace)]
    assert any(len(lanes) > 1 for lanes in found)
    assert not any(chosen for lanes in found for chosen in lanes)


def test_nothing_is_refused_behind_a_reset() -> None:
    """No trace refuses what may have been delivered before a reset: nats-server counts that again after a restart."""
    refusals = 0
    for steps in (restart_trace(1, number).steps for number in range(300)):
        resets = [
            position for position, step in enumerate(steps) if isinstance(step, Request) and ".RESET." in step.subject
        ]
        naks = [
            position for position, step in enumerate(steps) if isinstance(step, Ack) and step.text.startswith("-NAK")
        ]
        refusals += len(naks)
        assert not resets or not naks or max(naks) < min(resets)
    assert refusals


def test_no_ack_is_confirmed_behind_a_reset_and_a_restart() -> None:
    """There nats-server has forgotten which removed messages it had looked past."""
    confirmed = 0
    for steps in (restart_trace(1, number).steps for number in range(300)):
        resets = [
            position for position, step in enumerate(steps) if isinstance(step, Request) and ".RESET." in step.subject
        ]
        restarts = [position for position, step in enumerate(steps) if isinstance(step, Restart)]
        after = [position for position in restarts if resets and position > resets[0]]
        acks = [
            position
            for position, step in enumerate(steps)
            if isinstance(step, Ack) and step.lane and "+NXT" not in step.text
        ]
        confirmed += len(acks)
        assert not after or max(acks, default=0) < after[0]
    assert confirmed


def test_nobody_is_pinned_where_clients_have_to_leave() -> None:
    """Where something may be due at a restart no client waits to be pinned: nats-server pins who has left."""
    traces = [restart_trace(1, number) for number in range(300)]
    pinning = [trace for trace in traces if "pinned_client" in encode(trace)]
    assert pinning
    assert not any(_redelivers(trace) for trace in pinning)


def test_who_gave_up_is_reset_to_a_sequence() -> None:
    """Where something may be given up each reset names one: nats-server forgets at a restart what it gave up."""
    traces = [restart_trace(1, number) for number in range(1000)]
    limited = [trace for trace in traces if _redelivers(trace) and re.search('"max_deliver":[1-3]', encode(trace))]
    resets = [
        step.json
        for trace in limited
        for step in trace.steps
        if isinstance(step, Request) and step.subject.startswith("$JS.API.CONSUMER.RESET.")
    ]
    assert resets
    assert None not in resets


def test_no_reset_skips_the_messages_of_a_work_queue() -> None:
    """nats-server would remove the skipped messages at the restart, which a hunt would report as a deviation."""
    targets: dict[bool, set[str]] = {True: set(), False: set()}
    for number in range(300):
        requests = [step for step in restart_trace(0, number).steps if isinstance(step, Request)]
        is_work_queue = "workqueue" in str(requests[0].json)
        targets[is_work_queue] |= {str(step.json) for step in requests if ".CONSUMER.RESET." in step.subject}
    assert targets[True] == {"None", "{'seq': 1}"}
    assert len(targets[False]) > len(targets[True])
