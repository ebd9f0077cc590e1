"""The requests that wait for a paused stream, in the order in which they arrived (STR-LIM-015)."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.flow_control import Backlog
from refjs.core.engine.timers import Timer
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos

REQUEST_OVERHEAD: Final = 1024
"""The bytes that a waiting request counts in addition to its body."""


@final
class WaitingRequests:
    """The publishes and the reads of one stream. A monitoring page never waits, because a pause may need a quorum."""

    def __init__(self, engine: Engine, receive: Callable[[Message], bool], report: Callable[[Backlog], None]) -> None:
        """``receive`` gets each publish again after it has waited. ``report`` tells other servers of a full queue."""
        self._report = report
        self._engine = engine
        self._receive = receive
        self._queue: deque[Message | Callable[[], None]] = deque()
        self._bytes = 0
        self._is_paused = False
        self.must_wait = False
        """Whether a new request must wait, because the stream is paused or earlier requests still wait."""
        self._timer = Timer(self._retry_requests)
        self._persists: Backlog = self._is_congested

    def set_paused(self, *, is_paused: bool) -> None:
        """Stop or resume the requests. They resume later in this turn, because the caller is applying entries."""
        self._is_paused, self.must_wait = is_paused, is_paused or len(self._queue) > 0
        if self._queue and not is_paused:
            self._engine.timers.set(self._timer, self._engine.now)

    def add(self, retry: Callable[[], None]) -> None:
        """Call ``retry`` after the pause, even if this server no longer leads the stream then."""
        self._queue.append(retry)
        self._pause_sender_if_full()

    def run_or_add(self, read: Callable[[], None]) -> None:
        """Call ``read`` as soon as the stream is not paused, which is usually at once."""
        if self.must_wait:
            self.add(partial(self.run_or_add, read))
        else:
            read()

    def add_publish(self, message: Message) -> None:
        """Pass ``message`` to ``receive`` after the pause. A publish that has already waited keeps its place."""
        self._queue.append(message)
        self._bytes += len(message.body)
        if self._pause_sender_if_full():
            self._report(self._persists)

    def _pause_sender_if_full(self) -> bool:
        is_full = self._is_congested()
        if is_full:
            self._engine.flow.backlog = self._persists
        return is_full

    def _count_bytes(self) -> int:
        return self._bytes + REQUEST_OVERHEAD * len(self._queue)

    def _is_congested(self) -> bool:
        """Return whether the senders must wait until the stream's pause has ended."""
        return self._is_paused and self._count_bytes() > self._engine.options.sizes.backlog_bytes

    def is_overfull(self) -> bool:
        """Return whether senders that could not be paused have added so much that a job must end at once."""
        return self._count_bytes() > self._engine.options.flow.held_bytes

    def is_overloaded(self) -> bool:
        """Return whether publishes must be refused, because the stream still waits for a quorum (STR-PUB-010)."""
        return self._count_bytes() > 2 * self._engine.options.flow.held_bytes

    def forget_publishes(self) -> None:
        """Discard the publishes, because this server no longer leads the stream."""
        self._queue, self._bytes = deque([each for each in self._queue if not isinstance(each, Message)]), 0

    def _retry_requests(self, _now: Nanos) -> None:
        try:
            while self._queue and not self._is_paused:
                self._retry_first()
            self._engine.router.propose_deferred()
        finally:  # If one request has met a disk error, the others continue.
            self.set_paused(is_paused=self._is_paused)

    def _retry_first(self) -> None:
        router = self._engine.router
        if router.deferred is not None and not isinstance(self._queue[0], Message):
            router.propose_deferred()  # The publishes before this request come first, and may pause the stream.
            return
        request, count, self.must_wait = self._queue.popleft(), len(self._queue), False
        try:
            if isinstance(request, Message):
                self._bytes -= len(request.body)
                self._receive(request)
            else:
                request()
        except UnreadableMessage as error:
            self._engine.hooks.lose_disk(error)
        if len(self._queue) > count:  # The request waits again, ahead of the later ones.
            self._queue.rotate(len(self._queue) - count)
