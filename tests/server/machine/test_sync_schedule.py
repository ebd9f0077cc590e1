"""When fsyncs begin, and in which thread they run."""

from __future__ import annotations

import asyncio
import errno
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import final

import pytest

from refjs.server.machine import sync_schedule, sync_thread
from refjs.server.machine.files import FileDisk
from refjs.server.machine.sync_schedule import SyncSchedule
from refjs.server.paused_publishers import PausedPublishers


@final
class Rig:
    """A schedule on a real store, whose fsyncs take ``seconds`` on a clock that the test controls."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.disk, self.paused = FileDisk(folder / "store"), PausedPublishers()
        self.disk.append("log", b"x")
        self.disk.sync_now()
        self.now, self.seconds, self.fails = 0.0, 0.0002, False
        self.in_loop: list[bool] = []
        """For each fsync, whether it has blocked the event loop."""
        self.after_report: Callable[[], None] = lambda: None
        monkeypatch.setattr(os, "fsync", self._fsync)
        for module in (sync_schedule, sync_thread):
            monkeypatch.setattr(module, "monotonic", lambda: self.now)

    def _fsync(self, _descriptor: int) -> None:
        self.now += self.seconds
        self.in_loop.append(threading.current_thread() is threading.main_thread())
        if self.fails:
            self.fails = False
            raise OSError(errno.EIO, "broken")

    def _report(self, tickets: list[int], error: Exception | None) -> None:
        self.reports.put_nowait((tickets, error is None))
        self.after_report()

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        async def run_and_close() -> None:
            self.reports = asyncio.Queue[tuple[list[int], bool]]()
            self.schedule = SyncSchedule(self.disk, self._report, self.paused)
            try:
                await asyncio.wait_for(scenario(), 60)
            finally:
                self.schedule.close()

        asyncio.run(run_and_close())

    def write(self, ticket: int, size: int = 1) -> None:
        self.disk.append("log", bytes(size))
        self.schedule.request(ticket)

    async def blocks_loop(self, size: int = 1) -> bool:
        """Write and fsync once, and return whether the event loop ran that fsync."""
        self.write(1, size)
        await self.reports.get()
        return self.in_loop[-1]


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
        assert len(rig.in_loop) == 1

    rig.run(scenario)


def test_write_during_an_fsync_gets_its_own_fsync(rig: Rig) -> None:
    """The first fsync began before the second write."""

    async def scenario() -> None:
        rig.write(1)
        await asyncio.sleep(0)
        rig.write(2)
        assert [await rig.reports.get(), await rig.reports.get()] == [([1], True), ([2], True)]
        assert len(rig.in_loop) == 2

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
        assert (await rig.reports.get(), len(rig.in_loop), rig.schedule.postponed) == (([1], True), 1, None)

    rig.run(scenario)


def test_event_loop_runs_only_small_fsyncs_of_a_quick_disk_while_it_has_no_input(rig: Rig) -> None:
    """One slow fsync sends the next ones to the thread, and a stall does so for minutes."""

    async def scenario() -> None:
        assert [await rig.blocks_loop() for _ in range(10)] == [False] * 8 + [True] * 2
        assert not await rig.blocks_loop(1 << 20)
        rig.paused.with_input = 1
        assert not await rig.blocks_loop()
        rig.paused.with_input = 0
        for seconds, expected in ((0.01, [False] * 8 + [True]), (2, [False] * 9)):
            rig.seconds = seconds
            assert await rig.blocks_loop()
            rig.seconds = 0.0002
            assert [await rig.blocks_loop() for _ in range(9)] == expected
        rig.now += 3600
        assert await rig.blocks_loop()

    rig.run(scenario)


def test_no_ticket_succeeds_after_a_failed_fsync(rig: Rig) -> None:
    """That includes a ticket with nothing to write."""

    async def scenario() -> None:
        rig.fails = True
        rig.write(1)
        assert await rig.reports.get() == ([1], False)
        rig.schedule.request(2)
        assert await rig.reports.get() == ([2], False)

    rig.run(scenario)
