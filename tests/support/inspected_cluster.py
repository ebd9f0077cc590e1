"""A cluster in virtual time whose Raft groups a test can inspect and steer."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from refjs.conform.clusters.virtual import VirtualCluster
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEvent
from refjs.core.types.units import SECOND, Nanos, ServerId


class InspectedCluster(VirtualCluster):
    """``steps`` counts the events that the servers have handled."""

    def __init__(self, names: Iterable[str], new_node: Callable[[str], Node]) -> None:
        super().__init__(names, new_node)
        self.steps = 0

    def step(self, name: str, event: NodeEvent) -> None:
        self.steps += 1
        super().step(name, event)

    def freeze(self, name: str, duration: Nanos) -> None:
        """Let time pass while a server does nothing. It loses the messages that arrive meanwhile."""
        node = self.nodes.pop(name)
        self.run(duration)
        self.nodes[name] = node

    def find_raft_groups(self, part: str) -> dict[str, Group]:
        """Return each running server's Raft group whose name contains ``part``."""
        return {name: group for name, node in self.nodes.items() for group in node.groups() if part in group.name}

    def leader(self, part: str = META) -> str:
        """Return the server that can propose entries in a group, or an empty string."""
        leads = [(group.raft.term, name) for name, group in self.find_raft_groups(part).items() if group.raft.leads()]
        return max(leads, default=(0, ""))[1]

    def transfer_leadership(self, part: str, successor: str) -> None:
        """Ask a group's leader, if there is one, to transfer leadership, and wait for two seconds."""
        leader = self.leader(part)
        if leader and leader != successor:
            group = self.find_raft_groups(part)[leader]
            group.raft.transfer(ServerId(successor), self.now)
            group.schedule_processing()
            self.run(2 * SECOND)

    def check(self) -> None:
        """Assert the invariants of every running server."""
        for node in self.nodes.values():
            node.check_invariants()
