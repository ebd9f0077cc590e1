"""The effects that a ``Broker`` returns for the embedding application to perform (docs/reference/python-api.md)."""

from refjs.core.engine.events import CheckPassword, CloseConnection, Effect, ReadingChanged, Reload, Send, SyncDisk
from refjs.core.types.log_line import LogLine

__all__ = ["CheckPassword", "CloseConnection", "Effect", "LogLine", "ReadingChanged", "Reload", "Send", "SyncDisk"]
