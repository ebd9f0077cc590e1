"""The pull queue, the pending set and the timers behave like naive lists and dicts."""

from collections.abc import Callable

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from refjs.core.consumer.pending import PendingSet
from refjs.core.consumer.request_queue import PullRequest, WaitQueue
from refjs.core.engine.timers import Timer, Timers

SOON = 8
times = st.integers(1, SOON)


class WaitQueueMachine(RuleBasedStateMachine):
    """The queue holds, serves and wakes requests like a list that is searched linearly."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 100
        self.queue = WaitQueue()
        self.line: list[PullRequest] = []
        self.served: list[PullRequest] = []

    @rule(
        reply=st.sampled_from([b"a", b"b"]),
        batch=st.integers(-1, 3),
        expires=times | st.just(0),
        beat=times | st.just(0),
    )
    def ask(self, reply: bytes, batch: int, expires: int, beat: int) -> None:
        """Add a request."""
        until = self.now + expires if expires else 0
        request = PullRequest(
            reply, batch, expires=until, no_wait=beat == SOON, bytes_left=-1, heartbeat=beat, now=self.now
        )
        self.queue.add(request)
        self.line.append(request)

    @precondition(lambda self: self.line)
    @rule()
    def serve(self) -> None:
        """Deliver a message to the first request."""
        request = self.line.pop(0)
        assert self.queue.peek_next_request() is request
        self.queue.serve(request, 10)
        self.served.append(request)
        if request.batch > 0:
            self.line.append(request)

    @precondition(lambda self: self.served)
    @rule()
    def give_back(self) -> None:
        """Take back the last message. A request that was dropped meanwhile no longer wants it."""
        request = self.served.pop()
        if request.batch <= 0:
            self.line.insert(0, request)
        self.queue.give_back(request, 10)

    @precondition(lambda self: self.line)
    @rule()
    def serve_in_vain(self) -> None:
        """Deliver a message and take it back at once."""
        self.serve()
        self.give_back()

    @precondition(lambda self: self.line)
    @rule(choice=st.integers(0, 20))
    def drop(self, choice: int) -> None:
        """Drop a request."""
        request = self.line.pop(choice % len(self.line))
        self.queue.remove_request(request)

    @rule(reply=st.sampled_from([b"a", b"b"]))
    def heard(self, reply: bytes) -> None:
        """Note that a message was sent to an inbox."""
        self.queue.postpone_heartbeats(reply, self.now)
        for request in self.line:
            if request.heartbeat and request.reply == reply:
                assert request.next_heartbeat == self.now + request.heartbeat

    @rule(duration=times)
    def pass_time(self, duration: int) -> None:
        """Advance the clock, and check that each due request is returned once."""
        self.now += duration
        due = [request for request in self.line if 0 < request.next_deadline() <= self.now]
        while (request := self.queue.take_due(self.now)) is not None:
            due.remove(request)
            if request.expires and request.expires <= self.now:
                self.line.remove(request)
                self.queue.remove_request(request)
            else:
                self.queue.schedule_heartbeat(request, self.now)
        assert due == []

    @invariant()
    def agree(self) -> None:
        """The queue and the model have the same requests, order and next deadline."""
        assert self.queue.all() == self.line
        assert len(self.queue) == len(self.line)
        assert self.queue.wanted == sum(request.batch for request in self.line)
        assert self.queue.peek_next_request() is (self.line[0] if self.line else None)
        assert self.queue.no_wait() == [request for request in self.line if request.no_wait]
        deadlines = [request.next_deadline() for request in self.line if request.next_deadline()]
        assert self.queue.next_deadline() == (min(deadlines) if deadlines else None)


class PendingAcksMachine(RuleBasedStateMachine):
    """The pending messages and their deadlines match a plain dict."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 100
        self.pending = PendingSet()
        self.deadlines: dict[int, int] = {}
        self.due: dict[int, None] = {}
        self.last = 0

    @rule(gap=st.integers(1, 2), wait=times)
    def add(self, gap: int, wait: int) -> None:
        """Deliver a message."""
        self.last += gap
        self.pending.add(self.last, self.last, self.now + wait)
        self.deadlines[self.last] = self.now + wait

    def chosen(self, choice: int) -> int:
        """Return one of the pending sequences."""
        return list(self.deadlines)[choice % len(self.deadlines)]

    @precondition(lambda self: self.deadlines)
    @rule(choice=st.integers(0, 20))
    def settle(self, choice: int) -> None:
        """Acknowledge a message."""
        seq = self.chosen(choice)
        self.pending.remove(seq)
        del self.deadlines[seq]
        self.due.pop(seq, None)

    @precondition(lambda self: self.deadlines)
    @rule(choice=st.integers(0, 20), wait=times, again=st.booleans())
    def extend(self, choice: int, wait: int, again: bool) -> None:  # noqa: FBT001 (hypothesis gives it by name)
        """Give a message a new deadline, with or without redelivering it."""
        seq = self.chosen(choice)
        if again:
            self.pending.restart(seq, self.now + wait)
            self.due.pop(seq, None)
        else:
            self.pending.extend(seq, self.now + wait)
        self.deadlines[seq] = self.now + wait

    @precondition(lambda self: self.deadlines)
    @rule(choice=st.integers(0, 20))
    def refuse(self, choice: int) -> None:
        """Make a message due at once."""
        seq = self.chosen(choice)
        self.pending.queue(seq)
        self.due[seq] = None

    @rule(duration=times)
    def pass_time(self, duration: int) -> None:
        """Advance the clock, and queue the messages whose deadlines have passed."""
        self.now += duration
        late = sorted(seq for seq, at in self.deadlines.items() if at <= self.now and seq not in self.due)
        assert self.pending.expired(self.now) == late
        for seq in late:
            self.pending.queue(seq)
            self.due[seq] = None

    @invariant()
    def agree(self) -> None:
        """The set and the model have the same messages and deadlines."""
        self.pending.check_invariants()
        assert {seq: pending.deadline for seq, pending in self.pending.items()} == self.deadlines
        assert list(self.pending.iter_redelivery_queue()) == list(self.due)
        assert self.pending.lowest_stream_seq() == min(self.deadlines, default=0)
        armed = [at for seq, at in self.deadlines.items() if seq not in self.due]
        assert self.pending.next_deadline() == (min(armed) if armed else None)
        assert self.pending.latest_ack_deadline() == max(armed, default=0)


class TimerOrderMachine(RuleBasedStateMachine):
    """Timers fire by deadline, and timers with the same deadline fire in the order in which they were set."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 100
        self.timers = Timers()
        self.rung: list[int] = []
        self.alarms = [Timer(self.bell(number)) for number in range(4)]
        self.wanted: dict[int, int] = {}  # in the order in which they were set

    def bell(self, number: int) -> Callable[[int], None]:
        """Return a callback that records that this timer fired."""
        return lambda _: self.rung.append(number)

    @rule(number=st.integers(0, 3), after=times | st.none())
    def set(self, number: int, after: int | None) -> None:
        """Set or cancel a timer."""
        deadline = None if after is None else self.now + after
        self.timers.set(self.alarms[number], deadline)
        if self.wanted.get(number) != deadline:
            self.wanted.pop(number, None)
            if deadline is not None:
                self.wanted[number] = deadline

    @rule(duration=times)
    def pass_time(self, duration: int) -> None:
        """Advance the clock and fire the due timers."""
        self.now += duration
        due = sorted((number for number, at in self.wanted.items() if at <= self.now), key=self.wanted.__getitem__)
        self.rung.clear()
        self.timers.fire_due(self.now)
        assert self.rung == due
        for number in due:
            del self.wanted[number]

    @invariant()
    def agree(self) -> None:
        """The next deadline is the earliest."""
        assert self.timers.next_deadline() == min(self.wanted.values(), default=None)


TestRequests = WaitQueueMachine.TestCase
TestPending = PendingAcksMachine.TestCase
TestTimers = TimerOrderMachine.TestCase
