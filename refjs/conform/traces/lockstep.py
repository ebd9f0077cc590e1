"""Plays a trace in lockstep, sending each step only after the responses to the previous step have arrived.

The trace is first played on refjs, to find out how many messages to wait for after each step. Waiting for responses
makes the result independent of machine load, and lets the trace run as fast as the server responds. After a step that
expects no response, the client waits for a short fixed time.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple, final

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import ANY_TIME, Observations, compare_observations, normalize_lane
from refjs.conform.traces.normalize import said
from refjs.conform.traces.player import Player
from refjs.conform.traces.stage import Performer
from refjs.conform.traces.trace import AFTER_TIMERS, REST, Request, Trace
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_GAP_MAX: Final = SECOND
_TIMER_PAUSE_MAX: Final = 2 * SECOND
_POLL: Final = 8 * MILLISECOND
"""The initial interval for polling a server until its state matches the state of refjs."""
_UNANSWERED_MAX: Final = 2
"""A play on a cluster ends after this many missing replies. Its stream has stalled, and each wait is long."""
_INFO: Final = "info"
_PULL: Final = "pull"
"""The prefixes of the names that random traces give those requests."""


class Patience(NamedTuple):
    """How long ``Pace`` waits in each situation."""

    silence: Nanos
    timeout: Nanos
    pause: Nanos = 0
    reply: Nanos = 0
    """If it is longer than ``timeout``, the wait for a step's own reply, which a cluster may send after an election."""
    catch_up: Nanos = 0
    """How long an info request is repeated until it matches, because a replica may apply a change a moment later."""


@final
class Pace(Performer):
    """Plays one trace, sending each step only after the responses to the previous step have arrived.

    The client waits up to ``timeout`` for each response in ``expected``. After a step that expects no response, the
    client waits for the duration ``silence``. After the last response to any other step, it waits for ``pause``, in
    which the server can finish its background work.
    """

    def __init__(self, trace: Trace, prefix: str, expected: Observations, patience: Patience) -> None:
        self.player = Player(trace, prefix, in_lockstep=True)
        silence, timeout, self._pause, self._reply, self._catch_up = patience
        self._answered: Nanos | None = None
        """The time at which the previous step had all its responses."""
        self._lanes = [step.lane if isinstance(step, Request) else "" for step in trace.steps]
        self._starts = [*(step.at for step in trace.steps), ANY_TIME]
        self._timer_pauses = {index: pause + 8 * self._pause for index, pause in _list_timer_pauses(trace).items()}
        self._expected = expected
        self._counts: dict[int, dict[str, int]] = {}
        """For the index of each step, how many messages the lanes that it affects have received by its end."""
        for lane, heard in expected.items():
            for count, time in enumerate(_arrival_times_ms(heard), start=1):
                self._counts.setdefault(bisect_right(self._starts, time) - 1, {})[lane] = count
        self._missed: set[str] = set()
        """The names of the requests and subscriptions for which an expected message did not arrive in time."""
        self._unanswered = 0
        self._silence = silence
        self._longest = timeout
        self._next = 0
        self._awaited: dict[str, int] = {}
        self._since: Nanos = 0
        self._asks = ""
        """The name of the request that is being repeated until the server's response matches the response of refjs."""
        self._rests: bool | None = None
        self._asked: Nanos = 0
        self._gap = _POLL
        """The delay before a polling request is repeated. The delay doubles after each attempt."""
        self._timeout = max(timeout, self._reply)

    def next_bytes_to_send(self, now: Nanos) -> bytes:
        return self._start_next_step(now) if self._can_advance(now) else self._repeat_poll_if_due(now)

    def _can_advance(self, now: Nanos) -> bool:
        """Return whether the previous step has received its responses or has timed out."""
        if self._next in self._timer_pauses and now < (self._answered_at(now) + self._timer_pauses[self._next]):
            return False
        if now >= self._since + (self._choose_timeout() if self._is_waiting() else self._silence):
            return True
        hurries = bool(self._awaited) and 0 < self._next < len(self._lanes) and not self._next_step_needs_idle()
        if not hurries or self._is_waiting():
            return False
        return now >= self._answered_at(now) + self._pause

    def _answered_at(self, now: Nanos) -> Nanos:
        """Return when the previous step had all its responses, or timed out. That is ``now`` while it still waits."""
        if not self._is_waiting() or now >= self._since + self._choose_timeout():
            self._answered = self._answered or now
        return self._answered or now

    def _lacks_own_reply(self) -> bool:
        own = self._lanes[self._next - 1] if self._next else ""
        return own in self._lanes_missing_messages() and not own.startswith(_PULL)

    def _choose_timeout(self) -> Nanos:
        if self._reply and self._lacks_own_reply():
            return self._reply
        if self._asks:
            return self._timeout if self._asks.startswith(REST) else self._catch_up
        return self._longest

    def _next_step_needs_idle(self) -> bool:
        """Return whether the next step waits for the server to become idle, and so must not be sent early."""
        return self._lanes[self._next].startswith(REST)

    def _is_waiting(self) -> bool:
        is_unsettled = bool(self._asks) and not self._is_server_settled()
        return bool(self._lanes_missing_messages()) or is_unsettled or self.player.pending_pongs > 0

    def _is_server_settled(self) -> bool:
        """Return whether the response to the latest polling request matches the response of refjs.

        The result is cached, so each response is compared only once.
        """
        if self._rests is None and self.player.recording.lanes[self._asks]:
            expected = {self._asks: self._expected.get(self._asks, [])}
            lanes = [expected, normalize_lane(self.player.recording, self._asks)]
            ours, theirs = map(said, lanes) if self._catch_up else lanes
            self._rests = compare_observations(ours, theirs, ANY_TIME, strict=False) is None
        return self._rests is True

    def _repeat_poll_if_due(self, now: Nanos) -> bytes:
        """Return the bytes that repeat the polling request if a retry is due, or else empty bytes."""
        if (
            not self._asks
            or self._answered
            or now < self._asked + self._gap
            or not self.player.recording.lanes[self._asks]
        ):
            return b""
        self._asked = now
        self._gap = min(2 * self._gap, _GAP_MAX)
        self._rests = None
        return self.player.repeat_last_request()

    def _start_next_step(self, now: Nanos) -> bytes:
        """Return the bytes that the next step sends.

        A missing message already proves that the server differs from refjs. After a timeout on a request or
        subscription, later steps therefore do not wait for its messages. After a polling request has timed out, later
        polling requests get only a short timeout.
        """
        if self._asks.startswith(REST) and self._is_waiting():
            self._timeout = max(self._silence, _POLL, self._catch_up)
        self._since = self._asked = now
        self._answered = None
        self._asks, self._rests, self._gap = "", None, _POLL
        self._unanswered += self._lacks_own_reply()
        if self._next == len(self._lanes) or (self._reply and self._unanswered == _UNANSWERED_MAX):
            self.player.finished = True
            return b""
        self._missed |= self._lanes_missing_messages()
        self._awaited = self._expected_message_counts(self._next)
        lane = self._lanes[self._next]
        self._next += 1
        data = self.player.start_next_step(now)
        polls = lane.startswith(REST) or (self._catch_up and lane.startswith(_INFO))
        if data and polls:  # A client whose connection is closed sends nothing, so it cannot poll.
            self._asks = lane
        return data

    def _expected_message_counts(self, location: int) -> dict[str, int]:
        """Return how many messages each request or subscription must have received by the end of a step.

        ``location`` is the index of the step. The result includes only the requests and subscriptions to which refjs
        sent messages during that step.
        """
        return {lane: count for lane, count in self._counts.get(location, {}).items() if lane not in self._missed}

    def _lanes_missing_messages(self) -> set[str]:
        """Return the names of the requests and subscriptions that have received fewer messages than expected."""
        lanes = self.player.recording.lanes
        return {lane for lane, count in self._awaited.items() if len(lanes.get(lane, ())) < count}


def _list_timer_pauses(trace: Trace) -> dict[int, Nanos]:
    """Return the pauses in which timers fire, by the index of the step that follows."""
    return {
        index: min((step.at - before.at) * MILLISECOND, _TIMER_PAUSE_MAX)
        for index, (before, step) in enumerate(pairwise(trace.steps), start=1)
        if isinstance(step, Request) and step.lane.startswith(AFTER_TIMERS)
    }


def _arrival_times_ms(heard: Sequence[Json]) -> list[int]:
    """Return the arrival time of each message in ms. Protocol errors have no time and are omitted."""
    return sorted(int(str(each["at"])[1:]) for each in heard if isinstance(each, dict))
