"""Exhaustive model check of how a stream changes its servers, with competing operations and restarts.

The production code decides which metadata entries take effect, what a cancellation restores, whether a server keeps its
replica, whether it may vote with an empty log, which membership change comes next, and whether one of two voters may
continue alone. Each server applies the metadata at its own pace, and replays it from the start after a restart.

The model takes Raft's agreement for granted, because ``raft_small`` checks it. The stream has one log, of which each
replica holds a prefix. A leader appends one entry at a time, and a follower receives all missing entries in one step.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import combinations
from typing import Final, NamedTuple, final

from refjs.core.cluster.groups.membership_change import Change, can_continue_as_sole_voter, next_membership_step
from refjs.core.jetstream.api.stream_moves import make_cancel_move_entry, make_move_entry
from refjs.core.raft.messages import Members, Peers
from refjs.core.replica.metadata_entries import (
    AssignStream,
    FinalizeStream,
    MetadataCodec,
    MetaEntry,
    ReassignStream,
    RemoveStream,
)
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.units import ServerId
from refjs.models.explorer import Model

PROPERTY_IDS: Final = {
    "A1": "no step removes the last copy of an acknowledged message, and every leader has all committed entries",
    "A2": "every accepted change of a stream's servers ends, or can be cancelled",
    "A3": "a deleted stream never returns, and its late entries do not change a new stream with the same name",
    "A4": "in the end, the assigned servers are the voters, and no other server has a replica",
}
DELETES_EARLY: Final = "a server deletes its replica as soon as a move begins"
TRUSTS_REPLAY: Final = "a server that lags behind the metadata deletes a replica that a later assignment needs"
FOUNDS_AGAIN: Final = "a server that has left a group replays its founding, and votes with an empty log"
STALE_REPORT: Final = "the report of an earlier membership change completes a later one"
BY_NAME: Final = "an entry finds its stream by name instead of by Raft group"
ANY_CHANGE: Final = "one of two voters continues alone after any change that removes the other"
DESPITE_LEARNER: Final = "one of two voters continues alone although the other may have promoted a learner"
ANY_PAIR: Final = "one of two voters continues alone although their membership may not be committed"
NEVER_ALONE: Final = "one of two voters waits for the lost one"
NO_CANCEL: Final = "a cancellation keeps the new servers"

_GROUP: Final = "A/S-1"
_MESSAGE: Final = 0
_Entry = int | tuple[Peers, Peers]
"""An entry of the stream's log: ``_MESSAGE``, an adopted revision, or new voters and learners."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The bounds of an exploration. Each letter is a server, and a stream starts on ``first``."""

    name: str
    servers: str
    first: str
    targets: tuple[str, ...]
    """The sets of servers to which an operator may scale or move the stream."""
    operations: int = 2
    competing: int = 2
    """The number of metadata entries that may be in flight when an operator asks for another."""
    restarts: int = 0
    elections: int = 0
    """The number of times that a leader is lost without a restart."""
    deletes: bool = False
    lost: str = ""
    """A server that never runs."""
    must_end: bool = False
    """Whether a change must end without being cancelled."""
    mutant: str = ""


class Server(NamedTuple):
    """One server. ``placed_in`` is the revision that created its replica, or 0 if it has none."""

    applied: int = 1
    """The number of metadata entries that the server has applied."""
    placed_in: int = 0
    length: int = 0
    is_open: bool = False
    is_founder: bool = False
    has_left: bool = False


@final
@dataclass(frozen=True, slots=True)
class State:
    """The metadata, the stream's log and the servers. ``history`` has the assignment after each metadata entry."""

    history: tuple[bytes, ...]
    servers: tuple[Server, ...]
    log: tuple[_Entry, ...]
    commit: int
    leader: str = ""
    proposals: frozenset[bytes] = frozenset()
    operations: int = 0
    restarts: int = 0
    elections: int = 0
    is_cancelled: bool = False
    fault: str = ""
    step: str = field(default="", compare=False)


def _to_sorted_server_ids(names: str | list[str]) -> Peers:
    return tuple(ServerId(each) for each in sorted(names))


@final
class MetadataModel(Model[State]):
    """The model of one stream that has an acknowledged message, within a scope."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self._codec = MetadataCodec()
        self._decoded: dict[bytes, MetaEntry] = {}
        self._running = [name for name in scope.servers if name != scope.lost]

    def initial(self) -> State:
        first = self.scope.first
        created = AssignStream("A", "S", _encode_stream_config(first), _GROUP, [*first], b"", 0)
        founder = Server(placed_in=1, length=2, is_open=True, is_founder=True)
        servers = tuple(founder if name in first else Server() for name in self.scope.servers)
        leader = "" if self.scope.lost in set(first) else first[0]
        return State((self._codec.encode(created),), servers, (1, _MESSAGE), 2, leader)

    def successors(self, state: State) -> list[State]:
        if state.fault:
            return []
        progress = [each for each in self._states_after_protocol_step(state) if each != state]
        return [
            *(progress or self._check_idle_or_cancel_move(state)),
            *self._states_after_admin_request(state),
            *self._states_after_fault(state),
        ]

    def violated_property(self, state: State) -> str:
        has_copy = any(each.length > 1 for each in state.servers)
        return state.fault or ("" if has_copy or self._stream_assignment_at(state) is None else "A1")

    def explain(self, before: State, after: State) -> str:
        return after.step

    # -- reading a state ----------------------------------------------------------------------------------------

    def _decode_entry(self, data: bytes) -> MetaEntry:
        if data not in self._decoded:
            self._decoded[data] = self._codec.decode(data)
        return self._decoded[data]

    def _stream_assignment_at(self, state: State, applied: int | None = None) -> AssignStream | None:
        """Return the first stream's assignment after ``applied`` metadata entries, or after all of them."""
        data = state.history[:applied][-1] if applied != 0 else b""
        found = self._decode_entry(data) if data else None
        return found if isinstance(found, AssignStream) and found.group == _GROUP else None

    def _server_state(self, state: State, name: str) -> Server:
        return state.servers[self.scope.servers.index(name)]

    def _replace_server(self, state: State, name: str, server: Server) -> tuple[Server, ...]:
        at = self.scope.servers.index(name)
        return (*state.servers[:at], server, *state.servers[at + 1 :])

    def _members_in_log(self, state: State, name: str) -> Members:
        """Return the membership according to a server's log."""
        server = self._server_state(state, name)
        changes = [each for each in state.log[: server.length] if isinstance(each, tuple)]
        if changes:
            return Members(*changes[-1])
        return Members(_to_sorted_server_ids(self.scope.first) if server.is_founder or server.length else ())

    def _voters_counted_for_quorum(self, state: State, name: str) -> Peers:
        """Return the voters of which a server needs a majority, which excludes a partner that it may give up."""
        server, members = self._server_state(state, name), self._members_in_log(state, name)
        known, mutant = self._stream_assignment_at(state, server.applied), self.scope.mutant
        if known is None or known.move is None or mutant == NEVER_ALONE:
            return members.voters
        seen = [self._stream_assignment_at(state, count) for count in range(1, server.applied)]
        settled = max(each.revision for each in seen if each is not None and each.move is None)
        is_alone = can_continue_as_sole_voter(
            Members(members.voters) if mutant == DESPITE_LEARNER else members,
            ServerId(name),
            Change(
                members.voters if mutant == ANY_PAIR else _to_sorted_server_ids(known.move.origin),
                _to_sorted_server_ids(known.peers),
                known.revision,
            ),
            settled=known.revision - 1 if mutant == ANY_CHANGE else settled,
            adopted=_adopted_revision(state.log[: server.length]),
        )
        return (ServerId(name),) if is_alone else members.voters

    # -- what operators and faults do ---------------------------------------------------------------------------

    def _states_after_admin_request(self, state: State) -> Iterator[State]:
        known = self._stream_assignment_at(state)
        if state.operations == self.scope.operations or len(state.proposals) > self.scope.competing:
            return
        state = replace(state, operations=state.operations + 1, is_cancelled=False)
        if known is None:
            again = AssignStream(
                "A", "S", _encode_stream_config(self.scope.first), "A/S-2", [*self.scope.first], b"", 0
            )
            yield self._propose_entry(state, again, "a stream with the same name is requested")
            return
        for target in self.scope.targets:
            if [*target] != known.peers:
                entry = make_move_entry(known, _encode_stream_config(target), [*target], 0)
                yield self._propose_entry(state, entry, f"an operator asks for the servers {', '.join(target)}")
        if known.move is not None:
            yield self._propose_move_cancellation(state, known)
        if self.scope.deletes:
            yield self._propose_entry(state, RemoveStream("A", "S", _GROUP), "an operator asks to delete the stream")

    def _propose_move_cancellation(self, state: State, known: AssignStream) -> State:
        entry = make_cancel_move_entry(known, 0)
        assert isinstance(entry, ReassignStream), "a move in progress can be cancelled"
        if self.scope.mutant == NO_CANCEL:
            entry.peers = known.peers
        return self._propose_entry(state, entry, "an operator asks to cancel the change")

    def _propose_entry(self, state: State, entry: MetaEntry, step: str) -> State:
        return replace(state, proposals=state.proposals | {self._codec.encode(entry)}, step=step)

    def _states_after_fault(self, state: State) -> Iterator[State]:
        if state.leader and state.elections < self.scope.elections:
            yield replace(state, leader="", elections=state.elections + 1, step=f"{state.leader} loses its leadership")
        for name in self._running if state.restarts < self.scope.restarts else ():
            servers = self._replace_server(
                state, name, self._server_state(state, name)._replace(applied=0, is_open=False)
            )
            leader = "" if state.leader == name else state.leader
            yield replace(state, servers=servers, leader=leader, restarts=state.restarts + 1, step=f"{name} restarts")

    # -- what the servers do ------------------------------------------------------------------------------------

    def _states_after_protocol_step(self, state: State) -> Iterator[State]:
        for data in sorted(state.proposals):
            yield self._commit_metadata_entry(
                replace(state, proposals=state.proposals - {data}), self._decode_entry(data)
            )
        for name in self._running:
            if self._server_state(state, name).applied < len(state.history):
                yield self._apply_next_metadata_entry(state, name)
            if not state.leader and self._can_win_election(state, name):
                yield self._elect_leader(state, name, f"{name} wins an election")
        if state.leader:
            yield from self._states_after_replication(state)
            yield from self._states_after_leader_action(state) if state.commit == len(state.log) else ()

    def _commit_metadata_entry(self, state: State, entry: MetaEntry) -> State:
        """Commit a metadata entry. The history omits an entry that has no effect."""
        before = self._decode_entry(state.history[-1]) if state.history[-1] else None
        assert before is None or isinstance(before, AssignStream)
        after = self._assignment_after_entry(before, entry)
        state = replace(state, step=f"the metadata entry {type(entry).__name__} is committed")
        if after is before:
            return state
        is_misapplied = before is not None and entry.group != before.group
        data = b"" if after is None else self._codec.encode(after)
        return replace(state, history=(*state.history, data), fault="A3" if is_misapplied else "")

    def _assignment_after_entry(self, known: AssignStream | None, entry: MetaEntry) -> AssignStream | None:
        if known is None:
            return entry if isinstance(entry, AssignStream) else None
        if isinstance(entry, ReassignStream) and (entry.is_for_same_stream(known) or self.scope.mutant == BY_NAME):
            return known if entry.is_stale(known) else entry.resulting_assignment(known)
        if isinstance(entry, FinalizeStream):
            is_late = self.scope.mutant == STALE_REPORT and known.move is not None
            return known.with_move_completed(0) if entry.completes_move_of(known) or is_late else known
        return None if isinstance(entry, RemoveStream) and entry.is_for_same_stream(known) else known

    def _apply_next_metadata_entry(self, state: State, name: str) -> State:
        server = self._server_state(state, name)
        server = server._replace(applied=server.applied + 1)
        known, mutant = self._stream_assignment_at(state, server.applied), self.scope.mutant
        if (
            known is not None
            and not server.is_open
            and (name in known.replica_servers() or 0 < server.placed_in < known.revision)
        ):
            has_left = server.has_left and mutant != FOUNDS_AGAIN
            is_founder = known.is_founding_member(name, server.placed_in, has_left=has_left)
            server = server._replace(placed_in=server.placed_in or known.revision, is_open=True, is_founder=is_founder)
        newest = 0 if mutant == TRUSTS_REPLAY else max(server.placed_in, _adopted_revision(state.log[: server.length]))
        is_kept = known is not None and known.should_server_keep_replica(name, newest)
        if known is not None and mutant == DELETES_EARLY:
            is_kept = name in known.peers
        step = f"{name} applies metadata entry {server.applied}"
        if is_kept or not (server.is_open or (known is None and server.placed_in)):
            return replace(state, servers=self._replace_server(state, name, server), step=step)
        servers = self._replace_server(state, name, Server(server.applied, has_left=True))
        leader = "" if state.leader == name else state.leader
        return replace(state, servers=servers, leader=leader, step=f"{step}, and deletes its replica")

    def _can_win_election(self, state: State, name: str) -> bool:
        candidate, voters = self._server_state(state, name), self._voters_counted_for_quorum(state, name)
        if not candidate.is_open or name not in voters:
            return False
        others = [self._server_state(state, each) for each in voters if each in self._running]
        votes = [each for each in others if each.is_open and each.length <= candidate.length]
        with_log = sum(each.length > 0 for each in votes)
        return 2 * with_log > len(voters) or sum(each.length > 0 or each.is_founder for each in votes) == len(voters)

    def _elect_leader(self, state: State, name: str, step: str) -> State:
        length = self._server_state(state, name).length
        if length < state.commit:
            is_deleted = (
                self._stream_assignment_at(state) is None
            )  # The servers may delete their replicas in any order.
            return state if is_deleted else replace(state, fault="A1", step=f"{step}, and lacks a committed entry")
        servers = tuple(each._replace(length=min(each.length, length)) for each in state.servers)
        return self._commit_if_majority(replace(state, leader=name, log=state.log[:length], servers=servers, step=step))

    def _commit_if_majority(self, state: State) -> State:
        voters = self._voters_counted_for_quorum(state, state.leader)
        stored = sum(self._server_state(state, each).length == len(state.log) for each in voters)
        return replace(state, commit=len(state.log)) if 2 * stored > len(voters) else state

    def _states_after_replication(self, state: State) -> Iterator[State]:
        yield replace(self._commit_if_majority(state), step=f"{state.leader} commits the entry alone")
        for name in self._members_in_log(state, state.leader).everybody():
            server = self._server_state(state, name)
            if name in self._running and server.is_open and server.length < len(state.log):
                servers = self._replace_server(state, name, server._replace(length=len(state.log)))
                yield self._commit_if_majority(
                    replace(state, servers=servers, step=f"{name} receives the stream's log")
                )

    def _states_after_leader_action(self, state: State) -> Iterator[State]:
        name = state.leader
        known, adopted = (
            self._stream_assignment_at(state, self._server_state(state, name).applied),
            _adopted_revision(state.log),
        )
        if known is not None and adopted < known.revision:
            yield self._append_entry(state, known.revision, f"{name} adopts revision {known.revision}")
        elif known is not None and adopted == known.revision and known.move is not None:
            yield from self._states_after_membership_step(state, known)

    def _states_after_membership_step(self, state: State, known: AssignStream) -> Iterator[State]:
        name, wanted, members = (
            state.leader,
            _to_sorted_server_ids(known.peers),
            self._members_in_log(state, state.leader),
        )
        if members == Members(wanted):
            report, latest = FinalizeStream("A", "S", _GROUP, known.revision), self._stream_assignment_at(state)
            if latest is not None and report.completes_move_of(
                latest
            ):  # The meta leader does not propose an outdated report.
                yield self._propose_entry(state, report, f"{name} reports that revision {known.revision} is complete")
            return
        current = [each for each in members.everybody() if self._server_state(state, each).length == len(state.log)]
        others = sorted((each for each in members.voters if each != name), key=self._running.__contains__)
        is_alone = len(self._voters_counted_for_quorum(state, name)) < len(members.voters)
        for alone in {False, is_alone}:
            after = next_membership_step(members, wanted, tuple(current), tuple(others), is_alone=alone)
            if after is None:
                successors = [each for each in wanted if each in current and self._server_state(state, each).is_open]
                yield from (self._elect_leader(state, each, f"{name} hands over to {each}") for each in successors)
            elif after != members and (alone or self._is_voter_majority_running(state, members)):
                words = f"the voters {', '.join(after.voters)}"
                if after.learners:
                    words += f" and the learner {', '.join(after.learners)}"
                yield self._append_entry(state, (after.voters, after.learners), f"{name} appends {words}")

    def _is_voter_majority_running(self, state: State, members: Members) -> bool:
        """Return whether the leader can have been elected without giving up a partner."""
        return 2 * sum(each in self._running for each in members.voters) > len(members.voters)

    def _append_entry(self, state: State, entry: _Entry, step: str) -> State:
        log, leader = (*state.log, entry), self._server_state(state, state.leader)
        servers = self._replace_server(state, state.leader, leader._replace(length=len(log)))
        return replace(state, log=log, servers=servers, step=step)

    # -- the end ------------------------------------------------------------------------------------------------

    def _check_idle_or_cancel_move(self, state: State) -> list[State]:
        """Check a state in which no server has anything to do. An unfinished change gets one cancellation."""
        known = self._stream_assignment_at(state)
        holders = [name for name in self._running if self._server_state(state, name).placed_in]
        if known is not None and known.move is not None:
            if state.is_cancelled or self.scope.must_end:
                return [replace(state, fault="A2", step="no server can continue the change")]
            return [self._propose_move_cancellation(replace(state, is_cancelled=True), known)]
        if known is None:
            return [replace(state, fault="A3", step="a replica of the deleted stream remains")] if holders else []
        agrees = not state.leader or self._members_in_log(state, state.leader) == Members(
            _to_sorted_server_ids(known.peers)
        )
        is_led = bool(state.leader) or self.scope.lost in known.peers
        if agrees and is_led and set(holders) == set(known.peers) - {self.scope.lost}:
            return []
        return [replace(state, fault="A4", step="the servers have settled, and disagree with the assignment")]


def _encode_stream_config(servers: str) -> bytes:
    return encode_config(StreamConfig(name="S", num_replicas=len(servers)))


def _adopted_revision(log: tuple[_Entry, ...]) -> int:
    return max((each for each in log if isinstance(each, int)), default=0)


def _nonempty_server_subsets(servers: str) -> tuple[str, ...]:
    return tuple("".join(each) for size in range(1, len(servers) + 1) for each in combinations(servers, size))


_AWAY_AND_BACK: Final = Scope(
    "one replica moves twice, a server restarts and the leader changes", "ab", "a", ("a", "b"), restarts=1, elections=1
)
_PAIR: Final = Scope("two replicas are scaled three times, one request at a time", "ab", "ab", ("b", "ab", "a"), 3, 0)
_REPLACED: Final = Scope(
    "one of two replicas is replaced while the leader changes twice", "abc", "ab", ("ac", "bc"), 1, elections=2
)
_PARTNER_LOST: Final = Scope(
    "the lost one of two replicas is replaced", "abc", "ab", ("a", "ac"), 1, restarts=1, lost="b", must_end=True
)
_TARGET_LOST: Final = Scope("a move to a lost server is cancelled", "abc", "a", ("b", "c", "ac"), lost="c")
_DELETED: Final = Scope("a stream is moved, deleted and created again", "ab", "a", ("b",), 3, deletes=True)
_SHRUNK: Final = Scope(
    "three replicas are scaled down, a server restarts and the leader changes",
    "abc",
    "abc",
    ("a", "bc"),
    1,
    restarts=1,
    elections=1,
)
SCOPES: Final = (_AWAY_AND_BACK, _PAIR, _REPLACED, _SHRUNK, _PARTNER_LOST, _TARGET_LOST, _DELETED)
LARGE_SCOPES: Final = (
    replace(_PAIR, name="two replicas are scaled three times, and the leader changes", competing=2, elections=1),
    Scope(
        "two replicas change to any servers twice, and the leader changes",
        "abc",
        "ab",
        _nonempty_server_subsets("abc"),
        elections=1,
    ),
    Scope("three replicas change twice, and a server restarts", "abc", "abc", ("a", "bc", "abc"), restarts=1),
)
MUTANTS: Final = tuple(
    (replace(scope, name=mutant, mutant=mutant), property_id)
    for scope, mutant, property_id in (
        (_AWAY_AND_BACK, DELETES_EARLY, "A1"),
        (_AWAY_AND_BACK, TRUSTS_REPLAY, "A2"),
        (_AWAY_AND_BACK, FOUNDS_AGAIN, "A1"),
        (_AWAY_AND_BACK, STALE_REPORT, "A4"),
        (_DELETED, BY_NAME, "A3"),
        (replace(_PAIR, elections=1), ANY_CHANGE, "A1"),
        (_REPLACED, DESPITE_LEARNER, "A1"),
        (_SHRUNK, ANY_PAIR, "A1"),
        (_PARTNER_LOST, NEVER_ALONE, "A2"),
        (_TARGET_LOST, NO_CANCEL, "A2"),
    )
)
"""The scopes with an injected bug, each paired with the property that the bug violates."""
