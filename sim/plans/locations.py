"""Works out where a plan's clients and streams are, and which servers each client connects to."""

from typing import final

from msgspec.structs import replace

from sim.plans.actions import ADMINISTRATOR, Action, AddStream, Serving, client_names
from sim.world.setup import Setup
from sim.world.sites import Site, build_site_graph
from sim.world.topology import Graph, build


@final
class Locations:
    """The sites of a plan. A client that has no site but uses a leaf node's stream is at that leaf node."""

    def __init__(self, setup: Setup, actions: tuple[Action, ...]) -> None:
        self._setup = setup
        self._clients = (ADMINISTRATOR, *client_names(actions))
        streams = {each.stream: each.leaf_node for each in actions if isinstance(each, AddStream)}
        self.domains = {stream: setup.find_domain(leaf) for stream, leaf in streams.items() if setup.leaf_nodes}
        """The JetStream domain of each stream, if there are leaf nodes."""
        placed = {client for site in setup.sites for client in site.clients}
        self._leaves = {
            each.client: streams[each.stream]
            for each in actions
            if isinstance(each, Serving) and streams.get(each.stream) and each.client not in placed
        }
        self.sites = tuple(self._add_clients_of_leaf_nodes(site) for site in setup.sites)

    def _add_clients_of_leaf_nodes(self, site: Site) -> Site:
        more = tuple(client for client, leaf in self._leaves.items() if leaf in site.servers)
        return replace(site, clients=site.clients + more)

    def build_topology(self, servers: tuple[str, ...]) -> Graph:
        """Return the network of all endpoints. ``servers`` includes those that join the cluster later."""
        setup = self._setup
        servers, others = servers + setup.leaf_node_names, self._clients + setup.names_without_jetstream
        if self.sites:
            return build_site_graph(self.sites, setup.links, servers + others, setup.latency_ns)
        return build(setup.shape, servers, others, setup.latency_ns)

    def list_servers(self, client: str, first: int) -> tuple[str, ...]:
        """Return the servers that a client tries in turn: its site's leaf nodes, or else the hub, nearest first."""
        if client in self._leaves:
            return (self._leaves[client],)
        near = {server for site in self.sites if client in site.clients for server in site.servers}
        leaves, hub = [name for name in self._setup.leaf_node_names if name in near], self._setup.server_names
        groups = [leaves] if leaves else [[name for name in hub if (name in near) is own] for own in (True, False)]
        return tuple(group[(first + step) % len(group)] for group in groups for step in range(len(group)))
