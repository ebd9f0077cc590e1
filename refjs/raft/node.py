"""One server of a group: the whole of Raft behind a few methods.

The embedder hands in messages, time and proposals, and after each call (or a few) asks what is ``ready``:

    raft.step(message, now)  |  raft.advance(now)  |  raft.propose(data)  |  raft.synced(ticket, now)
    ready = raft.ready()     ->  snapshot to restore, entries to apply, messages to send, a sync to make

It calls ``advance`` when ``next_deadline()`` has come, and ``ready()`` once after construction.  A disk that refuses
halts the server: it then neither speaks nor hears, and ``halted`` says why.
"""

from __future__ import annotations

from typing import assert_never, final

from refjs.raft.config import RaftConfig
from refjs.raft.durable_state import NOBODY, UNTIL_CAUGHT_UP, HardState, Recovered, Store
from refjs.raft.election import campaign, count_own_vote, may_campaign, on_request_vote, on_timeout_now, on_vote_reply
from refjs.raft.encoding import encode_members
from refjs.raft.follower import on_append, on_snapshot, regain_vote
from refjs.raft.leader import (
    advance_commit,
    append,
    beat,
    check_quorum,
    flush,
    hand_over,
    has_fed,
    on_accepted,
    on_held,
    on_rejected,
)
from refjs.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    Members,
    Message,
    Peers,
    RequestVote,
    Snapshot,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.raft.outbox import Ready
from refjs.raft.quorum import one_voter_apart
from refjs.raft.state import Role, State
from refjs.storage.disk import DiskError
from refjs.types.rng import Rng
from refjs.types.units import Nanos, ServerId


@final
class Raft:
    """A server of a group; ``start`` makes one."""

    __slots__ = ("halted", "state")

    def __init__(self, state: State) -> None:
        self.halted = ""
        self.state = state

    @classmethod
    def start(cls, config: RaftConfig, store: Store, recovered: Recovered, rng: Rng, now: Nanos) -> Raft:
        """Return the server that goes on from what its store ``recovered``."""
        raft = Raft(State(config, store, recovered, rng, now))
        try:
            _open(raft.state, recovered)
        except DiskError as error:
            raft._halt(error)
        return raft

    @property
    def me(self) -> ServerId:
        """Return the name of this server."""
        return self.state.config.me

    @property
    def term(self) -> int:
        """The current term."""
        return self.state.term

    @property
    def role(self) -> Role:
        """What this server is in its term."""
        return self.state.role

    @property
    def leader(self) -> ServerId:
        """The leader of this term as far as is known, or empty."""
        return self.state.leader

    @property
    def peers(self) -> Peers:
        """The members that vote."""
        return self.state.members.peers

    @property
    def members(self) -> Members:
        """All members."""
        return self.state.members.now

    @property
    def commit(self) -> int:
        """The last index known to be committed."""
        return self.state.commit

    @property
    def last_index(self) -> int:
        """The last index of the log, committed or not."""
        return self.state.memory_log.last_index

    @property
    def fenced(self) -> bool:
        """Tell whether this server lost what it had promised to keep, and has no vote until it is healed."""
        return self.state.fenced

    def leads(self) -> bool:
        """Tell whether this server may propose: it leads, and has been handed all that was committed before it did."""
        state = self.state
        return state.role is Role.LEADER and state.applied >= state.lead_began and not state.transfer_to

    def step(self, message: Message, now: Nanos) -> None:
        """Take a message from another server."""
        assert message.target == self.me, f"{self.me} got a message for {message.target}"
        if self.halted or not self.state.open:
            return
        self.state.now = now
        try:
            _dispatch(self.state, message)
        except DiskError as error:
            self._halt(error)

    def advance(self, now: Nanos) -> None:
        """Do what is due at ``now``."""
        if self.halted:
            return
        state = self.state
        state.now = now
        try:
            if state.role is Role.LEADER:
                _advance_leader(state)
            elif now >= state.election_at and may_campaign(state):
                campaign(state)
        except DiskError as error:
            self._halt(error)

    def next_deadline(self) -> Nanos | None:
        """Return when ``advance`` must be called at the latest, or None where only a message can bring us on."""
        state = self.state
        if self.halted:
            return None
        if state.role is not Role.LEADER:
            return state.election_at if may_campaign(state) else None
        if not state.progress:
            return None
        due = state.heartbeat_at
        if state.config.quorum_check:
            due = min(due, state.quorum_at)
        return min(due, state.transfer_at) if state.transfer_to else due

    def propose(self, data: bytes) -> int:
        """Append ``data`` to the log; return its index, or 0 where this server may not propose.

        The index is where it commits, if it does: another leader may put another entry there.
        """
        if self.halted or not self.leads():
            return 0
        try:
            return append(self.state, EntryKind.NORMAL, data)
        except DiskError as error:
            self._halt(error)
            return 0

    def change_peers(self, peers: Peers, learners: Peers = ()) -> int:
        """Make others the members; return the entry's index, or 0 where this server may not propose.

        It may not, either, while an earlier change is not committed, or where more than one voter would change.
        """
        state = self.state
        pending = state.members.last_change > state.commit
        members = Members(tuple(sorted(peers)), tuple(sorted(learners)))
        safe = not pending and one_voter_apart(state.members.now, members)
        if self.halted or not self.leads() or not (safe or state.config.rules.hasty_changes):
            return 0
        try:
            return append(state, EntryKind.PEERS, encode_members(members))
        except DiskError as error:
            self._halt(error)
            return 0

    def transfer(self, target: ServerId, now: Nanos) -> bool:
        """Hand leadership to ``target`` once it has everything; tell whether that was begun.

        Until it happened, or ``transfer_timeout`` is over, nothing can be proposed.
        """
        state = self.state
        if self.halted or not self.leads() or target not in state.progress or target not in state.members.peers:
            return False
        state.now = now
        state.transfer_to, state.transfer_at = target, now + state.config.transfer_timeout
        hand_over(state)
        return True

    def found(self, peers: Peers, now: Nanos) -> bool:
        """Begin a group of ``peers``, which did not know one another before; tell whether it was still to be begun."""
        state = self.state
        if self.halted or state.members.peers or state.memory_log.last_index:
            return False
        state.members.restore(Members(tuple(sorted(peers))))
        state.now = now
        if state.members.peers[0] == self.me:
            state.election_at = now
        return True

    def lose(self, peer: ServerId, now: Nanos) -> None:
        """Learn that ``peer`` is gone: if it leads, another campaigns soon, and does not wait for its heartbeat.

        A server that learned it earlier may have asked for our vote already, and is answered now.
        """
        state = self.state
        if state.leader == peer and state.role is Role.FOLLOWER:
            state.now, state.leader = now, NOBODY
            state.election_at = now + self._turn_after(peer) * state.config.heartbeat // 8
            early, state.early = state.early, None
            if early is not None:
                self.step(early, now)

    def _turn_after(self, peer: ServerId) -> int:
        """Return how many members campaign before this server when ``peer`` is gone, so that they split no votes."""
        order = sorted({*self.peers, peer, self.me})
        return (order.index(self.me) - order.index(peer) - 1) % len(order)

    def renew(self, now: Nanos) -> None:
        """Ask the leader for the whole state machine, since ours has lost a part; to be called until it is there.

        Log and vote are as good as ever.
        """
        state = self.state
        state.now, state.renewing = now, True
        if state.leader and state.role is Role.FOLLOWER and not self.halted:
            state.send(SnapshotHeld(self.me, state.leader, state.term, 0, 0))

    def recover_as_sole_member(self, data: bytes, now: Nanos, salvaged: Snapshot | None = None) -> None:
        """Give up what the disk has lost, since no other member has it, and lead, first of all with the entry ``data``.

        Only for who knows that there is no other member: what this server's log says of that may be old.  ``salvaged``
        takes the place of a log of which nothing is left.
        """
        state = self.state
        state.now = now
        try:
            if salvaged is not None:
                state.restore(salvaged)
            assert state.fenced and state.members.now == Members((self.me,)), "others may have it"  # noqa: PT018
            state.store.truncate_from(state.memory_log.last_index + 1)
            state.set_hard_state(HardState(state.term + 1, self.me, 0))
            if data:
                state.write(Entry(state.memory_log.last_index + 1, state.term, EntryKind.NORMAL, data))
        except DiskError as error:
            self._halt(error)
        state.election_at = now

    def await_leader(self, term: int) -> None:
        """Vote for no server before a leader of ``term``, or a later one, has told what was committed.

        This server comes to a group that has gone on; it may have been there before, and has forgotten that.
        """
        state = self.state
        if state.fenced and state.term >= term:
            return
        vote = state.hard_state.vote if state.term >= term else NOBODY
        try:
            state.set_hard_state(HardState(max(state.term, term), vote, UNTIL_CAUGHT_UP))
        except DiskError as error:
            self._halt(error)

    def campaign_now(self, now: Nanos) -> None:
        """Campaign at ``now``: this server was chosen to be the first leader of a new group."""
        self.state.election_at = now

    def lower_quorum(self, quorum: int, now: Nanos) -> None:
        """Do with ``quorum`` voters, because an operator says that the others are gone for good; 0 ends that.

        Where they are not, and have a leader of their own, there are two truths.
        """
        state = self.state
        state.members.lower(quorum)
        state.now = now
        if state.members.lowered and not state.leader:
            state.election_at = now

    def give_up(self, voters: Peers) -> None:
        """Let empty logs elect without ``voters``, and no longer without others: an operator has removed those."""
        self.state.members.give_up(voters)

    def step_down(self, now: Nanos) -> None:
        """Give up leadership and let the others find a leader."""
        self.state.now = now
        if self.state.role is Role.LEADER:
            self.state.follow(self.state.term, NOBODY)

    def synced(self, ticket: int, now: Nanos) -> None:
        """Learn that everything written before ``Ready.sync`` was ``ticket`` is durable."""
        if self.halted:
            return
        state = self.state
        state.now = now
        opening = not state.open
        try:
            state.synced(ticket)
            if opening and state.open and state.hard_state.fence:
                state.store.truncate_from(state.memory_log.last_index + 1)
            if state.hard_state.fence:
                regain_vote(state)
            if state.role is not Role.LEADER:
                count_own_vote(state)
            advance_commit(state)
        except DiskError as error:
            self._halt(error)

    def offer(self, data: bytes) -> None:
        """Let followers have ``data``, the whole state machine after all that was applied: one was wanted."""
        state = self.state
        state.offered = Snapshot(
            state.applied, state.memory_log.term_at(state.applied), state.members.at(state.applied), data
        )
        state.snapshot_wanted = False

    def compact(self, index: int, data: bytes, past_max: int = 0, *, again: bool = False) -> None:
        """Put ``data``, the state machine after ``index``, in the place of the entries up to there.

        For followers that lag these stay on the disk for a while, if they take no more than ``past_max`` bytes.
        A snapshot after the same index is written again only ``again``.
        """
        state = self.state
        assert index <= state.applied, "a snapshot holds what was applied"
        is_newer = index > (state.snapshot.index if state.snapshot else 0)
        if self.halted or not (is_newer or again or state.snapshot_wanted):
            return
        snapshot = Snapshot(index, state.memory_log.term_at(index), state.members.at(index), data)
        try:
            state.store.save_snapshot(
                snapshot, state.memory_log.slice(index + 1, state.memory_log.last_index), past_max
            )
        except DiskError as error:
            self._halt(error)
            return
        state.snapshot, state.snapshot_wanted = state.store.kept(snapshot), False
        state.memory_log.compact(max(state.memory_log.base_index, _kept_after(state, index)))

    def lags(self) -> bool:
        """Tell whether more is committed than ``ready`` has returned."""
        return self.state.applied < self.state.commit and not self.halted

    def is_idle(self) -> bool:
        """Tell whether this server leads, and has nothing to send, to sync or to apply: ``ready`` need not be asked."""
        state = self.state
        return state.role is Role.LEADER and state.commit == state.applied and state.outbox.empty and has_fed(state)

    def ready(self) -> Ready:
        """Return, once, what is to be done; ``lags`` tells whether more is to be applied than ``ready_bytes`` allow."""
        state = self.state
        if not self.halted:
            try:
                state.store.flush()
                flush(state)
            except DiskError as error:
                self._halt(error)
        if self.halted:
            return Ready(state.outbox.take()[0], 0, [], None)
        messages, ticket = state.outbox.take()
        snapshot, state.restoring = state.restoring, None
        if state.commit == state.applied:
            return Ready(messages, ticket, [], snapshot)
        committed = state.memory_log.slice(state.applied + 1, state.commit)
        if state.config.ready_bytes:
            committed = _up_to(committed, state.config.ready_bytes)
        state.applied = committed[-1].index
        state.memory_log.compact(min(state.applied, state.store.spare(state.memory_log.base_index)))
        return Ready(messages, ticket, committed, snapshot)

    def fork(self, store: Store) -> Raft:
        """Return an independent copy that writes to ``store``."""
        copy = Raft(self.state.fork(store))
        copy.halted = self.halted
        return copy

    def fingerprint(self) -> tuple[object, ...]:
        """Return what tells this server's state from others, but for its clocks."""
        return (self.halted, *self.state.fingerprint())

    def check(self) -> None:
        """Assert what holds between any two calls."""
        if not self.halted:
            self.state.check()

    def halt(self, error: DiskError) -> None:
        """Take part no more: the disk is lost, although this group has not written to it since."""
        if not self.halted:
            self._halt(error)

    def _halt(self, error: DiskError) -> None:
        """Stop for good: what is in memory may not be on the disk.  The member with most of the log is to lead."""
        self.halted = str(error) or "the disk failed"
        state = self.state
        state.outbox.clear()
        successors = [peer for peer in state.progress if peer in state.members.peers]
        if state.role is Role.LEADER and successors:
            successor = max(successors, key=lambda peer: state.progress[peer].match)
            state.outbox.send(TimeoutNow(self.me, successor, state.term), 0)
        state.role, state.leader, state.progress = Role.FOLLOWER, NOBODY, {}


def _open(state: State, recovered: Recovered) -> None:
    """Keep what must be kept before taking part: that the log exists, or that it has a hole.

    What a restarted server reads may have survived its process only, and not be durable yet: hence a sync in any case.
    """
    rules = state.config.rules
    if recovered.fresh:
        state.store.create(is_new_group=recovered.is_new_group)
    elif recovered.hard_state_lost:
        state.fence_off_for_good()
    elif recovered.damage and (state.term == 0 or rules.vote_with_hole):  # who was in no term has promised nothing
        state.store.truncate_from(state.memory_log.last_index + 1)
    elif recovered.damage:
        state.fence_off()
    if not rules.vote_before_sync:
        state.opening_ticket = state.outbox.ticket()


def _up_to(entries: list[Entry], bytes_max: int) -> list[Entry]:
    """Return the first entries, as many as have ``bytes_max`` bytes together, and at least one."""
    size = 0
    for count, entry in enumerate(entries):
        size += len(entry.data)
        if size > bytes_max and count:
            return entries[:count]
    return entries


def _kept_after(state: State, index: int) -> int:
    """Return behind which entry the log stays in memory once ``index`` is in a snapshot.

    Some entries are kept for followers that lag a little, and for one that is being sent an older snapshot all that
    follows that, as long as it is less than another snapshot: else a slow line would never catch up.
    """
    first = index - state.config.retain_entries
    for progress in state.progress.values():
        snapshot = progress.snapshot_transfer.snapshot if progress.snapshot_transfer is not None else None
        if snapshot is not None and state.memory_log.base_index <= snapshot.index < first:
            size = sum([len(entry.data) for entry in state.memory_log.slice(snapshot.index + 1, first)])
            if size <= len(snapshot.data):
                first = snapshot.index
    return first


def _advance_leader(state: State) -> None:
    if state.transfer_to and state.now >= state.transfer_at:
        state.transfer_to = NOBODY
        state.lead_began = state.memory_log.last_index  # its host has ceased to lead, and begins anew
    if state.now >= state.heartbeat_at:
        beat(state)
    if state.config.quorum_check and state.now >= state.quorum_at:
        check_quorum(state)


def _dispatch(state: State, message: Message) -> None:
    if isinstance(message, AppendEntries):  # compiled, a match would ask more slowly
        on_append(state, message)
    elif isinstance(message, AppendAccepted):
        on_accepted(state, message)
    else:
        _dispatch_rare(state, message)


def _dispatch_rare(
    state: State, message: AppendRejected | RequestVote | VoteReply | InstallSnapshot | SnapshotHeld | TimeoutNow
) -> None:
    match message:
        case AppendRejected():
            on_rejected(state, message)
        case RequestVote():
            on_request_vote(state, message)
        case VoteReply():
            on_vote_reply(state, message)
        case InstallSnapshot():
            on_snapshot(state, message)
        case SnapshotHeld():
            on_held(state, message)
        case TimeoutNow():
            on_timeout_now(state, message)
        case _:
            assert_never(message)
