"""Exhaustive model check of the production Raft code, in small configurations called scopes.

The model checks Raft's safety properties under every interleaving of messages, timeouts, fsyncs and crashes. Each scope
limits the number of Raft terms and the length of the log.

The network is modelled as a set of messages from which no message is ever removed. A sent message may arrive at any
time, any number of times, or never. Clocks are not modelled, so any timer may fire at any time. The following options
of a scope enable further events:

- ``crash`` lets a server lose power, which discards its unsynced writes.
- ``restart`` lets a server restart, which discards only its in-memory state.
- ``damage`` lets one server lose its log, once per run.
- ``compacts`` lets a server compact its applied entries into a snapshot at any time.
- ``stored`` runs the production log store on a drive that can keep any prefix of the unsynced writes.

Server states and messages are interned, so a group state consists of a few small integers. The production code computes
the result of each event in each server state only once. Caching the results per server is effective, because a few
distinct server states combine into many group states.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, final

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import NullStore, Recovered, Store
from refjs.core.raft.encoding import encode
from refjs.core.raft.inspection import check_invariants
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Message,
    SnapshotHeld,
    VoteReply,
)
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import ServerId
from refjs.models.drive import Drive, Files, open_log_store
from refjs.models.explorer import Found, Model
from refjs.models.group_table import Behaviour, GroupTable, Step, indexes_of_set_bits
from refjs.models.raft_recovery import Recovery
from refjs.models.raft_server import Line, Server, describe_message

PROPERTY_IDS: Final = {
    "R1": "election safety: at most one server is leader in a term",
    "R2": "leader append-only: a leader never removes or changes an entry in its log",
    "R3": "log matching: if two logs share an entry, all earlier entries are identical",
    "R4": "leader completeness: a leader has every entry that was committed in an earlier term",
    "R5": "state machine safety: no two servers commit different entries at the same index",
    "R6": "a server votes at most once per term, even across crashes, and its term never decreases",
    "R7": "a committed entry is never removed, and the commit index decreases only after a restart",
    "R8": "a committed entry is durable on a majority of servers (in scopes where an fsync takes time)",
    "R10": "a state machine has applied exactly a prefix of the log, even if it was restored from a snapshot",
}
"""A description of each property that the Raft model checks, keyed by property ID."""
ASSERTIONS: Final = "CHECK"
"""The property ID that is reported when an assertion fails in a step or in ``check_invariants``."""

_MOVES: Final = 1
_HEARS: Final = 2
"""A query recorded in ``RaftModel.asked`` has two elements for a received message and one for a local step."""

type Committed = tuple[tuple[int, bytes, int], ...]
"""Every entry ever committed, in log order, as (entry term, entry bytes, term in which it was committed)."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The bounds of an exploration, which determine the size of its state space."""

    name: str
    servers: int = 3
    terms_max: int = 2
    log_max: int = 2
    batch: int = 8
    window: int = 1  # The maximum number of append messages in flight per follower.
    candidates: str = ""  # One server name per term, giving the only allowed candidate. Empty means any server.
    fed: str = ""  # The servers that can receive AppendEntries. An empty string means all servers.
    members: str = ""  # The initial voters. If empty, all servers are voters.
    changes: tuple[str, ...] = ()  # The new voter sets that a leader may propose.
    crash: bool = True
    restart: bool = False
    damage: bool = False
    prevote: bool = False
    slow_sync: bool = False
    stored: bool = False  # Whether to run the production log store, with partial and torn writes.
    elsewhere: bool = False  # Whether snapshots are requested from the state machine instead of the log store.
    compacts: bool = False  # Whether servers compact their applied entries into snapshots.
    part: int = 1 << 16  # The size of a snapshot chunk, in bytes.
    collect: bool = True
    eager: bool = False  # Whether to shrink the search by taking steps that only send messages immediately.
    recovers: bool = False  # Whether to check recovery from every reachable state (see ``raft_recovery``).
    is_new_group: bool = False  # Whether servers start with the on-disk marker of a newly created Raft group.
    rules: RaftRules = field(default_factory=RaftRules)


@final
@dataclass(frozen=True, slots=True)
class Description:
    """A decoded group state, with the server states, the committed entries and the messages in the network."""

    servers: tuple[tuple[object, ...], ...]
    committed: Committed
    network: frozenset[bytes]


Event = Callable[[Server], Server]
"""A function that applies an event to a copy of a server, and returns that copy or a restarted server."""


@final
class RaftModel(Model[int]):
    """The model of a Raft group within a scope. Each state is an integer encoded by ``GroupTable``."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.names = [ServerId(name) for name in "abcde"[: scope.servers]]
        self._rng = Rng(0)
        self._servers: list[Server] = []
        self._logs: list[tuple[Line, ...]] = []
        self._durable: list[tuple[Line, ...]] = []
        self._server_ids: dict[tuple[object, ...], int] = {}
        self._messages: list[list[Message]] = [[] for _ in self.names]  # Indexed by recipient.
        self._message_positions: dict[bytes, tuple[int, int]] = {}
        self._histories: list[tuple[Committed, bool]] = [((), False)]
        self._history_ids: dict[tuple[Committed, bool], int] = {((), False): 0}
        self.asked: list[tuple[int, ...]] = []
        """The transition table's queries to this model, recorded in order so that a checkpoint can replay them."""
        self._recovery = Recovery(self.names)
        self._matching: dict[tuple[int, int], bool] = {}
        self.table = GroupTable(
            scope.servers,
            Behaviour(
                self._receive_message,
                self._compute_local_transitions,
                self._extend_commit_history,
                self._find_log_violation,
            ),
            symmetric=not (scope.candidates or scope.members or scope.fed),
            eager=scope.eager,
        )

    # --- the Model interface -----------------------------------------------------------------------------------

    def initial(self) -> int:
        stored = self.scope.stored
        servers = [
            self._start_server(
                name,
                Recovered(is_new_group=self.scope.is_new_group),
                Drive({}, state_elsewhere=self.scope.elsewhere) if stored else None,
            )
            for name in self.names
        ]
        return self.table.state_from_servers([self._intern_server(server) for server in servers])

    def successors(self, state: int) -> list[int]:
        return self.table.successor_states(state)

    def add_successors(self, layer: list[int], seen: set[int]) -> Found[int]:
        states, transitions, bad = self.table.add_successors(layer, seen)
        return Found(states, transitions, None if bad < 0 else bad)

    def violated_property(self, state: int) -> str:
        return self.table.violated_property(state)

    def explain(self, before: int, after: int) -> str:
        return next((label for label, state in self.table.steps(before) if state == after), "unknown step")

    def decode_state(self, state: int) -> Description:
        """Decode ``state`` into a form that can be compared across model instances."""
        cells = self.table.decode_state_to_cells(state)
        messages = [
            self._messages[index][at] for index, cell in enumerate(cells) for at in indexes_of_set_bits(cell.inbox)
        ]
        servers = tuple(self._servers[cell.server].fingerprint() for cell in cells)
        return Description(
            servers, self._histories[self.table.history_id_of(state)][0], frozenset(map(encode, messages))
        )

    def replay_queries(self, asked: list[tuple[int, ...]], cells: list[list[tuple[int, int]]]) -> None:
        """Replay the queries that another model instance recorded, so that both instances assign the same state IDs."""
        for question in asked:
            if len(question) == _HEARS:
                self._receive_message(*question)
            elif len(question) == _MOVES:
                self._compute_local_transitions(*question)
            else:
                history, server, damages = question
                self._extend_commit_history(history, server, damages > 0)
        for at_place in cells:
            for server, inbox in at_place:
                self.table.intern_cell(server, inbox)

    # --- one step ----------------------------------------------------------------------------------------------

    def _receive_message(self, server: int, number: int) -> Step:
        self.asked.append((server, number))
        message = self._messages[self.table.position_of[server]][number]

        def receive(subject: Server) -> Server:
            subject.raft.step(message, subject.raft.state.now)
            return subject

        return self._run_event(server, f"{message.target} receives {describe_message(message)}", receive)

    def _compute_local_transitions(self, server: int) -> list[Step]:
        """Return the steps that a server can take without receiving a message."""
        self.asked.append((server,))
        subject = self._servers[server]
        raft, scope, name = subject.raft, self.scope, subject.raft.me
        steps: list[Step] = []
        may_campaign = raft.role is not Role.LEADER and raft.next_deadline() is not None
        turn = not scope.candidates or scope.candidates[raft.term : raft.term + 1] == name
        if may_campaign and turn and raft.term < scope.terms_max:
            steps.append(self._run_event(server, f"{name} campaigns", _start_election))
        if raft.leads() and raft.last_index < scope.log_max:
            steps.append(self._run_event(server, f"{name} proposes", _propose_entry))
            wanted = [
                (f"{name} wants the voters {', '.join(each)}", partial(_change_voters, each)) for each in scope.changes
            ]
            steps += [self._run_event(server, label, event) for label, event in wanted]
        if subject.is_syncing():
            steps.append(self._run_event(server, f"{name} has synced its disk", _sync_disk))
        if scope.compacts and raft.state.applied > raft.state.memory_log.base_index:
            steps.append(self._run_event(server, f"{name} compacts its log", _compact_log))
        if scope.stored:
            steps += [
                self._run_event(
                    server, f"{name} loses power, and comes back {how}", partial(self._restart_with_files, files)
                )
                for how, files in subject.power_failure_outcomes().values()
            ]
        elif scope.crash:
            steps.append(self._run_event(server, f"{name} loses power", self._crash_and_restart))
        if scope.restart:
            steps.append(self._run_event(server, f"{name} restarts", self._restart_cleanly))
        if scope.damage and raft.state.memory_log.last_index:
            damage = self._run_event(server, f"{name} finds its log damaged", self._restart_with_damaged_log)
            steps.append(Step(damage.label, damage.target, damage.sends, damage.fault, damages=True))
        return steps

    def _run_event(self, server: int, label: str, event: Event) -> Step:
        """Run the production code to compute the effect of ``event`` on one server state."""
        before = self._servers[server]
        fork = before.fork()
        try:
            subject = event(fork)
            sent = self._collect_sent_messages(subject)
            check_invariants(subject.raft)
        except (AssertionError, LookupError) as error:
            return Step(f"{label}: {error}", server, 0, ASSERTIONS)
        fault = _find_step_violation(before, subject, restarted=subject is not fork)
        return Step(label, self._intern_server(subject), sent, fault)

    def _collect_sent_messages(self, subject: Server) -> int:
        """Process the server's pending output, and return the ID of the set of messages that it sends."""
        sent = [0] * len(self.names)
        fed = self.scope.fed
        for message in subject.take(slow_sync=self.scope.slow_sync):
            if fed and isinstance(message, AppendEntries) and message.target not in fed:
                continue
            position, number = self._intern_message(message)
            sent[position] |= 1 << number
        return self.table.intern_message_set(tuple(sent))

    def _start_server(self, name: ServerId, recovered: Recovered, drive: Drive | None = None) -> Server:
        """Start a server from ``recovered`` or from ``drive``, and complete the server's initial fsync."""
        scope = self.scope
        store: Store = NullStore()
        if drive is not None:
            is_new = recovered.is_new_group
            store, recovered = open_log_store(drive)
            recovered.is_new_group = recovered.is_new_group or (is_new and recovered.fresh)
            assert not recovered.damage, "a power failure must not corrupt the log"
        config = RaftConfig(
            name,
            tuple(self.names if not scope.members else [ServerId(each) for each in scope.members]),
            prevote=scope.prevote,
            sticky=False,
            quorum_check=0,
            window=scope.window,
            batch_entries=scope.batch,
            retain_entries=0,
            snapshot_part=scope.part,
            rules=scope.rules,
        )
        raft = Raft.start(config, store, recovered, self._rng.fork(), 0)
        server = Server(raft, recovered, 0, drive)
        while not raft.state.open:
            server.ticket = server.ready().sync
            server.sync()
        server.ready()
        return server

    def _crash_and_restart(self, subject: Server) -> Server:
        return self._start_server(subject.raft.me, subject.durable)

    def _restart_with_files(self, files: Files, subject: Server) -> Server:
        return self._start_server(subject.raft.me, subject.durable, Drive(files, state_elsewhere=self.scope.elsewhere))

    def _restart_cleanly(self, subject: Server) -> Server:
        return self._start_server(subject.raft.me, subject.state_including_unsynced(), subject.drive)

    def _restart_with_damaged_log(self, subject: Server) -> Server:
        return self._start_server(subject.raft.me, Recovered(subject.durable.hard_state, fresh=False, damage="a hole"))

    # --- interning ---------------------------------------------------------------------------------------------

    def _intern_server(self, server: Server) -> int:
        fingerprint = server.fingerprint()
        known = self._server_ids.get(fingerprint)
        if known is None:
            position = self.names.index(server.raft.me)
            stale = sum(
                [self._stale_message_mask(server, message, at) for at, message in enumerate(self._messages[position])]
            )
            known = self._server_ids[fingerprint] = self.table.add_server(position, stale, server.raft.commit)
            self._servers.append(server)
            self._logs.append(server.log())
            self._durable.append(server.durable_log() if self.scope.slow_sync else ())
        return known

    def _intern_message(self, message: Message) -> tuple[int, int]:
        """Return the position of the message's recipient, and the index of the message in that inbox."""
        key = encode(message)
        known = self._message_positions.get(key)
        if known is None:
            source, target = self.names.index(message.source), self.names.index(message.target)
            number = self.table.register_inbox_message(source, target, "R6" if isinstance(message, VoteReply) else "R1")
            known = self._message_positions[key] = target, number
            for index, messages in enumerate(self._messages):
                for at, other in enumerate(messages):
                    if _is_double_leader_or_vote(message, other):
                        self.table.mark_messages_conflicting(known, (index, at))
            self._messages[target].append(message)
            for at, server in enumerate(self._servers):
                self.table.stale[at] |= self._stale_message_mask(server, message, number)
        return known

    def _stale_message_mask(self, server: Server, message: Message, number: int) -> int:
        stale = self.scope.collect and _is_stale_response(message, server)
        return 1 << number if stale else 0

    def _extend_commit_history(self, history: int, server: int, damages: bool) -> int:  # noqa: FBT001 - GroupTable callback
        """Extend ``history`` with a server's newly committed entries, and record whether a log was lost."""
        self.asked.append((history, server, int(damages)))
        committed, damaged = self._histories[history]
        raft = self._servers[server].raft
        added = self._logs[server][len(committed) : raft.commit]
        longer = (*committed, *((term, entry, raft.term) for term, entry in added))
        after = longer, damaged or damages
        known = self._history_ids.get(after)
        if known is None:
            known = self._history_ids[after] = self.table.register_commit_history(len(longer), damaged=after[1])
            self._histories.append(after)
        return known

    # --- the properties ----------------------------------------------------------------------------------------

    def _find_log_violation(self, servers: list[int], history: int) -> str:
        """Check each server's log against the committed entries and the other logs, and return any violation."""
        for index, server in enumerate(servers):
            unfit = self._find_committed_entry_violation(history, server)
            if unfit:
                return unfit
            if not all(self._satisfies_log_matching(other, server) for other in servers[:index]):
                return "R3"
        if self.scope.slow_sync and not self._is_durable_on_majority(servers, history):
            return "R8"
        if self.scope.recovers:
            return self._recovery.find_liveness_violation([self._servers[server] for server in servers])
        return ""

    def _find_committed_entry_violation(self, history: int, server: int) -> str:
        """Check R4, R5 and R10 by comparing one server's log and state machine with all committed entries."""
        committed, _ = self._histories[history]
        subject, log = self._servers[server], self._logs[server]
        raft = subject.raft
        for at, (term, entry, seen_in) in enumerate(committed):
            has = at < len(log) and log[at] == (term, entry)
            if at < raft.commit and not has:
                return "R5"
            if raft.role is Role.LEADER and raft.term > seen_in and not has:
                return "R4"
        return "" if subject.applied == log[: raft.state.applied] else "R10"

    def _is_durable_on_majority(self, servers: list[int], history: int) -> bool:
        """Return whether every committed entry would survive a power failure on a majority of servers (R8)."""
        logs = [self._durable[server] for server in servers]
        for at, (term, entry, _) in enumerate(self._histories[history][0]):
            if 2 * sum([log[at : at + 1] == ((term, entry),) for log in logs]) <= len(logs):
                return False
        return True

    def _satisfies_log_matching(self, one: int, other: int) -> bool:
        """Return whether two logs are identical up to the last index at which their terms match (R3)."""
        known = self._matching.get((one, other))
        if known is None:
            logs = self._logs[one], self._logs[other]
            last = min(map(len, logs))
            while last and logs[0][last - 1][0] != logs[1][last - 1][0]:
                last -= 1
            known = self._matching[one, other] = logs[0][:last] == logs[1][:last]
        return known


def _start_election(subject: Server) -> Server:
    subject.raft.advance(subject.raft.state.election_at)
    return subject


def _propose_entry(subject: Server) -> Server:
    subject.raft.propose(b"x")
    return subject


def _change_voters(voters: str, subject: Server) -> Server:
    subject.raft.change_peers(tuple(ServerId(each) for each in voters))
    return subject


def _compact_log(subject: Server) -> Server:
    subject.compact()
    return subject


def _sync_disk(subject: Server) -> Server:
    subject.sync()
    return subject


def _is_double_leader_or_vote(one: Message, other: Message) -> bool:
    """Return whether the two messages reveal two leaders in one term, or two votes by one server in one term."""
    if one.term != other.term:
        return False
    if isinstance(one, AppendEntries) and isinstance(other, AppendEntries):
        return one.source != other.source
    if isinstance(one, VoteReply) and isinstance(other, VoteReply):
        votes = one.granted and other.granted and not one.pre and not other.pre
        return votes and one.source == other.source and one.target != other.target
    return False


def _is_stale_response(message: Message, server: Server) -> bool:
    """Return whether ``message`` is a stale response that ``server`` will ignore even after a power failure."""
    raft, term = server.raft, server.durable.hard_state.term
    if message.target != raft.me or message.term > term:
        return False
    match message:
        case VoteReply():
            asks = raft.role is Role.CANDIDATE and raft.term == message.term
            return message.pre or not (asks and message.granted)
        case AppendAccepted() | AppendRejected() | SnapshotHeld():
            asks = raft.role is not Role.FOLLOWER and raft.term == message.term
            return not asks
        case _:
            return False


def _find_step_violation(before: Server, after: Server, *, restarted: bool) -> str:
    """Check R2 and R7 by comparing a server's states before and after one step. Return any violation."""
    old, new = before.log(), after.log()
    both_lead = before.raft.role is Role.LEADER and after.raft.role is Role.LEADER
    if both_lead and before.raft.term == after.raft.term and new[: len(old)] != old:
        return "R2"
    if not restarted and after.raft.commit < before.raft.commit:
        return "R7"
    return ""
