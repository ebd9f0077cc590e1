"""The history records of a user's application."""

from typing import final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import Nanos


@final
class AppEvent(msgspec.Struct, frozen=True, array_like=True):
    """Something that a user's application sent, received or logged. ``who`` is ``app`` or the name of a service."""

    at: Nanos
    who: str
    text: str
    is_unusual: bool


@final
class Annotations(msgspec.Struct, frozen=True, omit_defaults=True):
    """Additions to the timeline of an application. They are derived from its traffic, which the digest covers."""

    names: dict[int, str] = {}
    """The name of the connection of each event, by the event's index."""
    expiries: tuple[AppEvent, ...] = ()


@final
class AppRan(msgspec.Struct, frozen=True, tag="application", omit_defaults=True):
    """A user's application has ended. ``digest`` covers every byte that it sent and received, and the times.

    ``outcome`` is ``returned``, ``assertion``, ``exception`` or ``stalled``, and ``detail`` describes a failure. If the
    application has returned, ``detail`` can describe something suspicious, such as a task that has died.
    """

    at: Nanos
    outcome: str
    detail: str
    ended_at: Nanos
    digest: str
    services: tuple[str, ...] = ()
    events: tuple[AppEvent, ...] = ()
    used_guarantees: tuple[Guarantee, ...] = ()
    """The guarantees that only refjs gives, and that affected a request of the application."""
    stall: str = ""
    """Describes a consumer, a watcher or a task that has stopped for good, although it does not without faults."""
    known_bugs: tuple[str, ...] = ()
    """The bugs of the nats-server release that concern the application's streams, and that a run may not show."""
    annotations: Annotations | None = None
    """The history's fingerprint leaves these out."""
