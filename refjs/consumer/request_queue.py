"""The pull requests that wait for a consumer's messages (CON-PUL).

Leader-local and volatile: no entry speaks of them, and a new leader begins without any.  Which is served next is for
``RequestOrder`` to say: here round-robin, in ``priority_order`` by the policies of priority groups.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.types.units import Nanos, Subject

_LEFT_MAX: Final = 64
"""How many places of those that left are kept at least."""


@final
class PriorityOptions:
    """What a request of a priority group says of itself (CON-PRI): 0 and "" say nothing."""

    __slots__ = ("group", "min_ack_pending", "min_pending", "pin", "priority")

    def __init__(
        self, group: str = "", *, min_pending: int = 0, min_ack_pending: int = 0, priority: int = 0, pin: str = ""
    ) -> None:
        self.group = group
        self.min_pending = min_pending
        self.min_ack_pending = min_ack_pending
        self.priority = priority
        self.pin = pin


NO_PRIORITY_OPTIONS: Final = PriorityOptions()

UNBOUNDED: Final = -(1 << 62)
"""The bytes that are left of a request that named no ``max_bytes``."""


@final
class PullRequest:
    """One request; times are ns, ``expires`` and ``heartbeat`` 0 mean none, negative ``bytes_left`` unlimited."""

    __slots__ = (
        "batch",
        "bytes_left",
        "delivered",
        "expires",
        "heartbeat",
        "next_heartbeat",
        "no_wait",
        "priority_options",
        "ranked",
        "reply",
        "waiting",
        "watched",
    )

    def __init__(  # noqa: PLR0913 - the record's fields
        self,
        reply: Subject,
        batch: int,
        *,
        expires: Nanos,
        no_wait: bool,
        bytes_left: int,
        heartbeat: Nanos,
        now: Nanos,
        priority_options: PriorityOptions = NO_PRIORITY_OPTIONS,
        ranked: bool = False,
    ) -> None:
        self.reply = reply
        self.batch = batch
        self.expires = expires
        self.no_wait = no_wait
        self.bytes_left = bytes_left
        self.heartbeat = heartbeat
        self.next_heartbeat = now + heartbeat
        self.delivered = 0
        self.waiting = False
        self.watched: Nanos = 0
        """Its deadline in the heap of those that wait."""
        self.priority_options = priority_options
        self.ranked = ranked
        """Whether it asked while priorities counted, and the order has not changed since."""

    def next_deadline(self) -> Nanos:
        """Return when the request expires or wants a heartbeat; 0 for never."""
        if not self.heartbeat:
            return self.expires
        return min(self.expires, self.next_heartbeat) if self.expires else self.next_heartbeat


class RequestOrder(ABC):
    """The order in which requests are served; those that left keep their places until they are met."""

    @abstractmethod
    def add(self, request: PullRequest) -> None:
        """Put ``request`` behind all others."""

    def take_over(self, requests: list[PullRequest]) -> None:
        """Put in those that wait already, in their order."""
        for request in requests:
            self.add(request)

    @abstractmethod
    def add_first(self, request: PullRequest) -> None:
        """Put ``request`` before all others."""

    @abstractmethod
    def head(self) -> PullRequest | None:
        """Return the request to serve next."""

    @abstractmethod
    def served(self, *, done: bool) -> None:
        """Take the head out where it is ``done``, else put it behind the others."""

    @abstractmethod
    def refused(self) -> None:
        """Take the head out: a message is too large for it."""

    @abstractmethod
    def all(self) -> list[PullRequest]:
        """Return every waiting request, in order of their turns."""

    @abstractmethod
    def slots(self) -> int:
        """Return how many places there are, those that left included."""

    @abstractmethod
    def compact(self) -> None:
        """Give up the places of those that left."""


@final
class RoundRobin(RequestOrder):
    """A request with batch left goes to the tail after each message (CON-PUL-012)."""

    def __init__(self) -> None:
        self._queue: deque[PullRequest] = deque()

    def add(self, request: PullRequest) -> None:
        self._queue.append(request)

    def add_first(self, request: PullRequest) -> None:
        self._queue.appendleft(request)

    def head(self) -> PullRequest | None:
        queue = self._queue
        while queue:
            request = queue[0]
            if request.waiting:
                return request
            queue.popleft()
        return None

    def served(self, *, done: bool) -> None:
        if done:
            self._queue.popleft()
        else:
            self._queue.rotate(-1)

    def refused(self) -> None:
        self._queue.popleft()

    def all(self) -> list[PullRequest]:
        return [request for request in self._queue if request.waiting]

    def slots(self) -> int:
        return len(self._queue)

    def compact(self) -> None:
        self._queue = deque(self.all())


@final
class WaitQueue:
    """Waiting requests, in order of service; the cost of every operation hardly grows with their number.

    A request that leaves before its turn keeps its places in the queue and in the heap of deadlines for a while;
    ``waiting`` tells that it is not meant any more.
    """

    def __init__(self) -> None:
        self._turns: RequestOrder = RoundRobin()
        self._count = 0
        self._deadlines: list[tuple[Nanos, int, PullRequest]] = []
        self._entries = 0
        self._with_heartbeat: dict[Subject, list[PullRequest]] = {}
        self._no_wait = 0
        self.wanted = 0
        """How many messages all that wait still ask for."""

    def __len__(self) -> int:
        return self._count

    def order(self, turns: RequestOrder) -> None:
        """Serve by ``turns``, which are empty, from now on."""
        requests = self.all()
        turns.take_over(requests)
        for request in requests:
            request.ranked = False
        self._turns = turns

    def add(self, request: PullRequest) -> None:
        """Put ``request`` at the tail."""
        self._turns.add(request)
        self._enter(request)

    def _enter(self, request: PullRequest) -> None:
        request.waiting = True
        self._count += 1
        self._no_wait += request.no_wait
        self.wanted += max(request.batch, 0)
        if request.heartbeat:
            self._with_heartbeat.setdefault(request.reply, []).append(request)
        self._watch(request)
        if self._turns.slots() + len(self._deadlines) > 3 * self._count + _LEFT_MAX:
            self._compact()

    def _leave(self, request: PullRequest) -> None:
        request.waiting = False
        self._count -= 1
        self._no_wait -= request.no_wait
        self.wanted -= max(request.batch, 0)
        if request.heartbeat:
            listening = self._with_heartbeat[request.reply]
            listening.remove(request)
            if not listening:
                del self._with_heartbeat[request.reply]

    def _watch(self, request: PullRequest) -> None:
        """Put the request's deadline into the heap, unless it is there."""
        deadline = request.next_deadline()
        if deadline and deadline != request.watched:
            request.watched = deadline
            self._entries += 1
            heappush(self._deadlines, (deadline, self._entries, request))

    def _compact(self) -> None:
        """Give up the places of those that left."""
        self._turns.compact()
        self._deadlines = [entry for entry in self._deadlines if entry[2].waiting and entry[2].watched == entry[0]]
        heapify(self._deadlines)

    def head(self) -> PullRequest | None:
        """Return the request to serve next."""
        return self._turns.head()

    def serve(self, request: PullRequest, size: int) -> None:
        """Take one message of ``size`` bytes off the demand of ``request``, the head."""
        if request.batch > 0:
            self.wanted -= 1
        request.batch -= 1
        request.delivered += 1
        if request.bytes_left >= 0:
            request.bytes_left -= size
        if request.batch <= 0:
            self._turns.served(done=True)
            self._leave(request)
        elif self._count > 1:
            self._turns.served(done=False)

    def refuse(self, request: PullRequest) -> None:
        """Remove ``request``, the head, because a message is too large for it."""
        self._turns.refused()
        self._leave(request)

    def give_back(self, request: PullRequest, size: int) -> None:
        """Undo ``serve``: the message did not go out; a request that had its fill is served next again."""
        if request.batch <= 0 or request.bytes_left == 0:
            self._turns.add_first(request)
            self._enter(request)
        elif not request.waiting:
            return  # it was sent away meanwhile, and asks for nothing
        request.batch += 1
        if request.batch > 0:
            self.wanted += 1
        request.delivered -= 1
        if request.bytes_left >= 0:
            request.bytes_left += size

    def drop(self, request: PullRequest) -> None:
        """Remove ``request``."""
        assert request.waiting, "only a request that waits can be sent away"
        self._leave(request)

    def all(self) -> list[PullRequest]:
        """Return every waiting request, in order of service."""
        return self._turns.all()

    def no_wait(self) -> list[PullRequest]:
        """Return the requests that do not wait for messages, in order of service."""
        return [request for request in self.all() if request.no_wait] if self._no_wait else []

    def clear(self) -> list[PullRequest]:
        """Remove and return every waiting request."""
        requests = self.all()
        for request in requests:
            self._leave(request)
        self._turns.compact()
        return requests

    def heard(self, reply: Subject, now: Nanos) -> None:
        """Note that something went to ``reply``: a request for heartbeats there needs none for a while."""
        if self._with_heartbeat:
            for request in self._with_heartbeat.get(reply, ()):
                request.next_heartbeat = now + request.heartbeat

    def take_due(self, now: Nanos) -> PullRequest | None:
        """Return the first whose deadline is reached: it is to be dropped, or to ``beat``."""
        deadline = self.next_deadline()
        if deadline is None or deadline > now:
            return None
        request = heappop(self._deadlines)[2]
        request.watched = 0
        return request

    def beat(self, request: PullRequest, now: Nanos) -> None:
        """Set the next heartbeat of a request that was due."""
        request.next_heartbeat = now + request.heartbeat
        self._watch(request)

    def next_deadline(self) -> Nanos | None:
        """Return when the next request expires or wants a heartbeat."""
        while self._deadlines:
            watched, _, request = self._deadlines[0]
            if request.waiting and request.next_deadline() == watched == request.watched:
                return watched
            heappop(self._deadlines)
            if watched == request.watched:
                request.watched = 0
                if request.waiting:
                    self._watch(request)  # a message went out in place of its heartbeat
        return None
