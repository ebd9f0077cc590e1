"""The simulated network: directed links with latency, jitter, loss, duplication, width, clogs and cuts.

Endpoints are the nodes of a topology (``sim.world.topology``); what lies between two of them is the shortest path's
sum, computed once.  A *packet* takes its chances: it may be lost, doubled, or overtaken by a later one, as its jitter
falls. A *pipe* (one direction of a TCP connection) loses and reorders nothing: what the link loses is sent again later,
what a cut holds up arrives after the heal.  What is under way when a link is cut still arrives.

A cut is a set of directed links, so partitions need not be symmetric nor transitive.  A clogged link loses nothing: it
delivers everything when it is free again, late.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias, final

import msgspec

from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.world.batched_rng import BatchedRng
from sim.world.setup import Weather
from sim.world.topology import MILLION, Graph, Path, all_paths, full_mesh, generate_spread
from sim.world.world import World

__all__ = ["MILLION", "Network", "Pair", "Pipe", "between", "both_ways", "full_mesh"]

Deliver: TypeAlias = Callable[[], None]
Pair: TypeAlias = tuple[str, str]
"""A directed link: (source, target)."""

RETRANSMIT_NS: Final = 200 * MILLISECOND
"""How long TCP waits before it sends a lost segment again; it doubles with each loss in a row."""
_LATEST_NS: Final = 3 * SECOND
"""By when a segment is lost no more: its losses are drawn when it is sent, and the weather may have cleared since."""


@final
class Link:
    """One direction between two endpoints, and what is wrong with it."""

    __slots__ = (
        "bytes_per_second",
        "clogs",
        "cuts",
        "free_at",
        "held",
        "last_arrival",
        "latency_ns",
        "loss_ppm",
        "slow_ns",
        "spread_ns",
    )

    def __init__(self, path: Path) -> None:
        self.latency_ns = path.latency_ns
        self.spread_ns = path.spread_ns
        self.bytes_per_second = path.bytes_per_second
        self.loss_ppm = path.loss_ppm
        self.slow_ns: Nanos = 0
        """What each packet takes longer than usual."""
        self.cuts = 0
        self.clogs = 0
        self.held: list[Deliver] = []
        """What goes on when the link is neither cut nor clogged any more."""
        self.free_at: Nanos = 0
        """When everything that was sent so far has left; counts where the link has a width."""
        self.last_arrival: Nanos = 0


@final
class Network:
    """Carries packets and pipes between the endpoints of a topology."""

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
        "lost",
    )

    def __init__(self, world: World, topology: Graph, weather: Weather) -> None:
        self.weather = weather
        self.carried = 0
        self.lost = 0
        self._world = world
        self._batched_rng = BatchedRng(world.stream("network"))
        self._links = {pair: Link(path) for pair, path in all_paths(topology).items()}
        self.counts_bytes = any(link.bytes_per_second for link in self._links.values())
        """Whether it matters how large something is that is sent."""

    @property
    def weather(self) -> Weather:
        """What the links do to packets now."""
        return self._weather

    @weather.setter
    def weather(self, weather: Weather) -> None:
        self._weather = weather
        self._jitter_ns, self._is_fifo = weather.jitter_ns, weather.fifo  # which every packet asks for
        self._loss_ppm, self._duplicate_ppm = weather.loss_ppm, weather.duplicate_ppm

    def link(self, source: str, target: str) -> Link:
        """Return the link from one endpoint to another."""
        return self._links[source, target]

    def connected(self, source: str, target: str) -> bool:
        """Tell whether packets from ``source`` may reach ``target`` now."""
        return not self._links[source, target].cuts

    def cut(self, pairs: Iterable[Pair]) -> None:
        """Cut directed links; a link that is cut twice is open again after two heals."""
        for pair in pairs:
            self._links[pair].cuts += 1

    def heal(self, pairs: Iterable[Pair]) -> None:
        """Undo one cut of each of ``pairs`` and let go what pipes held back."""
        for pair in pairs:
            link = self._links[pair]
            link.cuts = max(0, link.cuts - 1)
            self._release_held(link, RETRANSMIT_NS)

    def clog(self, pairs: Iterable[Pair]) -> None:
        """Let directed links keep what is sent, to deliver it when they are free again."""
        for pair in pairs:
            self._links[pair].clogs += 1

    def unclog(self, pairs: Iterable[Pair]) -> None:
        """Undo one clog of each of ``pairs`` and send on what they kept."""
        for pair in pairs:
            link = self._links[pair]
            link.clogs = max(0, link.clogs - 1)
            self._release_held(link, 0)

    def slow(self, pairs: Iterable[Pair], by_ns: Nanos) -> None:
        """Let directed links take ``by_ns`` longer, or with a negative number less."""
        for pair in pairs:
            self._links[pair].slow_ns += by_ns

    def send(self, source: str, target: str, deliver: Deliver, size: int = 0) -> None:
        """Send one packet of ``size`` bytes; ``deliver`` is called when it arrives: once, twice or never."""
        self.carry(self._links[source, target], deliver, size)

    def carry(self, link: Link, deliver: Deliver, size: int = 0) -> None:
        """Send one packet over a link, for callers that send many over it."""
        self.carried += 1
        if link.cuts or self._falls(self._loss_ppm) or self._falls(link.loss_ppm):
            self.lost += 1
            return
        if link.clogs:
            self._hold(link, deliver, size)
            return
        self._launch(link, deliver, size)
        if self._falls(self._duplicate_ppm):
            self._launch(link, deliver, size)

    def _hold(self, link: Link, deliver: Deliver, size: int) -> None:
        link.held.append(lambda: self._launch(link, deliver, size))

    def pipe(self, source: str, target: str) -> Pipe:
        """Open one direction of a connection."""
        return Pipe(self, self._world, self._links[source, target])

    def change(self, *, loss_ppm: int, duplicate_ppm: int, jitter_ns: Nanos) -> None:
        """Let the weather of every link turn; order is kept where it was kept."""
        self.weather = msgspec.structs.replace(
            self.weather, loss_ppm=loss_ppm, duplicate_ppm=duplicate_ppm, jitter_ns=jitter_ns
        )

    def flight_ns(self, link: Link, size: int) -> Nanos:
        """Draw how long ``size`` bytes take over the link, waiting for those before them where it has a width."""
        delay = link.latency_ns + link.slow_ns + self._batched_rng.below(self._jitter_ns + 1)
        if link.spread_ns or link.bytes_per_second:
            delay += generate_spread(self._batched_rng, link.spread_ns)
        if link.bytes_per_second:
            now = self._world.now
            link.free_at = max(now, link.free_at) + size * SECOND // link.bytes_per_second
            delay += link.free_at - now
        return delay

    def retransmission_ns(self, link: Link) -> Nanos:
        """Draw how much later a segment arrives because its first copies were lost."""
        delay, wait = 0, RETRANSMIT_NS
        while delay < _LATEST_NS and (self._falls(self._loss_ppm) or self._falls(link.loss_ppm)):
            delay += wait
            wait *= 2
        return delay

    def _launch(self, link: Link, deliver: Deliver, size: int) -> None:
        delay = self.flight_ns(link, size)
        if self._is_fifo:
            link.last_arrival = max(self._world.now + delay, link.last_arrival)
            delay = link.last_arrival - self._world.now
        self._world.after(delay, deliver)

    def _release_held(self, link: Link, delay: Nanos) -> None:
        """Go on with what a link held, where nothing is in its way any more."""
        if link.cuts or link.clogs:
            return
        held, link.held = link.held, []
        for resume in held:
            self._world.after(delay, resume)

    def _falls(self, ppm: int) -> bool:
        return ppm > 0 and self._batched_rng.below(MILLION) < ppm


@final
class Pipe:
    """One direction of a TCP connection: what is written arrives, once and in order."""

    __slots__ = ("_last_arrival", "_link", "_network", "_waiting", "_world")

    def __init__(self, network: Network, world: World, link: Link) -> None:
        self._network = network
        self._world = world
        self._link = link
        self._last_arrival: Nanos = 0
        self._waiting: list[tuple[Deliver, int]] = []

    def send(self, deliver: Deliver, size: int = 0) -> None:
        """Call ``deliver`` when this segment of ``size`` bytes and all before it have arrived."""
        self._network.carried += 1
        if self._waiting or self._link.cuts or self._link.clogs:
            if not self._waiting:
                self._link.held.append(self._resume)
            self._waiting.append((deliver, size))
            return
        self._launch(deliver, size)

    def break_off(self) -> None:
        """Send on nothing of what was held up; what is under way arrives, and the receiver is to heed it no more."""
        self._waiting = []

    def _launch(self, deliver: Deliver, size: int) -> None:
        now = self._world.now
        arrival = now + self._network.flight_ns(self._link, size) + self._network.retransmission_ns(self._link)
        self._last_arrival = max(arrival, self._last_arrival)
        self._world.after(self._last_arrival - now, deliver)

    def _resume(self) -> None:
        if self._link.cuts or self._link.clogs:
            self._link.held.append(self._resume)
            return
        waiting, self._waiting = self._waiting, []
        for deliver, size in waiting:
            self._launch(deliver, size)


def between(left: Iterable[str], right: Iterable[str]) -> list[Pair]:
    """Return the directed links from each of ``left`` to each of ``right``, in order."""
    targets = list(right)
    return [(source, target) for source in left for target in targets if source != target]


def both_ways(left: Iterable[str], right: Iterable[str]) -> list[Pair]:
    """Return the directed links between ``left`` and ``right`` in both directions, in order."""
    one, other = list(left), list(right)
    return between(one, other) + between(other, one)
