"""The pull requests that wait for a consumer's messages (CON-PUL).

Pull requests exist only in the leader's memory. After a leader change, ``cluster.clients.pull_recovery`` sends them
again. A ``RequestOrder`` decides which request is served next. This module implements round-robin order, and
``priority_order`` implements the priority policies.
"""

from abc import ABC, abstractmethod
from collections import deque
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.units import Nanos, Subject


@final
class PriorityOptions:
    """The priority group fields of a pull request (CON-PRI).

    A field that the client omitted is 0 or an empty string.
    """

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
"""The value of ``bytes_left`` for a pull request without ``max_bytes``."""


@final
class PullRequest:
    """A waiting pull request.

    All times and durations of a pull request are in nanoseconds. ``expires`` and ``heartbeat`` are 0 if they are unset.
    A negative ``bytes_left`` means that the request has no byte limit.
    """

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

    def __init__(  # noqa: PLR0913 - one parameter per field of the request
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
        """The deadline under which the request is stored in the queue's heap of deadlines."""
        self.priority_options = priority_options
        self.ranked = ranked
        """Whether the request arrived under the ``prioritized`` policy and the policy has not changed since."""

    def next_deadline(self) -> Nanos:
        """Return the time of the request's expiry or next heartbeat, whichever is earlier, or 0 if it has neither."""
        if not self.heartbeat:
            return self.expires
        return min(self.expires, self.next_heartbeat) if self.expires else self.next_heartbeat


class RequestOrder(ABC):
    """The order in which pull requests are served. Requests that have ended are removed lazily."""

    @abstractmethod
    def add(self, request: PullRequest) -> None:
        """Add ``request`` at the back of the queue."""

    def add_existing_requests(self, requests: list[PullRequest]) -> None:
        """Add the requests that were waiting under the previous policy, and keep their order."""
        for request in requests:
            self.add(request)

    @abstractmethod
    def add_first(self, request: PullRequest) -> None:
        """Add ``request`` at the front of the queue."""

    @abstractmethod
    def head(self) -> PullRequest | None:
        """Return the request to serve next."""

    @abstractmethod
    def served(self, *, done: bool) -> None:
        """Remove the request that was just served if it is ``done``, and otherwise move it to the back."""

    @abstractmethod
    def drop_over_byte_limit(self) -> None:
        """Remove the next request because a message exceeds its byte limit."""

    @abstractmethod
    def all(self) -> list[PullRequest]:
        """Return all waiting requests in the order in which they will be served."""

    @abstractmethod
    def slots(self) -> int:
        """Return the number of entries in the queue, including ended requests that have not been removed yet."""

    @abstractmethod
    def remove_ended_requests(self) -> None:
        """Remove the pull requests that have ended from the queue."""


@final
class RoundRobin(RequestOrder):
    """The default order, in which a request moves to the back of the queue after each message (CON-PUL-012)."""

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

    def drop_over_byte_limit(self) -> None:
        self._queue.popleft()

    def all(self) -> list[PullRequest]:
        return [request for request in self._queue if request.waiting]

    def slots(self) -> int:
        return len(self._queue)

    def remove_ended_requests(self) -> None:
        self._queue = deque(self.all())


@final
class WaitQueue:
    """The waiting pull requests of a consumer, in the order in which they will be served.

    The cost of adding, serving or removing a pull request grows only slightly with the length of the queue. A pull
    request that ends before it reaches the front of the queue is only marked with ``waiting = False``. Ended pull
    requests are removed lazily from the queue and from the heap of deadlines.
    """

    def __init__(self, sizes: Sizes = DEFAULT_SIZES) -> None:
        self._left_max = 2 * sizes.chunk
        """The number of leftover entries that never cause a rebuild of the queue."""
        self._turns: RequestOrder = RoundRobin()
        self._count = 0
        self._deadlines: list[tuple[Nanos, int, PullRequest]] = []
        self._entries = 0
        self._with_heartbeat: dict[Subject, list[PullRequest]] = {}
        self._no_wait = 0
        self.wanted = 0
        """The sum of the waiting requests' remaining batch sizes. A negative size reduces it (CON-PUL-007)."""

    def __len__(self) -> int:
        return self._count

    def set_serving_order(self, turns: RequestOrder) -> None:
        """Move all waiting pull requests to a new serving order, ``turns``, which must not contain requests yet."""
        requests = self.all()
        turns.add_existing_requests(requests)
        for request in requests:
            request.ranked = False
        self._turns = turns

    def add(self, request: PullRequest) -> None:
        """Add ``request`` at the back of the queue."""
        self._turns.add(request)
        self._enter(request)

    def _enter(self, request: PullRequest) -> None:
        request.waiting = True
        self._count += 1
        self._no_wait += request.no_wait
        self.wanted += request.batch
        if request.heartbeat:
            self._with_heartbeat.setdefault(request.reply, []).append(request)
        self._watch(request)
        if self._turns.slots() + len(self._deadlines) > 3 * self._count + self._left_max:
            self._remove_ended_requests()

    def _unregister_request(self, request: PullRequest) -> None:
        request.waiting = False
        self._count -= 1
        self._no_wait -= request.no_wait
        self.wanted -= request.batch
        if request.heartbeat:
            listening = self._with_heartbeat[request.reply]
            listening.remove(request)
            if not listening:
                del self._with_heartbeat[request.reply]

    def _watch(self, request: PullRequest) -> None:
        """Add the request's next deadline to the heap, unless the heap already contains it."""
        deadline = request.next_deadline()
        if deadline and deadline != request.watched:
            request.watched = deadline
            self._entries += 1
            heappush(self._deadlines, (deadline, self._entries, request))

    def _remove_ended_requests(self) -> None:
        """Remove the pull requests that have ended from the queue and from the heap of deadlines."""
        self._turns.remove_ended_requests()
        self._deadlines = [entry for entry in self._deadlines if entry[2].waiting and entry[2].watched == entry[0]]
        heapify(self._deadlines)

    def peek_next_request(self) -> PullRequest | None:
        """Return the request to serve next."""
        return self._turns.head()

    def skip_next_request(self) -> bool:
        """Move the next request to the back, and return True, unless a priority policy decides the order."""
        if isinstance(self._turns, RoundRobin):
            self._turns.served(done=False)
        return isinstance(self._turns, RoundRobin)

    def serve(self, request: PullRequest, size: int) -> None:
        """Count one message of ``size`` bytes against the limits of ``request``, which must be next in the queue."""
        self.wanted -= 1
        request.batch -= 1
        request.delivered += 1
        if request.bytes_left >= 0:
            request.bytes_left -= size
        if request.batch <= 0:
            self._turns.served(done=True)
            self._unregister_request(request)
        elif self._count > 1:
            self._turns.served(done=False)

    def serve_in_turn(self, count: int) -> list[PullRequest]:
        """Call ``serve`` for ``count`` messages, and return the request that receives each of them.

        The order must be round-robin. No request may have a byte limit, or be completed by these messages.
        """
        requests = self.all()
        rounds, rest = divmod(count, len(requests))
        for at, request in enumerate(requests):
            share = rounds + (at < rest)
            request.batch -= share
            request.delivered += share
        self.wanted -= count
        for _ in range(rest):
            self._turns.head()
            self._turns.served(done=False)
        return requests * rounds + requests[:rest]

    def drop_over_byte_limit(self, request: PullRequest) -> None:
        """Remove ``request``, which must be next in the queue, because a message exceeds its byte limit."""
        self._turns.drop_over_byte_limit()
        self._unregister_request(request)

    def give_back(self, request: PullRequest, size: int) -> None:
        """Restore a pull request's message and byte allowance after a planned message was not sent.

        If the unsent message would have completed the pull request, the request returns to the front of the queue.
        """
        if request.batch <= 0 or request.bytes_left == 0:
            self._turns.add_first(request)
            self._enter(request)
        elif not request.waiting:
            return  # The pull request ended for a reason other than reaching its message or byte limit.
        request.batch += 1
        self.wanted += 1
        request.delivered -= 1
        if request.bytes_left >= 0:
            request.bytes_left += size

    def remove_request(self, request: PullRequest) -> None:
        """Remove ``request`` from the queue."""
        assert request.waiting, "only a waiting request can be dropped"
        self._unregister_request(request)

    def all(self) -> list[PullRequest]:
        """Return all waiting requests in the order in which they will be served."""
        return self._turns.all()

    def no_wait(self) -> list[PullRequest]:
        """Return the ``no_wait`` requests in the order in which they will be served."""
        return [request for request in self.all() if request.no_wait] if self._no_wait else []

    def pop_all_requests(self) -> list[PullRequest]:
        """Remove and return every waiting request."""
        requests = self.all()
        for request in requests:
            self._unregister_request(request)
        self._turns.remove_ended_requests()
        return requests

    def postpone_heartbeats(self, reply: Subject, now: Nanos) -> None:
        """Postpone the heartbeats of the requests with the inbox ``reply``, which has just received a message."""
        if self._with_heartbeat:
            for request in self._with_heartbeat.get(reply, ()):
                request.next_heartbeat = now + request.heartbeat

    def take_due(self, now: Nanos) -> PullRequest | None:
        """Return the next pull request that has expired or needs a heartbeat, or None.

        The caller must either remove the request with ``remove_request`` or schedule its next heartbeat with
        ``schedule_heartbeat``.
        """
        deadline = self.next_deadline()
        if deadline is None or deadline > now:
            return None
        request = heappop(self._deadlines)[2]
        request.watched = 0
        return request

    def schedule_heartbeat(self, request: PullRequest, now: Nanos) -> None:
        """Schedule the next heartbeat of a request whose heartbeat was due."""
        request.next_heartbeat = now + request.heartbeat
        self._watch(request)

    def next_deadline(self) -> Nanos | None:
        """Return the earliest time at which a request expires or needs a heartbeat, or None."""
        while self._deadlines:
            watched, _, request = self._deadlines[0]
            if request.waiting and request.next_deadline() == watched == request.watched:
                return watched
            heappop(self._deadlines)
            if watched == request.watched:
                request.watched = 0
                if request.waiting:
                    self._watch(request)  # A delivery has postponed the request's heartbeat.
        return None
