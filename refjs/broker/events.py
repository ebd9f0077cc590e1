"""The connection, timer and disk events that an embedding application passes to a ``Broker`` (docs/embedding.md).

The events for configuration files, TLS and leaf nodes are specific to ``refjs serve``. ``refjs.engine.events`` defines
the complete set of events.
"""

from refjs.engine.events import (
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Event,
    PasswordChecked,
    Received,
    Reloaded,
    Stopping,
)

__all__ = [
    "ConnectionClosed",
    "ConnectionOpened",
    "DeadlineReached",
    "DiskFailed",
    "DiskSynced",
    "Event",
    "PasswordChecked",
    "Received",
    "Reloaded",
    "Stopping",
]
