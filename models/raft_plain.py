"""Exploration of the production Raft code, for comparison with the Promela specification.

The main Raft model, ``raft_small``, reduces its search by skipping symmetric orderings and messages that have no
effect. The main model also distinguishes states by every field of the implementation. This module searches without the
main model's reductions, and it reports only state summaries called *views*. A server's view consists of its term, vote,
role, log length, last log term and commit index.

If the Raft code and its specification are equivalent, they reach the same set of state summaries.
``refjs.models.specification.spin`` compares the views of the production code with the views of the specification in
``models/promela``.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial, reduce
from operator import or_
from typing import Final, final

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.encoding import encode
from refjs.core.raft.inspection import fingerprint_server, fork_server
from refjs.core.raft.messages import Message
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import ServerId

NOBODY: Final = 255
"""The value of the vote field if a server has not voted."""
_ROLES: Final = {Role.FOLLOWER: 0, Role.CANDIDATE: 1, Role.LEADER: 2}

View = tuple[int, int, int, int, int, int]
"""A server's term, vote, role, log length, last log term and commit index."""
type _Servers = tuple[int, ...]
"""The ID of each server's state."""
_Step = tuple[int, int]
"""The ID of a server's next state, and a mask of the messages that the server sends."""


@final
@dataclass(frozen=True, slots=True)
class PlainScope:
    """The bounds of an exploration."""

    name: str
    servers: int
    terms: int
    proposals: int
    """A leader stops proposing entries when its log reaches this length."""
    crash: bool = False
    """Whether servers can lose power. Every write is durable immediately."""
    turns: bool = False
    """Whether only the first two servers start elections, one in odd terms and the other in even terms."""


@final
class PlainRaft:
    """Explores all states of a Raft group within a scope."""

    def __init__(self, scope: PlainScope) -> None:
        self._scope = scope
        self._names = tuple(ServerId(name) for name in "abcde"[: scope.servers])
        self._servers: list[Raft] = []
        self._numbers: dict[tuple[object, ...], int] = {}
        self._messages: list[Message] = []
        self._bits: dict[bytes, int] = {}
        self._steps: dict[tuple[int, int], _Step] = {}
        self._moves: dict[int, list[_Step]] = {}
        self._known_options: dict[tuple[int, int], tuple[int, list[_Step]]] = {}
        self._accepted: list[int] = []  # For each server state, a bitmask of the messages that may affect it.
        self.states = 0
        """The number of distinct combinations of full server states, ignoring the messages in flight."""

    def reachable_state_summaries(self) -> set[tuple[View, ...]]:
        """Explore the whole scope, and return a summary (view) of every reachable state of the Raft group.

        A message is never removed from the modelled network. If two states differ only in their messages, the state
        with a superset of the messages can take every step that the other state can. The search therefore skips a state
        if it has found the same server states with a superset of the messages. A step that sends messages without
        changing any server is taken immediately.
        """
        first = tuple([self._intern_server(self._start_server(name, Recovered())) for name in self._names])
        known = {first: [0]}
        waiting = deque([(first, 0)])
        while waiting:
            servers, network = waiting.popleft()
            if network not in known[servers]:
                continue  # The search has since reached the same server states with more messages in the network.
            for after, in_flight in self._iter_successor_states(servers, network):
                others = known.setdefault(after, [])
                if not any(in_flight & ~other == 0 for other in others):
                    others[:] = [other for other in others if other & ~in_flight]
                    others.append(in_flight)
                    waiting.append((after, in_flight))
        self.states = len(known)
        shown = [self._summarize_server(raft) for raft in self._servers]
        return {tuple([shown[server] for server in servers]) for servers in known}

    def _iter_successor_states(self, servers: _Servers, network: int) -> Iterator[tuple[_Servers, int]]:
        for index, server in enumerate(servers):
            for after, sent in self._compute_sends_and_transitions(server, network)[1]:
                others = (*servers[:index], after, *servers[index + 1 :])
                yield others, self._send_until_fixpoint(others, network | sent)

    def _send_until_fixpoint(self, servers: _Servers, network: int) -> int:
        """Return ``network`` plus every message that ``servers`` can send without changing state."""
        before = -1
        while before != network:
            before = network
            for server in servers:
                network |= self._compute_sends_and_transitions(server, network)[0]
        return network

    def _compute_sends_and_transitions(self, server: int, network: int) -> tuple[int, list[_Step]]:
        """Return the messages that a server can send without changing state, and the steps that change its state."""
        heard = network & self._accepted[server]
        options = self._known_options.get((server, heard))
        if options is None:
            steps = self._compute_local_transitions(server) + self._compute_message_transitions(server, heard)
            sends = reduce(or_, [sent for after, sent in steps if after == server], 0)
            changes = [step for step in dict.fromkeys(steps) if step[0] != server]
            options = self._known_options[server, heard] = sends, changes
        return options

    def _compute_message_transitions(self, server: int, network: int) -> list[_Step]:
        """Return the step that each message in ``network`` causes, and record which messages the server ignores."""
        steps: list[_Step] = []
        while network:
            bit = network & -network
            network ^= bit
            step = self._steps.get((server, bit))
            if step is None:
                message = self._messages[bit.bit_length() - 1]
                mine = message.target == self._servers[server].me
                step = self._run_event(server, partial(_receive_message, message)) if mine else (server, 0)
                self._steps[server, bit] = step
                if step == (server, 0):
                    self._accepted[server] &= ~bit
            steps.append(step)
        return steps

    def _compute_local_transitions(self, server: int) -> list[_Step]:
        moves = self._moves.get(server)
        if moves is None:
            raft, scope = self._servers[server], self._scope
            moves = self._moves[server] = []
            if raft.role is Role.LEADER:
                moves.append(self._run_event(server, _send_heartbeat))
            elif raft.term < scope.terms and (not scope.turns or raft.me == self._names[raft.term % 2]):
                moves.append(self._run_event(server, _start_election))
            if raft.leads() and raft.last_index < scope.proposals:
                moves.append(self._run_event(server, _propose_entry))
            if scope.crash:
                moves.append((self._intern_server(self._start_server(raft.me, _durable_state(raft))), 0))
        return moves

    def _run_event(self, server: int, event: Callable[[Raft], None]) -> _Step:
        """Return the effect of one event on one server, assuming that disk writes are durable immediately."""
        raft = fork_server(self._servers[server], NullStore())
        event(raft)
        return self._drain_ready(raft)

    def _drain_ready(self, raft: Raft) -> _Step:
        sent = 0
        while True:
            ready = raft.ready()
            for message in ready.messages:
                sent |= 1 << self._intern_message(message)
            if not ready.sync:
                return self._intern_server(raft), sent
            raft.synced(ready.sync, raft.state.now)

    def _start_server(self, name: ServerId, recovered: Recovered) -> Raft:
        config = RaftConfig(name, self._names, prevote=False, sticky=False, quorum_check=0, window=1, batch_entries=1)
        raft = Raft.start(config, NullStore(), recovered, Rng(0), 0)
        self._drain_ready(raft)
        return raft

    def _intern_server(self, raft: Raft) -> int:
        number = self._numbers.setdefault((raft.me, *fingerprint_server(raft)), len(self._servers))
        if number == len(self._servers):
            self._servers.append(raft)
            self._accepted.append(-1)
        return number

    def _intern_message(self, message: Message) -> int:
        bit = self._bits.setdefault(encode(message), len(self._messages))
        if bit == len(self._messages):
            self._messages.append(message)
        return bit

    def _summarize_server(self, raft: Raft) -> View:
        vote = raft.state.hard_state.vote
        voted = self._names.index(vote) if vote else NOBODY
        log = raft.state.memory_log
        return raft.term, voted, _ROLES[raft.role], log.last_index, log.last_term, raft.commit


def _durable_state(raft: Raft) -> Recovered:
    log = raft.state.memory_log
    return Recovered(
        raft.state.hard_state, None, log.slice(1, log.last_index), fresh=raft.state.hard_state == HardState()
    )


def _receive_message(message: Message, raft: Raft) -> None:
    raft.step(message, raft.state.now)


def _send_heartbeat(raft: Raft) -> None:
    raft.advance(raft.state.heartbeat_at)


def _start_election(raft: Raft) -> None:
    raft.advance(raft.state.election_at)


def _propose_entry(raft: Raft) -> None:
    raft.propose(b"x")
