"""The settings that ``refjs sim whatif`` simulates, and the record of where each one came from."""

from dataclasses import dataclass, field
from typing import Annotated, Final, Literal, final

import msgspec

from refjs.core.types.time_text import format_duration
from refjs.core.types.units import MINUTE, SECOND, Nanos
from refjs.support.bad_input import BadInputError
from refjs.support.release_names import describe_release

SYNC_INTERVAL: Final[Nanos] = 2 * MINUTE
"""nats-server's default ``sync_interval``."""
SERVERS_MAX: Final = 9
CONSUMERS_MAX: Final = 5

Span = Annotated[Nanos, msgspec.Meta(ge=0, le=2**63 - 1)]
Limit = Annotated[int, msgspec.Meta(ge=-1, le=2**63 - 1)]


class BadSettingsError(BadInputError):
    """A file or an option cannot be used. The message is one sentence, and quotes no secret."""


@final
class Consumer(msgspec.Struct, frozen=True):
    """The simulated settings of a consumer, under their JetStream API names. ``is_push`` marks a push consumer."""

    name: str = "worker"
    ack_policy: Literal["explicit", "all", "none"] = "explicit"
    ack_wait: Span = 30 * SECOND
    backoff: tuple[Span, ...] = ()
    max_deliver: Limit = -1
    max_ack_pending: Limit = 1_000
    is_push: bool = False


@final
class Place(msgspec.Struct, frozen=True):
    """The zone of a server, and its region if it has one."""

    zone: str
    region: str = ""


@final
class Layout(msgspec.Struct, frozen=True):
    """Where the servers are, in their order. Without ``places``, they share one site. Latencies are one-way."""

    places: tuple[Place, ...] = ()
    spread: Literal["", "zone", "region"] = ""
    """What ``unique_tag`` makes the replicas of a stream differ in."""
    holders: tuple[int, ...] = ()
    """The indexes of the servers that have the real stream's replicas, if the files show them."""
    zone_latency_ms: int = 1
    region_latency_ms: int = 35


@final
class Settings(msgspec.Struct, frozen=True):
    """One stream with its consumers and servers. Durations are in nanoseconds."""

    stream: str = "ORDERS"
    servers: int = 3
    sync_interval: Nanos = SYNC_INTERVAL
    """The value 0 means ``always``."""
    num_replicas: int = 3
    storage: Literal["file", "memory"] = "file"
    duplicate_window: Span = 2 * MINUTE
    consumers: tuple[Consumer, ...] = (Consumer(),)
    average_rate: float | None = None
    """The messages per second that the real stream has received, if its info shows that."""
    layout: Layout = Layout()
    server_config: str = "{}"
    """The other settings of nats-server, without secrets. They are JSON, because a ``Settings`` must be hashable."""


@final
class Load(msgspec.Struct, frozen=True):
    """The simulated workload and the length of an outage, which no configuration file describes."""

    rate: int = 3
    """The messages per second that all publishers send together."""
    work_ms: int = 200
    """The time that a worker needs for one message."""
    batch: int = 10
    down_ms: int = 20_000


@final
class Server(msgspec.Struct, frozen=True):
    """The server that runs: refjs, a release of nats-server, or that release from the folder ``checkout``."""

    release: str
    checkout: str = ""

    def __str__(self) -> str:
        return describe_release(self.release) + (f" from {self.checkout}" if self.checkout else "")


@final
class Used(msgspec.Struct, frozen=True):
    """A simulated setting, with the file that it came from or the reason why its value was assumed."""

    name: str
    value: str
    origin: str


@final
@dataclass(slots=True)
class Provenance:
    """The settings that were used, the names of the ignored settings in each file, and warnings about the result."""

    used: list[Used] = field(default_factory=list)
    ignored: dict[str, list[str]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


def format_short_duration(duration: Nanos) -> str:
    """Format a duration without trailing zero units, such as ``2m`` or ``1m30s``."""
    text = format_duration(duration)
    for long, short in (("m0s", "m"), ("h0m", "h")):
        text = text.removesuffix(long) + short if text.endswith(long) else text
    return text


def format_sync_interval(sync_interval: Nanos) -> str:
    """Format a ``sync_interval`` as it is written in a configuration file."""
    return format_short_duration(sync_interval) if sync_interval else "always"
