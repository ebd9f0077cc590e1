"""Seeded faults of elections, logs, snapshots and memberships, after bugs that were found in the wild."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from refjs.raft import election, follower, leader, node
from refjs.raft.config import RaftRules
from refjs.raft.durable_state import NOBODY, Ballot, DiskStore, Recovered
from refjs.raft.memory_log import MemoryLog
from refjs.raft.messages import (
    AppendAccepted,
    AppendEntries,
    InstallSnapshot,
    Message,
    RequestVote,
    Snapshot,
    VoteReply,
)
from refjs.raft.node import Raft
from refjs.raft.outbox import Outbox
from refjs.raft.progress import Progress
from refjs.raft.quorum import Membership
from refjs.raft.state import Role, State
from refjs.types.units import HOUR
from sim.mutants.seeding import Function, Mutant
from sim.mutants.triggers import (
    dark_elections,
    half_joined,
    islands,
    late_snapshots,
    late_votes,
    minorities,
    restarted_candidates,
    returning_leaders,
    smaller_groups,
)
from sim.plans.actions import appending
from sim.scenarios.machines import damaged_disk


def _forgets_vote(on_vote_reply: Function) -> Function:
    def faulty(state: State, reply: VoteReply) -> None:
        on_vote_reply(state, reply)
        if not reply.granted and reply.term == state.term and state.role is Role.CANDIDATE:
            state.follow(state.term, NOBODY)
            state.set_ballot(Ballot(state.term, NOBODY, state.ballot.fence))

    return faulty


def _takes_lower_term(follow: Function) -> Function:
    def faulty(state: State, message: AppendEntries | InstallSnapshot, index: int) -> bool:
        if message.term < state.term:
            state.ballot = Ballot(message.term, NOBODY, state.ballot.fence)
        taken: bool = follow(state, message, index)
        return taken

    return faulty


def _votes_of_other_terms(on_vote_reply: Function) -> Function:
    def faulty(state: State, reply: VoteReply) -> None:
        on_vote_reply(state, replace(reply, term=state.term) if not reply.pre and reply.granted else reply)

    return faulty


def _prevotes_elect(on_vote_reply: Function) -> Function:
    def faulty(state: State, reply: VoteReply) -> None:
        if reply.pre and reply.granted and state.role is Role.CANDIDATE:
            reply = replace(reply, pre=False, term=state.term)
        on_vote_reply(state, reply)

    return faulty


def _half_is_enough(majority: Function) -> Function:
    def faulty(membership: Membership) -> int:
        return max(1, int(majority(membership)) - 1)

    return faulty


def _trusts_any_log(on_append: Function) -> Function:
    def faulty(state: State, message: AppendEntries) -> None:
        known = state.memory_log.term_at(message.prev_index)
        on_append(state, replace(message, prev_term=known) if known >= 0 else message)

    return faulty


def _commits_its_own(commit: Function) -> Function:
    def faulty(state: State, index: int) -> None:
        commit(state, state.memory_log.last_index if index else 0)

    return faulty


def _cuts_on_each_append(take: Function) -> Function:
    def faulty(state: State, message: AppendEntries) -> None:
        behind = message.prev_index + len(message.entries) + 1
        take(state, message)
        if message.entries and state.commit < behind <= state.memory_log.last_index:
            state.cut_from(behind)

    return faulty


def _counts_learners(advance: Function) -> Function:
    def faulty(state: State) -> None:
        if state.role is Role.LEADER:
            stored = sorted([state.acknowledged, *(each.match for each in state.progress.values())], reverse=True)
            index = stored[state.members.quorum - 1]
            if index > state.commit and state.memory_log.term_at(index) == state.term:
                state.commit = index
        advance(state)

    return faulty


def _skips_behind_snapshot(restore: Function) -> Function:
    def faulty(state: State, snapshot: Snapshot) -> None:
        restore(state, snapshot)
        state.commit = state.applied = snapshot.index - 1

    return faulty


def _takes_old_snapshots(on_snapshot: Function) -> Function:
    def faulty(state: State, message: InstallSnapshot) -> None:
        if message.term == state.term and state.role is not Role.LEADER and message.snapshot.index < state.commit:
            state.commit = 0
        on_snapshot(state, message)

    return faulty


def _loses_last_value(compact: Function) -> Function:
    def faulty(raft: Raft, index: int, data: bytes, past_max: int = 0, *, anew: bool = False) -> None:
        # The simulator and the models write a line for each value, the newest first.
        compact(raft, index, data.partition(b"\n")[2], past_max, anew=anew)

    return faulty


def _overlooks_damage(recover: Function) -> Function:
    def faulty(store: DiskStore) -> Recovered:
        found: Recovered = recover(store)
        found.damage, found.ballot_lost = "", False
        return found

    return faulty


def _starts_empty_on_damage(recover: Function) -> Function:
    def faulty(store: DiskStore) -> Recovered:
        found: Recovered = recover(store)
        return Recovered(ballot=found.ballot) if found.damage else found

    return faulty


def _forgets_ballot(recover: Function) -> Function:
    def faulty(store: DiskStore) -> Recovered:
        found: Recovered = recover(store)
        found.ballot = Ballot()
        return found

    return faulty


def _never_beats(beat: Function) -> Function:
    def faulty(state: State) -> None:
        state.heartbeat_at = state.now + state.config.heartbeat
        if not state.memory_log.last_index:
            beat(state)

    return faulty


def _ignores_rejections(_rejected: Function) -> Function:
    def faulty(progress: Progress, rejected_index: int, hint: int) -> bool:
        del progress, rejected_index, hint
        return False

    return faulty


def _counts_sent_as_stored(sent: Function) -> Function:
    def faulty(progress: Progress, last_index: int) -> None:
        sent(progress, last_index)
        progress.match = max(progress.match, last_index)

    return faulty


def _tells_before_disk(send: Function) -> Function:
    def faulty(outbox: Outbox, message: Message, after: int) -> None:
        send(outbox, message, 0 if isinstance(message, AppendAccepted) else after)

    return faulty


def _compares_length_only(_good: Function) -> Function:
    def faulty(state: State, request: RequestVote) -> bool:
        return request.last_index >= state.memory_log.last_index

    return faulty


def _hint_too_far(agree_at: Function) -> Function:
    def faulty(memory_log: MemoryLog, index: int, term: int) -> int:
        return min(memory_log.last_index, int(agree_at(memory_log, index, term)) + 1)

    return faulty


def _withdraws(beat: Function) -> Function:
    def faulty(state: State) -> None:
        if state.memory_log.last_index > state.commit >= state.lead_began:
            state.cut_from(state.commit + 1)
        beat(state)

    return faulty


def _tries_once(campaign: Function) -> Function:
    def faulty(state: State) -> None:
        campaign(state)
        if state.role is not Role.LEADER:
            state.election_at = state.now + HOUR

    return faulty


def _keeps_silent(on_append: Function) -> Function:
    def faulty(state: State, message: AppendEntries) -> None:
        if state.memory_log.last_index or not message.prev_index:
            on_append(state, message)

    return faulty


def _tells_own_vote_at_once(tell: Function) -> Function:
    def faulty(state: State, message: Message) -> None:
        if isinstance(message, RequestVote):
            state.outbox.send(message, 0)
        else:
            tell(state, message)

    return faulty


def _ends_fence_early(regain_vote: Function) -> Function:
    def faulty(state: State) -> None:
        if (0, 0) < state.refill <= state.memory_log.end:
            state.refill = (0, 0)
            state.set_ballot(Ballot(state.term, state.ballot.vote, 0))
        regain_vote(state)

    return faulty


_MANY: Final = appending(publishers=12, every_ms=3_000)
"""So many clients that a leader that is cut off has a long log soon."""

MUTANTS: Final = (
    Mutant(
        "vote told before it is durable",
        "a voter that loses power votes again in the same term",
        rules=RaftRules(vote_before_sync=True),
        contested=True,
        troubles=dark_elections(),
    ),
    Mutant(
        "a candidate tells its own vote at once",
        "a loss of power takes it back, and it votes for another server",
        State,
        "tell",
        _tells_own_vote_at_once,
    ),
    Mutant(
        "a fence ends before the log is durable",
        "a server that has lost its disk may vote as soon as it has heard of what it lacks",
        follower,
        "regain_vote",
        _ends_fence_early,
    ),
    Mutant(
        "entries acknowledged before they are durable",
        "nats-server unless `sync_interval: always` (#7564, #7567)",
        rules=RaftRules(ack_before_sync=True),
    ),
    Mutant("two votes in a term", "whoever asks gets a vote", rules=RaftRules(double_vote=True), contested=True),
    Mutant("votes without comparing logs", "a server that lacks entries may lead", rules=RaftRules(blind_vote=True)),
    Mutant(
        "a damaged log votes",
        "a log is read up to its hole and goes on, as nats-server #7549 suggests",
        rules=RaftRules(vote_with_hole=True),
        troubles=damaged_disk().plan,
    ),
    Mutant(
        "vote forgotten on stepping down",
        "a candidate that is refused may vote again in the same term, after nats-server #7698",
        node,
        "on_vote_reply",
        _forgets_vote,
        contested=True,
    ),
    Mutant(
        "term moves back on an old append",
        "a server follows an older leader, after nats-server #5684",
        follower,
        "_follow",
        _takes_lower_term,
    ),
    Mutant(
        "votes of other terms count",
        "a reply is not held against the term",
        node,
        "on_vote_reply",
        _votes_of_other_terms,
        contested=True,
        troubles=late_votes(),
        clients=appending(publishers=1, every_ms=4_000),
    ),
    Mutant(
        "pre-votes elect",
        "a promise to vote is taken for the vote",
        node,
        "on_vote_reply",
        _prevotes_elect,
        contested=True,
        prevotes=True,
    ),
    Mutant(
        "logs compared by length only",
        "the last entry's term is left out",
        election,
        "_at_least_as_good",
        _compares_length_only,
        contested=True,
        troubles=returning_leaders(),
        clients=_MANY,
    ),
    Mutant("half is a quorum", "an off-by-one in the majority", Membership, "majority", _half_is_enough),
    Mutant(
        "appends to any log",
        "the entry before is not compared",
        node,
        "on_append",
        _trusts_any_log,
        contested=True,
        troubles=returning_leaders(),
        clients=_MANY,
    ),
    Mutant(
        "followers commit all they have",
        "the commit index is not held to what matches",
        follower,
        "_commit",
        _commits_its_own,
        contested=True,
        troubles=minorities(),
        servers=5,
    ),
    Mutant(
        "each append cuts the log",
        "a late message takes away newer entries",
        follower,
        "_take_entries",
        _cuts_on_each_append,
    ),
    Mutant(
        "sent counts as stored", "copies are counted before they are answered", Progress, "sent", _counts_sent_as_stored
    ),
    Mutant(
        "accepted before the disk has it", "only the acceptance forgets to wait", Outbox, "send", _tells_before_disk
    ),
    Mutant(
        "learners count",
        "copies are counted of servers that have no vote",
        leader,
        "advance_commit",
        _counts_learners,
        contested=True,
        troubles=half_joined(),
        servers=5,
    ),
    Mutant(
        "members change at once",
        "several join or leave in one step",
        rules=RaftRules(hasty_changes=True),
        troubles=smaller_groups(),
        servers=5,
    ),
    Mutant(
        "a leader withdraws entries",
        "with each heartbeat it forgets what is not committed yet",
        node,
        "beat",
        _withdraws,
    ),
    Mutant(
        "a candidate tries once",
        "whose request is lost never campaigns again",
        node,
        "campaign",
        _tries_once,
        troubles=islands(),
    ),
    Mutant(
        "an empty log says nothing",
        "a server that lost its disk does not tell the leader what it lacks",
        node,
        "on_append",
        _keeps_silent,
        scenario="damaged_disk",
    ),
    Mutant(
        "applied moves back after a snapshot",
        "an off-by-one, after nats-server #8321",
        State,
        "restore",
        _skips_behind_snapshot,
    ),
    Mutant(
        "an old snapshot replaces a newer log",
        "a late snapshot undoes what came after it, after nats-server #5700",
        node,
        "on_snapshot",
        _takes_old_snapshots,
        contested=True,
        troubles=late_snapshots(),
        clients=appending(publishers=4, every_ms=10, count=4_000),
    ),
    Mutant(
        "a snapshot lacks its last entry", "the state is taken one entry too early", Raft, "compact", _loses_last_value
    ),
    Mutant("damage is overlooked", "a hole in the log passes for its end", DiskStore, "recover", _overlooks_damage),
    Mutant(
        "a damaged log begins anew",
        "the log is reset and the server votes on, after nats-server #7556",
        DiskStore,
        "recover",
        _starts_empty_on_damage,
    ),
    Mutant(
        "ballot forgotten by a restart",
        "term and vote are not read back",
        DiskStore,
        "recover",
        _forgets_ballot,
        contested=True,
        troubles=restarted_candidates(),
    ),
    Mutant(
        "no heartbeats",
        "followers campaign against a leader that lives",
        node,
        "beat",
        _never_beats,
        clients=appending(publishers=1, every_ms=20_000),
    ),
    Mutant(
        "rejections ignored",
        "a catch-up is given up for good, after nats-server #6072",
        Progress,
        "rejected",
        _ignores_rejections,
    ),
    Mutant(
        "hint beyond what agrees",
        "leader and follower never find where they part",
        MemoryLog,
        "agree_at",
        _hint_too_far,
    ),
)
"""In the order of the table."""
