"""The connection, timer and disk events that an embedding application passes to a ``Broker``.

The events for configuration files, TLS and leaf nodes are specific to ``refjs serve``. ``refjs.core.engine.events``
defines the complete set of events.

See docs/reference/python-api.md.
"""

from refjs.core.engine.events import (
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Event,
    OutputChanged,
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
    "OutputChanged",
    "PasswordChecked",
    "Received",
    "Reloaded",
    "Stopping",
]
