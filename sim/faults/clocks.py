"""Faults that make a server's clock jump or drift."""

from functools import partial
from typing import Annotated, final

import msgspec

from refjs.core.types.units import MILLISECOND
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal
from sim.limits import SignedMillis

Drift = Annotated[int, msgspec.Meta(ge=-999_998, le=999_999)]
"""The valid range of clock drift. A clock must keep advancing, even while it runs 10 % slower after being set back."""


@final
class ClockJump(FaultBase, tag="clock_jump", frozen=True):
    """The server's clock jumps forward by ``by_ms``, or backward if the value is negative.

    The jump is reversed when the fault ends.
    """

    target: str = LEADER
    by_ms: SignedMillis = 10_000

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        direction = "back" if self.by_ms < 0 else "ahead"
        return f"the clock of {self.target} jumps {direction} by {abs(self.by_ms) / 1000:.3f} s"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        context.record_injected(hosts, f"clock set by {self.by_ms} ms")
        for host in hosts:
            host.set_clock(self.by_ms * MILLISECOND)

        def heal() -> None:
            for host in hosts:
                host.set_clock(-self.by_ms * MILLISECOND)
            context.record_healed(hosts, "clock")

        return heal


@final
class ClockDrift(FaultBase, tag="clock_drift", frozen=True):
    """The server's clock runs fast by ``drift_ppm`` parts per million, or slow if the value is negative.

    The accumulated offset remains after the fault ends.
    """

    target: str = LEADER
    drift_ppm: Drift = 200_000

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        pace = abs(self.drift_ppm) / 10_000
        return f"the clock of {self.target} runs {pace:.1f} % too {'slow' if self.drift_ppm < 0 else 'fast'}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        context.record_injected(hosts, f"clock drifts by {self.drift_ppm} ppm")
        heals = [
            context.impose(
                f"pace of the clock of {host.name}",
                partial(host.set_drift, self.drift_ppm),
                partial(host.set_drift, host.clock.drift_ppm),
            )
            for host in hosts
        ]

        def heal() -> None:
            for restore in heals:
                restore()
            context.record_healed(hosts, "clock")

        return heal
