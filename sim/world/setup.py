"""The world of a run before anything happens to it: how many servers there are, and what lies between them."""

from __future__ import annotations

from sys import intern
from typing import Annotated, TypeAlias, final

import msgspec

from refjs.types.units import MICROSECOND, MILLISECOND, Nanos
from sim.limits import YEAR_MS, Millis, Number
from sim.world.releases import Release
from sim.world.topology import Shape

Length: TypeAlias = Annotated[Nanos, msgspec.Meta(ge=0, le=YEAR_MS * MILLISECOND)]
Ppm: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]


@final
class Weather(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the links do to packets; ratios in parts per million."""

    jitter_ns: Length = 100 * MICROSECOND
    loss_ppm: Ppm = 0
    duplicate_ppm: Ppm = 0
    fifo: bool = False
    """Packets of one link keep their order."""


@final
class Setup(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The size of a run: with the seed, the clients and the faults, everything that shapes it."""

    servers: Annotated[int, msgspec.Meta(ge=1, le=1_000)] = 3
    latency_ns: Length = MILLISECOND
    weather: Weather = Weather()
    shape: Shape = Shape.LAN
    """How servers and clients are linked; ``latency_ns`` is one way between neighbours."""
    routes_end: bool = False
    """Others notice at once that a process ended, by the end of its routes, as they do with refjs; without, they wait
    for its heartbeats in vain, as nats-server's groups do."""

    step_us: Millis = 0
    """How long a server's processor is busy with each event, in microseconds; others wait their turn."""
    profile: Release | None = None
    """Whose rules the servers follow in the beginning; None leaves it to the scenario: refjs's own, as a rule."""
    quicker: Annotated[int, msgspec.Meta(ge=0, le=50)] = 0
    """How many times quicker than usually elections and heartbeats come; 0 leaves it to the scenario."""
    snapshot_entries: Number = 0
    """After how many entries a snapshot takes the place of a group's log; 0 leaves it to the scenario."""
    snapshot_part: Number = 0
    """In parts of how many bytes servers of a cluster send one another a snapshot; 0 for as many as always."""
    tags: dict[str, tuple[str, ...]] = {}
    """By the name of a server, what streams may ask for in their placement."""

    @property
    def server_names(self) -> tuple[str, ...]:
        """``n1``, ``n2`` and so on."""
        return tuple(server_name(number) for number in range(1, self.servers + 1))


def server_name(number: int) -> str:
    """Return the name of the first server, the second, and so on."""
    return intern(f"n{number}")  # as ``Reader.text`` does
