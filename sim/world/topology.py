"""How endpoints are linked: networkx graphs whose edges say how long, how evenly, how much and how safely they carry.

An edge has ``latency_ns``, and where it is not perfect ``spread_ns`` (the mean of what comes on top now and then),
``bytes_per_second`` and ``loss_ppm``.  A node that is only passed through is marked ``relay``.  A directed graph gives
each direction its own link.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum, unique
from functools import lru_cache
from itertools import combinations, pairwise, permutations
from math import log
from typing import TYPE_CHECKING, Final, TypeAlias, assert_never, final

from refjs.types.units import MILLISECOND, Nanos
from sim.world.batched_rng import BatchedRng

if TYPE_CHECKING:
    import networkx as nx  # which takes as long to load as all the rest of the simulator: only a run does

Graph: TypeAlias = "nx.Graph[str]"

MILLION: Final = 1_000_000
_STEPS: Final = 1024
_TAIL: Final = tuple(round(-1000 * log(1 - (step + 0.5) / _STEPS)) for step in range(_STEPS))
"""The quantiles of an exponential distribution with the mean 1000."""

_REMEMBERED: Final = 16
"""How many topologies are remembered, with their ways: the runs of a campaign have one."""
_ZONES: Final = 3
_REGIONS_MS: Final = ((0, 35, 110), (38, 0, 75), (118, 81, 0))
"""One-way latencies between three regions; the way back is not the way there."""
_LEAF_BYTES_PER_SECOND: Final = 2_000_000


@unique
class Shape(StrEnum):
    """The topologies that a run can have."""

    LAN = "lan"
    """All endpoints are equally far from one another."""
    ZONES = "zones"
    """Three zones of one region, each with its own switch."""
    REGIONS = "regions"
    """Three regions on three continents; each direction has its own latency."""
    HUB = "hub"
    """Everything goes through one place, over thin lines of different lengths."""


@final
@dataclass(frozen=True, slots=True)
class Path:
    """What carries from one endpoint to another: the sum of the edges on the shortest path."""

    latency_ns: Nanos
    spread_ns: Nanos = 0
    bytes_per_second: int = 0
    """Of the thinnest edge; 0 where none is limited."""
    loss_ppm: int = 0

    def then(self, edge: Path) -> Path:
        """Return this path with one more edge."""
        thin = min(self.bytes_per_second or edge.bytes_per_second, edge.bytes_per_second or self.bytes_per_second)
        arrives = (MILLION - self.loss_ppm) * (MILLION - edge.loss_ppm) // MILLION
        return Path(
            self.latency_ns + edge.latency_ns, self.spread_ns + edge.spread_ns, thin, MILLION - arrives
        )  # fmt: skip


def generate_spread(batched_rng: BatchedRng, spread_ns: Nanos) -> Nanos:
    """Draw what comes on top of a latency: little as a rule, now and then several times the mean."""
    return spread_ns * _TAIL[batched_rng.below(_STEPS)] // 1000


@lru_cache(_REMEMBERED)
def build(shape: Shape, servers: tuple[str, ...], clients: tuple[str, ...], latency_ns: Nanos) -> Graph:
    """Return a topology, the same for all callers, and not to be changed.

    ``latency_ns`` is the one-way latency between neighbours, as far as the shape leaves it.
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
    """Return the usual topology: every endpoint is linked to every other with the same one-way latency."""
    graph = _graph()
    graph.add_edges_from(combinations([*servers, *clients], 2), latency_ns=latency_ns)
    return graph


def zones(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return three zones with a switch each: within one a quarter of ``latency_ns``, between two half as much more."""
    graph = _graph()
    switches = _relays(graph, "zone", _ZONES)
    graph.add_edges_from(combinations(switches, 2), latency_ns=latency_ns, spread_ns=latency_ns // 10)
    for number, endpoint in enumerate([*servers, *clients]):
        graph.add_edge(endpoint, switches[number % _ZONES], latency_ns=latency_ns // 8)
    return graph


def regions(servers: Iterable[str], clients: Iterable[str], latency_ns: Nanos) -> Graph:
    """Return three regions far apart, whose latencies depend on the direction; clients are where servers are."""
    import networkx as nx  # noqa: PLC0415 - see above

    graph: nx.DiGraph[str] = nx.DiGraph()
    gates = _relays(graph, "region", len(_REGIONS_MS))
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
    """Return a hub with a line to each endpoint: each server's is longer than the one before, and none is wide."""
    graph = _graph()
    (centre,) = _relays(graph, "hub", 1)
    for number, server in enumerate(servers, start=1):
        far = latency_ns * number
        graph.add_edge(server, centre, latency_ns=far, spread_ns=far // 5, bytes_per_second=_LEAF_BYTES_PER_SECOND)
    graph.add_edges_from(((client, centre) for client in clients), latency_ns=latency_ns)
    return graph


@lru_cache(_REMEMBERED)
def all_paths(topology: Graph) -> dict[tuple[str, str], Path]:
    """Return the way from each endpoint to each other one, by the least latency; it is not to be changed."""
    names = endpoints(topology)
    paths = {name: paths_from(topology, name) for name in names}
    return {(source, target): paths[source][target] for source, target in permutations(names, 2)}


def paths_from(topology: Graph, source: str) -> dict[str, Path]:
    """Return the way from ``source`` to every other endpoint, by the least latency."""
    import networkx as nx  # noqa: PLC0415 - see above

    found: dict[str, Path] = {}
    for target, route in nx.single_source_dijkstra_path(topology, source, weight="latency_ns").items():
        path = Path(0)
        for edge in pairwise(route):
            path = path.then(Path(**topology.edges[edge]))
        found[target] = path
    return found


def endpoints(topology: Graph) -> list[str]:
    """Return the nodes that send and receive, sorted."""
    return sorted(name for name, relay in topology.nodes.data("relay", default=False) if not relay)


def _graph() -> Graph:
    import networkx as nx  # noqa: PLC0415 - see above

    return nx.Graph()


def _relays(graph: Graph, kind: str, count: int) -> list[str]:
    names = [f"{kind} {number}" for number in range(1, count + 1)]
    graph.add_nodes_from(names, relay=True)
    return names
