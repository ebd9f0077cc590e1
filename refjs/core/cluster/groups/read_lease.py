"""Lets a stream's leader answer a read only while no other leader can have acknowledged a write (CLU-RD-003).

The leader asks its followers whether it still leads. Each follower that agrees also promises to hold back its votes for
a short time. A quorum of answers confirms the reads that arrived before the question. Until half of the promised time
has passed, later reads need no question, because no election can succeed. The other half allows for clock drift.

The leader asks only while clients read, because a promise delays the election after a crash. To Raft, a vote that is
held back is only a slow message.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, final

from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.engine.timers import Timer, Timers
from refjs.core.raft.messages import EntryKind, Message, RequestVote, TimeoutNow, VoteReply
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.units import Nanos, ServerId

_PROMISES_PER_HEARTBEAT: Final = 5
_PAIR: Final = 2


def is_in_every_quorum(raft: Raft) -> bool:
    """Return whether no leader can be elected without this server, which is one of at most two voters."""
    members = raft.state.members
    return len(members.peers) <= _PAIR and members.last_change <= raft.commit and raft.me in members.peers


def has_every_write(raft: Raft) -> bool:
    """Return whether a replica without a leader has applied every entry that can have been acknowledged."""
    state = raft.state
    if not is_in_every_quorum(raft) or raft.members.learners or raft.fenced:
        return False
    # The leader may have acknowledged an entry, and failed before it announced the commit.
    return all(each.kind is EntryKind.NOOP for each in state.memory_log.slice(state.applied + 1, raft.last_index))


@final
class ReadLease:
    """One replica's lease as the leader, and its promise as a follower."""

    def __init__(
        self, raft: Raft, timers: Timers, send: Callable[[ServerId, Topic, bytes], None], wake: Callable[[], None]
    ) -> None:
        """``wake`` makes the group send its Raft messages, which it passes through ``hold_back_votes``."""
        self._raft = raft
        self._timers = timers
        self._send = send
        self._promise: Nanos = raft.state.config.heartbeat // _PROMISES_PER_HEARTBEAT
        self._term = 0
        self._expires: Nanos = 0
        self._next_question: Nanos = 0
        self._asked = self._confirmed = 0
        """The numbers of the latest question, and of the latest that a quorum has answered."""
        self._answers: dict[ServerId, tuple[int, Nanos]] = {}
        """The number and the time of the latest question that each follower has answered in this term."""
        self._waiting: deque[tuple[int, Nanos, Callable[[], None]]] = deque()
        """The reads, each with the question that confirms it and the time of its arrival."""
        self._is_releasing = False
        self._transferred_in = 0
        self._retry = Timer(self._repeat_question)
        self._held: list[Message] = []
        self._release = Timer(self._wake_at_end_of_promise)
        self._wake = wake
        self._promised_in = 0
        # A restarted server has forgotten its last promise.
        has_past = raft.last_index > 0 and len(raft.peers) > _PAIR
        self.promised_until: Nanos = raft.state.now + self._promise if has_past else 0

    # -- the leader -----------------------------------------------------------------------------------------------

    def may_read(self, now: Nanos) -> bool:
        """Return whether a read that arrives now may be answered at once. Renew the lease if it is half used."""
        raft = self._raft
        if raft.state.role is not Role.LEADER:
            return False
        if self._is_releasing or is_in_every_quorum(raft):
            return True
        if self._waiting or now >= self._expires or self._term != raft.state.term:
            return False
        if now >= self._next_question:
            self._ask_followers(now)
        return True

    def defer_read(self, retry: Callable[[], None], now: Nanos) -> None:
        """Call ``retry`` once the read is confirmed or this server is deposed. Drop it if neither happens in time."""
        self._waiting.append((self._asked + 1, now, retry))
        if self._retry.deadline is None:
            self._timers.set(self._retry, now + self._promise // 4)
        if self._confirmed == self._asked or self._term != self._raft.term:
            self._ask_followers(now)

    def count_deferred_reads(self) -> int:
        """Return the number of reads that wait for a quorum."""
        return len(self._waiting)

    def note_transfer(self) -> None:
        """Give up the lease for the rest of the term. The successor's election, however late, ends the promises."""
        self._transferred_in, self._expires = self._raft.term, 0

    def _ask_followers(self, now: Nanos) -> None:
        raft = self._raft
        if raft.role is not Role.LEADER:
            return
        if self._term != raft.term:
            self._term, self._answers, self._expires = raft.term, {}, 0
        self._asked, self._next_question = self._asked + 1, now + self._promise // 4
        body = Writer()
        body.u64s([self._term, self._asked, now, self._promise])
        for peer in raft.peers:
            if peer != raft.me:
                self._send(peer, Topic.LEASE_REQUEST, body.to_bytes())
        self._answers[raft.me] = self._asked, now
        if raft.state.members.quorum == 1:
            self._timers.set(self._retry, now)

    def _repeat_question(self, now: Nanos) -> None:
        self._release_reads(now)
        while self._waiting and now - self._waiting[0][1] > self._raft.state.config.election_min:
            self._waiting.popleft()
        if self._waiting:
            self._timers.set(self._retry, now + self._promise // 4)
            self._ask_followers(now)

    def _release_reads(self, now: Nanos) -> None:
        raft = self._raft
        answers = sorted([self._answers.get(peer, (0, 0)) for peer in raft.peers], reverse=True)
        if raft.role is not Role.LEADER or raft.term != self._term:
            waiting, self._waiting = self._waiting, deque()
            for _, _, retry in waiting:
                retry()
            return
        self._confirmed, asked_at = answers[raft.state.members.quorum - 1]
        if self._transferred_in != self._term:
            self._expires = asked_at + self._promise // 2
        self._is_releasing = True
        try:
            while self._waiting and (now < self._expires or self._waiting[0][0] <= self._confirmed):
                self._waiting.popleft()[2]()
        finally:
            self._is_releasing = False

    # -- notes ----------------------------------------------------------------------------------------------------

    def receive(self, note: ReplicaNote, now: Nanos) -> None:
        """Handle the leader's question, or a follower's answer."""
        raft = self._raft
        try:
            term, number, asked_at, promise = Reader(note.body).u64s()
        except CorruptData, ValueError:
            return
        if term != raft.term or raft.halted:
            return
        if note.topic == Topic.LEASE.value:
            if term == self._term:
                self._answers[note.sender] = max(self._answers.get(note.sender, (0, 0)), (number, asked_at))
                self._release_reads(now)
                if self._waiting and self._confirmed == self._asked:
                    self._ask_followers(now)
        elif not raft.fenced:  # A server that has lost data may have voted in a later term.
            self._promised_in, self.promised_until = term, max(self.promised_until, now + promise)
            self._send(note.sender, Topic.LEASE, note.body)

    # -- a follower -----------------------------------------------------------------------------------------------

    def end_promise_if_transfer(self, message: Message) -> None:
        """End the promise if ``message`` shows that the leader has given up its lease."""
        is_target = isinstance(message, TimeoutNow) and message.term == self._promised_in
        if is_target or (
            isinstance(message, RequestVote) and message.transfer and message.term == self._promised_in + 1
        ):
            self.promised_until = 1

    def _wake_at_end_of_promise(self, now: Nanos) -> None:
        if now < self.promised_until:  # The leader has renewed it.
            self._timers.set(self._release, self.promised_until)
        else:
            self._wake()

    def hold_back_votes(self, messages: list[Message], now: Nanos) -> list[Message]:
        """Return the Raft messages that may be sent now. Call this method only if ``promised_until`` is set."""
        if now >= self.promised_until:
            messages, self._held, self.promised_until = self._held + messages, [], 0
            return messages
        votes: list[Message] = [each for each in messages if isinstance(each, (RequestVote, VoteReply))]
        if not votes:
            return messages
        self._held += votes
        self._timers.set(self._release, self.promised_until)
        return [each for each in messages if each not in votes]
