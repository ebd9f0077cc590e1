"""The public API of ``refjs.core.raft``: Raft as a sans-IO state machine (see docs/reference/python-api.md)."""

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import Entry, EntryKind, Message, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.outbox import Ready
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId

__all__ = [
    "SECOND",
    "Disk",
    "DiskStore",
    "Entry",
    "EntryKind",
    "MemoryDisk",
    "Message",
    "Raft",
    "RaftConfig",
    "RaftRules",
    "Ready",
    "Rng",
    "ServerId",
    "Snapshot",
]
