"""Faults that partition the network, stall or delay traffic, and drop or duplicate packets."""

from collections.abc import Sequence
from functools import partial
from typing import final

from refjs.core.types.units import MICROSECOND, MILLISECOND
from refjs.support.wording import join_with_and
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Host, Targets
from sim.histories.records import Mark
from sim.limits import Millis
from sim.world.network import Pair, between, both_ways
from sim.world.setup import Ppm
from sim.world.sites import select_sites


@final
class Partition(FaultBase, tag="partition", frozen=True):
    """The ``isolated`` servers are partitioned from all other servers, and from clients if ``clients`` is true.

    For an asymmetric partition, ``hears`` lets the isolated servers still receive, and ``heard`` lets them still send.
    A site is cut off as a whole: its servers and its clients reach only each other.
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
        return f"{join_with_and(self.isolated)} {is_cut} partitioned from {whom}{direction}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.isolated)
        isolated, others = [host.name for host in hosts], context.others(hosts)
        near = context.list_clients_at(self.isolated)
        if self.clients or select_sites(context.sites, self.isolated):
            isolated += near
            others += [client for client in context.deployment.clients if client not in near]
        pairs = ([] if self.heard else between(isolated, others)) + ([] if self.hears else between(others, isolated))
        return cut_links(context, hosts, pairs)


@final
class Bridge(FaultBase, tag="bridge", frozen=True):
    """The cluster splits into two halves that cannot reach each other, but both halves can reach ``target``."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"the cluster splits in two, and only {self.target} can reach both halves"

    def inject(self, context: FaultContext) -> Heal:
        bridge = context.resolve([self.target])
        others = [host.name for host in context.deployment.hosts if host not in bridge]
        half = len(others) // 2
        return cut_links(context, context.resolve(others), both_ways(others[:half], others[half:]))


@final
class Ring(FaultBase, tag="ring", frozen=True):
    """The servers form a ring in which each server can reach only its two neighbours.

    In a cluster of five, every server can reach a majority, but no two servers reach the same majority.
    """

    def words(self) -> str:
        return "every server can reach only its two neighbours"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.deployment.hosts
        names = [host.name for host in hosts]
        distances = range(2, len(names) - 1)
        pairs = [(name, names[(at + far) % len(names)]) for at, name in enumerate(names) for far in distances]
        return cut_links(context, hosts, pairs)


@final
class Clog(FaultBase, tag="clog", frozen=True):
    """Traffic between ``targets`` and the other servers is stalled, and is delivered when the fault ends."""

    targets: Targets = (LEADER,)

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"traffic to and from {join_with_and(self.targets)} is stalled"

    def inject(self, context: FaultContext) -> Heal:
        return stall_traffic(context, context.resolve(self.targets))


@final
class Swizzle(FaultBase, tag="swizzle", frozen=True):
    """Each server's traffic is stalled in the sequence ``order``, and then released in the sequence ``back``."""

    order: Targets
    back: Targets

    def servers(self) -> tuple[str, ...]:
        return self.order + self.back

    def words(self) -> str:
        return f"traffic is stalled for {', then '.join(self.order)}, and released for {', then '.join(self.back)}"

    def inject(self, context: FaultContext) -> Heal:
        heals: dict[str, Heal] = {}
        steps = len(self.order) + len(self.back)

        def begin(target: str) -> None:
            if target not in heals:
                heals[target] = stall_traffic(context, context.resolve([target]))

        def end(target: str) -> None:
            heals.pop(target, _do_nothing)()

        for number, target in enumerate(self.order):
            context.after_ms(number * self.lasting_ms // steps, partial(begin, target))
        for number, target in enumerate(self.back, start=len(self.order)):
            context.after_ms(number * self.lasting_ms // steps, partial(end, target))

        def heal() -> None:
            for target in list(heals):
                end(target)
            heals.update(dict.fromkeys(self.order, _do_nothing))  # Prevent pending timers from stalling links.

        return heal


@final
class SlowLinks(FaultBase, tag="slow_links", frozen=True):
    """All traffic to and from ``targets``, including client traffic, is delayed by ``delay_ms``."""

    targets: Targets = (LEADER,)
    delay_ms: Millis = 100

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"traffic to and from {join_with_and(self.targets)} is delayed by {self.delay_ms} ms"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        names = [host.name for host in hosts]
        pairs = both_ways(names, [*context.others(hosts), *context.deployment.clients])
        context.record_injected(hosts, "slow links")
        context.network.slow(pairs, self.delay_ms * MILLISECOND)

        def heal() -> None:
            context.network.slow(pairs, -self.delay_ms * MILLISECOND)
            context.record_healed(hosts, "slow links")

        return heal


@final
class SlowClient(FaultBase, tag="slow_client", frozen=True):
    """All traffic to and from one client is delayed by ``delay_ms``."""

    client: str
    delay_ms: Millis = 1000

    def named_clients(self) -> tuple[str, ...]:
        return (self.client,)

    def words(self) -> str:
        return f"traffic to and from client {self.client} is delayed by {self.delay_ms} ms"

    def inject(self, context: FaultContext) -> Heal:
        pairs = both_ways([self.client], [host.name for host in context.hosts])
        context.history.mark(Mark.STRUCK, detail=f"slow client {self.client}")
        context.network.slow(pairs, self.delay_ms * MILLISECOND)

        def heal() -> None:
            context.network.slow(pairs, -self.delay_ms * MILLISECOND)
            context.history.mark(Mark.MENDED, detail=f"slow client {self.client}")

        return heal


@final
class BadWeather(FaultBase, tag="bad_weather", frozen=True):
    """Every network link randomly drops, duplicates and delays packets."""

    loss_ppm: Ppm = 0
    duplicate_ppm: Ppm = 0
    jitter_us: Millis = 100

    def words(self) -> str:
        return f"links drop {self.loss_ppm / 10_000:.1f} % of packets and duplicate {self.duplicate_ppm / 10_000:.1f} %"

    def inject(self, context: FaultContext) -> Heal:
        return context.impose("weather", partial(self._degrade_network, context), partial(_restore_network, context))

    def _degrade_network(self, context: FaultContext) -> None:
        context.network.change(
            loss_ppm=self.loss_ppm, duplicate_ppm=self.duplicate_ppm, jitter_ns=self.jitter_us * MICROSECOND
        )
        context.history.mark(Mark.WEATHER, detail=f"{self.loss_ppm // 10_000} % lost")


def cut_links(context: FaultContext, hosts: Sequence[Host], pairs: list[Pair]) -> Heal:
    """Cut the given directed links, and record the partition in the history for each affected server."""
    context.network.cut(pairs)
    for host in hosts:
        context.history.mark(Mark.CUT, host.name, detail=f"{len(pairs)} links")

    def heal() -> None:
        context.network.heal(pairs)
        for host in hosts:
            context.history.mark(Mark.HEALED, host.name)

    return heal


def stall_traffic(context: FaultContext, hosts: list[Host]) -> Heal:
    """Stall all traffic between ``hosts`` and the other servers."""
    pairs = context.links_of(hosts)
    context.network.clog(pairs)
    context.record_injected(hosts, "clogged")

    def heal() -> None:
        context.network.unclog(pairs)
        context.record_healed(hosts, "clogged")

    return heal


def _restore_network(context: FaultContext) -> None:
    if context.network.weather != context.heal_network:
        context.network.weather = context.heal_network
        context.history.mark(Mark.CLEARED)


def _do_nothing() -> None:
    """Do nothing, as the heal function for a link that was never stalled."""
