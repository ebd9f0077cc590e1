"""With thousands of entries, the pending set and the pull queue match naive models and use bounded memory."""

from collections.abc import Sized
from dataclasses import dataclass
from random import Random

import pytest

from refjs.core.consumer.pending import PendingSet
from refjs.core.consumer.priority_order import Overflow, Pinned, Prioritized
from refjs.core.consumer.request_queue import PriorityOptions, PullRequest, RoundRobin, WaitQueue

NEVER = (1 << 63) - 1


def kept_of(pending: PendingSet) -> int:
    """Return the total size of the set's containers. A compiled class does not support ``vars``."""
    fields = [getattr(pending, name) for name in dir(pending) if not name.startswith("__")]
    return sum(len(each) for each in fields if isinstance(each, Sized))


class Deliveries:
    """A set of pending messages, together with a dict that models it."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.now = 1_000
        self.pending = PendingSet()
        self.deadlines: dict[int, int] = {}
        self.due: list[int] = []
        self.last = 0

    def deliver(self) -> None:
        """Deliver some messages, most with the usual ack wait."""
        for _ in range(self.rng.choice([1, 1, 3, 300])):
            self.last += self.rng.choice([1, 1, 2])
            deadline = self.now + self.rng.choice([500, 500, 500, 20, NEVER])
            self.pending.add(self.last, self.last + 7, deadline)
            self.deadlines[self.last] = min(deadline, NEVER)

    def settle(self) -> None:
        """Ack many messages in random order. The oldest ones may stay pending for a long time."""
        settled = self.rng.sample([*self.deadlines], len(self.deadlines) * self.rng.choice([1, 8, 10]) // 10)
        for seq in settled:
            self.pending.remove(seq)
            del self.deadlines[seq]
        self.due = [seq for seq in self.due if seq in self.deadlines]

    def work_on(self) -> None:
        """Extend the ack deadline, either repeatedly for one message or once for each message."""
        for seq in self.rng.choice([[*self.deadlines], [*self.deadlines][-1:] * 600]):
            self.deadlines[seq] = self.now + self.rng.choice([30, 400])
            if self.rng.random() < 0.5:
                self.pending.extend(seq, self.deadlines[seq])
            else:
                self.pending.restart(seq, self.deadlines[seq])
                self.due = [each for each in self.due if each != seq]

    def refuse(self) -> None:
        """Make some messages due for redelivery at once, and move some to the back of the queue."""
        for seq in [*self.deadlines][:3]:
            self.pending.queue(seq)
            self.due += [] if seq in self.due else [seq]
        for seq in [*self.deadlines][1:4]:
            self.pending.requeue_at_back(seq)
            if seq in self.due:
                self.due.remove(seq)
                self.due.append(seq)

    def wait(self) -> None:
        """Advance the clock, and queue the messages whose deadlines have passed."""
        self.now += self.rng.choice([1, 20, 500])
        late = sorted({seq for seq, at in self.deadlines.items() if at <= self.now} - {*self.due})
        assert self.pending.expired(self.now) == late
        for seq in late:
            self.pending.queue(seq)
        self.due += late

    def agree(self) -> None:
        """Check that the set matches the model."""
        pending, held = self.pending, sorted(self.deadlines)
        assert [(seq, each.consumer_seq, each.deadline) for seq, each in pending.items()] == [
            (seq, seq + 7, self.deadlines[seq]) for seq in held
        ]
        assert (len(pending), pending.redelivery_queue_length(), [*pending.iter_redelivery_queue()]) == (
            len(held),
            len(self.due),
            self.due,
        )
        middle = held[len(held) // 2] if held else 5
        assert pending.lowest_stream_seq() == (held[0] if held else 0)
        waiting = {*held} - {*self.due}
        assert pending.next_deadline() == min((self.deadlines[seq] for seq in waiting), default=None)
        assert pending.latest_ack_deadline() == max((self.deadlines[seq] for seq in waiting), default=0)
        assert all((seq in pending) == (seq in self.deadlines) for seq in range(middle - 2, middle + 3))
        pending.check_invariants()


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.long
def test_pending_set_matches_a_dict_model(seed: int) -> None:
    """Under bursts of deliveries, acks, naks and timeouts, the pending set matches a plain dict."""
    run = Deliveries(Random(seed))
    for _ in range(150):
        run.rng.choice([run.deliver, run.deliver, run.settle, run.work_on, run.refuse, run.wait])()
        run.agree()


@pytest.mark.parametrize(("delivers", "works"), [(True, True), (True, False), (False, True)])
def test_pending_set_memory_stays_bounded_with_one_unacked_message(*, delivers: bool, works: bool) -> None:
    """One message that is never acked, even if it is always in progress, does not keep acked messages in memory."""
    pending = PendingSet()
    pending.add(1, 1, 10)
    for seq in range(2, 5_000):
        if delivers:
            pending.add(seq, seq, 10 + seq)
            pending.remove(seq)
        if works:
            pending.extend(1, 10 + seq)
        assert kept_of(pending) < 1_000


@dataclass
class Asked:
    """The client's view of its pull request."""

    request: PullRequest
    expires: int
    heartbeat: int
    beat_at: int

    def deadline(self) -> int:
        """Return the time by which the request must get a heartbeat or expire."""
        return min((at for at in (self.expires, self.beat_at if self.heartbeat else 0) if at), default=0)


class Requests:
    """A queue of pull requests, together with a list that models it."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.now = 1_000
        self.queue = WaitQueue()
        self.line: list[Asked] = []

    def ask(self) -> None:
        """Add requests, sometimes many at once."""
        for _ in range(self.rng.choice([1, 2, 90])):
            wait, heartbeat = self.rng.choice([0, 30, 400]), self.rng.choice([0, 0, 7, 50])
            expires = self.now + wait if wait else 0
            request = PullRequest(
                self.rng.choice([b"a", b"b", b"c"]),
                self.rng.choice([1, 2, 50]),
                expires=expires,
                no_wait=self.rng.random() < 0.1,
                bytes_left=self.rng.choice([-1, 100]),
                heartbeat=heartbeat,
                now=self.now,
            )
            self.queue.add(request)
            self.line.append(Asked(request, expires, heartbeat, self.now + heartbeat))

    def leave(self) -> None:
        """Drop many requests before their turn."""
        left = self.rng.sample(self.line, len(self.line) * self.rng.choice([0, 5, 9]) // 10)
        for asked in left:
            self.queue.remove_request(asked.request)
        self.line = [asked for asked in self.line if asked not in left]

    def serve(self) -> None:
        """Deliver a message of ten bytes to the next request."""
        if self.line:
            asked = self.line.pop(0)
            request = asked.request
            before = request.batch, request.bytes_left, request.delivered
            assert self.queue.peek_next_request() is request
            self.queue.serve(request, 10)
            size = 10 if before[1] >= 0 else 0
            assert (request.batch, request.bytes_left, request.delivered) == (
                before[0] - 1,
                before[1] - size,
                before[2] + 1,
            )
            self.line += [asked] if request.batch else []

    def hear(self) -> None:
        """Note a message to an inbox, which postpones the heartbeats for that inbox."""
        reply = self.rng.choice([b"a", b"b", b"c"])
        self.queue.postpone_heartbeats(reply, self.now)
        for asked in self.line:
            if asked.request.reply == reply:
                asked.beat_at = self.now + asked.heartbeat

    def wait(self) -> None:
        """Advance the clock, and check that each due request is returned once, earliest first."""
        self.now += self.rng.choice([1, 6, 100])
        while (request := self.queue.take_due(self.now)) is not None:
            (asked,) = [asked for asked in self.line if asked.request is request]
            assert asked.deadline() == min(each.deadline() for each in self.line if each.deadline())
            if asked.expires and asked.expires <= self.now:
                self.line.remove(asked)
                self.queue.remove_request(request)
            else:
                asked.beat_at = self.now + asked.heartbeat
                self.queue.schedule_heartbeat(request, self.now)
        assert all(not asked.deadline() or asked.deadline() > self.now for asked in self.line)

    def agree(self) -> None:
        """Check that the queue matches the model."""
        queue, requests = self.queue, [asked.request for asked in self.line]
        assert queue.all() == requests
        assert (len(queue), queue.wanted) == (len(requests), sum(request.batch for request in requests))
        assert queue.no_wait() == [request for request in requests if request.no_wait]
        assert queue.next_deadline() == min((asked.deadline() for asked in self.line if asked.deadline()), default=None)


@pytest.mark.parametrize("seed", range(6))
def test_pull_queue_matches_a_list_model(seed: int) -> None:
    """Under bursts of requests, drops, deliveries and timeouts, the queue matches a list. Clearing it frees all."""
    run = Requests(Random(seed))
    for _ in range(200):
        run.rng.choice([run.ask, run.leave, run.serve, run.serve, run.hear, run.wait])()
        run.agree()
    assert run.queue.pop_all_requests() == [asked.request for asked in run.line]
    assert (len(run.queue), run.queue.wanted, run.queue.next_deadline(), run.queue.no_wait()) == (0, 0, None, [])
    assert (run.queue._deadlines, run.queue._with_heartbeat, run.queue._turns.slots()) == ([], {}, 0)


def test_pull_queue_memory_stays_bounded_as_requests_come_and_go() -> None:
    """While one request waits for ever, ten thousand others come and go."""
    queue = WaitQueue()

    def ask() -> PullRequest:
        request = PullRequest(b"r", 1, expires=9, no_wait=False, bytes_left=-1, heartbeat=0, now=0)
        queue.add(request)
        return request

    first = ask()
    for _ in range(10_000):
        queue.remove_request(ask())
        assert queue._turns.slots() + len(queue._deadlines) < 100
    assert queue.peek_next_request() is first


@pytest.mark.req("CON-PRI-007")
@pytest.mark.parametrize("pinned", [False, True])
@pytest.mark.parametrize("seed", range(20))
def test_waiting_requests_keep_their_order_when_priorities_are_enabled(seed: int, *, pinned: bool) -> None:
    """A new request goes ahead of the first waiting request that has a higher priority number.

    This also applies to a request that arrives before priorities take effect, while a client is still pinned.
    """
    rng, queue = Random(seed), WaitQueue()

    def ask(priority: int, *, ranked: bool = False) -> PullRequest:
        wish = PriorityOptions("g", priority=priority)
        request = PullRequest(
            b"r", 1, expires=0, no_wait=False, bytes_left=-1, heartbeat=0, now=0, priority_options=wish, ranked=ranked
        )
        queue.add(request)
        return request

    queue.set_serving_order(RoundRobin())
    waiting = [ask(rng.randint(0, 9)) for _ in range(8)]
    queue.set_serving_order(Pinned("x") if pinned else Prioritized())
    assert queue.all() == waiting
    newcomer = ask(rng.randint(0, 9), ranked=True)
    if pinned:
        queue.set_serving_order(Prioritized())
    passed = [
        n
        for n, request in enumerate(waiting, 1)
        if request.priority_options.priority > newcomer.priority_options.priority
    ]
    position = passed[0] - 1 if passed else len(waiting)
    assert queue.all() == [*waiting[:position], newcomer, *waiting[position:]]


class Group:
    """The requests of a priority group, together with a list that models them by linear search."""

    def __init__(self, rng: Random, turns: Overflow | Prioritized) -> None:
        self.rng = rng
        self.turns = turns
        self.queue = WaitQueue()
        self.queue.set_serving_order(turns)
        self.line: list[PullRequest] = []
        self.served: list[PullRequest] = []

    def ask(self) -> None:
        """Add requests, sometimes many at once, each with one of a few priority options."""
        for _ in range(self.rng.choice([1, 2, 90])):
            number, acks = self.rng.randint(0, 3), self.rng.choice([0, 0, 1, 2])
            if isinstance(self.turns, Overflow):
                wish = PriorityOptions("g", min_pending=number, min_ack_pending=acks)
            else:
                wish = PriorityOptions("g", priority=number)
            batch = self.rng.choice([1, 2, 50])
            request = PullRequest(
                b"r", batch, expires=0, no_wait=False, bytes_left=-1, heartbeat=0, now=0, priority_options=wish
            )
            self.queue.add(request)
            self.line.append(request)

    def leave(self) -> None:
        """Drop many requests before their turn."""
        left = self.rng.sample(self.line, len(self.line) * self.rng.choice([5, 9, 10, 10]) // 10)
        for request in left:
            self.queue.remove_request(request)
        gone = {id(request) for request in left}
        self.line = [request for request in self.line if id(request) not in gone]

    def serve(self) -> None:
        """Deliver a message to the next request. Under ``Overflow``, the skipped requests move to the back."""
        head = self.next()
        assert self.queue.peek_next_request() is head
        if head is not None:
            self.queue.serve(head, 1)
            passed, after = self.around(head)
            self.line = after + passed if isinstance(self.turns, Overflow) else passed + after
            self.line += [head] if head.batch else []
            self.served.append(head)

    def give_back(self) -> None:
        """Take back the last messages, which were not sent. A request that they had completed is next again."""
        for request in reversed(self.served[-2:]):
            self.line = self.line if request.batch else [request, *self.line]
            self.queue.give_back(request, 1)
        self.served = []

    def refuse(self) -> None:
        """Reject the next request. Under ``Overflow``, if it was last in the queue, the first one moves to the back."""
        head = self.next()
        assert self.queue.peek_next_request() is head
        if head is not None:
            self.queue.drop_over_byte_limit(head)
            passed, after = self.around(head)
            goes_last = isinstance(self.turns, Overflow) and not after
            self.line = passed[1:] + passed[:1] if goes_last else passed + after

    def around(self, request: PullRequest) -> tuple[list[PullRequest], list[PullRequest]]:
        """Return the requests before ``request`` and those after it."""
        position = self.line.index(request)
        return self.line[:position], self.line[position + 1 :]

    def next(self) -> PullRequest | None:
        """Return the request whose turn it is."""
        if isinstance(self.turns, Prioritized):
            return min(self.line, key=lambda request: request.priority_options.priority, default=None)
        self.turns.pending, self.turns.ack_pending = self.rng.randint(1, 3), self.rng.randint(0, 3)
        return next((request for request in self.line if self.admits(request.priority_options)), None)

    def admits(self, wish: PriorityOptions) -> bool:
        """Return whether the pending messages or the pending acks have reached the request's thresholds."""
        assert isinstance(self.turns, Overflow)
        enough = 0 < wish.min_pending <= self.turns.pending or 0 < wish.min_ack_pending <= self.turns.ack_pending
        return enough or not (wish.min_pending or wish.min_ack_pending)


@pytest.mark.req("CON-PRI-002", "CON-PRI-007", "CON-PRI-008", "CON-PRI-009")
@pytest.mark.parametrize("turns", [Overflow, Prioritized])
@pytest.mark.parametrize("seed", range(4))
def test_priority_group_queue_matches_a_list_model(seed: int, turns: type[Overflow | Prioritized]) -> None:
    """Under bursts of requests, drops and deliveries, the order matches a plain list and memory stays bounded."""
    run = Group(Random(seed), turns())
    for _ in range(200):
        run.rng.choice([run.ask, run.leave, run.serve, run.serve, run.serve, run.refuse, run.give_back])()
        assert run.queue.all() == sorted(run.line, key=lambda request: request.priority_options.priority)
        assert run.queue.wanted == sum(request.batch for request in run.line)
    run.ask()
    assert run.queue._turns.slots() <= 3 * len(run.line) + 64
