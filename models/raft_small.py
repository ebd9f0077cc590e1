"""Raft in a small scope, every state of it: the shipped transition functions, not a twin written for the proof.

Asks: can any order of messages, timeouts, syncs and crashes break a promise of Raft, where terms and log are bounded?
The network is a set that only grows: a message once sent may arrive at any time, any number of times, or never.  A
crash loses what was not synced (``crash``) or only what was in memory (``restart``); ``damage``, once, loses the log.
With ``compacts`` a server may at any time put what it has applied in the place of its log, which then travels as a
snapshot; with ``stored`` the shipped log store writes to a ``drive`` that keeps any part of what was not synced.
Clocks are left out: whatever waits for a deadline may happen at any time.

A state is a handful of numbers.  The servers' states and the messages are interned, and what a server in one state
does upon one event is computed once, by the shipped code, and then looked up: few server states make many states.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias, final

from refjs.models.drive import Drive, Files, opened
from refjs.models.explorer import Found, Model
from refjs.models.group_table import Behaviour, GroupTable, Step, numbers_in
from refjs.models.raft_recovery import Recovery
from refjs.models.raft_server import Line, Server, text_of
from refjs.raft.config import RaftConfig, RaftRules
from refjs.raft.durable_state import NullStore, Recovered, Store
from refjs.raft.encoding import encode
from refjs.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Message,
    SnapshotHeld,
    VoteReply,
)
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.types.rng import Rng
from refjs.types.units import ServerId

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
"""The properties, and where each is checked."""
ASSERTIONS: Final = "CHECK"
"""Stands for the assertions of the code itself, ``Raft.check`` among them: held in every server state and step."""

_MOVES: Final = 1
_HEARS: Final = 2
"""How many numbers the questions have that a table asks about servers."""

Committed: TypeAlias = tuple[tuple[int, bytes, int], ...]
"""What was ever committed: by index, the entry's term, its bytes, and the term in which it was seen committed."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """How much may happen: what bounds an exploration, and makes its counts what they are."""

    name: str
    servers: int = 3
    terms_max: int = 2
    log_max: int = 2
    batch: int = 8
    window: int = 1  # so many messages with entries may be under way to a follower
    candidates: str = ""  # the only server that may campaign in the first term, the second, ...; empty for any
    fed: str = ""  # the only servers that AppendEntries reach; empty for all
    members: str = ""  # the voters at first; empty for all servers
    changes: tuple[str, ...] = ()  # the servers that leaders may make the voters instead
    crash: bool = True
    restart: bool = False
    damage: bool = False
    prevote: bool = False
    slow_sync: bool = False
    stored: bool = False  # whether the shipped store writes, and power failures keep a part of that, torn perhaps
    elsewhere: bool = False  # whether that store keeps no snapshot that can be sent: the state machine is asked for it
    compacts: bool = False  # whether servers put what they have applied in the place of their logs
    part: int = 1 << 16  # snapshots travel in parts of so many bytes
    collect: bool = True
    eager: bool = False  # whatever only sends something is done at once: fewer states, and the same verdict
    recovers: bool = False  # whether the group must come back from every state of its servers (``raft_recovery``)
    is_new_group: bool = False  # whether servers know that their group has just begun, as they do in a cluster
    rules: RaftRules = field(default_factory=RaftRules)


@final
@dataclass(frozen=True, slots=True)
class Description:
    """A state of the group in full: its servers, what was ever committed, the messages that may still arrive."""

    servers: tuple[tuple[object, ...], ...]
    committed: Committed
    network: frozenset[bytes]


Event: TypeAlias = Callable[[Server], Server]
"""What happens to a server: changes and returns a fork, or returns another server in its place."""


@final
class RaftModel(Model[int]):
    """The states of a group within a scope, each a number of ``GroupTable``."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.names = [ServerId(name) for name in "abcde"[: scope.servers]]
        self._rng = Rng(0)
        self._servers: list[Server] = []
        self._logs: list[tuple[Line, ...]] = []
        self._durable: list[tuple[Line, ...]] = []
        self._server_ids: dict[tuple[object, ...], int] = {}
        self._messages: list[list[Message]] = [[] for _ in self.names]  # by the place that they are for
        self._message_positions: dict[bytes, tuple[int, int]] = {}
        self._histories: list[tuple[Committed, bool]] = [((), False)]
        self._history_ids: dict[tuple[Committed, bool], int] = {((), False): 0}
        self.asked: list[tuple[int, ...]] = []
        """What the table has asked, in this order: what a server hears or may do, how a history goes on."""
        self._recovery = Recovery(self.names)
        self._matching: dict[tuple[int, int], bool] = {}
        self.table = GroupTable(
            scope.servers,
            Behaviour(self._receive, self._possible_moves, self._extended, self._check),
            symmetric=not (scope.candidates or scope.members or scope.fed),
            eager=scope.eager,
        )

    # --- the model ---------------------------------------------------------------------------------------------

    def initial(self) -> int:
        stored = self.scope.stored
        servers = [
            self._started(
                name,
                Recovered(is_new_group=self.scope.is_new_group),
                Drive({}, state_elsewhere=self.scope.elsewhere) if stored else None,
            )
            for name in self.names
        ]
        return self.table.state_of([self._intern_server(server) for server in servers])

    def successors(self, state: int) -> list[int]:
        return self.table.successors(state)

    def expand(self, level: list[int], seen: set[int]) -> Found[int]:
        states, transitions, bad = self.table.expand(level, seen)
        return Found(states, transitions, None if bad < 0 else bad)

    def broken(self, state: int) -> str:
        return self.table.fault_of(state)

    def explain(self, before: int, after: int) -> str:
        return next((label for label, state in self.table.steps(before) if state == after), "nothing known")

    def describe(self, state: int) -> Description:
        """Return what ``state`` is, comparable with states of other models."""
        cells = self.table.cells_of(state)
        messages = [self._messages[index][at] for index, cell in enumerate(cells) for at in numbers_in(cell.inbox)]
        servers = tuple(self._servers[cell.server].fingerprint() for cell in cells)
        return Description(servers, self._histories[self.table.history_of(state)][0], frozenset(map(encode, messages)))

    def repeat(self, asked: list[tuple[int, ...]], cells: list[list[tuple[int, int]]]) -> None:
        """Give everything the numbers that it has in another model of this scope, which was asked the same."""
        for question in asked:
            if len(question) == _HEARS:
                self._receive(*question)
            elif len(question) == _MOVES:
                self._possible_moves(*question)
            else:
                history, server, damages = question
                self._extended(history, server, damages > 0)
        for at_place in cells:
            for server, inbox in at_place:
                self.table.cell(server, inbox)

    # --- one step ----------------------------------------------------------------------------------------------

    def _receive(self, server: int, number: int) -> Step:
        self.asked.append((server, number))
        message = self._messages[self.table.position_of[server]][number]

        def receive(subject: Server) -> Server:
            subject.raft.step(message, subject.raft.state.now)
            return subject

        return self._step(server, f"{message.target} receives {text_of(message)}", receive)

    def _possible_moves(self, server: int) -> list[Step]:
        """Compute what a server may do by itself."""
        self.asked.append((server,))
        subject = self._servers[server]
        raft, scope, name = subject.raft, self.scope, subject.raft.me
        steps: list[Step] = []
        may_campaign = raft.role is not Role.LEADER and raft.next_deadline() is not None
        turn = not scope.candidates or scope.candidates[raft.term : raft.term + 1] == name
        if may_campaign and turn and raft.term < scope.terms_max:
            steps.append(self._step(server, f"{name} campaigns", _campaign))
        if raft.leads() and raft.last_index < scope.log_max:
            steps.append(self._step(server, f"{name} proposes", _propose))
            wanted = [(f"{name} wants the voters {', '.join(each)}", partial(_change, each)) for each in scope.changes]
            steps += [self._step(server, label, event) for label, event in wanted]
        if subject.waits_for_disk():
            steps.append(self._step(server, f"{name} has synced its disk", _sync))
        if scope.compacts and raft.state.applied > raft.state.memory_log.base_index:
            steps.append(self._step(server, f"{name} compacts its log", _compact))
        if scope.stored:
            steps += [
                self._step(server, f"{name} loses power, and comes back {how}", partial(self._keep, files))
                for how, files in subject.after_power_failure().values()
            ]
        elif scope.crash:
            steps.append(self._step(server, f"{name} loses power", self._crash))
        if scope.restart:
            steps.append(self._step(server, f"{name} restarts", self._restart))
        if scope.damage and raft.state.memory_log.last_index:
            damage = self._step(server, f"{name} finds its log damaged", self._damage)
            steps.append(Step(damage.label, damage.target, damage.sends, damage.fault, damages=True))
        return steps

    def _step(self, server: int, label: str, event: Event) -> Step:
        """Run the shipped code once for ``event`` in one server state."""
        before = self._servers[server]
        fork = before.fork()
        try:
            subject = event(fork)
            sent = self._taken(subject)
            subject.raft.check()
        except (AssertionError, LookupError) as error:
            return Step(f"{label}: {error}", server, 0, ASSERTIONS)
        fault = _broken_step(before, subject, restarted=subject is not fork)
        return Step(label, self._intern_server(subject), sent, fault)

    def _taken(self, subject: Server) -> int:
        """Do what the server has ready; return the set of messages that it sends."""
        sent = [0] * len(self.names)
        fed = self.scope.fed
        for message in subject.take(slow_sync=self.scope.slow_sync):
            if fed and isinstance(message, AppendEntries) and message.target not in fed:
                continue
            position, number = self._intern_message(message)
            sent[position] |= 1 << number
        return self.table.add_set(tuple(sent))

    def _started(self, name: ServerId, recovered: Recovered, drive: Drive | None = None) -> Server:
        """Start a server from what it recovered, or has on its drive, and let it sync that before it takes part."""
        scope = self.scope
        store: Store = NullStore()
        if drive is not None:
            is_new = recovered.is_new_group
            store, recovered = opened(drive)
            recovered.is_new_group = recovered.is_new_group or (is_new and recovered.fresh)
            assert not recovered.damage, "no power failure damages a log"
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

    def _crash(self, subject: Server) -> Server:
        return self._started(subject.raft.me, subject.durable)

    def _keep(self, files: Files, subject: Server) -> Server:
        return self._started(subject.raft.me, subject.durable, Drive(files, state_elsewhere=self.scope.elsewhere))

    def _restart(self, subject: Server) -> Server:
        return self._started(subject.raft.me, subject.on_disk(), subject.drive)

    def _damage(self, subject: Server) -> Server:
        return self._started(subject.raft.me, Recovered(subject.durable.hard_state, fresh=False, damage="a hole"))

    # --- interning ---------------------------------------------------------------------------------------------

    def _intern_server(self, server: Server) -> int:
        fingerprint = server.fingerprint()
        known = self._server_ids.get(fingerprint)
        if known is None:
            position = self.names.index(server.raft.me)
            stale = sum([self._stale_bit(server, message, at) for at, message in enumerate(self._messages[position])])
            known = self._server_ids[fingerprint] = self.table.add_server(position, stale, server.raft.commit)
            self._servers.append(server)
            self._logs.append(server.log())
            self._durable.append(server.durable_log() if self.scope.slow_sync else ())
        return known

    def _intern_message(self, message: Message) -> tuple[int, int]:
        """Return the place that a message is for, and its number there."""
        key = encode(message)
        known = self._message_positions.get(key)
        if known is None:
            source, target = self.names.index(message.source), self.names.index(message.target)
            number = self.table.add_message(source, target, "R6" if isinstance(message, VoteReply) else "R1")
            known = self._message_positions[key] = target, number
            for index, messages in enumerate(self._messages):
                for at, other in enumerate(messages):
                    if _conflicts_with(message, other):
                        self.table.add_conflicts(known, (index, at))
            self._messages[target].append(message)
            for at, server in enumerate(self._servers):
                self.table.stale[at] |= self._stale_bit(server, message, number)
        return known

    def _stale_bit(self, server: Server, message: Message, number: int) -> int:
        stale = self.scope.collect and _always_ignored(message, server)
        return 1 << number if stale else 0

    def _extended(self, history: int, server: int, damages: bool) -> int:  # noqa: FBT001 - asked by the table
        """Return the history after a server was seen with its commit index, and has perhaps lost its log."""
        self.asked.append((history, server, int(damages)))
        committed, damaged = self._histories[history]
        raft = self._servers[server].raft
        added = self._logs[server][len(committed) : raft.commit]
        longer = (*committed, *((term, entry, raft.term) for term, entry in added))
        after = longer, damaged or damages
        known = self._history_ids.get(after)
        if known is None:
            known = self._history_ids[after] = self.table.add_history(len(longer), damaged=after[1])
            self._histories.append(after)
        return known

    # --- the properties ----------------------------------------------------------------------------------------

    def _check(self, servers: list[int], history: int) -> str:
        """Judge the servers' states, each beside the history, and each two of them."""
        for index, server in enumerate(servers):
            unfit = self._compared(history, server)
            if unfit:
                return unfit
            if not all(self._match(other, server) for other in servers[:index]):
                return "R3"
        if self.scope.slow_sync and not self._is_stored(servers, history):
            return "R8"
        if self.scope.recovers:
            return self._recovery.fault([self._servers[server] for server in servers])
        return ""

    def _compared(self, history: int, server: int) -> str:
        """Judge R5, R4 and R10: compare one server's log and state machine with everything that was ever committed."""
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

    def _is_stored(self, servers: list[int], history: int) -> bool:
        """Judge R8: tell whether a majority would still have everything that was committed after a power failure."""
        logs = [self._durable[server] for server in servers]
        for at, (term, entry, _) in enumerate(self._histories[history][0]):
            if 2 * sum([log[at : at + 1] == ((term, entry),) for log in logs]) <= len(logs):
                return False
        return True

    def _match(self, one: int, other: int) -> bool:
        """Judge R3: where two logs have an entry of one index and term, they are equal up to there."""
        known = self._matching.get((one, other))
        if known is None:
            logs = self._logs[one], self._logs[other]
            last = min(map(len, logs))
            while last and logs[0][last - 1][0] != logs[1][last - 1][0]:
                last -= 1
            known = self._matching[one, other] = logs[0][:last] == logs[1][:last]
        return known


def _campaign(subject: Server) -> Server:
    subject.raft.advance(subject.raft.state.election_at)
    return subject


def _propose(subject: Server) -> Server:
    subject.raft.propose(b"x")
    return subject


def _change(voters: str, subject: Server) -> Server:
    subject.raft.change_peers(tuple(ServerId(each) for each in voters))
    return subject


def _compact(subject: Server) -> Server:
    subject.compact()
    return subject


def _sync(subject: Server) -> Server:
    subject.sync()
    return subject


def _conflicts_with(one: Message, other: Message) -> bool:
    """Tell whether no correct group sends both messages: two leaders of a term, or two votes of a server in one."""
    if one.term != other.term:
        return False
    if isinstance(one, AppendEntries) and isinstance(other, AppendEntries):
        return one.source != other.source
    if isinstance(one, VoteReply) and isinstance(other, VoteReply):
        votes = one.granted and other.granted and not one.pre and not other.pre
        return votes and one.source == other.source and one.target != other.target
    return False


def _always_ignored(message: Message, server: Server) -> bool:
    """Tell whether ``message`` is an answer to what this server has left behind, even if its power fails."""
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


def _broken_step(before: Server, after: Server, *, restarted: bool) -> str:
    """Judge R2 and R7 on one server step; ``before`` was not changed."""
    old, new = before.log(), after.log()
    both_lead = before.raft.role is Role.LEADER and after.raft.role is Role.LEADER
    if both_lead and before.raft.term == after.raft.term and new[: len(old)] != old:
        return "R2"
    if not restarted and after.raft.commit < before.raft.commit:
        return "R7"
    return ""
