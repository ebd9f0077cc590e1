"""The initial parameters of a run: the number of servers and the network between them."""

from enum import StrEnum
from sys import intern
from typing import Annotated, Final, final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import MICROSECOND, MILLISECOND, Nanos
from refjs.support.durations import nanoseconds
from sim.limits import YEAR_MS, Millis, Number, SyncInterval
from sim.world.releases import settle_release
from sim.world.sites import Site, SiteLink
from sim.world.topology import Shape

HUB_DOMAIN: Final = "hub"

Length = Annotated[Nanos, msgspec.Meta(ge=0, le=YEAR_MS * MILLISECOND)]
Ppm = Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]


@final
class Weather(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Network conditions: jitter, loss, duplication and ordering. Rates are in parts per million."""

    jitter_ns: Length = 100 * MICROSECOND
    loss_ppm: Ppm = 0
    duplicate_ppm: Ppm = 0
    fifo: bool = False
    """Whether each link delivers packets in the order in which they were sent."""


class SizeGroup(StrEnum):
    """A group of the servers' internal sizes, which a run can make small (``sim.deployments.small_sizes``)."""

    PAGES = "pages"
    CACHES = "caches"
    SEGMENTS = "segments"
    BLOCKS = "blocks"
    STEPS = "steps"
    TURNS = "turns"


ALL_SIZES: Final = tuple(SizeGroup)


@final
class Setup(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The cluster and network parameters which, together with the seed, clients and faults, determine a run."""

    servers: Annotated[int, msgspec.Meta(ge=1, le=1_000)] = 3
    latency_ns: Length = MILLISECOND
    weather: Weather = Weather()
    shape: Shape = Shape.LAN
    """The network topology. ``latency_ns`` is the one-way latency between neighbouring endpoints."""
    routes_end: bool = False
    """Whether peers detect a terminated server immediately because its routes close, as they do in refjs.

    If this setting is false, the machine disappears with the process, so its peers notice only its silence.
    """

    step_us: Millis = 0
    """The CPU time that a server spends on each event, in microseconds. Other events are queued meanwhile."""
    release: str = ""
    """The server that runs first, such as ``2.12.8``, ``2.14`` or ``refjs``. By default, the scenario chooses."""
    quicker: Annotated[int, msgspec.Meta(ge=0, le=50)] = 0
    """The factor by which election timeouts and heartbeat intervals are shortened, or 0 for the scenario's default."""
    snapshot_entries: Number = 0
    """The number of entries after which a group's log is compacted, or 0 for the scenario's default."""
    snapshot_part: Number = 0
    """The chunk size in bytes for snapshot transfers between servers, or 0 for the default size."""
    tags: dict[str, tuple[str, ...]] = {}
    """The placement tags of each server, keyed by server name."""
    sync_interval: SyncInterval = ""
    """The servers' ``sync_interval`` setting, such as ``always`` or ``10s``. An empty string selects the default."""
    exact_clocks: bool = False
    """Whether the clocks of a cluster start without an offset or drift, as that of a standalone server does."""
    without: tuple[Guarantee, ...] = ()
    """The guarantees that the cluster does not give to a user's application. No nats-server release gives any."""
    stop_after_ms: Millis = 0
    """How long a user's application runs if it does not return, or 0 if it must return."""
    arguments: tuple[str, ...] = ()
    """The command-line arguments of a user's application."""
    stall_after_ms: Millis = 0
    """The silence after which a consumer or a watcher of a user's application has stalled, or 0 for a minute."""
    small_sizes: tuple[SizeGroup, ...] = ()
    """The groups of sizes that are small on every server, for the whole run. The others have their defaults."""
    unique_tag: str = ""
    """The tag prefix, such as ``zone:``, in which the servers of a stream's replicas must differ."""
    without_jetstream: Annotated[int, msgspec.Meta(ge=0, le=10)] = 0
    """The number of additional servers without JetStream. Clients connect to them too, and faults leave them alone."""
    leaf_nodes: Annotated[int, msgspec.Meta(ge=0, le=100)] = 0
    """The number of leaf nodes. Each is a single server with its own JetStream domain, and the others are its hub."""
    sites: tuple[Site, ...] = ()
    """Where the servers, leaf nodes and clients are. If there are sites, they and ``links`` replace ``shape``."""
    links: tuple[SiteLink, ...] = ()
    real: bool = False
    """Whether nats-server itself runs ``release``, instead of an imitation."""
    checkout: str = ""
    """The folder with the source of that release, if it is not the published one."""
    config: dict[str, object] = {}
    """The settings of real servers, as in ``nats.conf`` (``sim.plans.server_config``)."""
    supercluster: bool = False
    """Whether the real servers of each region form a cluster of their own, with gateways to the others."""
    written_back_ms: Millis = 0
    """When the operating systems of real servers write back every file, or 0 if only an fsync makes a write durable."""
    start_up_ms: Millis = 0
    """The time from the restart of a server until its process runs."""
    disk_bytes_per_second: Number = 0
    """The speed at which each disk writes, or 0 for no limit."""
    limited_from_ms: Millis = 0
    """The time before which links and disks have no limit on their speed, so that a stream can be filled."""
    profile: str | None = None
    """The name of ``release`` in stored plans. Its value moves there."""

    def __post_init__(self) -> None:
        settle_release(self, self.release, self.profile)

    @property
    def sync_interval_ns(self) -> Nanos | None:
        """The value of ``sync_interval`` in nanoseconds: 0 for ``always``, and None if it is not set."""
        if not self.sync_interval:
            return None
        return 0 if self.sync_interval == "always" else nanoseconds(self.sync_interval)

    @property
    def server_names(self) -> tuple[str, ...]:
        """The names of all servers: ``n1``, ``n2`` and so on."""
        return tuple(server_name(number) for number in range(1, self.servers + 1))

    @property
    def zones(self) -> dict[str, str]:
        """The tag of each server that starts with ``unique_tag``, in lower case."""
        prefix, tags = self.unique_tag.lower(), [(name, tag.lower()) for name in self.tags for tag in self.tags[name]]
        return {name: tag for name, tag in reversed(tags) if prefix and tag.startswith(prefix)}

    @property
    def names_without_jetstream(self) -> tuple[str, ...]:
        """The names of the servers without JetStream: ``core1``, ``core2`` and so on."""
        return tuple(f"core{number}" for number in range(1, self.without_jetstream + 1))

    @property
    def leaf_node_names(self) -> tuple[str, ...]:
        """The names of the leaf nodes: ``leaf1``, ``leaf2`` and so on."""
        return tuple(f"leaf{number}" for number in range(1, self.leaf_nodes + 1))

    def find_domain(self, server: str) -> str:
        """Return the JetStream domain of a server. Without leaf nodes, there are no domains."""
        return server if server in self.leaf_node_names else HUB_DOMAIN if self.leaf_nodes else ""


def server_name(number: int) -> str:
    """Return the name of the server with the given number, counting from 1."""
    return intern(f"n{number}")  # interned, like the strings from ``Reader.text``
