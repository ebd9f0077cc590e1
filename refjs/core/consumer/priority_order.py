"""The order in which the priority policies serve pull requests (CON-PRI).

Pull requests with the same priority options share one queue, called a ``Line``. Each pull request has a turn number,
which gives its position in the combined order of all queues. The cost of finding the next pull request depends on the
number of distinct priority options, and not on the number of requests.
"""

from abc import abstractmethod
from collections import deque
from typing import Final, final

from refjs.core.consumer.request_queue import PriorityOptions, PullRequest, RequestOrder

LAST_PRIORITY: Final = 10
"""The priority of a pull request without a JSON body, which is served after every priority that a client can specify.
"""


@final
class Line:
    """A queue of pull requests, each with a turn number that gives its position among all waiting requests."""

    def __init__(self) -> None:
        self._line: deque[tuple[int, PullRequest]] = deque()
        self._later = 0
        """An offset that is added to the position of every request in this queue.

        Increasing the offset moves all of the queue's requests to the back of the serving order in constant time.
        """

    def __len__(self) -> int:
        return len(self._line)

    def add(self, turn: int, request: PullRequest) -> None:
        """Append a pull request to this queue, with a position ``turn`` that is higher than all existing positions."""
        self._line.append((turn - self._later, request))

    def add_first(self, turn: int, request: PullRequest) -> None:
        """Insert a pull request at the front of this queue."""
        self._line.appendleft((turn - self._later, request))

    def head(self) -> tuple[int, PullRequest] | None:
        """Return the first waiting pull request with its position in the serving order, or None."""
        line = self._line
        while line:
            turn, request = line[0]
            if request.waiting:
                return turn + self._later, request
            line.popleft()
        return None

    def pop_request(self) -> tuple[int, PullRequest]:
        """Remove the first pull request, and return it with its position in the serving order."""
        turn, request = self._line.popleft()
        return turn + self._later, request

    def put_back(self, turn: int, by: int) -> None:
        """Move the pull requests whose position is below ``turn`` to the back, by adding ``by`` to each position."""
        line, own = self._line, turn - self._later
        if line and line[-1][0] < own:
            self._later += by
            return
        while line and line[0][0] < own:
            early, request = line.popleft()
            line.append((early + by, request))

    def list_waiting_requests(self) -> list[tuple[int, PullRequest]]:
        """Return the waiting pull requests with their positions in the serving order."""
        return [(turn + self._later, request) for turn, request in self._line if request.waiting]

    def drop_finished_requests(self) -> None:
        """Remove the pull requests that are no longer waiting from this queue."""
        self._line, self._later = deque(self.list_waiting_requests()), 0

    def merge_queue(self, other: Line) -> None:
        """Move all waiting pull requests from the queue ``other`` into this queue."""
        self._line, self._later = (
            deque(sorted([*self.list_waiting_requests(), *other.list_waiting_requests()], key=_serving_order_sort_key)),
            0,
        )
        other._line.clear()


def _serving_order_sort_key(item: tuple[int, PullRequest]) -> int:
    return item[0]


class _Lines(RequestOrder):
    """The base class of the priority policies, which each choose the next pull request from several queues."""

    def __init__(self) -> None:
        self._turn = 0
        """The highest position in the serving order that has been assigned to a pull request."""
        self._first = 1
        """A lower bound on the positions of all waiting pull requests in the serving order."""

    @abstractmethod
    def _queue_for_request(self, request: PullRequest) -> Line:
        """Return the queue that a pull request belongs in, based on the request's priority options."""

    @abstractmethod
    def _all_queues(self) -> list[Line]:
        """Return all pull request queues of this priority policy."""

    def add(self, request: PullRequest) -> None:
        self._turn += 1
        self._queue_for_request(request).add(self._turn, request)

    def add_first(self, request: PullRequest) -> None:
        self._first -= 1
        self._queue_for_request(request).add_first(self._first, request)

    def _remove_or_requeue_head(self, line: Line, *, done: bool) -> None:
        """Remove the pull request that was just served if it is complete, and otherwise move it to the back.

        Any earlier pull requests that the priority policy skipped also move to the back of the serving order
        (CON-PRI-008).
        """
        turn, request = line.pop_request()
        passed = turn - self._first
        if passed:
            for each in self._all_queues():
                each.put_back(turn, self._turn - self._first + 1)
            self._turn += passed
            self._first = turn
        if not done:
            self.add(request)

    def _drop_head_over_byte_limit(self, line: Line) -> None:
        """Remove the first pull request of a queue because a message exceeds its byte limit (CON-PRI-009).

        If the removed request was the last of all waiting pull requests, the first waiting request moves to the back of
        the serving order.
        """
        *others, last = self.all()
        _, request = line.pop_request()
        if request is last and others:
            first = self._queue_for_request(others[0])
            first.head()  # Discard the requests at the front that are no longer waiting.
            first.pop_request()
            self.add(others[0])

    def all(self) -> list[PullRequest]:
        items = [item for line in self._all_queues() for item in line.list_waiting_requests()]
        return [request for _, request in sorted(items, key=_serving_order_sort_key)]

    def slots(self) -> int:
        return sum([len(line) for line in self._all_queues()])

    def remove_ended_requests(self) -> None:
        for line in self._all_queues():
            line.drop_finished_requests()


@final
class Overflow(_Lines):
    """The ``overflow`` policy, which serves a request only if the consumer's backlog is large enough (CON-PRI-002).

    A pull request is eligible if the consumer's backlog has reached the request's ``min_pending`` or
    ``min_ack_pending`` threshold. Eligible pull requests are served round-robin.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lines: dict[tuple[int, int], Line] = {}
        self._next: Line | None = None
        self.pending = 0
        """The number of messages that are waiting for delivery, including the message that is about to be delivered."""
        self.ack_pending = 0

    def _queue_for_request(self, request: PullRequest) -> Line:
        priority_options = request.priority_options
        return self._lines.setdefault((priority_options.min_pending, priority_options.min_ack_pending), Line())

    def _all_queues(self) -> list[Line]:
        return list(self._lines.values())

    def head(self) -> PullRequest | None:
        found: tuple[int, PullRequest] | None = None
        self._next = None
        for priority_options, line in list(self._lines.items()):
            head = line.head()
            if head is None:
                del self._lines[priority_options]
            elif self._meets_threshold(*priority_options) and (found is None or head[0] < found[0]):
                found, self._next = head, line
        return None if found is None else found[1]

    def _meets_threshold(self, min_pending: int, min_ack_pending: int) -> bool:
        if min_pending <= 0 and min_ack_pending <= 0:
            return True
        return 0 < min_pending <= self.pending or 0 < min_ack_pending <= self.ack_pending

    def served(self, *, done: bool) -> None:
        assert self._next is not None, "head() must be called first"
        self._remove_or_requeue_head(self._next, done=done)

    def drop_over_byte_limit(self) -> None:
        assert self._next is not None, "head() must be called first"
        self._drop_head_over_byte_limit(self._next)


@final
class Prioritized(_Lines):
    """The ``prioritized`` policy, which serves the lowest priority number first (CON-PRI-007).

    Requests with the same priority are served round-robin.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lines = [Line() for _ in range(LAST_PRIORITY + 1)]
        self._next = self._lines[0]

    def add_existing_requests(self, requests: list[PullRequest]) -> None:
        """Add the pull requests that were already waiting when the priority policy changed.

        Requests that arrived under the ``prioritized`` policy are sorted by priority. Pull requests that arrived under
        a different policy keep their existing order.
        """
        highest = 0
        for request in requests:
            if request.ranked:
                self.add(request)
                continue
            highest = max(highest, request.priority_options.priority)
            self._lines[highest].add(self._turn, request)

    def _queue_for_request(self, request: PullRequest) -> Line:
        return self._lines[request.priority_options.priority]

    def _all_queues(self) -> list[Line]:
        return self._lines

    def head(self) -> PullRequest | None:
        for line in self._lines:
            head = line.head()
            if head is not None:
                self._next = line
                return head[1]
        return None

    def served(self, *, done: bool) -> None:
        _, request = self._next.pop_request()
        if not done:
            self.add(request)

    def drop_over_byte_limit(self) -> None:
        self._next.pop_request()

    def all(self) -> list[PullRequest]:
        return [request for line in self._lines for _, request in line.list_waiting_requests()]


@final
class Pinned(_Lines):
    """The ``pinned_client`` policy, which serves only the pinned client (CON-PRI-003).

    A pull request with an outdated pin ID is rejected when it reaches the front of the queue. A client that specifies
    no priority group is never pinned, and is served only while no other client is pinned.
    """

    def __init__(self, pin: str = "") -> None:
        super().__init__()
        self._nameless = Line()
        self._named = Line()
        """The requests of the pinned client."""
        self._former = Line()
        self.pin = pin
        """The pin ID of the pinned client, or an empty string."""
        self.unpinned_requests: list[PullRequest] = []
        """The pull requests that reached the front of the queue with an outdated pin ID, which the caller must reject.
        """

    def _queue_for_request(self, request: PullRequest) -> Line:
        name = request.priority_options.pin
        if not name:
            return self._nameless
        return self._named if name == self.pin else self._former

    def _all_queues(self) -> list[Line]:
        return [self._nameless, self._named, self._former]

    def head(self) -> PullRequest | None:
        found = (self._named if self.pin else self._nameless).head()
        unknown = self._former.head()
        while unknown is not None and (found is None or unknown[0] < found[0]):
            self.unpinned_requests.append(self._former.pop_request()[1])
            unknown = self._former.head()
        return None if found is None else found[1]

    def pin_next_client(self, pin: str) -> None:
        """Pin the client that sent the next request, and assign it the ID ``pin``."""
        head = self._nameless.head()
        assert head is not None, "a request must be waiting"
        assert not self.pin, "a client is already pinned"
        self.pin = pin
        _, request = self._nameless.pop_request()
        request.priority_options = PriorityOptions(request.priority_options.group, pin=pin)
        self._named.add_first(head[0], request)

    def unpin_client(self) -> None:
        """Unpin the pinned client."""
        self.pin = ""
        self._former.merge_queue(self._named)

    def served(self, *, done: bool) -> None:
        self._remove_or_requeue_head(self._named if self.pin else self._nameless, done=done)

    def drop_over_byte_limit(self) -> None:
        self._drop_head_over_byte_limit(self._named if self.pin else self._nameless)
