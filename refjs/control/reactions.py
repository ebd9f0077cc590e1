"""Waits for clients to react before the clock moves on.

A round trip with each client collects the acks that are still in its write buffer. A handler can need longer than a
round trip, so the server also waits a bounded real time for two reactions: the ack of a delivery, and the next pull
request of a worker. That wait is counted in slices with a round trip after each, so it stretches on a busy machine.
``awaited_clients`` adds the handlers that send no ack, holds and reconnects.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, final

from refjs.control import core_state
from refjs.control.awaited_clients import SLICES, AwaitedClients
from refjs.core.jetstream.consumers import acks
from refjs.core.types.config import AckPolicy
from refjs.core.types.units import SECOND, Nanos, Seq, Subject

if TYPE_CHECKING:
    from refjs.control.traffic import Traffic
    from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.types.message import Message

_Key = tuple[str, str]
"""The names of a stream and one of its consumers."""

_ACKNOWLEDGED: Final = (AckPolicy.EXPLICIT, AckPolicy.ALL)
_POLL_SECONDS: Final = 0.05
_PONG_SECONDS: Final = 2.0
"""How long a client may take to answer a ping."""
_QUIET_ROUNDS: Final = 2
"""The number of round trips without any message after which the clients count as quiet."""
_BUSY_ROUNDS: Final = 50
"""The number of round trips after which the clock moves although clients keep sending messages."""
_BUSY_WAITS: Final = 50
"""One step waits at most this many times ``wait``, even if deliveries and acks continue."""
_HOPELESS: Final = 10
"""After this many waits without any ack from a consumer, each further wait is one slice long."""
_TRACKED_MAX: Final = 10_000
"""The number of consumers, and of deliveries per consumer, that are remembered."""


class Client(Protocol):
    """A client connection, as far as waiting for it is concerned."""

    pings: int
    is_silent: bool

    @property
    def name(self) -> str:
        """The name by which the user knows the client."""

    @property
    def is_reachable(self) -> bool:
        """Whether the client has finished its handshake, and its connection and its server work."""

    def ping(self) -> None:
        """Send a PING."""

    def notify_client_of_lost_pull(self, inbox: Subject, request: bytes) -> bool:
        """Tell the client that its pull request is gone, if it listens on ``inbox``. Return whether it was told."""


class Servers(Protocol):
    """The test server whose clients are awaited."""

    now: Nanos

    @property
    def has_pending_work(self) -> bool:
        """Whether a server has more work to do at the current time."""

    @property
    def is_any_running(self) -> bool:
        """Whether any server is running."""

    def raise_if_stopped(self) -> None:
        """Raise ``ControlError`` if the test server has stopped."""

    def run_pending_work(self) -> None:
        """Do the pending work, and write the output to the sockets."""

    def leader_stream_hosts(self) -> Iterator[StreamHost]:
        """Yield each stream that a running server leads."""

    def reachable_clients(self) -> Sequence[Client]:
        """Return the clients that can be asked."""


class Silence(NamedTuple):
    """A client that missed a ping or a delivery, or did not reconnect."""

    client: str
    missed: str
    stream: str = ""
    consumer: str = ""


@final
@dataclass
class _Expected:
    """The reactions that the server expects from the clients of one consumer."""

    deliveries: dict[Seq, Client] = field(default_factory=dict)
    """The recent deliveries that have not been acknowledged in any way."""
    in_progress: set[Seq] = field(default_factory=set)
    slices: int = 0
    """The number of slices that the server has waited since the consumer's last delivery or ack."""
    expects_pull: bool = True
    timeouts: int = 0


@final
class Reactions:
    """Tracks which deliveries are unanswered, and waits until the clients of one test server are quiet."""

    def __init__(self, sandbox: Servers) -> None:
        self._sandbox = sandbox
        self._expected: dict[_Key, _Expected] = {}
        self._changed = asyncio.Event()
        self.awaited = AwaitedClients()
        self.lost_pulls: dict[Subject, tuple[_Key, bytes]] = {}
        """The pull requests with heartbeats whose connection a fault has closed, by inbox."""
        self.messages = 0
        """The number of messages that have passed between the server and its clients."""

    def clear(self) -> None:
        """Forget all deliveries."""
        self._expected.clear()
        self.awaited.clear()
        self.lost_pulls.clear()

    def record_connect(self, identity: str) -> None:
        """Record a new connection. A client that has reconnected subscribes and pulls again."""
        if self.awaited.record_connect(identity):
            self.restart_client_waits()

    def restart_client_waits(self) -> None:
        """Give every client its full time again, because one of them has only now become able to react."""
        self.awaited.begin_handler_wait()
        self.messages += 1
        for expected in self._expected.values():
            expected.slices, expected.expects_pull = 0, True
        self.wake_waiter()

    def has_awaited_clients(self, end: Nanos) -> bool:
        """Return whether the clock must wait even if no message has passed."""
        return self._is_clock_held() or self.awaited.should_wait_for_handler(is_last_step=self._sandbox.now >= end)

    def _is_clock_held(self) -> bool:
        return bool(self.awaited.holds) or (self.awaited.has_pending_reconnects() and self._sandbox.is_any_running)

    def wake_waiter(self) -> None:
        """Wake the task that is waiting for clients."""
        self._changed.set()

    def _get_or_create_expectation(self, key: _Key) -> _Expected:
        expected = self._expected.get(key)
        if expected is None:
            if len(self._expected) >= _TRACKED_MAX:
                del self._expected[next(iter(self._expected))]
            expected = self._expected[key] = _Expected()
        return expected

    def record_sent_message(self, client: Client, seen: Traffic) -> None:
        """Record a message to a client."""
        self.messages += 1
        if seen.consumer:
            expected = self._get_or_create_expectation((seen.stream, seen.consumer))
            expected.deliveries[seen.seq] = client
            expected.in_progress.discard(seen.seq)
            expected.slices, expected.expects_pull = 0, True
            if len(expected.deliveries) > _TRACKED_MAX:
                expected.deliveries = dict(list(expected.deliveries.items())[_TRACKED_MAX // 2 :])
        elif seen.kind == "delivery":
            self.awaited.begin_handler_wait()

    def record_client_message(self, seen: Traffic, message: Message) -> None:
        """Record a message from a client."""
        self.messages += 1
        if seen.kind in ("publish", "api"):
            self.awaited.extend_handler_wait()
        expected = self._expected.get((seen.stream, seen.consumer))
        if expected is None:
            return
        if seen.kind != "ack":
            expected.expects_pull = True
        elif not message.payload().startswith(acks.PROGRESS):
            expected.deliveries.pop(seen.seq, None)
            expected.in_progress.discard(seen.seq)
            expected.slices = expected.timeouts = 0
        elif seen.seq in expected.deliveries:
            expected.in_progress.add(seen.seq)  # The handler is still at work, so the wait continues.
        self.wake_waiter()

    async def wait_until_quiet(self, wait: Nanos, end: Nanos, silent: Counter[Silence], give_up: float) -> bool:
        """Wait until each client has reacted or has missed its chance. Return False if clients never became quiet.

        ``end`` is the time to which the clock will move. ``give_up`` is a limit on the monotonic clock, in seconds.
        """
        patience, pause = max(_BUSY_WAITS * wait / SECOND, 2 * _PONG_SECONDS), wait / SLICES / SECOND
        quiet, busy, since = 0, 0, time.monotonic()
        while quiet < _QUIET_ROUNDS and busy < _BUSY_ROUNDS and time.monotonic() < min(give_up, since + patience):
            messages = self.messages
            await self._ping_clients(silent)
            awaited = self._find_consumers_awaiting_clients(end) if wait else []
            if self._is_clock_held():
                await self._wait_until(lambda: not self._is_clock_held(), _POLL_SECONDS)
                silent.update(Silence(name, "reconnect") for name in self.awaited.pop_overdue_clients())
                quiet, since = 0, time.monotonic()
            elif wait and self.has_awaited_clients(end):
                quiet = 0
                await asyncio.sleep(pause)
                await self._ping_clients(silent)
                self.awaited.count_elapsed_wait_slice()
                self._advance_reaction_timeouts(end, silent)
            elif awaited:
                quiet = 0
                if not await self._wait_until(lambda: not self._find_consumers_awaiting_clients(end), pause):
                    await self._ping_clients(silent)
                    self._advance_reaction_timeouts(end, silent)
            elif self._notify_clients_of_lost_pulls():
                self.restart_client_waits()
            elif messages == self.messages and not self._sandbox.has_pending_work:
                quiet += 1
            else:
                quiet, busy = 0, busy + 1
        return quiet == _QUIET_ROUNDS

    def has_lost_pulls(self) -> bool:
        """Return whether a consumer whose pull request was lost has a leader again."""
        return bool(self._find_lost_pulls())

    def _find_lost_pulls(self) -> dict[Subject, ConsumerHost]:
        hosts = self._sandbox.leader_stream_hosts() if self.lost_pulls else ()
        led = {(host.name, name): each for host in hosts for name, each in host.consumers.items()}
        return {inbox: led[key] for inbox, (key, _) in self.lost_pulls.items() if key in led}

    def _notify_clients_of_lost_pulls(self) -> bool:
        """Make reconnected clients pull again. jnats would first miss its heartbeats, which take real time."""
        has_told = False
        for inbox, consumer in self._find_lost_pulls().items():
            _, request = self.lost_pulls.pop(inbox)
            if core_state.has_no_waiting_pulls(consumer):
                has_told |= any(
                    each.notify_client_of_lost_pull(inbox, request) for each in self._sandbox.reachable_clients()
                )
        return has_told

    async def flush_clients(self) -> None:
        """Return after the server has everything that its clients have written so far."""
        await self._ping_clients(Counter())
        self._sandbox.raise_if_stopped()

    async def _wait_until(self, is_done: Callable[[], bool], seconds: float) -> bool:
        """Wait at most ``seconds`` for a condition, and return whether it holds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not is_done():
                    self._changed.clear()
                    await self._changed.wait()
                    self._sandbox.raise_if_stopped()
        return is_done()

    async def _ping_clients(self, silent: Counter[Silence]) -> None:
        """Ping every client that has finished its handshake, and wait for the answers."""
        self._sandbox.raise_if_stopped()
        asked: list[Client] = []
        for each in self._sandbox.reachable_clients():
            if each.is_silent:
                silent[Silence(each.name, "ping")] = 1
            else:
                each.ping()
                asked.append(each)
        self._sandbox.run_pending_work()
        await asyncio.sleep(0)

        def late() -> list[Client]:
            return [each for each in asked if each.pings and each.is_reachable]

        if not await self._wait_until(lambda: not late(), _PONG_SECONDS):
            for each in late():
                each.is_silent = True
                silent[Silence(each.name, "ping")] = 1

    def _find_consumers_awaiting_clients(self, end: Nanos) -> list[tuple[_Key, _Expected]]:
        """Return the consumers from whose clients a reaction is expected."""
        found = []
        for host in self._sandbox.leader_stream_hosts():
            timers = (
                [each for each in core_state.stream_and_consumer_timers(host) if each.at <= end]
                if host.consumers
                else []
            )
            for name, consumer in host.consumers.items():
                expected = self._get_or_create_expectation((host.name, name))
                if expected.deliveries and consumer.consumer.config.ack_policy not in _ACKNOWLEDGED:
                    expected.deliveries.clear()
                    self.awaited.begin_handler_wait()
                _forget_settled_deliveries(expected, consumer)
                # A missing pull request matters only if the consumer has something to deliver or to lose.
                matters = consumer.consumer.num_pending or consumer.consumer.pending.redelivery_queue_length()
                matters = matters or any(each.consumer == name or each.kind == "schedule" for each in timers)
                if expected.deliveries or (
                    expected.expects_pull and matters and core_state.has_no_waiting_pulls(consumer)
                ):
                    found.append(((host.name, name), expected))
        return found

    def _advance_reaction_timeouts(self, end: Nanos, silent: Counter[Silence]) -> None:
        """Count one slice of waiting, and stop waiting for the consumers whose time has run out."""
        for key, expected in () if self.awaited.holds else self._find_consumers_awaiting_clients(end):
            expected.slices += 1
            if expected.slices >= (SLICES if expected.timeouts < _HOPELESS else 1):
                ignored = [each for seq, each in expected.deliveries.items() if seq not in expected.in_progress]
                silent.update(Silence(each.name, "delivery", *key) for each in ignored)
                self._expected[key] = _Expected(expects_pull=False, timeouts=expected.timeouts + 1)


def _forget_settled_deliveries(expected: _Expected, host: ConsumerHost) -> None:
    """Forget the deliveries that are no longer pending, and those whose client cannot react."""
    consumer = host.consumer
    for seq, client in list(expected.deliveries.items()):
        if seq not in consumer.pending or not client.is_reachable or client.is_silent:
            del expected.deliveries[seq]
