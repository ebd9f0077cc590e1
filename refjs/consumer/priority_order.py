"""The order in which the priority policies serve pull requests (CON-PRI).

Requests with the same priority options share one queue, called a ``Line``. Each request has a turn number that orders
it across all lines. The cost of finding the next request depends on the number of lines, and not on the number of
requests.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from typing import Final, final

from refjs.consumer.request_queue import PriorityOptions, PullRequest, RequestOrder

LAST_PRIORITY: Final = 10
"""The priority of a request without a JSON body, which ranks after every priority that a client can specify."""


@final
class Line:
    """A queue of pull requests, ordered by turn number."""

    def __init__(self) -> None:
        self._line: deque[tuple[int, PullRequest]] = deque()
        self._later = 0
        """An offset that is added to every stored turn number, so that a whole line can move back in constant time."""

    def __len__(self) -> int:
        return len(self._line)

    def add(self, turn: int, request: PullRequest) -> None:
        """Append ``request`` to the line. ``turn`` must be higher than all other turn numbers."""
        self._line.append((turn - self._later, request))

    def add_first(self, turn: int, request: PullRequest) -> None:
        """Insert ``request`` at the front of the line."""
        self._line.appendleft((turn - self._later, request))

    def head(self) -> tuple[int, PullRequest] | None:
        """Return the turn number and the request at the front of the line, or None."""
        line = self._line
        while line:
            turn, request = line[0]
            if request.waiting:
                return turn + self._later, request
            line.popleft()
        return None

    def take(self) -> tuple[int, PullRequest]:
        """Remove the request at the front of the line, and return it with its turn number."""
        turn, request = self._line.popleft()
        return turn + self._later, request

    def put_back(self, turn: int, by: int) -> None:
        """Add ``by`` to every turn number below ``turn``, which moves those requests to the back of the line."""
        line, own = self._line, turn - self._later
        if line and line[-1][0] < own:
            self._later += by
            return
        while line and line[0][0] < own:
            early, request = line.popleft()
            line.append((early + by, request))

    def items(self) -> list[tuple[int, PullRequest]]:
        """Return the waiting requests with their turn numbers."""
        return [(turn + self._later, request) for turn, request in self._line if request.waiting]

    def compact(self) -> None:
        """Free the slots of the requests that are no longer waiting."""
        self._line, self._later = deque(self.items()), 0

    def merge(self, other: Line) -> None:
        """Move all waiting requests from ``other`` into this line."""
        self._line, self._later = deque(sorted([*self.items(), *other.items()], key=_by_turn)), 0
        other._line.clear()


def _by_turn(item: tuple[int, PullRequest]) -> int:
    return item[0]


class _Lines(RequestOrder):
    """The base class of the priority policies, which each choose the next request from several lines."""

    def __init__(self) -> None:
        self._turn = 0
        """The highest turn number assigned so far."""
        self._first = 1
        """A lower bound for the turn numbers of all waiting requests."""

    @abstractmethod
    def _line_of(self, request: PullRequest) -> Line:
        """Return the line that ``request`` belongs to."""

    @abstractmethod
    def _all_lines(self) -> list[Line]:
        """Return all lines of this policy."""

    def add(self, request: PullRequest) -> None:
        self._turn += 1
        self._line_of(request).add(self._turn, request)

    def add_first(self, request: PullRequest) -> None:
        self._first -= 1
        self._line_of(request).add_first(self._first, request)

    def _serve_head(self, line: Line, *, done: bool) -> None:
        """Remove the first request of ``line`` if it is ``done``, and otherwise move it to the back.

        Earlier requests that the policy skipped also move to the back (CON-PRI-008).
        """
        turn, request = line.take()
        passed = turn - self._first
        if passed:
            for each in self._all_lines():
                each.put_back(turn, self._turn - self._first + 1)
            self._turn += passed
            self._first = turn
        if not done:
            self.add(request)

    def _refuse_head(self, line: Line) -> None:
        """Remove the first request of ``line`` because a message is too large for it (CON-PRI-009).

        If the removed request was last in the overall order, the first request in that order moves to the back.
        """
        *others, last = self.all()
        _, request = line.take()
        if request is last and others:
            first = self._line_of(others[0])
            first.head()  # Discard the requests at the front that are no longer waiting.
            first.take()
            self.add(others[0])

    def all(self) -> list[PullRequest]:
        items = [item for line in self._all_lines() for item in line.items()]
        return [request for _, request in sorted(items, key=_by_turn)]

    def slots(self) -> int:
        return sum([len(line) for line in self._all_lines()])

    def compact(self) -> None:
        for line in self._all_lines():
            line.compact()


@final
class Overflow(_Lines):
    """The ``overflow`` policy, which serves a request only if the consumer's backlog is large enough (CON-PRI-002).

    A request is eligible if the consumer has reached its ``min_pending`` or its ``min_ack_pending``. Eligible requests
    are served round-robin.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lines: dict[tuple[int, int], Line] = {}
        self._next: Line | None = None
        self.pending = 0
        """The number of messages that are waiting for delivery, including the message that is about to be delivered."""
        self.ack_pending = 0

    def _line_of(self, request: PullRequest) -> Line:
        priority_options = request.priority_options
        return self._lines.setdefault((priority_options.min_pending, priority_options.min_ack_pending), Line())

    def _all_lines(self) -> list[Line]:
        return list(self._lines.values())

    def head(self) -> PullRequest | None:
        found: tuple[int, PullRequest] | None = None
        self._next = None
        for priority_options, line in list(self._lines.items()):
            head = line.head()
            if head is None:
                del self._lines[priority_options]
            elif self._admits(*priority_options) and (found is None or head[0] < found[0]):
                found, self._next = head, line
        return None if found is None else found[1]

    def _admits(self, min_pending: int, min_ack_pending: int) -> bool:
        if min_pending <= 0 and min_ack_pending <= 0:
            return True
        return 0 < min_pending <= self.pending or 0 < min_ack_pending <= self.ack_pending

    def served(self, *, done: bool) -> None:
        assert self._next is not None, "head() must be called first"
        self._serve_head(self._next, done=done)

    def refused(self) -> None:
        assert self._next is not None, "head() must be called first"
        self._refuse_head(self._next)


@final
class Prioritized(_Lines):
    """The ``prioritized`` policy, which serves the lowest priority number first (CON-PRI-007).

    Requests with the same priority are served round-robin.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lines = [Line() for _ in range(LAST_PRIORITY + 1)]
        self._next = self._lines[0]

    def take_over(self, requests: list[PullRequest]) -> None:
        """Add the requests that were waiting before the policy changed.

        Requests that arrived under the ``prioritized`` policy are sorted by priority. All other requests keep their
        order.
        """
        highest = 0
        for request in requests:
            if request.ranked:
                self.add(request)
                continue
            highest = max(highest, request.priority_options.priority)
            self._lines[highest].add(self._turn, request)

    def _line_of(self, request: PullRequest) -> Line:
        return self._lines[request.priority_options.priority]

    def _all_lines(self) -> list[Line]:
        return self._lines

    def head(self) -> PullRequest | None:
        for line in self._lines:
            head = line.head()
            if head is not None:
                self._next = line
                return head[1]
        return None

    def served(self, *, done: bool) -> None:
        _, request = self._next.take()
        if not done:
            self.add(request)

    def refused(self) -> None:
        self._next.take()

    def all(self) -> list[PullRequest]:
        return [request for line in self._lines for _, request in line.items()]


@final
class Pinned(_Lines):
    """The ``pinned_client`` policy, which serves only the pinned client (CON-PRI-003).

    A request with an outdated pin ID is rejected when its turn comes. A client that specifies no group is never pinned,
    and it is served only while no other client is pinned.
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
        """The requests with an outdated pin ID whose turn has come. The caller must reject these requests."""

    def _line_of(self, request: PullRequest) -> Line:
        name = request.priority_options.pin
        if not name:
            return self._nameless
        return self._named if name == self.pin else self._former

    def _all_lines(self) -> list[Line]:
        return [self._nameless, self._named, self._former]

    def head(self) -> PullRequest | None:
        found = (self._named if self.pin else self._nameless).head()
        unknown = self._former.head()
        while unknown is not None and (found is None or unknown[0] < found[0]):
            self.unpinned_requests.append(self._former.take()[1])
            unknown = self._former.head()
        return None if found is None else found[1]

    def choose(self, pin: str) -> None:
        """Pin the client that sent the next request, and assign it the ID ``pin``."""
        head = self._nameless.head()
        assert head is not None, "a request must be waiting"
        assert not self.pin, "a client is already pinned"
        self.pin = pin
        _, request = self._nameless.take()
        request.priority_options = PriorityOptions(request.priority_options.group, pin=pin)
        self._named.add_first(head[0], request)

    def release(self) -> None:
        """Unpin the pinned client."""
        self.pin = ""
        self._former.merge(self._named)

    def served(self, *, done: bool) -> None:
        self._serve_head(self._named if self.pin else self._nameless, done=done)

    def refused(self) -> None:
        self._refuse_head(self._named if self.pin else self._nameless)
