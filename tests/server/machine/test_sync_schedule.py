"""When fsyncs begin."""

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import final

import pytest

from refjs.server.machine import sync_schedule
from refjs.server.machine.files import FileDisk
from refjs.server.machine.sync_schedule import SyncSchedule


@final
class Rig:
    """A schedule on a real store, which counts the fsyncs and can fail one."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.disk = FileDisk(folder / "store")
        self.disk.append("log", b"x")
        self.disk.sync_now()
        self.fsyncs, self.fails = 0, False
        self.after_report: Callable[[], None] = lambda: None
        monkeypatch.setattr(os, "fsync", self._fsync)

    def _fsync(self, _descriptor: int) -> None:
        self.fsyncs += 1
        if self.fails:
            self.fails = False
            raise OSError(errno.EIO, "broken")

    def _report(self, tickets: list[int], error: Exception | None) -> None:
        self.reports.put_nowait((tickets, error is None))
        self.after_report()

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        async def run_and_close() -> None:
            self.reports = asyncio.Queue[tuple[list[int], bool]]()
            self.schedule = SyncSchedule(self.disk, self._report)
            try:
                await asyncio.wait_for(scenario(), 60)
            finally:
                self.schedule.close()

        asyncio.run(run_and_close())

    def write(self, ticket: int) -> None:
        self.disk.append("log", b"x")
        self.schedule.request(ticket)


@pytest.fixture
def rig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    rig = Rig(tmp_path, monkeypatch)
    yield rig
    monkeypatch.undo()
    if not rig.disk.root.joinpath(".unsynced").exists():
        rig.disk.close()


def test_writes_of_one_loop_iteration_share_an_fsync(rig: Rig) -> None:
    """A ticket that the core requests afterwards for the same writes needs no second fsync."""

    async def scenario() -> None:
        def request_late_ticket() -> None:
            rig.after_report = lambda: None
            rig.schedule.request(3)
            asyncio.get_running_loop().call_soon(rig.disk.append, "log", b"later")

        rig.after_report = request_late_ticket
        rig.write(1)
        rig.write(2)
        assert [await rig.reports.get(), await rig.reports.get()] == [([1, 2], True), ([3], True)]
        assert rig.fsyncs == 1

    rig.run(scenario)


def test_write_during_an_fsync_gets_its_own_fsync(rig: Rig) -> None:
    """The first fsync began before the second write."""

    async def scenario() -> None:
        rig.write(1)
        await asyncio.sleep(0)
        rig.write(2)
        assert [await rig.reports.get(), await rig.reports.get()] == [([1], True), ([2], True)]
        assert rig.fsyncs == 2

    rig.run(scenario)


@pytest.mark.parametrize("becomes_awaited", [False, True])
def test_fsync_that_nothing_awaits_is_postponed_but_still_happens(
    rig: Rig, monkeypatch: pytest.MonkeyPatch, *, becomes_awaited: bool
) -> None:
    """It begins when its timer fires, or as soon as a message waits for it."""
    monkeypatch.setattr(sync_schedule, "_POSTPONED_SECONDS", 3600 if becomes_awaited else 0.001)

    async def scenario() -> None:
        rig.schedule.is_awaited = lambda: False
        rig.write(1)
        assert rig.schedule.postponed is not None
        rig.schedule.is_awaited = lambda: becomes_awaited
        rig.schedule.advance()
        assert (await rig.reports.get(), rig.fsyncs, rig.schedule.postponed) == (([1], True), 1, None)

    rig.run(scenario)


def test_store_of_a_killed_server_is_not_synced_before_its_first_fsync(tmp_path: Path) -> None:
    """Its files may be only in the page cache, although this process has written nothing."""
    disk = FileDisk(tmp_path / "store")
    assert not disk.is_synced
    disk.sync_now()
    assert disk.is_synced
    disk.close()


def test_no_ticket_succeeds_after_a_failed_fsync(rig: Rig) -> None:
    """That includes a ticket with nothing to write."""

    async def scenario() -> None:
        rig.fails = True
        rig.write(1)
        assert await rig.reports.get() == ([1], False)
        rig.schedule.request(2)
        assert await rig.reports.get() == ([2], False)

    rig.run(scenario)
