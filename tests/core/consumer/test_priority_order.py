"""Priority groups serve pull requests in the same order as a linear scan of a plain list (CON-PRI)."""

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from refjs.core.consumer.priority_order import Overflow, Pinned, Prioritized
from refjs.core.consumer.request_queue import PriorityOptions, PullRequest, RequestOrder, WaitQueue

few = st.integers(0, 3)
pytestmark = pytest.mark.req("CON-PRI-002", "CON-PRI-003", "CON-PRI-007", "CON-PRI-008", "CON-PRI-009")


def _request(batch: int, wish: PriorityOptions) -> PullRequest:
    return PullRequest(b"r", batch, expires=0, no_wait=False, bytes_left=-1, heartbeat=0, now=0, priority_options=wish)


class _Line(RuleBasedStateMachine):
    """Requests arrive, are served, or are dropped before their turn."""

    def __init__(self) -> None:
        super().__init__()
        self.queue = WaitQueue()
        self.queue.set_serving_order(self.turns())
        self.line: list[PullRequest] = []

    def turns(self) -> RequestOrder:
        """Return the request order under test."""
        raise NotImplementedError

    def next(self) -> PullRequest | None:
        """Return the next request according to the model."""
        raise NotImplementedError

    def add(self, request: PullRequest) -> None:
        """Add ``request`` to the queue and to the model."""
        self.queue.add(request)
        self.line.append(request)

    @rule()
    def serve(self) -> None:
        """Deliver a message to the next request."""
        request, head = self.next(), self.queue.peek_next_request()
        assert head is request
        if head is None:
            return
        self.served(head)
        self.queue.serve(head, 1)
        if len(self.line) > 1 or head.batch <= 0:
            position = self.line.index(head)
            self.line = self.go_on(self.line[:position], self.line[position + 1 :])
            self.line += [head] if head.batch > 0 else []

    def served(self, request: PullRequest) -> None:
        """Note that ``request`` gets a message."""

    def go_on(self, passed: list[PullRequest], after: list[PullRequest]) -> list[PullRequest]:
        """Return the list after the request between ``passed`` and ``after`` has been served."""
        return after + passed

    @rule()
    def refuse(self) -> None:
        """Reject the next request because a message is too large for it."""
        request, head = self.next(), self.queue.peek_next_request()
        assert head is request
        if head is not None:
            self.queue.drop_over_byte_limit(head)
            position = self.line.index(head)
            self.line = self.go_without(self.line[:position], self.line[position + 1 :])

    def go_without(self, passed: list[PullRequest], after: list[PullRequest]) -> list[PullRequest]:
        """Return the list after the request between ``passed`` and ``after`` has been rejected."""
        return passed + after if after else passed[1:] + passed[:1]

    @precondition(lambda self: self.line)
    @rule(choice=st.integers(0, 20))
    def leave(self, choice: int) -> None:
        """Drop a request."""
        self.queue.remove_request(self.line.pop(choice % len(self.line)))

    @invariant()
    def same(self) -> None:
        """The queue and the model hold the same requests."""
        assert len(self.queue) == len(self.line)
        assert {id(request) for request in self.queue.all()} == {id(request) for request in self.line}


class OverflowTurns(_Line):
    """The first request whose condition holds is served."""

    def turns(self) -> RequestOrder:
        self.overflow = Overflow()
        return self.overflow

    @rule(batch=st.integers(1, 3), pending=few, acks=few)
    def ask(self, batch: int, pending: int, acks: int) -> None:
        """Add a request, with or without a condition."""
        self.add(_request(batch, PriorityOptions(min_pending=pending, min_ack_pending=acks)))

    @rule(pending=st.integers(1, 4), acks=few)
    def change(self, pending: int, acks: int) -> None:
        """Change the numbers of pending messages and pending acks."""
        self.overflow.pending, self.overflow.ack_pending = pending, acks

    def next(self) -> PullRequest | None:
        for request in self.line:
            wish = request.priority_options
            enough = 0 < wish.min_pending <= self.overflow.pending
            if enough or 0 < wish.min_ack_pending <= self.overflow.ack_pending:
                return request
            if not wish.min_pending and not wish.min_ack_pending:
                return request
        return None

    @invariant()
    def in_turn(self) -> None:
        """A skipped request moves to the back, and the order is otherwise unchanged."""
        assert self.queue.all() == self.line


class PrioritizedTurns(_Line):
    """The first request with the lowest priority number is served."""

    def turns(self) -> RequestOrder:
        return Prioritized()

    @rule(batch=st.integers(1, 3), priority=few)
    def ask(self, batch: int, priority: int) -> None:
        """Add a request with a priority."""
        self.add(_request(batch, PriorityOptions(priority=priority)))

    def next(self) -> PullRequest | None:
        return min(self.line, key=lambda request: request.priority_options.priority, default=None)

    def go_on(self, passed: list[PullRequest], after: list[PullRequest]) -> list[PullRequest]:
        return passed + after

    def go_without(self, passed: list[PullRequest], after: list[PullRequest]) -> list[PullRequest]:
        return passed + after


class PinnedTurns(_Line):
    """Only the pinned client is served. Requests ahead of it that have another pin ID are dropped."""

    def turns(self) -> RequestOrder:
        self.pinned = Pinned()
        self.names = 0
        return self.pinned

    @rule(batch=st.integers(1, 3), back=st.integers(-1, 2), group=st.sampled_from(["", "g"]))
    def ask(self, batch: int, back: int, group: str) -> None:
        """Add a request without a pin ID, or with the current or an earlier one."""
        name = str(self.names - back) if 0 <= back < self.names else ""
        self.add(_request(batch, PriorityOptions(group, pin=name)))

    @precondition(lambda self: self.pinned.pin)
    @rule()
    def release(self) -> None:
        """Unpin the client."""
        self.pinned.unpin_client()

    def next(self) -> PullRequest | None:
        """Scan from the front, and drop requests with another pin ID."""
        found, strangers = None, []
        for request in self.line:
            if request.priority_options.pin == self.pinned.pin:
                found = request
                break
            if request.priority_options.pin:
                strangers.append(request)
        assert self.queue.peek_next_request() is found
        assert self.pinned.unpinned_requests == strangers
        for unknown in strangers:
            self.line.remove(unknown)
            self.queue.remove_request(unknown)
        self.pinned.unpinned_requests = []
        return found

    def served(self, request: PullRequest) -> None:
        if not self.pinned.pin and request.priority_options.group:
            self.names += 1
            self.pinned.pin_next_client(str(self.names))
        assert request.priority_options.pin == self.pinned.pin


TestOverflowTurns = OverflowTurns.TestCase
TestPrioritizedTurns = PrioritizedTurns.TestCase
TestPinnedTurns = PinnedTurns.TestCase


def test_request_of_an_unpinned_client_is_rejected_in_its_turn() -> None:
    """The request of the formerly pinned client is rejected before a later request is served."""
    queue, pinned = WaitQueue(), Pinned()
    queue.set_serving_order(pinned)
    former, later = _request(2, PriorityOptions("g")), _request(1, PriorityOptions("g"))
    queue.add(former)
    assert queue.peek_next_request() is former
    pinned.pin_next_client("a")
    queue.serve(former, 1)
    queue.add(later)
    pinned.unpin_client()
    assert (queue.peek_next_request(), pinned.unpinned_requests) == (later, [former])


@pytest.mark.parametrize("turns", [Pinned("a"), Overflow()], ids=["pinned", "overflow"])
def test_refusing_the_last_request_moves_the_first_to_the_back(turns: RequestOrder) -> None:
    """The requests before the refused one are not eligible, and the first of them loses its place."""
    queue = WaitQueue()
    queue.set_serving_order(turns)
    wish = PriorityOptions("g", min_pending=2)
    first, second, last = _request(1, wish), _request(1, wish), _request(1, PriorityOptions("g", pin="a"))
    for request in (first, second, last):
        queue.add(request)
    assert queue.peek_next_request() is last
    queue.drop_over_byte_limit(last)
    assert queue.all() == [second, first]
