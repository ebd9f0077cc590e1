"""Draws a deployment, and the route that leads through it from a client to JetStream.

The sites form a chain of leaf node connections. The client enters at the first site, and ``home`` has the streams.
"""

from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final

from refjs.conform.traces.trace import Trace

OWNER: Final = "APP"
"""The account that has the streams."""
GUEST: Final = "GUEST"
"""The account that imports them."""


class Access(StrEnum):
    """How an API request in the owner's account finds the home site."""

    PLAIN = "no prefix"
    DOMAIN = "domain prefix"
    DEFAULT_DOMAIN = "default domain"
    EMPTY_DOMAIN = "empty default domain"


class Change(StrEnum):
    """What a reload of all servers changes."""

    NOTHING = "no reload"
    RENAME = "reload renames subjects"
    WITHDRAW = "reload withdraws subjects"
    """Like ``RENAME``, but the client keeps the old subjects."""
    SHARE = "reload adds imports and mappings"
    CONNECT = "reload enables remotes"
    ENABLE = "reload enables the account"


@dataclass(frozen=True, slots=True)
class Site:
    """A standalone server or a cluster. Its first ``stores`` servers have JetStream."""

    name: str
    size: int
    stores: int
    has_domain: bool = False
    shares_domain: bool = True
    """Whether the servers without JetStream are configured with the domain too."""
    is_hub: bool = False
    """Whether the next site is this site's leaf, instead of its hub."""
    turn: int = 0
    """Selects the servers to which the clients and the leaf nodes connect."""

    @property
    def servers(self) -> list[str]:
        """The names of the servers."""
        return [f"{self.name}{index + 1}" for index in range(self.size)]

    def choose_server(self, number: int) -> str:
        """Return the server for the client or the leaf server with this number."""
        return self.servers[(self.turn + number) % self.size]

    def __str__(self) -> str:
        return f"{self.name} ({self.stores} of {self.size} with JetStream{', domain' * self.has_domain})"


@dataclass(frozen=True, slots=True)
class Deployment:
    """The sites and the route. ``home``, ``importer`` and ``mapper`` are positions in ``sites``."""

    sites: tuple[Site, ...]
    home: int
    access: Access = Access.PLAIN
    importer: int | None = None
    """The site at which the guest imports from the owner. Without one, the client belongs to the owner."""
    renames_api: bool = True
    """Whether the guest has its own prefix for the API."""
    mapper: int | None = None
    """The site that maps the client's subjects to those of the streams."""
    maps_for_guest: bool = False
    change: Change = Change.NOTHING
    reload_percent: int = 0
    """The share of the trace's steps that precede the reload."""
    is_replicated: bool = False

    @property
    def owner_entry(self) -> int:
        """The position of the site at which the route enters the owner's account."""
        return self.importer or 0

    def stops_request(self, *, is_api: bool, is_after_reload: bool) -> bool:
        """Return whether the deployment must keep a request of the client from the streams."""
        lacks_prefix = self.access is Access.PLAIN and self.owner_entry != self.home
        joins_two_hubs = self.home == 2 and self.sites[0].is_hub and not self.sites[1].is_hub
        is_renamed = self.importer is not None and self.renames_api if is_api else self.mapper is not None
        is_withdrawn = self.change is Change.WITHDRAW and is_after_reload and is_renamed
        return joins_two_hubs or (is_api and lacks_prefix) or is_withdrawn

    @property
    def is_closed(self) -> bool:
        """Whether the deployment must stop any requests."""
        return any(self.stops_request(is_api=each, is_after_reload=True) for each in (True, False))

    def count_steps_before_reload(self, trace: Trace) -> int:
        """Return the number of steps that precede the reload."""
        return len(trace.steps) * self.reload_percent // 100

    def list_hubs(self, position: int) -> list[Site]:
        """Return the sites to which the site at ``position`` connects as a leaf."""
        before = [each for each in self.sites[:position][-1:] if each.is_hub]
        return before + ([] if self.sites[position].is_hub else list(self.sites[position + 1 :][:1]))

    def list_features(self) -> frozenset[str]:
        """Return the names under which a search counts this deployment."""
        entry, home = self.sites[0], self.sites[self.home]
        present = {
            "import": self.importer is not None,
            "mapping": self.mapper is not None,
            "closed route": self.is_closed,
            "3 replicas": self.is_replicated,
            "clustered home": home.size > 1,
            "clustered entry": entry.size > 1,
            "mixed cluster": any(0 < each.stores < each.size for each in self.sites),
            "entry without JetStream": not entry.stores,
            "from a hub": self.home > 0 and entry.is_hub,
        }
        return frozenset({self.access, self.change, f"{self.home} leaf hops", *filter(present.get, present)})

    def __str__(self) -> str:
        chain = "".join(f"{each} {'<-' if each.is_hub else '->'} " for each in self.sites[:-1]) + str(self.sites[-1])
        parts = [chain, f"streams at {self.sites[self.home].name}", self.access, self.change]
        parts += [] if self.importer is None else [f"import at {self.sites[self.importer].name}"]
        parts += [] if self.mapper is None else [f"mapping at {self.sites[self.mapper].name}"]
        return ", ".join(parts)


def draw_deployment(seed: int) -> Deployment:
    """Return the deployment with this seed."""
    chance = Random(f"routes {seed}")
    home = chance.choice((0, 1, 1, 1, 2, 2))
    importer = chance.randint(0, home) if chance.random() < 0.45 else None
    mapper = chance.randint(0, home) if chance.random() < 0.45 else None
    if (importer or 0) == home:
        access = chance.choice((Access.PLAIN, Access.DOMAIN))
    else:
        access = chance.choices(list(Access), (1, 12, 4, 4))[0]
    count = home + 1 + (home < 2 and chance.random() < 0.3)
    sites = [_draw_site(chance, position, home, access, importer or 0) for position in range(count)]
    if count == 3 and sites[0].is_hub and not sites[1].is_hub and chance.random() < 0.85:
        return draw_deployment(chance.getrandbits(32))  # Few seeds should get a leaf with two hubs.
    shares = importer is not None or mapper is not None
    change = chance.choices(list(Change), (5, 8 * shares, shares, 3 * shares, count > 1, 1))[0]
    return Deployment(
        tuple(sites),
        home,
        access,
        importer,
        # The subjects without a domain do not cross a leaf node connection, and the home maps its own domain first.
        renames_api=importer != 0 or (home == 0 and access is Access.DOMAIN) or chance.random() < 0.6,
        mapper=mapper,
        maps_for_guest=importer is not None and mapper is not None and mapper < importer + chance.randint(0, 1),
        change=change,
        reload_percent=chance.choice((0, 20, 50)) if change in (Change.RENAME, Change.WITHDRAW) else 0,
        is_replicated=sites[home].stores == 3 and chance.random() < 0.5,
    )


def _draw_site(chance: Random, position: int, home: int, access: Access, owner_entry: int) -> Site:
    # A site with its own JetStream would serve the requests that have no prefix.
    borrows = access is Access.EMPTY_DOMAIN or (access is not Access.DOMAIN and position == owner_entry)
    if position == home or (not borrows and chance.random() < 0.5):
        size, stores = chance.choice(((1, 1), (1, 1), (1, 1), (2, 2), (3, 3), (3, 2), (3, 2), (4, 3)))
    else:
        size, stores = chance.choice((1, 1, 2, 3)), 0
    needs_domain = position == home and access in (Access.DOMAIN, Access.DEFAULT_DOMAIN)
    has_domain = needs_domain or (stores > 0 and access is not Access.EMPTY_DOMAIN and chance.random() < 0.6)
    return Site(
        "abc"[position], size, stores, has_domain, chance.random() < 0.9, chance.random() < 0.35, chance.randrange(12)
    )
