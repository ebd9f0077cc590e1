"""The effects that a ``Broker`` returns for the embedding application to perform (docs/reference/python-api.md)."""

from refjs.engine.events import CheckPassword, CloseConnection, Effect, Reload, Send, SyncDisk
from refjs.types.log_line import LogLine

__all__ = ["CheckPassword", "CloseConnection", "Effect", "LogLine", "Reload", "Send", "SyncDisk"]
