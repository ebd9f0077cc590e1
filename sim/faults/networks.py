"""What befalls the links: partitions of every shape, clogs, slowness, and bad weather everywhere."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import final

from refjs.types.units import MICROSECOND, MILLISECOND
from sim.faults.targets import LEADER, Arena, FaultBase, Host, Mend, Targets
from sim.histories.records import Mark
from sim.limits import Millis
from sim.wording import listed
from sim.world.network import Pair, between, both_ways
from sim.world.setup import Ppm


@final
class Partition(FaultBase, tag="partition", frozen=True):
    """The servers named lose the links to all other servers, and with ``clients`` to the clients too.

    ``hears`` and ``heard`` leave one direction open: an asymmetric partition.
    """

    isolated: Targets = (LEADER,)
    hears: bool = False
    heard: bool = False
    clients: bool = False

    def servers(self) -> tuple[str, ...]:
        return self.isolated

    def words(self) -> str:
        direction = "" if self.hears == self.heard else " (outbound only)" if self.hears else " (inbound only)"
        whom = "all servers and clients" if self.clients else "the other servers"
        is_cut = "is" if len(self.isolated) == 1 else "are"
        return f"{listed(self.isolated)} {is_cut} partitioned from {whom}{direction}"

    def strike(self, arena: Arena) -> Mend:
        hosts = arena.resolve(self.isolated)
        isolated, others = [host.name for host in hosts], arena.others(hosts)
        if self.clients:
            others += arena.deployment.clients
        pairs = ([] if self.heard else between(isolated, others)) + ([] if self.hears else between(others, isolated))
        return cut(arena, hosts, pairs)


@final
class Bridge(FaultBase, tag="bridge", frozen=True):
    """The other servers fall into two halves that do not see each other; both see ``target``."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"the cluster splits in two, and only {self.target} can reach both halves"

    def strike(self, arena: Arena) -> Mend:
        others = arena.others(arena.resolve([self.target]))
        half = len(others) // 2
        return cut(arena, arena.resolve(others), both_ways(others[:half], others[half:]))


@final
class Ring(FaultBase, tag="ring", frozen=True):
    """Every server sees only its two neighbours: each sees a majority of three, and no two see the same one."""

    def words(self) -> str:
        return "every server can reach only its two neighbours"

    def strike(self, arena: Arena) -> Mend:
        hosts = arena.deployment.hosts
        names = [host.name for host in hosts]
        distances = range(2, len(names) - 1)
        pairs = [(name, names[(at + far) % len(names)]) for at, name in enumerate(names) for far in distances]
        return cut(arena, hosts, pairs)


@final
class Clog(FaultBase, tag="clog", frozen=True):
    """The links between the servers named and the others deliver nothing, and everything late: nothing is lost."""

    targets: Targets = (LEADER,)

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"traffic to and from {listed(self.targets)} is stalled"

    def strike(self, arena: Arena) -> Mend:
        return clog(arena, arena.resolve(self.targets))


@final
class Swizzle(FaultBase, tag="swizzle", frozen=True):
    """The servers are clogged one after the other, and then unclogged one after the other, in another order."""

    order: Targets
    back: Targets

    def servers(self) -> tuple[str, ...]:
        return self.order + self.back

    def words(self) -> str:
        return f"traffic is stalled for {', then '.join(self.order)}, and released for {', then '.join(self.back)}"

    def strike(self, arena: Arena) -> Mend:
        mends: dict[str, Mend] = {}
        steps = len(self.order) + len(self.back)

        def begin(target: str) -> None:
            if target not in mends:
                mends[target] = clog(arena, arena.resolve([target]))

        def end(target: str) -> None:
            mends.pop(target, _nothing)()

        for number, target in enumerate(self.order):
            arena.after_ms(number * self.lasting_ms // steps, partial(begin, target))
        for number, target in enumerate(self.back, start=len(self.order)):
            arena.after_ms(number * self.lasting_ms // steps, partial(end, target))

        def mend() -> None:
            for target in list(mends):
                end(target)
            mends.update(dict.fromkeys(self.order, _nothing))  # a link that would still be clogged is not

        return mend


@final
class SlowLinks(FaultBase, tag="slow_links", frozen=True):
    """What goes from and to the servers named, other servers' and clients' alike, takes ``delay_ms`` longer."""

    targets: Targets = (LEADER,)
    delay_ms: Millis = 100

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"traffic to and from {listed(self.targets)} is delayed by {self.delay_ms} ms"

    def strike(self, arena: Arena) -> Mend:
        hosts = arena.resolve(self.targets)
        names = [host.name for host in hosts]
        pairs = both_ways(names, [*arena.others(hosts), *arena.deployment.clients])
        arena.struck(hosts, "slow links")
        arena.network.slow(pairs, self.delay_ms * MILLISECOND)

        def mend() -> None:
            arena.network.slow(pairs, -self.delay_ms * MILLISECOND)
            arena.mended(hosts, "slow links")

        return mend


@final
class SlowClient(FaultBase, tag="slow_client", frozen=True):
    """What goes from and to one client takes ``delay_ms`` longer."""

    client: str
    delay_ms: Millis = 1000

    def named_clients(self) -> tuple[str, ...]:
        return (self.client,)

    def words(self) -> str:
        return f"traffic to and from client {self.client} is delayed by {self.delay_ms} ms"

    def strike(self, arena: Arena) -> Mend:
        pairs = both_ways([self.client], [host.name for host in arena.deployment.hosts])
        arena.history.mark(Mark.STRUCK, detail=f"slow client {self.client}")
        arena.network.slow(pairs, self.delay_ms * MILLISECOND)

        def mend() -> None:
            arena.network.slow(pairs, -self.delay_ms * MILLISECOND)
            arena.history.mark(Mark.MENDED, detail=f"slow client {self.client}")

        return mend


@final
class BadWeather(FaultBase, tag="bad_weather", frozen=True):
    """Every link loses, doubles and delays."""

    loss_ppm: Ppm = 0
    duplicate_ppm: Ppm = 0
    jitter_us: Millis = 100

    def words(self) -> str:
        return f"links drop {self.loss_ppm / 10_000:.1f} % of packets and duplicate {self.duplicate_ppm / 10_000:.1f} %"

    def strike(self, arena: Arena) -> Mend:
        return arena.impose("weather", partial(self._turn, arena), partial(_clear, arena))

    def _turn(self, arena: Arena) -> None:
        arena.network.change(
            loss_ppm=self.loss_ppm, duplicate_ppm=self.duplicate_ppm, jitter_ns=self.jitter_us * MICROSECOND
        )
        arena.history.mark(Mark.WEATHER, detail=f"{self.loss_ppm // 10_000} % lost")


def cut(arena: Arena, hosts: Sequence[Host], pairs: list[Pair]) -> Mend:
    """Cut directed links, and note it with the servers concerned."""
    arena.network.cut(pairs)
    for host in hosts:
        arena.history.mark(Mark.CUT, host.name, detail=f"{len(pairs)} links")

    def mend() -> None:
        arena.network.heal(pairs)
        for host in hosts:
            arena.history.mark(Mark.HEALED, host.name)

    return mend


def clog(arena: Arena, hosts: list[Host]) -> Mend:
    """Hold up what goes between ``hosts`` and all others."""
    pairs = arena.links_of(hosts)
    arena.network.clog(pairs)
    arena.struck(hosts, "clogged")

    def mend() -> None:
        arena.network.unclog(pairs)
        arena.mended(hosts, "clogged")

    return mend


def _clear(arena: Arena) -> None:
    if arena.network.weather != arena.calm:
        arena.network.weather = arena.calm
        arena.history.mark(Mark.CLEARED)


def _nothing() -> None:
    """Mend what was never begun."""
