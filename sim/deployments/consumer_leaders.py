"""Imitates the Raft group that nats-server gives each replicated consumer (NRG D12).

A consumer of refjs shares its stream's group, so only a fault of the stream's leader can stall it. On nats-server, the
consumer's leader can be any of the stream's servers. This module places that leader and holds its elections. The
stream's leader still does the work, but only while it can reach the consumer's leader.
"""

from itertools import permutations
from typing import Final, Protocol, final

from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.weakening import ConsumerLeader
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.units import MILLISECOND, Nanos
from sim.world.network import Network
from sim.world.server import ProcessState
from sim.world.world import World

_TICK: Final[Nanos] = 200 * MILLISECOND


class Peer(Protocol):
    """A server, as the groups of consumers see it."""

    @property
    def life(self) -> ProcessState:
        """Whether the process is running, paused or down."""

    @property
    def generation(self) -> int:
        """A number that changes whenever the process ends."""

    @property
    def has_vanished(self) -> bool:
        """Whether the process has ended without closing its routes."""

    def recheck_consumers(self) -> None:
        """Make the server ask again for the leaders of its consumers."""


@final
class _Group:
    """The leader and the election timers of one consumer."""

    def __init__(self, peers: tuple[str, ...], leader: str, generation: int) -> None:
        self.peers = peers
        self.leader = leader
        self.generation = generation
        """The process of ``leader`` that won the election."""
        self.deposed = ""
        """The previous leader, until it can reach a quorum again. It does not know of its successor."""
        self.timeouts: dict[tuple[str, int], Nanos] = {}
        """The end of each process's election timeout, while the group has no working leader."""
        self.campaigns: dict[tuple[str, int], Nanos] = {}
        """The time at which each process that is cut off from a working leader raises its term."""
        self.resumes_at: Nanos = 0
        """The end of the election that such a process has caused by returning, or 0 if there is none."""
        self.reported: dict[str, ConsumerLeader] = {}
        """What each leader of the stream was last told."""


@final
class ConsumerLeaders:
    """The groups of all consumers in a cluster. Add each server with JetStream to ``servers``."""

    def __init__(self, world: World, network: Network) -> None:
        self.servers: dict[str, Peer] = {}
        self._world = world
        self._network = network
        self._rng = world.stream("consumer leaders")
        self._groups: dict[tuple[str, str, Nanos], _Group] = {}
        self._timeout_range = 0, 0
        self._disruption_max: Nanos = 0
        self._retiring: dict[str, int] = {}
        self._settled_on: list[object] = []
        """The state of the servers and links in which all groups last had a leader and nothing to do."""

    def adopt_timeouts(self, options: ClusterOptions) -> None:
        """Use the election timeouts of the other Raft groups."""
        self._timeout_range = options.election_min, options.election_max
        self._disruption_max = options.counter_campaign + options.heartbeat  # The winner serves after its first commit.

    def find(self, server: str, host: StreamHost, name: str) -> ConsumerLeader:
        """Return how the leader of the consumer ``name`` appears to ``server``, which leads the stream ``host``."""
        key = host.assignment.group, name, host.replica.consumers[name].created
        peers = tuple(host.assignment.peers)
        group = self._groups.get(key)
        if group is None:
            if not self._groups:
                self._world.after(_TICK, self._hold_elections)
            reachable = [each for each in peers if self._is_connected(server, each)] or [server]
            first = reachable[self._rng.below(len(reachable))]
            group = self._groups[key] = _Group(peers, first, self.servers[first].generation)
        if group.peers != peers:
            group.peers, self._settled_on = peers, []
        group.reported[server] = self._describe_leader(group, server)
        return group.reported[server]

    def retire(self, server: str) -> None:
        """Make a server in lame duck mode transfer its leaderships."""
        self._retiring[server], self._settled_on = self.servers[server].generation, []

    def _hold_elections(self) -> None:
        self._world.after(_TICK, self._hold_elections)
        state: list[object] = [(each.life, each.generation) for each in self.servers.values()]
        state += [self._is_blocked(*pair) for pair in permutations(self.servers, 2)]
        if state == self._settled_on:
            return
        for group in list(self._groups.values()):
            self._advance_group(group)
            for server, reported in list(group.reported.items()):
                if reported is not self._describe_leader(group, server):
                    del group.reported[server]
                    self.servers[server].recheck_consumers()
        self._settled_on = [] if any(group.timeouts or group.resumes_at for group in self._groups.values()) else state

    def _advance_group(self, group: _Group) -> None:
        if group.deposed and self._reaches_quorum(group, group.deposed):
            group.deposed = ""
        if self._has_working_leader(group):
            group.timeouts = {}
            self._track_disruptive_followers(group)
            if self._is_retiring(group.leader) or group.leader not in group.peers:
                self._transfer_leadership(group)
            return
        for name in group.peers:
            process, now = (name, self.servers[name].generation), self._world.now
            if self.servers[name].life is not ProcessState.RUNNING or process == (group.leader, group.generation):
                continue
            if process in group.timeouts and group.timeouts[process] <= now and self._reaches_quorum(group, name):
                group.deposed = group.leader if self._is_leader_alive(group) else ""
                group.leader, group.generation = process
                return
            if group.timeouts.get(process, now) <= now:
                group.timeouts[process] = now - _TICK + self._rng.between(*self._timeout_range)

    def _track_disruptive_followers(self, group: _Group) -> None:
        """Depose the leader if a follower returns with a higher term. nats-server has no pre-vote (NRG D4)."""
        now, before, group.campaigns = self._world.now, group.campaigns, {}
        group.resumes_at = 0 if group.resumes_at <= now else group.resumes_at
        for name in group.peers:
            process = name, self.servers[name].generation
            if self.servers[name].life is ProcessState.RUNNING and not self._is_connected(name, group.leader):
                group.campaigns[process] = before.get(process) or now + self._rng.between(*self._timeout_range)
            elif before.get(process, now) < now:
                group.resumes_at = now + self._rng.between(_TICK, max(_TICK, self._disruption_max))

    def _transfer_leadership(self, group: _Group) -> None:
        others = [
            each for each in group.peers if self._is_connected(group.leader, each) and not self._is_retiring(each)
        ]
        if others:
            group.leader = others[self._rng.below(len(others))]
            group.generation = self.servers[group.leader].generation

    def _describe_leader(self, group: _Group, server: str) -> ConsumerLeader:
        is_alive = self._is_leader_alive(group)
        if server == group.deposed:
            return ConsumerLeader.REACHABLE
        if is_alive and self._is_connected(server, group.leader):
            return ConsumerLeader.DEPOSED if group.resumes_at > self._world.now else ConsumerLeader.REACHABLE
        return ConsumerLeader.SILENT if is_alive or self.servers[group.leader].has_vanished else ConsumerLeader.GONE

    def _is_retiring(self, server: str) -> bool:
        return self._retiring.get(server) == self.servers[server].generation

    def _is_leader_alive(self, group: _Group) -> bool:
        return self.servers[group.leader].generation == group.generation

    def _has_working_leader(self, group: _Group) -> bool:
        return self._is_leader_alive(group) and self._reaches_quorum(group, group.leader)

    def _reaches_quorum(self, group: _Group, server: str) -> bool:
        return 2 * sum(self._is_connected(server, each) for each in group.peers) > len(group.peers)

    def _is_connected(self, one: str, other: str) -> bool:
        if any(self.servers[each].life is not ProcessState.RUNNING for each in (one, other)):
            return False
        return one == other or not (self._is_blocked(one, other) or self._is_blocked(other, one))

    def _is_blocked(self, source: str, target: str) -> bool:
        link = self._network.link(source, target)
        return bool(link.cuts or link.clogs)
