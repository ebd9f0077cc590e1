"""One or three servers on simulated disks, which can lose power after any write."""

from functools import partial
from typing import Any, Final, cast

from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, PeerFound, PeerLost
from refjs.core.engine.events import SyncDisk
from refjs.core.engine.options import BrokerOptions
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.config import RaftRules
from refjs.core.storage.cipher import Keyring
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, Nanos, ServerId
from sim.world.disk import Fate, PowerCut, SimDisk
from sim.world.world import World
from tests.support.cluster_net import SYNC, ClusterNet

STREAM: Final = "/S-"


class Standalone:
    """A standalone broker with the part of ``Node``'s interface that ``ClusterNet`` uses."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.step = broker.step
        self.page = broker.page
        self.check_invariants = broker.check_invariants

    def next_deadline(self) -> Nanos:
        return self.broker.next_deadline() or 1 << 62


class Servers(ClusterNet):
    """A standalone server if ``size`` is 1, and otherwise a cluster."""

    def __init__(self, size: int, seed: int, keys: Keyring, options: dict[str, Any]) -> None:
        """``options`` holds ``sync_always``, the ``capacity`` of each disk, and the arguments of ``ClusterNet``."""
        options = dict(options)
        sync_always, capacity = options.pop("sync_always"), options.pop("capacity")
        self.is_cluster = size > 1
        self.sync_always = sync_always
        self.drives = {f"n{number}": SimDisk(World(seed), Rng(seed + number)) for number in range(1, size + 1)}
        for drive in self.drives.values():
            drive.capacity = capacity
        self.fate = Fate.LOST
        """What the next power failure leaves of the unsynced writes."""
        # ``refjs serve`` always has this rule. Without it, a wiped server can elect a leader that lacks entries.
        super().__init__(size, seed=seed, keys=keys, rules=RaftRules(guard_empty_votes=True), **options)

    def start(self, name: str) -> Node:
        self.failing[name] = self.drives[name]
        if not self.is_cluster:
            options = BrokerOptions(server_name=name, sync_always=self.sync_always, turn=self._turn, sizes=self._sizes)
            broker = Broker(options, now=self.now, seed=self._rng.next64(), disk=self.drives[name], keys=self.keys)
            self.nodes[name] = cast("Node", Standalone(broker))
            return self.nodes[name]
        node = super().start(name)
        for other in [each for each in self.nodes if each != name]:
            self.step(other, PeerFound(ServerId(name)))
            self.step(name, PeerFound(ServerId(other)))
        return node

    def kill(self, name: str) -> None:
        super().kill(name)
        for other in list(self.nodes):
            self.step(other, PeerLost(ServerId(name)))

    def cut_power(self, name: str) -> None:
        """Kill a server and discard writes that it had not fsynced."""
        self.drives[name].fail_power(self.fate)
        if name in self.nodes:
            self.kill(name)

    def step(self, name: str, event: NodeEvent) -> None:
        if name in self.nodes:
            try:
                super().step(name, event)
            except PowerCut:
                self.cut_power(name)
        self.sent.clear()

    def _perform_effect(self, name: str, effect: NodeEffect) -> None:
        if isinstance(effect, SyncDisk):
            drive = self.drives[name]
            self._call_later(SYNC, partial(_complete_sync, drive, drive.generation, drive.written))
        super()._perform_effect(name, effect)

    def hosts(self) -> dict[str, StreamHost]:
        """Return the stream's replica on each running server that has one."""
        running = {name: node.broker.jetstream for name, node in self.nodes.items()}
        accounts = {name: each.streams.get("$G") for name, each in running.items() if each is not None}
        return {name: each.hosts["S"] for name, each in accounts.items() if each is not None and "S" in each.hosts}

    def serving(self) -> str:
        """Return the server that serves the stream, or an empty string."""
        return next((name for name, host in self.hosts().items() if host.leading and host.log.leads()), "")

    def is_settled(self) -> bool:
        """Return whether the stream has a leader, and all running replicas are intact and have applied its log."""
        if not self.serving() or not self.is_cluster:
            return bool(self.serving())
        groups = self.find_raft_groups(STREAM)
        if len(groups) < min(len(self.nodes), len(self.hosts()[self.serving()].assignment.peers)):
            return False
        last = groups[self.serving()].raft.last_index
        is_current = all(
            each.raft.state.applied == last and not each.touched and not each.is_paused for each in groups.values()
        )
        return (
            bool(self.leader()) and is_current and all(each.health is ReplicaHealth.WHOLE for each in groups.values())
        )

    def await_metadata(self) -> None:
        """Let time pass until there is a meta leader, and every running server has applied its log."""
        if self.is_cluster:  # A restarted server can need six seconds to get its last metadata entry.
            self.run_until(
                lambda: (
                    bool(self.leader())
                    and len({each.raft.state.applied for each in self.find_raft_groups(META).values()}) == 1
                )
            )

    def settle(self) -> None:
        """Let time pass until ``is_settled``."""
        assert self.run_until(self.is_settled, 120 * SECOND), "the stream has no leader, or a replica does not recover"


def _complete_sync(drive: SimDisk, generation: int, written: int) -> None:
    if drive.generation == generation:
        drive.complete(written)
