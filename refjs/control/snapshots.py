"""The operations that take, restore, save and load snapshots. All test servers of a process share the snapshots."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from refjs.control import core_state
from refjs.control.clock import TestClock
from refjs.control.fields import ControlError, Json, unknown_name_error
from refjs.control.snapshot_file import DAMAGED, Snapshot, decode_snapshot_file
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import DiskError
from refjs.core.types.time_text import format_time

if TYPE_CHECKING:
    from refjs.control.hub import Hub
    from refjs.control.sandbox import Sandbox

_SNAPSHOTS_MAX: Final = 1000


def load_snapshot_into_sandbox(snapshot: Snapshot, sandbox: Sandbox, *, frozen: bool = False) -> None:
    """Give a test server the data and the clock of a snapshot."""
    try:
        sandbox.replace_clock_and_brokers(TestClock(snapshot.now, frozen=snapshot.frozen or frozen), snapshot)
    except (CorruptData, DiskError) as error:
        raise ControlError(DAMAGED) from error


def find(hub: Hub, name: str) -> Snapshot:
    """Return the snapshot called ``name``, or raise ``ControlError``."""
    if name not in hub.snapshots:
        raise unknown_name_error("snapshot", name, hub.snapshots)
    return hub.snapshots[name]


def _store_snapshot(hub: Hub, name: str, snapshot: Snapshot) -> Json:
    if name not in hub.snapshots and len(hub.snapshots) >= _SNAPSHOTS_MAX:
        raise ControlError(f"there are already {_SNAPSHOTS_MAX} snapshots; delete some with forget", 429)
    hub.snapshots[name] = snapshot
    text = f"Snapshot {name} holds {snapshot.size} bytes, and its clock is at {format_time(snapshot.now)}."
    return {"name": name, "bytes": snapshot.size, "text": [text]}


async def take(hub: Hub, sandbox: Sandbox, *, name: str) -> Json:
    """Handle the operation ``snapshot``."""
    async with sandbox.lock:
        await sandbox.reactions.flush_clients()
        first = sandbox.members[0]
        if first.is_up and not first.disk.is_full:
            core_state.write_checkpoints(first.broker)
        disks = [member.disk.file_contents() for member in sandbox.members]
        memory_streams = core_state.save_memory_streams(first.broker) if first.is_up else []
        return _store_snapshot(
            hub, name, Snapshot(sandbox.refresh_current_time(), sandbox.clock.frozen, disks, memory_streams)
        )


async def restore(hub: Hub, sandbox: Sandbox, *, name: str) -> Json:
    """Handle the operation ``restore``."""
    snapshot = find(hub, name)
    if len(snapshot.disks) != len(sandbox.members):
        sizes = f"has the size {len(snapshot.disks)}, and this test server has the size {len(sandbox.members)}"
        raise ControlError(f"the snapshot {sizes}; pass the snapshot to create instead", 409)
    async with sandbox.lock:
        sandbox.raise_if_stopped()
        load_snapshot_into_sandbox(snapshot, sandbox)
    return {"text": [f"Restored snapshot {name}. The clock is at {format_time(snapshot.now)}."]}


def forget(hub: Hub, _sandbox: Sandbox, *, name: str) -> Json:
    """Handle the operation ``forget``."""
    find(hub, name)
    del hub.snapshots[name]
    return {"text": [f"Deleted snapshot {name}."]}


def save(hub: Hub, _sandbox: Sandbox, *, name: str) -> Json:
    """Handle the operation ``save``. The client writes the file, so a request cannot reach the server's files."""
    data = find(hub, name).encode()
    text = [f"Saved snapshot {name} ({len(data)} bytes)."]
    return {"name": name, "bytes": len(data), "data": base64.b64encode(data).decode(), "text": text}


def load(hub: Hub, _sandbox: Sandbox, *, name: str, data: bytes) -> Json:
    """Handle the operation ``load``."""
    return _store_snapshot(hub, name, decode_snapshot_file(data))
