"""What nats-server does a little late, or says for nothing, is no difference."""

from __future__ import annotations

import pytest

from refjs.broker.broker import Broker
from refjs.conform.inprocess import EPOCH, BrokerLink
from refjs.conform.matching import Json
from refjs.conform.traces.compare import Observations
from refjs.conform.traces.normalize import said
from refjs.conform.traces.play import play
from refjs.conform.traces.player import Recording
from refjs.conform.traces.replay import find, shifted_earlier
from refjs.conform.traces.trace import Trace
from refjs.engine.options import BrokerOptions
from refjs.types.profile import DEFAULT, Profile, profile
from refjs.types.units import MILLISECOND
from tests.support.stream_scenario import PACE, Scenario

FACTOR = 5
BEAT = 392
"""A heartbeat, in ms; each one is a ms late."""
LATE = 900
"""In so many ms the timers of the server lose one."""


def played(trace: Trace, release: Profile = DEFAULT) -> Recording:
    """Return what refjs does in ``trace``."""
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
    """Return a trace with a message ``gap`` ms behind the last of ``count`` heartbeats, which alone tells news."""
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
    """Tell whether no difference is found to a server whose timers lose a ms in ``late``."""
    recording = played(shifted_earlier(trace, late))
    recording.times[:] = [step.at for step in trace.steps]
    recording.ended = trace.end
    return find(trace, recording, FACTOR, jitter=True) is None


@pytest.mark.parametrize(("late", "same"), [(LATE, True), (LATE // 10, False)])
def test_redeliveries_that_fall_behind_a_little_are_no_difference(late: int, same: bool) -> None:  # noqa: FBT001
    """Where each redelivery is late, and the next one counts from there, new messages may come before them."""
    assert is_same_where_timers_are_late(redelivered(9), late) == same


@pytest.mark.parametrize(("late", "same"), [(BEAT, True), (BEAT // 4, False)])
def test_heartbeats_that_fall_behind_a_little_are_no_difference(late: int, same: bool) -> None:  # noqa: FBT001
    """Where each heartbeat is late, and the next one counts from there, a message may come in place of one."""
    assert is_same_where_timers_are_late(beating(44, 44 * BEAT // late - 2), late) == same


def test_the_name_of_the_release_is_no_difference() -> None:
    """Streams name the release of their server, which may be another one that does the same."""
    trace = redelivered(1)
    assert find(trace, played(trace, profile("2.15.1")), FACTOR, jitter=True) is None


def test_who_is_pinned_for_nothing_does_not_count() -> None:
    """Only a client that a message names is pinned."""
    advisory: Json = {"type": "io.nats.jetstream.advisory.v1.consumer_group_pinned", "pinned_id": "x7"}
    known: Json = {"type": "io.nats.jetstream.advisory.v1.consumer_group_pinned", "pinned_id": "{pull}"}
    assert said({"any": [{"json": advisory}, {"json": known}]}) == {"any": [{"json": known}]}


def test_a_message_is_removed_once() -> None:
    """That a message was deleted counts once for each consumer; what its clients terminate counts each time."""

    def told(at: int, consumer: str, reason: str) -> Json:
        advisory = {"type": "io.nats.jetstream.advisory.v1.terminated", "stream": "%S", "consumer": consumer}
        return {"at": f"@{at}", "json": {**advisory, "stream_seq": 1, "reason": reason}}

    gone = "Unacknowledged message was deleted"
    heard = [told(1, "C", gone), told(2, "C", gone), told(2, "D", gone), told(3, "C", "why"), told(4, "C", "why")]
    assert said({"any": heard}) == {"any": [heard[0], *heard[2:]]}


def test_heartbeats_after_a_restart_tell_nothing() -> None:
    """When they come depends on when the server was back, so that a change may fall before or behind one."""
    heard: Observations = {
        "d": [{"headers": f"NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: {last}\r\n\r\n"} for last in (4, 0)]
    }

    assert said(heard, restarts=True) == {"d": []}
    assert said(heard) == heard
