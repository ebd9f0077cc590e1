"""Thousands of requests and deliveries wait as a few do: as in plain lists, and little is kept of those that left."""

from __future__ import annotations

from collections.abc import Sized
from dataclasses import dataclass
from random import Random

import pytest

from refjs.consumer.pending import PendingSet
from refjs.consumer.priority_order import Overflow, Pinned, Prioritized
from refjs.consumer.request_queue import PriorityOptions, PullRequest, RoundRobin, WaitQueue

NEVER = (1 << 63) - 1


def kept_of(pending: PendingSet) -> int:
    """Return how many places all that waits takes; a compiled class has no ``vars``."""
    fields = [getattr(pending, name) for name in dir(pending) if not name.startswith("__")]
    return sum(len(each) for each in fields if isinstance(each, Sized))


class Deliveries:
    """A set of unsettled messages beside a dict that says the same."""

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
        """Let many acks come, in any order; what came first may be left for long."""
        settled = self.rng.sample([*self.deadlines], len(self.deadlines) * self.rng.choice([1, 8, 10]) // 10)
        for seq in settled:
            self.pending.remove(seq)
            del self.deadlines[seq]
        self.due = [seq for seq in self.due if seq in self.deadlines]

    def work_on(self) -> None:
        """Ask for more time, for one message again and again, or for each."""
        for seq in self.rng.choice([[*self.deadlines], [*self.deadlines][-1:] * 600]):
            self.deadlines[seq] = self.now + self.rng.choice([30, 400])
            if self.rng.random() < 0.5:
                self.pending.extend(seq, self.deadlines[seq])
            else:
                self.pending.restart(seq, self.deadlines[seq])
                self.due = [each for each in self.due if each != seq]

    def refuse(self) -> None:
        """Make messages due at once, and put one behind the others."""
        for seq in [*self.deadlines][:3]:
            self.pending.queue(seq)
            self.due += [] if seq in self.due else [seq]
        for seq in [*self.deadlines][1:4]:
            self.pending.put_back(seq)
            if seq in self.due:
                self.due.remove(seq)
                self.due.append(seq)

    def wait(self) -> None:
        """Let time pass, and queue what it makes due."""
        self.now += self.rng.choice([1, 20, 500])
        late = sorted({seq for seq, at in self.deadlines.items() if at <= self.now} - {*self.due})
        assert self.pending.expired(self.now) == late
        for seq in late:
            self.pending.queue(seq)
        self.due += late

    def agree(self) -> None:
        """Compare both."""
        pending, held = self.pending, sorted(self.deadlines)
        assert [(seq, each.consumer_seq, each.deadline) for seq, each in pending.items()] == [
            (seq, seq + 7, self.deadlines[seq]) for seq in held
        ]
        assert (len(pending), pending.count_due(), [*pending.due()]) == (len(held), len(self.due), self.due)
        middle = held[len(held) // 2] if held else 5
        assert pending.through(middle) == [seq for seq in held if seq <= middle]
        assert pending.lowest() == (held[0] if held else 0)
        waiting = {*held} - {*self.due}
        assert pending.next_deadline() == min((self.deadlines[seq] for seq in waiting), default=None)
        assert pending.last_deadline() == max((self.deadlines[seq] for seq in waiting), default=0)
        assert all((seq in pending) == (seq in self.deadlines) for seq in range(middle - 2, middle + 3))
        pending.check_invariants()


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.long
def test_many_deliveries_are_a_dict(seed: int) -> None:
    """Whatever is delivered, settled, refused and late, in bursts, is known as in a dict that is searched."""
    run = Deliveries(Random(seed))
    for _ in range(150):
        run.rng.choice([run.deliver, run.deliver, run.settle, run.work_on, run.refuse, run.wait])()
        run.agree()


@pytest.mark.parametrize(("delivers", "works"), [(True, True), (True, False), (False, True)])
def test_little_is_kept_of_what_is_settled(*, delivers: bool, works: bool) -> None:
    """One message that is never acknowledged, though perhaps worked on all the time, does not make the others stay."""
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
    """What a client knows of its request."""

    request: PullRequest
    expires: int
    heartbeat: int
    beat_at: int

    def deadline(self) -> int:
        """Return when it must hear something."""
        return min((at for at in (self.expires, self.beat_at if self.heartbeat else 0) if at), default=0)


class Requests:
    """A queue of requests beside a list of what was asked."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.now = 1_000
        self.queue = WaitQueue()
        self.line: list[Asked] = []

    def ask(self) -> None:
        """Ask, some time for many at once."""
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
        """Let many leave before their turn."""
        left = self.rng.sample(self.line, len(self.line) * self.rng.choice([0, 5, 9]) // 10)
        for asked in left:
            self.queue.drop(asked.request)
        self.line = [asked for asked in self.line if asked not in left]

    def serve(self) -> None:
        """Give a message of ten bytes to whose turn it is."""
        if self.line:
            asked = self.line.pop(0)
            request = asked.request
            before = request.batch, request.bytes_left, request.delivered
            assert self.queue.head() is request
            self.queue.serve(request, 10)
            size = 10 if before[1] >= 0 else 0
            assert (request.batch, request.bytes_left, request.delivered) == (
                before[0] - 1,
                before[1] - size,
                before[2] + 1,
            )
            self.line += [asked] if request.batch else []

    def hear(self) -> None:
        """Let something go to an inbox: no heartbeat is needed there for a while."""
        reply = self.rng.choice([b"a", b"b", b"c"])
        self.queue.heard(reply, self.now)
        for asked in self.line:
            if asked.request.reply == reply:
                asked.beat_at = self.now + asked.heartbeat

    def wait(self) -> None:
        """Let time pass: what is due is told once, the earliest first."""
        self.now += self.rng.choice([1, 6, 100])
        while (request := self.queue.take_due(self.now)) is not None:
            (asked,) = [asked for asked in self.line if asked.request is request]
            assert asked.deadline() == min(each.deadline() for each in self.line if each.deadline())
            if asked.expires and asked.expires <= self.now:
                self.line.remove(asked)
                self.queue.drop(request)
            else:
                asked.beat_at = self.now + asked.heartbeat
                self.queue.beat(request, self.now)
        assert all(not asked.deadline() or asked.deadline() > self.now for asked in self.line)

    def agree(self) -> None:
        """Compare both; what is kept of requests that left is bounded by those that wait."""
        queue, requests = self.queue, [asked.request for asked in self.line]
        assert queue.all() == requests
        assert (len(queue), queue.wanted) == (len(requests), sum(request.batch for request in requests))
        assert queue.no_wait() == [request for request in requests if request.no_wait]
        assert queue.next_deadline() == min((asked.deadline() for asked in self.line if asked.deadline()), default=None)


@pytest.mark.parametrize("seed", range(6))
def test_many_requests_are_a_list(seed: int) -> None:
    """Whatever asks, leaves, is served and is due, in bursts, is known as in a list; an empty queue keeps nothing."""
    run = Requests(Random(seed))
    for _ in range(200):
        run.rng.choice([run.ask, run.leave, run.serve, run.serve, run.hear, run.wait])()
        run.agree()
    assert run.queue.clear() == [asked.request for asked in run.line]
    assert (len(run.queue), run.queue.wanted, run.queue.next_deadline(), run.queue.no_wait()) == (0, 0, None, [])
    assert (run.queue._deadlines, run.queue._with_heartbeat, run.queue._turns.slots()) == ([], {}, 0)


def test_little_is_kept_of_requests_that_left() -> None:
    """While one request waits for ever, ten thousand others come and go."""
    queue = WaitQueue()

    def ask() -> PullRequest:
        request = PullRequest(b"r", 1, expires=9, no_wait=False, bytes_left=-1, heartbeat=0, now=0)
        queue.add(request)
        return request

    first = ask()
    for _ in range(10_000):
        queue.drop(ask())
        assert queue._turns.slots() + len(queue._deadlines) < 100
    assert queue.head() is first


@pytest.mark.req("CON-PRI-007")
@pytest.mark.parametrize("pinned", [False, True])
@pytest.mark.parametrize("seed", range(20))
def test_requests_that_wait_keep_their_order_when_priorities_begin_to_count(seed: int, *, pinned: bool) -> None:
    """One that comes later goes before those of them that wait behind a higher number than its own.

    So does one that comes before they count, while a client is pinned from before.
    """
    rng, queue = Random(seed), WaitQueue()

    def ask(priority: int, *, ranked: bool = False) -> PullRequest:
        wish = PriorityOptions("g", priority=priority)
        request = PullRequest(
            b"r", 1, expires=0, no_wait=False, bytes_left=-1, heartbeat=0, now=0, priority_options=wish, ranked=ranked
        )
        queue.add(request)
        return request

    queue.order(RoundRobin())
    waiting = [ask(rng.randint(0, 9)) for _ in range(8)]
    queue.order(Pinned("x") if pinned else Prioritized())
    assert queue.all() == waiting
    newcomer = ask(rng.randint(0, 9), ranked=True)
    if pinned:
        queue.order(Prioritized())
    passed = [
        n
        for n, request in enumerate(waiting, 1)
        if request.priority_options.priority > newcomer.priority_options.priority
    ]
    position = passed[0] - 1 if passed else len(waiting)
    assert queue.all() == [*waiting[:position], newcomer, *waiting[position:]]


class Group:
    """The requests of a priority group beside a list that is walked from end to end."""

    def __init__(self, rng: Random, turns: Overflow | Prioritized) -> None:
        self.rng = rng
        self.turns = turns
        self.queue = WaitQueue()
        self.queue.order(turns)
        self.line: list[PullRequest] = []
        self.served: list[PullRequest] = []

    def ask(self) -> None:
        """Ask, some time for many at once, each with one of a few wishes."""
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
        """Let many leave before their turn."""
        left = self.rng.sample(self.line, len(self.line) * self.rng.choice([5, 9, 10, 10]) // 10)
        for request in left:
            self.queue.drop(request)
        gone = {id(request) for request in left}
        self.line = [request for request in self.line if id(request) not in gone]

    def serve(self) -> None:
        """Give a message to whose turn it is; under ``Overflow`` those that are passed over go behind the others."""
        head = self.next()
        assert self.queue.head() is head
        if head is not None:
            self.queue.serve(head, 1)
            passed, after = self.around(head)
            self.line = after + passed if isinstance(self.turns, Overflow) else passed + after
            self.line += [head] if head.batch else []
            self.served.append(head)

    def give_back(self) -> None:
        """Take the last messages back, which did not go out: a request that had its fill is next again."""
        for request in reversed(self.served[-2:]):
            self.line = self.line if request.batch else [request, *self.line]
            self.queue.give_back(request, 1)
        self.served = []

    def refuse(self) -> None:
        """Send away whose turn it is; under ``Overflow`` the first goes last where that was the last of all."""
        head = self.next()
        assert self.queue.head() is head
        if head is not None:
            self.queue.refuse(head)
            passed, after = self.around(head)
            goes_last = isinstance(self.turns, Overflow) and not after
            self.line = passed[1:] + passed[:1] if goes_last else passed + after

    def around(self, request: PullRequest) -> tuple[list[PullRequest], list[PullRequest]]:
        """Return the requests before ``request``, and those behind it."""
        position = self.line.index(request)
        return self.line[:position], self.line[position + 1 :]

    def next(self) -> PullRequest | None:
        """Return the request whose turn it is."""
        if isinstance(self.turns, Prioritized):
            return min(self.line, key=lambda request: request.priority_options.priority, default=None)
        self.turns.pending, self.turns.ack_pending = self.rng.randint(1, 3), self.rng.randint(0, 3)
        return next((request for request in self.line if self.admits(request.priority_options)), None)

    def admits(self, wish: PriorityOptions) -> bool:
        """Tell whether as many messages, or acks, are waited for as a request wishes."""
        assert isinstance(self.turns, Overflow)
        enough = 0 < wish.min_pending <= self.turns.pending or 0 < wish.min_ack_pending <= self.turns.ack_pending
        return enough or not (wish.min_pending or wish.min_ack_pending)


@pytest.mark.req("CON-PRI-002", "CON-PRI-007", "CON-PRI-008", "CON-PRI-009")
@pytest.mark.parametrize("turns", [Overflow, Prioritized])
@pytest.mark.parametrize("seed", range(4))
def test_many_requests_of_a_group_keep_their_turns(seed: int, turns: type[Overflow | Prioritized]) -> None:
    """Whatever asks, leaves and is served, in bursts, the next turn is that of a plain list; little more is kept."""
    run = Group(Random(seed), turns())
    for _ in range(200):
        run.rng.choice([run.ask, run.leave, run.serve, run.serve, run.serve, run.refuse, run.give_back])()
        assert run.queue.all() == sorted(run.line, key=lambda request: request.priority_options.priority)
        assert run.queue.wanted == sum(request.batch for request in run.line)
    run.ask()
    assert run.queue._turns.slots() <= 3 * len(run.line) + 64
