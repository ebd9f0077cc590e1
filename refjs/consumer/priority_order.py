"""Whose turn it is among the pull requests of a priority group (CON-PRI).

Requests that wish for the same stand in one line, and each has a number that tells how long it has waited: to find
the next one costs the number of different wishes, whatever waits behind.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from typing import Final, final

from refjs.consumer.request_queue import PriorityOptions, PullRequest, RequestOrder

LAST_PRIORITY: Final = 10
"""That of requests that say nothing of themselves: behind all that a client can ask for."""


@final
class Line:
    """Requests by the numbers of their turns."""

    def __init__(self) -> None:
        self._line: deque[tuple[int, PullRequest]] = deque()
        self._later = 0
        """By how much each turn is later than is noted with its request: a whole line is put back at once."""

    def __len__(self) -> int:
        return len(self._line)

    def add(self, turn: int, request: PullRequest) -> None:
        """Put ``request`` at the tail; its ``turn`` is later than all others."""
        self._line.append((turn - self._later, request))

    def add_first(self, turn: int, request: PullRequest) -> None:
        """Put ``request`` before all others."""
        self._line.appendleft((turn - self._later, request))

    def head(self) -> tuple[int, PullRequest] | None:
        """Return the request that waits longest, and the number of its turn."""
        line = self._line
        while line:
            turn, request = line[0]
            if request.waiting:
                return turn + self._later, request
            line.popleft()
        return None

    def take(self) -> tuple[int, PullRequest]:
        """Remove the head and return it, with the number of its turn."""
        turn, request = self._line.popleft()
        return turn + self._later, request

    def put_back(self, turn: int, by: int) -> None:
        """Make the turns of all that come before ``turn`` later ``by`` so much, which puts them behind the others."""
        line, own = self._line, turn - self._later
        if line and line[-1][0] < own:
            self._later += by
            return
        while line and line[0][0] < own:
            early, request = line.popleft()
            line.append((early + by, request))

    def items(self) -> list[tuple[int, PullRequest]]:
        """Return all that wait."""
        return [(turn + self._later, request) for turn, request in self._line if request.waiting]

    def compact(self) -> None:
        """Give up the places of those that left."""
        self._line, self._later = deque(self.items()), 0

    def merge(self, other: Line) -> None:
        """Take over all that wait in ``other``."""
        self._line, self._later = deque(sorted([*self.items(), *other.items()], key=_by_turn)), 0
        other._line.clear()


def _by_turn(item: tuple[int, PullRequest]) -> int:
    return item[0]


class _Lines(RequestOrder):
    """Several lines, among which the policies choose in their ways."""

    def __init__(self) -> None:
        self._turn = 0
        """The last turn that was given."""
        self._first = 1
        """No turn is earlier."""

    @abstractmethod
    def _line_of(self, request: PullRequest) -> Line:
        """Return the line in which ``request`` waits."""

    @abstractmethod
    def _all_lines(self) -> list[Line]:
        """Return every line."""

    def add(self, request: PullRequest) -> None:
        self._turn += 1
        self._line_of(request).add(self._turn, request)

    def add_first(self, request: PullRequest) -> None:
        self._first -= 1
        self._line_of(request).add_first(self._first, request)

    def _serve_head(self, line: Line, *, done: bool) -> None:
        """Take the head of ``line`` out, or put it last; requests before it go behind (CON-PRI-008)."""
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
        """Take the head of ``line`` out; where it came last of all, the first goes last instead (CON-PRI-009)."""
        *others, last = self.all()
        _, request = line.take()
        if request is last and others:
            first = self._line_of(others[0])
            first.head()  # gives up the places of those that left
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
    """Requests wait until enough messages do, or enough acks; those that may be served are in turn (CON-PRI-002)."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: dict[tuple[int, int], Line] = {}
        self._next: Line | None = None
        self.pending = 0
        """How many messages wait, with the one that is to be served."""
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
        assert self._next is not None, "the head was looked for"
        self._serve_head(self._next, done=done)

    def refused(self) -> None:
        assert self._next is not None, "the head was looked for"
        self._refuse_head(self._next)


@final
class Prioritized(_Lines):
    """Requests of a lower number go before all others, those of the same in turn (CON-PRI-007)."""

    def __init__(self) -> None:
        super().__init__()
        self._lines = [Line() for _ in range(LAST_PRIORITY + 1)]
        self._next = self._lines[0]

    def take_over(self, requests: list[PullRequest]) -> None:
        """Take ``requests`` in their order, whatever their numbers are; those that are ranked go by their rank."""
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
    """One client is served alone; requests under a former name of it are met and sent away (CON-PRI-003).

    A client that names no group is never pinned, and served as long as no other is.
    """

    def __init__(self, pin: str = "") -> None:
        super().__init__()
        self._nameless = Line()
        self._named = Line()
        """Of the pinned client."""
        self._former = Line()
        self.pin = pin
        """The name of the pinned client."""
        self.unpinned_requests: list[PullRequest] = []
        """Those that were met, and are to be sent away."""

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
        """Pin the client that sent the head, under the name ``pin``."""
        head = self._nameless.head()
        assert head is not None, "a request waits"
        assert not self.pin, "no client is pinned"
        self.pin = pin
        _, request = self._nameless.take()
        request.priority_options = PriorityOptions(request.priority_options.group, pin=pin)
        self._named.add_first(head[0], request)

    def release(self) -> None:
        """Pin no client any more."""
        self.pin = ""
        self._former.merge(self._named)

    def served(self, *, done: bool) -> None:
        self._serve_head(self._named if self.pin else self._nameless, done=done)

    def refused(self) -> None:
        self._refuse_head(self._named if self.pin else self._nameless)
