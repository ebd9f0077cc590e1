"""The thread that runs disk syncs in the background."""

import asyncio
import threading
from pathlib import Path

import pytest

from refjs.core.storage.disk import DiskError
from refjs.server.machine.files import FileDisk
from refjs.server.machine.sync_thread import SyncThread
from refjs.server.machine.syncs import PendingSync


def test_failed_sync_is_reported_to_the_event_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed sync reports its error, and the thread continues with the next sync."""
    disk, finish, fails = FileDisk(tmp_path / "store"), PendingSync.finish, [True, False]

    def finish_or_fail(pending: PendingSync) -> None:
        finish(pending)
        if fails.pop(0):
            raise DiskError("broken")

    async def scenario() -> list[str]:
        syncs, reported = SyncThread(), asyncio.Queue[str]()
        for _ in range(2):
            disk.append("log", b"x")
            syncs.finish(disk.begin_sync(), lambda error: reported.put_nowait(str(error)))
        heard = [await reported.get(), await reported.get()]
        syncs.close()
        return heard

    monkeypatch.setattr(PendingSync, "finish", finish_or_fail)
    assert asyncio.run(scenario()) == ["broken", "None"]
    monkeypatch.undo()
    disk.close()


def test_a_sync_may_outlive_the_event_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A sync that finishes after the loop has closed calls no callback, and the thread exits cleanly."""
    disk, closed, raised = FileDisk(tmp_path / "store"), threading.Event(), list[object]()

    async def scenario() -> None:
        syncs = SyncThread()
        syncs.finish(disk.begin_sync(), raised.append)
        syncs.close()

    def finish_late(_pending: PendingSync) -> None:
        assert closed.wait(60)

    monkeypatch.setattr(PendingSync, "finish", finish_late)
    monkeypatch.setattr(threading, "excepthook", raised.append)
    asyncio.run(scenario())
    threads = [thread for thread in threading.enumerate() if thread.name == "syncs"]
    closed.set()
    for thread in threads:
        thread.join(60)
    assert (len(threads), raised) == (1, [])
    monkeypatch.undo()
    disk.close()
