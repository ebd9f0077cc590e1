"""Zones, regions and edges: where the servers and clients of a run are, and the network that follows from that."""

from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import permutations
from typing import Annotated, Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, Nanos
from sim.limits import Name, Number, Token
from sim.world.topology import Graph

_REMEMBERED: Final = 16
_WITHIN_SITE: Final = 8
"""The latency between an endpoint and its site's switch is ``latency_ns`` divided by this."""
_SPREAD: Final = 20
"""The mean random delay of a link is its latency divided by this."""


@final
class Site(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A place that fails as a whole, such as an availability zone or a shop. A fault can name it or its region."""

    name: Name
    servers: tuple[Name, ...] = ()
    """The servers and leaf nodes at the site."""
    clients: tuple[Name, ...] = ()
    """The clients at the site. A client without a site is near every server, and outlives every site."""
    region: Token = ""
    """The sites of one region are ``latency_ns`` apart. So are the sites that have neither a region nor a link."""


@final
class SiteLink(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A wide-area link between two sites or regions."""

    between: tuple[Token, Token]
    latency_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)]
    """The one-way latency."""
    bytes_per_second: Number = 0
    """The bandwidth in each direction, which all connections share. The value 0 means unlimited."""
    loss_ppm: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)] = 0


def list_places(sites: Sequence[Site]) -> list[str]:
    """Return the names of the sites, followed by those of their regions."""
    return [*(site.name for site in sites), *dict.fromkeys(site.region for site in sites if site.region)]


def select_sites(sites: Iterable[Site], names: Iterable[str]) -> list[Site]:
    """Return the sites that are among ``names``, or whose region is."""
    wanted = set(names)
    return [site for site in sites if site.name in wanted or site.region in wanted]


def replace_sites_with_servers(sites: Sequence[Site], targets: Iterable[str]) -> list[str]:
    """Return the targets of a fault, with each site or region replaced by its servers."""
    names: list[str] = []
    for target in targets:
        found = select_sites(sites, [target])
        names += [server for site in found for server in site.servers] if found else [target]
    return names


@lru_cache(_REMEMBERED)
def build_site_graph(
    sites: tuple[Site, ...], links: tuple[SiteLink, ...], endpoints: tuple[str, ...], latency_ns: Nanos
) -> Graph:
    """Return the network of the sites. The graph is cached and shared, so callers must not modify it."""
    import networkx as nx  # noqa: PLC0415 - networkx is slow to import

    graph: nx.DiGraph[str] = nx.DiGraph()

    def connect(one: str, other: str, **path: int) -> None:
        for source, target in ((one, other), (other, one)):
            graph.add_edge(source, target, queue=f"{source} to {target}", **path)

    graph.add_nodes_from(map(name_switch, list_places(sites)), relay=True)
    graph.add_nodes_from(endpoints, forwards=False)
    linked = {name for link in links for name in link.between}
    for one, other in permutations([site for site in sites if site.region or site.name not in linked], 2):
        if one.region == other.region:
            connect(name_switch(one.name), name_switch(other.name), latency_ns=latency_ns)
    for site in sites:
        if site.region:
            connect(name_switch(site.name), name_switch(site.region), latency_ns=latency_ns)
    for link in links:
        far = round(link.latency_ms * MILLISECOND)
        limits = {"bytes_per_second": link.bytes_per_second, "loss_ppm": link.loss_ppm}
        connect(
            name_switch(link.between[0]),
            name_switch(link.between[1]),
            latency_ns=far,
            spread_ns=far // _SPREAD,
            **limits,
        )
    for endpoint in endpoints:
        for site in [site for site in sites if endpoint in site.servers + site.clients] or sites:
            connect(endpoint, name_switch(site.name), latency_ns=latency_ns // _WITHIN_SITE)
    return graph


def name_switch(place: str) -> str:
    """Return the node of the graph that forwards the traffic of a site or a region."""
    return f"switch of {place}"
