"""Collects an experiment's sites, links and leaf nodes, and places its servers and clients."""

from typing import Final, final

from msgspec.structs import replace

from sim.world.setup import Setup, server_name
from sim.world.sites import Site, SiteLink

HUB: Final = "hub"
"""The site of the servers if an experiment names only the sites of its leaf nodes."""
_SERVERS: Final = 3


@final
class Layout:
    """Where the servers and clients of an experiment are. ``servers`` is the size that the user has asked for."""

    def __init__(self, servers: int | None) -> None:
        self.links: list[SiteLink] = []
        self._asked = servers
        self._sites: dict[str, Site] = {}
        self._placed = 0
        self._leaves: dict[str, str] = {}

    @property
    def servers(self) -> int:
        """The number of servers, without leaf nodes."""
        return self._placed or self._asked or _SERVERS

    def add_site(self, name: str, servers: int, region: str) -> None:
        """Add a site with the next ``servers`` servers."""
        names = tuple(server_name(self._placed + number) for number in range(1, servers + 1))
        self._add(Site(name, names, region=region))
        self._placed += servers

    def add_leaf_node(self, name: str) -> str:
        """Add a site with one leaf node, and return the first site of its hub."""
        if not self._placed:
            self.add_site(HUB, self.servers, "")
        leaf = f"leaf{len(self._leaves) + 1}"
        self._add(Site(name, (leaf,)))
        self._leaves[name] = leaf
        return next(site.name for site in self._sites.values() if site.servers)

    def _add(self, site: Site) -> None:
        if site.name in self._sites:
            raise ValueError(f"there is already a site {site.name!r}; give each site its own name")
        self._sites[site.name] = site

    def find_leaf_node(self, site: str) -> str:
        """Return the leaf node at a site, or an empty string if the site belongs to the hub."""
        self._find_site(site)
        return self._leaves.get(site, "")

    def place_client(self, client: str, site: str) -> None:
        """Put a client at a site, unless ``site`` is empty."""
        if site:
            found = self._find_site(site)
            self._sites[site] = replace(found, clients=(*found.clients, client))

    def _find_site(self, name: str) -> Site:
        if name not in self._sites:
            there = (
                f"choose from {', '.join(self._sites)}" if self._sites else "add it first with site() or leaf_node()"
            )
            raise ValueError(f"there is no site {name!r}; {there}")
        return self._sites[name]

    def complete_setup(self, setup: Setup) -> Setup:
        """Return the setup with these servers and sites. A server has the tags ``site:NAME`` and ``region:NAME``."""
        if self._asked not in (None, self.servers):
            raise ValueError(f"the sites have {self.servers} servers, not {self._asked}; omit `servers`")
        sites = tuple(self._sites.values())
        tags = dict(setup.tags)
        for site in (each for each in sites if each.name not in self._leaves):
            own = (f"site:{site.name}", *([f"region:{site.region}"] if site.region else []))
            tags |= {server: (*tags.get(server, ()), *own) for server in site.servers}
        leaves, links = len(self._leaves), tuple(self.links)
        return replace(setup, servers=self.servers, leaf_nodes=leaves, sites=sites, links=links, tags=tags)
