"""Network topologies, as networkx graphs whose edges specify latency, jitter, bandwidth and loss.

Every edge has a ``latency_ns`` attribute. An edge may also have ``spread_ns`` (the mean of a random extra delay),
``bytes_per_second``, ``loss_ppm`` and ``queue``. A node that only forwards traffic is marked ``relay``, and one that
never does has ``forwards=False``. In a directed graph, each direction has its own link.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum, unique
from functools import lru_cache
from itertools import combinations, pairwise, permutations
from math import log
from typing import TYPE_CHECKING, Final, assert_never, final

from refjs.core.types.units import MILLISECOND, Nanos
from sim.world.batched_rng import BatchedRng

if TYPE_CHECKING:
    import networkx as nx  # imported lazily, because networkx would double the simulator's import time

type Graph = "nx.Graph[str]"

MILLION: Final = 1_000_000
_STEPS: Final = 1024
_TAIL: Final = tuple(round(-1000 * log(1 - (step + 0.5) / _STEPS)) for step in range(_STEPS))
"""The quantiles of an exponential distribution with a mean of 1000."""

_REMEMBERED: Final = 16
"""The number of network topologies to cache. Caching helps because many runs use the same topology."""
_ZONES: Final = 3
_REGIONS_MS: Final = ((0, 35, 110), (38, 0, 75), (118, 81, 0))
"""The one-way latencies in milliseconds between three regions, which differ by direction."""
_LEAF_BYTES_PER_SECOND: Final = 2_000_000


@unique
class Shape(StrEnum):
    """The network topologies available to a run."""

    LAN = "lan"
    """All pairs of endpoints have the same latency."""
    ZONES = "zones"
    """Three availability zones in one region, each with its own switch."""
    REGIONS = "regions"
    """Three regions on different continents, with a different latency in each direction."""
    HUB = "hub"
    """All traffic passes through a central hub, over low-bandwidth links with different latencies."""


@final
@dataclass(frozen=True, slots=True)
class Path:
    """The combined latency, jitter, bandwidth and loss of the shortest path between two endpoints."""

    latency_ns: Nanos
    spread_ns: Nanos = 0
    bytes_per_second: int = 0
    """The bandwidth of the slowest edge on the path, or 0 if bandwidth is unlimited."""
    loss_ppm: int = 0
    queue: str = ""
    """The name of the slowest edge, if all paths over that edge share its bandwidth."""

    def then(self, edge: Path) -> Path:
        """Return this path extended by one edge."""
        thin = min(self.bytes_per_second or edge.bytes_per_second, edge.bytes_per_second or self.bytes_per_second)
        arrives = (MILLION - self.loss_ppm) * (MILLION - edge.loss_ppm) // MILLION
        queue = self.queue if thin == self.bytes_per_second else edge.queue
        return Path(self.latency_ns + edge.latency_ns, self.spread_ns + edge.spread_ns, thin, MILLION - arrives, queue)


def generate_spread(batched_rng: BatchedRng, spread_ns: Nanos) -> Nanos:
    """Return a random extra delay, exponentially distributed with mean ``spread_ns``."""
    return spread_ns * _TAIL[batched_rng.below(_STEPS)] // 1000


@lru_cache(_REMEMBERED)
def build(shape: Shape, servers: tuple[str, ...], clients: tuple[str, ...], latency_ns: Nanos) -> Graph:
    """Return the network graph for ``shape``. The graph is cached and shared, so callers must not modify it.

    ``latency_ns`` is the one-way latency between neighbouring endpoints, except on links for which the topology sets
    its own latency.
    """
    match shape:
        case Shape.LAN:
            return full_mesh(servers, clients, latency_ns)
        case Shape.ZONES:
            return zones(servers, clients, latency_ns)
        case Shape.REGIONS:
            return regions(servers, clients, latency_ns)
        case Shape.HUB:
            return hub(servers, clients, latency_ns)
        case _:
            assert_never(shape)


def full_mesh(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return the default topology, in which all endpoints are directly linked with the same one-way latency."""
    graph = _create_graph()
    graph.add_edges_from(combinations([*servers, *clients], 2), latency_ns=latency_ns)
    return graph


def zones(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return a topology of three zones, each with its own switch.

    The latency is 0.25 times ``latency_ns`` within a zone, and 1.25 times ``latency_ns`` between zones.
    """
    graph = _create_graph()
    switches = _add_relay_nodes(graph, "zone", _ZONES)
    graph.add_edges_from(combinations(switches, 2), latency_ns=latency_ns, spread_ns=latency_ns // 10)
    for number, endpoint in enumerate([*servers, *clients]):
        graph.add_edge(endpoint, switches[number % _ZONES], latency_ns=latency_ns // 8)
    return graph


def regions(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return three distant regions with asymmetric latencies. Each region hosts both servers and clients."""
    import networkx as nx  # noqa: PLC0415 - networkx is slow to import

    graph: nx.DiGraph[str] = nx.DiGraph()
    gates = _add_relay_nodes(graph, "region", len(_REGIONS_MS))
    for source, row in zip(gates, _REGIONS_MS, strict=True):
        for target, far_ms in zip(gates, row, strict=True):
            if source != target:
                graph.add_edge(source, target, latency_ns=far_ms * MILLISECOND, spread_ns=far_ms * MILLISECOND // 20)
    for group in (servers, clients):
        for number, endpoint in enumerate(group):
            gate = gates[number % len(gates)]
            graph.add_edge(endpoint, gate, latency_ns=latency_ns // 2)
            graph.add_edge(gate, endpoint, latency_ns=latency_ns // 2)
    return graph


def hub(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return a star topology in which server links have limited bandwidth and successively higher latencies."""
    graph = _create_graph()
    (centre,) = _add_relay_nodes(graph, "hub", 1)
    for number, server in enumerate(servers, start=1):
        far = latency_ns * number
        graph.add_edge(server, centre, latency_ns=far, spread_ns=far // 5, bytes_per_second=_LEAF_BYTES_PER_SECOND)
    graph.add_edges_from(((client, centre) for client in clients), latency_ns=latency_ns)
    return graph


@lru_cache(_REMEMBERED)
def all_paths(topology: Graph) -> dict[tuple[str, str], Path]:
    """Return the lowest-latency path between every pair of endpoints. Callers must not modify the result."""
    names = endpoints(topology)
    paths = {name: paths_from(topology, name) for name in names}
    return {(source, target): paths[source][target] for source, target in permutations(names, 2)}


def paths_from(topology: Graph, source: str) -> dict[str, Path]:
    """Return the lowest-latency path from ``source`` to every other endpoint."""
    import networkx as nx  # noqa: PLC0415 - networkx is slow to import

    def weigh_edge(one: str, _other: str, edge: dict[str, int]) -> int | None:
        return edge["latency_ns"] if one == source or topology.nodes[one].get("forwards", True) else None

    found: dict[str, Path] = {}
    for target, route in nx.single_source_dijkstra_path(topology, source, weight=weigh_edge).items():
        path = Path(0)
        for edge in pairwise(route):
            path = path.then(Path(**topology.edges[edge]))
        found[target] = path
    return found


def endpoints(topology: Graph) -> list[str]:
    """Return the sorted names of all nodes that are not relays."""
    return sorted(name for name, relay in topology.nodes.data("relay", default=False) if not relay)


def _create_graph() -> Graph:
    import networkx as nx  # noqa: PLC0415 - networkx is slow to import

    return nx.Graph()


def _add_relay_nodes(graph: Graph, kind: str, count: int) -> list[str]:
    names = [f"{kind} {number}" for number in range(1, count + 1)]
    graph.add_nodes_from(names, relay=True)
    return names
