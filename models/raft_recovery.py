"""Liveness check that a Raft group recovers from any state once the faults stop.

The liveness check first drops all messages in flight. After the faults stop, messages arrive in order and fsyncs
complete immediately. A timer fires only when no message is in flight. The leader's heartbeat timer fires first, and the
check tries the other timers in every possible order.

Whichever order the timers fire in, the Raft group must soon elect a leader and replicate a new entry to all members. A
server that lost its log must also become able to vote again.
"""

from collections import deque
from itertools import permutations
from typing import Final, final

from refjs.core.raft.encoding import encode
from refjs.core.raft.messages import Message
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.units import ServerId
from refjs.models.raft_server import Server

PROPERTY_IDS: Final = {
    "L1": "after the faults stop, the group elects a leader whose entries commit",
    "L2": "after the faults stop, every member receives the leader's log",
    "L5": "a server that lost its log eventually regains its vote",
}

ROUNDS: Final = 3
"""The number of times that each server's timer fires before the check reports a failure to recover."""
BEATS: Final = 10
"""The maximum number of heartbeats between two election timeouts."""

Group = tuple[int, ...]
"""The ID of each server's state."""


@final
class Recovery:
    """Runs a group without faults to check that it recovers. Servers whose positions are in ``absent`` stay down."""

    def __init__(self, names: list[ServerId], absent: tuple[int, ...] = ()) -> None:
        self._names = names
        self._present = [index for index in range(len(names)) if index not in absent]
        self._servers: list[Server] = []
        self._numbers: dict[tuple[object, ...], int] = {}
        self._heard: dict[tuple[int, bytes], tuple[int, list[Message]]] = {}
        self._due: dict[tuple[Group, int], Group] = {}
        self._verdicts: dict[Group, str] = {}

    def find_liveness_violation(self, servers: list[Server]) -> str:
        """Return the ID of a liveness property that fails when starting from ``servers``, or an empty string."""
        group: list[int] = []
        for server in servers:
            subject = server.fork()
            if subject.is_syncing():
                subject.sync()
                subject.take()  # Also drop the messages that were waiting for the fsync to complete.
            group.append(self._intern_server(subject))
        calm = tuple(group)
        verdict = self._verdicts.get(calm)
        if verdict is None:
            orders = permutations(self._present)
            verdict = next((fault for order in orders if (fault := self._check_liveness_for_order(calm, order))), "")
            self._verdicts[calm] = verdict
        return verdict

    def _check_liveness_for_order(self, group: Group, order: tuple[int, ...]) -> str:
        """Fire the timers in ``order`` for a few rounds, and return any liveness property that is still unmet."""
        for position in order * ROUNDS:
            group = self._heartbeat_until_stable(group)
            if not self._find_unmet_liveness(group):
                return self._find_unmet_liveness(self._heartbeat_until_stable(self._propose_on_leader(group)))
            group = self._fire_next_timer(group, position)
        return self._find_unmet_liveness(self._heartbeat_until_stable(group))

    def _heartbeat_until_stable(self, group: Group) -> Group:
        """Send heartbeats from each leader until the group stops changing, and return the resulting group."""
        for _ in range(BEATS):
            before = group
            for position in self._present:
                if self._raft_node_at(group, position).role is Role.LEADER:
                    group = self._fire_next_timer(group, position)
            if group == before:
                break
        return group

    def _find_unmet_liveness(self, group: Group) -> str:
        """Return the ID of a liveness property that the group does not yet satisfy, or an empty string."""
        rafts = [self._raft_node_at(group, position) for position in self._present]
        leaders = [raft for raft in rafts if raft.leads()]
        leader = max(leaders, key=lambda raft: raft.term, default=None)
        if leader is None or leader.commit < leader.last_index:
            return "L1"
        members = [raft for raft in rafts if raft.me in leader.members.everybody()]
        if any(raft.fenced for raft in members):
            return "L5"
        same = all(
            (raft.leader, raft.commit, raft.state.memory_log.end)
            == (leader.me, leader.commit, leader.state.memory_log.end)
            for raft in members
        )
        return "" if same else "L2"

    # --- steps -------------------------------------------------------------------------------------------------

    def _raft_node_at(self, group: Group, position: int) -> Raft:
        return self._servers[group[position]].raft

    def _propose_on_leader(self, group: Group) -> Group:
        position = next(position for position in self._present if self._raft_node_at(group, position).leads())
        subject = self._servers[group[position]].fork()
        subject.raft.propose(b"new")
        return self._deliver_messages(group, position, subject)

    def _fire_next_timer(self, group: Group, position: int) -> Group:
        """Fire one server's next timer, deliver all resulting messages, and return the resulting group."""
        known = self._due.get((group, position))
        if known is None:
            subject = self._servers[group[position]].fork()
            due = subject.raft.next_deadline()
            if due is not None:
                subject.raft.advance(max(due, subject.raft.state.now))
            known = self._due[group, position] = self._deliver_messages(group, position, subject)
        return known

    def _deliver_messages(self, group: Group, position: int, subject: Server) -> Group:
        """Replace the server at ``position`` with ``subject``, deliver its messages, and return the new group state."""
        in_flight = deque(subject.take())
        after = list(group)
        after[position] = self._intern_server(subject)
        while in_flight:
            message = in_flight.popleft()
            target = self._names.index(message.target)
            if target in self._present:
                after[target], answers = self._receive_message(after[target], message)
                in_flight += answers
        return tuple(after)

    def _receive_message(self, server: int, message: Message) -> tuple[int, list[Message]]:
        key = server, encode(message)
        known = self._heard.get(key)
        if known is None:
            subject = self._servers[server].fork()
            subject.raft.step(message, subject.raft.state.now)
            sent = subject.take()
            known = self._heard[key] = self._intern_server(subject), sent
        return known

    def _intern_server(self, server: Server) -> int:
        number = self._numbers.setdefault(server.fingerprint(), len(self._servers))
        if number == len(self._servers):
            self._servers.append(server)
        return number
