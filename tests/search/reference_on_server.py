"""The judge that plays a trace on nats-server in real time, and compares the server directly with ``refjs.reference``.

A real server works in the background and fires its timers late. The judge therefore keeps each step away from the
reference's timers, and gives the server time to reach the expected state. A difference counts if it recurs, and if
its shrunk trace is not one of ``reference_excuses.jsonl``.
"""

import re
import secrets
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Final

from refjs.conform.connections.link import SocketLink
from refjs.conform.generator.draft import Option
from refjs.conform.traces.play import await_pongs, send_step
from refjs.conform.traces.player import Player
from refjs.conform.traces.trace import Restart, Step, Trace, encode
from refjs.core.wire import client
from refjs.reference import MILLISECOND, SECOND, Server
from refjs.reference.inactivity import find_deadline
from refjs.reference.push import PushQueue
from tests.search import reference
from tests.search.judge import Judge, Verdict
from tests.search.reference import Comparison, DifferenceError
from tests.search.reference_account import Publish
from tests.search.reference_excuses import find_excuse
from tests.search.reference_fields import UnmodelledError, require
from tests.search.reference_playback import Playback

NAME: Final = "reference-on-nats-server"
_MARGIN: Final = 30 * MILLISECOND
"""How far a step keeps away from a timer of the reference."""
_PATIENCE: Final = 400 * MILLISECOND
_LONG_PATIENCE: Final = 2_500 * MILLISECOND
"""How long the server may take to reach the expected state, without and with a timer or a copy that is known to lag."""
_CONNECT_DELAY: Final = 200 * MILLISECOND
"""How long nats-server may wait before a new mirror or source connects to its origin."""
_POLL: Final = 4 * MILLISECOND
_ID_EXPIRY_LAG: Final = 50 * MILLISECOND + _MARGIN
"""How long nats-server can keep a message ID after its duplicate window (STR-DUP-002)."""
_TIMERS_AVOIDED: Final = 8
_ATTEMPTS: Final = 3
_TIMESTAMPS: Final = re.compile(r"^timestamp$|\.time$")
_SKIPPED: Final = re.compile(r"(delivered|ack_floor)\.stream_seq$")


def _new_prefix() -> str:
    return f"x0{secrets.token_hex(4)}"


def _clock_offset() -> int:
    return time.time_ns() - time.monotonic_ns()


class ServerPlayback(Playback):
    """Connections to a running server. Several traces can share the server, because each has its own prefix."""

    def __init__(self, trace: Trace, url: str) -> None:
        self._connect(SocketLink(url), Player(trace, _new_prefix(), in_lockstep=True), _clock_offset())

    def _write(self, data: bytes) -> None:
        # A timestamp placeholder means the time at which the player prepared a step, so the reference uses that time.
        self.acted = self.prepared if self.prepared > self.acted else self.now
        send_step(self._link, "trace", self._player, data)
        if data.endswith(client.PING):  # The next step may use another connection, and must not overtake this one.
            await_pongs(self._link, self._players, 10 * SECOND)

    def close(self) -> None:
        """Delete the trace's streams, and close the connections."""
        send_step(self._link, "trace", self._player, self.unsent)  # An unfinished step can end with a PING.
        self._link.send("trace", self._player.encode_stream_deletes())
        await_pongs(self._link, self._players, 10 * SECOND)
        self._link.close_all()


class ServerComparison(Comparison):
    """Judges one trace on a running server."""

    def __init__(self, trace: Trace, playback: ServerPlayback) -> None:
        super().__init__(trace, playback, Server)
        self._may_lag = False
        """Whether a timer that nats-server fires much later than the reference is about to fire, or has fired."""
        self.times: list[int] = []
        """The time at which each step was played."""
        self._skips: set[str] = set()
        """The consumers that may have searched past messages without delivering them."""
        self._known_copiers: set[object] = set()
        self._window_ends: set[int] = set()
        """The end of each message ID's duplicate window. The reference forgets an ID at that time."""

    def _pass_timers(self, until: int) -> None:
        """Wait for the reference's timers until ``until``, and until no further timer is close."""
        for stream in (js.stream for js in self._reference.streams.values()):
            self._window_ends |= {message.timestamp + stream.config.window() for message in stream.recent}
        for _ in range(_TIMERS_AVOIDED):
            # Advancing the reference first would fire an overdue timer, and the next step would not wait for it.
            due, now = self._reference.next_deadline(), self._playback.now
            if due is not None and due <= max(until, now) + _MARGIN:
                self._check_races(due)
                self._playback.wait_until(due + _MARGIN)
                self._settle()
            elif (forgotten := self._find_end_of_id_expiry(now)) > now:
                self._playback.wait_until(forgotten)
            else:
                self._account.advance_to(now)
                return
        raise UnmodelledError("timers that leave no room for a step")

    def _find_end_of_id_expiry(self, now: int) -> int:
        """Return when nats-server will have forgotten the message IDs whose duplicate window has ended or is ending."""
        return max((end + _ID_EXPIRY_LAG for end in self._window_ends if end <= now + _MARGIN), default=0)

    def _check_races(self, due: int) -> None:
        """Stop if nats-server could fire two timers in the other order. It fires some up to a second late."""
        for js in self._reference.streams.values():
            late = [js.stream.next_deadline() or 0, js.scheduler.timer, *map(find_deadline, js.queues.values())]
            others = [each for queue in js.queues.values() for each in queue.deadlines()]
            if js.stream.config.subject_delete_marker_ttl and any(each.has_client() for each in js.queues.values()):
                # If a late check stores several markers at once, their deliveries have other pending counts.
                others += {js.stream.expires_at(each) or 0 for each in js.stream.messages} - {late[0]}
            if any(0 < each <= due + _MARGIN for each in late):
                self._may_lag = True
                require(sum(due <= each < due + SECOND for each in late + others) == 1, "a race between timers")
            for queue in js.queues.values():  # A redelivery postpones a heartbeat only if its timer fires first.
                if isinstance(queue, PushQueue) and queue.has_client() and due in queue.consumer.timers().values():
                    heartbeat = queue.last_sent + queue.consumer.config.idle_heartbeat
                    # A rate limit puts nanoseconds between deliveries, so the two deadlines need not be equal.
                    require(abs(heartbeat - due) >= MILLISECOND, "a race between timers")

    def _check_expiry_before_connect(self) -> None:
        """Stop if a message of the origin could expire before a new mirror or source has connected."""
        for key, copier in self._reference.copiers.items():
            if key not in self._known_copiers and copier.origin and (expiry := copier.origin.stream.next_deadline()):
                require(expiry > self._playback.now + _CONNECT_DELAY, "a message that may expire before it is copied")
        self._known_copiers = set(self._reference.copiers)

    def _check_expiry_before_ack(self, end: int) -> None:
        """Stop if a copied message could leave a delete marker, because it expires before its ack arrives at ``end``.

        The reference acknowledges a copy at once. nats-server waits for the next heartbeat (STR-MIR-009).
        """
        for copier in self._reference.copiers.values():
            if copier.origin and copier.origin.stream.config.subject_delete_marker_ttl:
                # The reference has removed the message already, but it cannot be older than the trace.
                may_expire = 0 < copier.origin.stream.config.max_age < end - self.times[0]
                is_acked = copier.consumer and copier.consumer.config.durable
                require(not (may_expire and is_acked), "an expiry that races with a copy's ack")

    def _finish(self) -> None:
        self._pass_timers(self._playback.due())
        self._settle()

    def _settle(self) -> None:
        """Compare the state until the server has caught up."""
        self._check_expiry_before_connect()
        self._account.advance_to(self._playback.now)
        lag = self._find_copying_lag()
        require(lag <= _LONG_PATIENCE, "a mirror or source that must try again")
        if lag:
            self._check_expiry_before_ack(self._playback.now + lag)
        patience = _LONG_PATIENCE if self._may_lag or self._reference.copiers else _PATIENCE
        self._may_lag, end, pause = False, self._playback.now + patience, _POLL
        while True:
            try:
                return self._compare_state()
            except DifferenceError:
                if self._playback.now > end:
                    raise
            self._playback.wait_until(self._playback.now + pause)
            pause = min(2 * pause, 100 * MILLISECOND)

    def _check_supported(self, step: Step) -> None:
        require(not isinstance(step, Restart), "a restart")
        # The reference does not know the exact timestamps that the server has assigned.
        require("{time " not in encode(Trace(steps=[step], end=0)), "the timestamp of a message")
        super()._check_supported(step)
        self.times.append(self._playback.now)

    def _apply(self, step: Step, messages: Sequence[Publish]) -> None:
        copiers = len(self._reference.copiers)
        super()._apply(step, messages)
        if len(self._reference.copiers) > copiers or (copiers and ".UPDATE." in messages[0].subject):
            end = self._playback.now + 350 * MILLISECOND  # A copy connects in the background.
            while (due := self._reference.next_deadline()) is not None and due <= end:
                self._check_races(due)
                self._playback.wait_until(due)
                self._account.advance_to(due)
            self._playback.wait_until(end)
            self._settle()  # The server copied later than the reference, so its copies also expire later.

    def _await_replies(self, lane: str, count: int) -> None:
        end = self._playback.now + _PATIENCE
        while len(self._playback.received(lane)) < count and self._playback.now < end:
            self._playback.wait_until(self._playback.now + MILLISECOND)

    def _compare_fields(self, kind: str, subject: str, actual: object, expected: object) -> None:
        """Ignore timestamps, and how far a consumer has searched past messages that it skips (CON-POS-011)."""
        if kind.endswith("$headers") and isinstance(actual, list) and isinstance(expected, list):
            actual, expected = (
                [re.sub("^(Nats-Time-Stamp): .*", r"\1", each) for each in side] for side in (actual, expected)
            )
        if not _TIMESTAMPS.search(kind) and not (_SKIPPED.search(kind) and self._has_skipping_consumer()):
            super()._compare_fields(kind, subject, actual, expected)

    def _has_skipping_consumer(self) -> bool:
        for js in self._reference.streams.values():
            self._skips |= {name for name, queue in js.queues.items() if queue.consumer.config.filters()}
            self._skips |= set(js.queues) if len(js.stored()) < js.stream.last_seq else set()
        return bool(self._skips)


class ServerJudge:
    """Decides on traces with the server at ``url``."""

    def __init__(self, url: str) -> None:
        self.url = url

    def decide(self, trace: Trace, _seed: int) -> Verdict:
        """Return the first difference, if every attempt shows it."""
        verdict, played = self._compare(trace)
        for _ in range(_ATTEMPTS - 1 if verdict.failure else 0):
            if self._compare(played)[0].kind != verdict.kind:
                return Verdict(verdict.judged)
        return verdict

    def _compare(self, trace: Trace) -> tuple[Verdict, Trace]:
        """Return the verdict, and the part of the trace that was played."""
        with closing(ServerPlayback(trace, self.url)) as playback:
            comparison = ServerComparison(trace, playback)
            verdict = comparison.decide()
        steps, following = trace.steps[: comparison.played], trace.steps[comparison.played :]
        return verdict, Trace(steps=steps, end=following[0].at if following else trace.end)

    def as_judge(self) -> Judge:
        """Return the form that ``make search`` takes."""
        return Judge(NAME, {**reference.JUDGE.fixed, Option.RESTARTS: False}, self.decide, find_excuse)
