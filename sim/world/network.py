"""The simulated network: directed links with latency, jitter, loss, duplication and limited bandwidth.

Network endpoints are the nodes of a topology graph (see ``sim.world.topology``). The latency, bandwidth and loss
between two endpoints are computed once, from the shortest path between them.

A *packet* is unreliable: it may be lost, duplicated, or reordered by jitter. A *pipe* models one direction of a TCP
connection and never loses or reorders data. A simulated TCP connection retransmits lost segments, and delivers data
blocked by a partition after the partition heals.

A partition cuts a set of directed links, so connectivity need not be symmetric or transitive. Data already in flight
when a link is cut still arrives. A *clogged* link buffers all packets instead of dropping them, and delivers them when
the clog is removed.
"""

from collections.abc import Callable, Iterable
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.world.batched_rng import BatchedRng
from sim.world.setup import Weather
from sim.world.topology import MILLION, Graph, Path, all_paths, full_mesh, generate_spread
from sim.world.world import World

__all__ = ["MILLION", "Network", "Pair", "Pipe", "between", "both_ways", "full_mesh"]

Deliver = Callable[[], None]
Pair = tuple[str, str]
"""A directed link, as a (source, target) pair."""

RETRANSMIT_NS: Final = 200 * MILLISECOND
"""The initial TCP retransmission timeout, which doubles with each consecutive loss."""
_LATEST_NS: Final = 3 * SECOND
"""The total retransmission delay after which a simulated TCP segment always gets through.

All retransmissions of a segment are computed from the loss rate at the time when it is first sent. The retransmission
delay is capped because the loss rate may drop while the segment is in flight.
"""


@final
class _Queue:
    """The data that waits for a link with limited bandwidth."""

    __slots__ = ("free_at",)

    def __init__(self) -> None:
        self.free_at: Nanos = 0
        """The time at which the link finishes transmitting all data sent so far."""


@final
class Link:
    """One direction of the path between two endpoints, including its current faults."""

    __slots__ = (
        "bytes_per_second",
        "clogs",
        "cuts",
        "held",
        "last_arrival",
        "latency_ns",
        "loss_ppm",
        "queue",
        "slow_ns",
        "spread_ns",
    )

    def __init__(self, path: Path, queue: _Queue) -> None:
        self.latency_ns = path.latency_ns
        self.spread_ns = path.spread_ns
        self.bytes_per_second = path.bytes_per_second
        self.loss_ppm = path.loss_ppm
        self.slow_ns: Nanos = 0
        """The extra latency that injected faults add to each packet."""
        self.cuts = 0
        self.clogs = 0
        self.held: list[Deliver] = []
        """The blocked traffic that is delivered once the link works again."""
        self.queue = queue
        self.last_arrival: Nanos = 0


@final
class Network:
    """Carries packets and TCP streams between the endpoints of a topology."""

    __slots__ = (
        "_batched_rng",
        "_duplicate_ppm",
        "_is_fifo",
        "_jitter_ns",
        "_links",
        "_loss_ppm",
        "_weather",
        "_world",
        "carried",
        "counts_bytes",
        "is_limited",
        "lost",
        "socket_bytes",
    )

    def __init__(self, world: World, topology: Graph, weather: Weather) -> None:
        self.weather = weather
        self.carried = 0
        self.lost = 0
        self.is_limited = True
        """Whether the links' limits on bandwidth apply."""
        self.socket_bytes = 0
        """The bytes that the kernels hold for each direction of a new connection, or 0 for no limit."""
        self._world = world
        self._batched_rng = BatchedRng(world.stream("network"))
        queues: dict[str, _Queue] = {}
        self._links = {
            pair: Link(path, queues.setdefault(path.queue, _Queue()) if path.queue else _Queue())
            for pair, path in all_paths(topology).items()
        }
        self.counts_bytes = any(link.bytes_per_second for link in self._links.values())
        """Whether any link has limited bandwidth, in which case senders must supply message sizes."""

    @property
    def weather(self) -> Weather:
        """The current jitter, loss, duplication and ordering settings for all links."""
        return self._weather

    @weather.setter
    def weather(self, weather: Weather) -> None:
        self._weather = weather
        self._jitter_ns, self._is_fifo = weather.jitter_ns, weather.fifo  # cached, because every packet needs them
        self._loss_ppm, self._duplicate_ppm = weather.loss_ppm, weather.duplicate_ppm

    def link(self, source: str, target: str) -> Link:
        """Return the link from one endpoint to another."""
        return self._links[source, target]

    def connected(self, source: str, target: str) -> bool:
        """Return whether packets from ``source`` can currently reach ``target``."""
        return not self._links[source, target].cuts

    def cut(self, pairs: Iterable[Pair]) -> None:
        """Cut the given directed links. Cuts are counted, so a link that is cut twice must be healed twice."""
        for pair in pairs:
            self._links[pair].cuts += 1

    def heal(self, pairs: Iterable[Pair]) -> None:
        """Undo one cut on each of the given links, and resume the TCP streams that are no longer blocked."""
        for pair in pairs:
            link = self._links[pair]
            link.cuts = max(0, link.cuts - 1)
            self._release_held_packets(link, RETRANSMIT_NS)

    def clog(self, pairs: Iterable[Pair]) -> None:
        """Make the given directed links buffer all traffic until they are unclogged."""
        for pair in pairs:
            self._links[pair].clogs += 1

    def unclog(self, pairs: Iterable[Pair]) -> None:
        """Undo one ``clog`` call for each of the given links, and send the traffic that is no longer blocked."""
        for pair in pairs:
            link = self._links[pair]
            link.clogs = max(0, link.clogs - 1)
            self._release_held_packets(link, 0)

    def slow(self, pairs: Iterable[Pair], by_ns: Nanos) -> None:
        """Add ``by_ns`` to the latency of the given directed links. A negative value reduces the latency."""
        for pair in pairs:
            self._links[pair].slow_ns += by_ns

    def send(self, source: str, target: str, deliver: Deliver, size: int = 0) -> None:
        """Send a packet of ``size`` bytes, and call ``deliver`` on each arrival: once, twice or never."""
        self.carry(self._links[source, target], deliver, size)

    def carry(self, link: Link, deliver: Deliver, size: int = 0) -> None:
        """Send a packet over a link object, which saves frequent senders from looking up the link."""
        self.carried += 1
        if link.cuts or self._occurs_by_chance(self._loss_ppm) or self._occurs_by_chance(link.loss_ppm):
            self.lost += 1
            return
        if link.clogs:
            self._hold_packet(link, deliver, size)
            return
        self._schedule_delivery(link, deliver, size)
        if self._occurs_by_chance(self._duplicate_ppm):
            self._schedule_delivery(link, deliver, size)

    def _hold_packet(self, link: Link, deliver: Deliver, size: int) -> None:
        link.held.append(lambda: self._schedule_delivery(link, deliver, size))

    @property
    def world(self) -> World:
        """The simulation that the network belongs to."""
        return self._world

    def pipe(self, source: str, target: str) -> Pipe:
        """Open one direction of a TCP connection."""
        return Pipe(self, self._world, self._links[source, target])

    def change(self, *, loss_ppm: int, duplicate_ppm: int, jitter_ns: Nanos) -> None:
        """Change the loss rate, duplication rate and jitter of all links. The FIFO setting is unchanged."""
        self.weather = msgspec.structs.replace(
            self.weather, loss_ppm=loss_ppm, duplicate_ppm=duplicate_ppm, jitter_ns=jitter_ns
        )

    def flight_ns(self, link: Link, size: int) -> Nanos:
        """Return a random transit time for ``size`` bytes, including queueing on a bandwidth-limited link."""
        delay = link.latency_ns + link.slow_ns + self._batched_rng.below(self._jitter_ns + 1)
        if link.spread_ns or link.bytes_per_second:
            delay += generate_spread(self._batched_rng, link.spread_ns)
        if link.bytes_per_second and self.is_limited:
            now, queue = self._world.now, link.queue
            queue.free_at = max(now, queue.free_at) + size * SECOND // link.bytes_per_second
            delay += queue.free_at - now
        return delay

    def retransmission_ns(self, link: Link) -> Nanos:
        """Return the random extra delay that a TCP segment incurs through loss and retransmission."""
        delay, wait = 0, RETRANSMIT_NS
        while delay < _LATEST_NS and (self._occurs_by_chance(self._loss_ppm) or self._occurs_by_chance(link.loss_ppm)):
            delay += wait
            wait *= 2
        return delay

    def _schedule_delivery(self, link: Link, deliver: Deliver, size: int) -> None:
        delay = self.flight_ns(link, size)
        if self._is_fifo:
            link.last_arrival = max(self._world.now + delay, link.last_arrival)
            delay = link.last_arrival - self._world.now
        self._world.after(delay, deliver)

    def _release_held_packets(self, link: Link, delay: Nanos) -> None:
        """Resume the link's buffered traffic, unless the link is still cut or clogged."""
        if link.cuts or link.clogs:
            return
        held, link.held = link.held, []
        for resume in held:
            self._world.after(delay, resume)

    def _occurs_by_chance(self, ppm: int) -> bool:
        return ppm > 0 and self._batched_rng.below(MILLION) < ppm


@final
class Pipe:
    """One direction of a TCP connection, which delivers data exactly once and in order."""

    __slots__ = ("_last_arrival", "_link", "_network", "_waiting", "_world")

    def __init__(self, network: Network, world: World, link: Link) -> None:
        self._network = network
        self._world = world
        self._link = link
        self._last_arrival: Nanos = 0
        self._waiting: list[tuple[Deliver, int]] = []

    def send(self, deliver: Deliver, size: int = 0) -> None:
        """Send a segment of ``size`` bytes, and call ``deliver`` once it and all earlier segments have arrived."""
        self._network.carried += 1
        if self._waiting or self.is_blocked:
            if not self._waiting:
                self._link.held.append(self._resume_held_deliveries)
            self._waiting.append((deliver, size))
            return
        self._schedule_delivery(deliver, size)

    @property
    def is_blocked(self) -> bool:
        """Whether a partition or a clog holds back what is sent."""
        return bool(self._link.cuts or self._link.clogs)

    def break_off(self) -> None:
        """Discard the TCP segments that are waiting for a blocked link.

        Segments that are already in flight still arrive, so the receiver must ignore them.
        """
        self._waiting = []

    def _schedule_delivery(self, deliver: Deliver, size: int) -> None:
        now = self._world.now
        arrival = now + self._network.flight_ns(self._link, size) + self._network.retransmission_ns(self._link)
        self._last_arrival = max(arrival, self._last_arrival)
        self._world.after(self._last_arrival - now, deliver)

    def _resume_held_deliveries(self) -> None:
        if self.is_blocked:
            self._link.held.append(self._resume_held_deliveries)
            return
        waiting, self._waiting = self._waiting, []
        for deliver, size in waiting:
            self._schedule_delivery(deliver, size)


def between(left: Iterable[str], right: Iterable[str]) -> list[Pair]:
    """Return the directed links from every endpoint in ``left`` to every endpoint in ``right``, in order."""
    targets = list(right)
    return [(source, target) for source in left for target in targets if source != target]


def both_ways(left: Iterable[str], right: Iterable[str]) -> list[Pair]:
    """Return the directed links between ``left`` and ``right`` in both directions, in order."""
    one, other = list(left), list(right)
    return between(one, other) + between(other, one)
