"""Slightly late timers and spurious messages of nats-server do not count as differences."""

import pytest

from refjs.conform.connections.inprocess import EPOCH, BrokerLink
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Observations
from refjs.conform.traces.normalize import said
from refjs.conform.traces.play import play
from refjs.conform.traces.player import Recording
from refjs.conform.traces.replay import replay_and_find_mismatch, shifted_earlier
from refjs.conform.traces.trace import Trace
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour, profile
from refjs.core.types.units import MILLISECOND
from tests.support.stream_scenario import PACE, Scenario

FACTOR = 5
BEAT = 392
"""The heartbeat interval in ms. Each heartbeat is 1 ms late."""
LATE = 900
"""The server's timers lose 1 ms in this many ms."""


def played(trace: Trace, release: ReleaseBehaviour = DEFAULT) -> Recording:
    """Return the recording of ``trace`` on refjs."""
    broker = Broker(BrokerOptions(profile=release), now=EPOCH, seed=1)
    (recording,) = play(BrokerLink(broker), [trace], ["trace0"], checks=True)
    return recording


def redelivered(count: int) -> Trace:
    """Return a trace in which ``count`` messages are stored just when others are due for the fifth time."""
    script = Scenario()
    script.consumer(deliver_subject="%d.C", ack_wait=750 * MILLISECOND)
    script.listen("sub", "%d.C")
    script.publish(count)
    script.wait(5 * 750 - count * PACE)
    script.publish(count)
    return script.trace()


def beating(count: int, gap: int) -> Trace:
    """Return a trace that publishes ``gap`` ms after the last of ``count`` heartbeats, the only one with new values."""
    script = Scenario()
    script.consumer()
    script.pull("one", body={"batch": 1})
    script.pull("beats", body={"batch": 1, "expires": 60_000 * MILLISECOND, "idle_heartbeat": BEAT * MILLISECOND})
    script.wait(count * BEAT - 200 - 2 * PACE)
    script.publish()
    script.wait(200 + gap)
    script.publish()
    return script.trace()


def is_same_where_timers_are_late(trace: Trace, late: int) -> bool:
    """Return whether no difference is found on a server whose timers lose 1 ms in every ``late`` ms."""
    recording = played(shifted_earlier(trace, late))
    recording.times[:] = [step.at for step in trace.steps]
    recording.ended = trace.end
    return replay_and_find_mismatch(trace, recording, FACTOR, jitter=True) is None


@pytest.mark.parametrize(("late", "same"), [(LATE, True), (LATE // 10, False)])
def test_slightly_late_redeliveries_are_not_a_difference(late: int, same: bool) -> None:  # noqa: FBT001
    """The delays of successive redeliveries add up, so new messages may overtake the redeliveries."""
    assert is_same_where_timers_are_late(redelivered(9), late) == same


@pytest.mark.parametrize(("late", "same"), [(BEAT, True), (BEAT // 4, False)])
def test_slightly_late_heartbeats_are_not_a_difference(late: int, same: bool) -> None:  # noqa: FBT001
    """The delays of successive heartbeats add up, so a message may arrive in place of a heartbeat."""
    assert is_same_where_timers_are_late(beating(44, 44 * BEAT // late - 2), late) == same


def test_server_version_in_stream_metadata_is_not_a_difference() -> None:
    """Streams report the release of their server, and another release may behave the same."""
    trace = redelivered(1)
    assert replay_and_find_mismatch(trace, played(trace, profile("2.15.1")), FACTOR, jitter=True) is None


def test_pinned_advisory_with_an_unused_pin_id_is_ignored() -> None:
    """A pinned advisory counts only if a delivered message carries its pin ID."""
    advisory: Json = {"type": "io.nats.jetstream.advisory.v1.consumer_group_pinned", "pinned_id": "x7"}
    known: Json = {"type": "io.nats.jetstream.advisory.v1.consumer_group_pinned", "pinned_id": "{pull}"}
    assert said({"any": [{"json": advisory}, {"json": known}]}) == {"any": [{"json": known}]}


def test_repeated_deleted_message_advisory_counts_once_per_consumer() -> None:
    """An advisory about a deleted message counts once per consumer. One for a client's TERM counts each time."""

    def told(at: int, consumer: str, reason: str) -> Json:
        advisory = {"type": "io.nats.jetstream.advisory.v1.terminated", "stream": "%S", "consumer": consumer}
        return {"at": f"@{at}", "json": {**advisory, "stream_seq": 1, "reason": reason}}

    gone = "Unacknowledged message was deleted"
    heard = [told(1, "C", gone), told(2, "C", gone), told(2, "D", gone), told(3, "C", "why"), told(4, "C", "why")]
    assert said({"any": heard}) == {"any": [heard[0], *heard[2:]]}


def test_heartbeats_are_ignored_in_traces_with_restarts() -> None:
    """Heartbeat times depend on when the server came back, so a change may fall before or after a heartbeat."""
    heard: Observations = {
        "d": [{"headers": f"NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: {last}\r\n\r\n"} for last in (4, 0)]
    }

    assert said(heard, restarts=True) == {"d": []}
    assert said(heard) == heard
