"""Checks the sites and the leaf nodes of a plan."""

from collections import Counter
from collections.abc import Iterator

from refjs.support.wording import join_with_and
from sim.faults import LEADER, Fault, Reshape
from sim.faults.targets import Operation
from sim.plans.actions import Action, AddStream, client_names
from sim.world.setup import Setup
from sim.world.sites import build_site_graph, list_places, name_switch


def find_site_problems(setup: Setup, actions: tuple[Action, ...], faults: tuple[Fault, ...]) -> Iterator[str]:
    """Yield a sentence for each mistake. Only the first is reliable, because the later checks assume the earlier."""
    yield from _check_names(setup, client_names(actions))
    yield from _check_links(setup)
    for action in actions:
        if isinstance(action, AddStream) and action.leaf_node:
            if action.leaf_node not in setup.leaf_node_names:
                yield f"the stream {action.stream} is on {action.leaf_node!r}, which is no leaf node; set `leaf_nodes`"
            if action.replicas > 1:
                yield f"the stream {action.stream} is on a leaf node, which is a single server; set `replicas: 1`"
    outside = {*list_places(setup.sites), *setup.leaf_node_names}
    for fault in faults:
        if isinstance(fault, Operation | Reshape) and (named := outside.intersection(fault.servers())):
            yield f"the fault at {fault.at_ms} ms must name a server of the cluster instead of {min(named)!r}"


def _check_names(setup: Setup, clients: tuple[str, ...]) -> Iterator[str]:
    servers = (*setup.server_names, *setup.leaf_node_names)
    for name, count in Counter([LEADER, *servers, *list_places(setup.sites)]).items():
        if count > 1:
            yield f"{name!r} names more than one site, region or server; rename the site or the region"
    for site in setup.sites:
        for kind, placed, known in (
            ("server", site.servers, (*servers, *setup.names_without_jetstream)),
            ("client", site.clients, clients),
        ):
            for name in sorted(set(placed) - set(known)):
                there = f"choose from {', '.join(known)}" if known else "the plan has no clients"
                yield f"the site {site.name} has the unknown {kind} {name!r}; {there}"
    counts = Counter(name for site in setup.sites for name in site.servers + site.clients)
    yield from (f"{name} is placed more than once; keep it at one site" for name in counts if counts[name] > 1)
    if setup.sites and (missing := [name for name in servers if name not in counts]):
        yield f"no site has {join_with_and(missing)}; place every server and leaf node at a site"


def _check_links(setup: Setup) -> Iterator[str]:
    places = list_places(setup.sites)
    for name in (name for link in setup.links for name in link.between if name not in places):
        there = f"choose from {', '.join(places)}" if places else "the setup has no sites"
        yield f"a link names the unknown site {name!r}; {there}"
    if setup.sites:
        import networkx as nx  # noqa: PLC0415 - networkx is slow to import

        first = setup.sites[0].name
        graph = build_site_graph(setup.sites, setup.links, (), setup.latency_ns)
        for site in setup.sites:
            if not nx.has_path(graph, name_switch(first), name_switch(site.name)):
                yield f"no link leads from {first} to {site.name}; add one between the sites or their regions"
