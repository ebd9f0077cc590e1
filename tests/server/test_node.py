"""The event loop that drives a broker: it turns input into events, performs the effects, and does nothing else."""

import asyncio
import socket
import threading
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

import pytest

from refjs.core.broker.monitoring.pages import Answer
from refjs.core.engine.events import (
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    Effect,
    Event,
    OutputChanged,
    Received,
    Send,
    SyncDisk,
)
from refjs.core.storage.disk import DiskError
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.units import MILLISECOND, ConnId, Nanos
from refjs.core.wire.operations import Ping, Publish, Violation
from refjs.server.current_config import ConnectionSettings
from refjs.server.event_loop import EventLoop
from refjs.server.log.logs import Log
from refjs.server.machine.clock import Clock
from refjs.server.machine.files import FileDisk
from refjs.server.machine.syncs import PendingSync

MEGABYTE = 1 << 20


class Scripted:
    """A broker that answers PING with PONG and does what the subject of a PUB says."""

    def __init__(self) -> None:
        self.max_payload = MEGABYTE
        self.events: list[Event] = []
        self.deadline: Nanos | None = None
        self.rang: list[tuple[Nanos, Nanos]] = []
        self.happened = asyncio.Event()

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        self.events.append(event)
        self.happened.set()
        if isinstance(event, DeadlineReached) and self.deadline is not None:
            self.rang.append((self.deadline, now))
            self.deadline = None
        return self._answer(event, now) if isinstance(event, Received) else []

    def _answer(self, event: Received, now: Nanos) -> list[Effect]:
        effects: list[Effect] = []
        for operation in event.operations:
            match operation:
                case Ping():
                    effects.append(Send(event.conn, b"PONG\r\n"))
                case Violation():
                    effects.append(CloseConnection(event.conn, "Protocol Violation"))
                case Publish(subject=b"slow"):
                    effects.append(
                        CloseConnection(event.conn, "Slow Consumer (Pending Bytes)", slow_consumer="too much")
                    )
                case Publish(subject=b"splash"):
                    effects += [Send(event.conn, bytes(MEGABYTE))] * 50
                case Publish(subject=b"later"):
                    self.deadline = now + 20 * MILLISECOND
                case Publish(subject=b"much_later"):
                    self.deadline = now + 60_000 * MILLISECOND
                case Publish(subject=b"sync"):
                    effects.append(SyncDisk(7))
                case Publish(subject=b"sync_again"):
                    effects.append(SyncDisk(8))
                case Publish(subject=b"log"):
                    effects.append(LogLine(Level.WARN, "careful"))
                case Publish(subject=b"bug"):
                    raise AssertionError("a bug in the broker")
                case _:
                    pass
        return effects

    def next_deadline(self) -> Nanos | None:
        return self.deadline

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        return None

    def label(self, conn: ConnId) -> str:
        return ""

    async def until(self, seen: Callable[[], bool]) -> None:
        """Wait until ``seen`` returns true. The only timeout is the test's time limit."""
        while not seen():
            self.happened.clear()
            await self.happened.wait()


class Harness:
    """A node on a real port, with its log and its failures."""

    def __init__(self, broker: Scripted, log_path: Path, disk: FileDisk | None = None) -> None:
        self.broker = broker
        self.failures: list[Exception] = []
        self.log_path = log_path
        self.log = Log(str(log_path), debug=True)
        self.node = EventLoop(
            broker,
            clock=Clock(),
            log=self.log,
            disk=disk,
            on_failure=self.failures.append,
            settings=ConnectionSettings(),
        )

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port)

    async def ping(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Return after the server has answered everything that was sent before."""
        writer.write(b"PING\r\n")
        assert await reader.readexactly(6) == b"PONG\r\n"

    async def run(self, scenario: Callable[[Harness], Awaitable[None]]) -> None:
        server = await asyncio.get_running_loop().create_server(self.node.create_client_protocol, "127.0.0.1", 0)
        self.port: int = server.sockets[0].getsockname()[1]
        try:
            await asyncio.wait_for(scenario(self), 120)
        finally:
            server.close()
            self.node.stop()
            self.node.close_connections()
            await asyncio.sleep(0)
            self.log.close()


def play(tmp_path: Path, scenario: Callable[[Harness], Awaitable[None]], disk: FileDisk | None = None) -> Harness:
    """Run ``scenario`` against a scripted broker."""

    async def main() -> Harness:
        harness = Harness(Scripted(), tmp_path / "log", disk)
        await harness.run(scenario)
        return harness

    return asyncio.run(main())


def test_connection_produces_open_receive_and_close_events_in_order(tmp_path: Path) -> None:
    """The broker sees the open, then one event for each read with its operations in order, then the close."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        writer.write(b"PUB a 1\r\nx\r\nPI")
        await harness.broker.until(lambda: len(harness.broker.events) == 2)
        writer.write(b"NG\r\n")
        assert await reader.readexactly(6) == b"PONG\r\n"
        writer.close()
        await harness.broker.until(lambda: isinstance(harness.broker.events[-1], ConnectionClosed))

    events = play(tmp_path, scenario).broker.events
    assert isinstance(events[0], ConnectionOpened)
    assert events[0].host == "127.0.0.1"
    assert [type(operation) for event in events if isinstance(event, Received) for operation in event.operations] == [
        Publish,
        Ping,
    ]
    assert {event.conn for event in events if isinstance(event, ConnectionOpened | Received | ConnectionClosed)} == {
        ConnId(1)
    }


def test_protocol_violation_closes_only_the_offending_connection(tmp_path: Path) -> None:
    """The connection that violated the protocol is closed once, and another connection is unaffected."""

    async def scenario(harness: Harness) -> None:
        healthy, broken = await harness.connect(), await harness.connect()
        broken[1].write(b"NONSENSE\r\nPING\r\n")
        assert await broken[0].read() == b""
        broken[1].close()
        await harness.ping(*healthy)
        healthy[1].close()

    events = play(tmp_path, scenario).broker.events
    closed = [event.conn for event in events if isinstance(event, ConnectionClosed)]
    assert (closed[0], closed.count(ConnId(2))) == (ConnId(2), 1)


def test_tcp_reset_is_reported_as_a_closed_connection(tmp_path: Path) -> None:
    """A peer that resets its connection is reported as closed, like any other."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        await harness.ping(reader, writer)
        linger_zero = b"\x01\x00\x00\x00\x00\x00\x00\x00"
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger_zero)
        writer.close()
        await harness.broker.until(lambda: isinstance(harness.broker.events[-1], ConnectionClosed))

    assert play(tmp_path, scenario).failures == []


def test_the_broker_is_woken_at_its_deadline(tmp_path: Path) -> None:
    """The broker is woken no earlier than its deadline, even if an earlier deadline replaces a later one."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        writer.write(b"PUB much_later 0\r\n\r\n")
        await harness.ping(reader, writer)
        writer.write(b"PUB later 0\r\n\r\n")
        await harness.broker.until(lambda: bool(harness.broker.rang))
        writer.close()

    [(deadline, rang)] = play(tmp_path, scenario).broker.rang
    assert rang >= deadline


def test_write_buffer_is_reported_before_the_next_turn_and_until_it_is_empty(tmp_path: Path) -> None:
    """The reports count what the client has read. The driver itself closes nothing."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        writer.write(b"PUB splash 0\r\n\r\n")
        await reader.readexactly(50 * MEGABYTE)
        await harness.broker.until(lambda: getattr(harness.broker.events[-1], "unwritten", -1) == 0)
        writer.close()

    events = play(tmp_path, scenario).broker.events
    reports = [each for each in events if isinstance(each, OutputChanged)]
    assert events[2] is reports[0]
    assert reports[0].unwritten > 10 * MEGABYTE < reports[-1].written


def test_slow_consumer_is_closed_without_a_flush(tmp_path: Path) -> None:
    """The driver logs the core's text. Other connections are served."""

    async def scenario(harness: Harness) -> None:
        healthy, slow = await harness.connect(), await harness.connect()
        slow[1].write(b"PUB splash 0\r\n\r\nPUB slow 0\r\n\r\n")
        await harness.broker.until(lambda: ConnectionClosed in map(type, harness.broker.events))
        await harness.ping(*healthy)
        assert ConnectionClosed(ConnId(2), "Slow Consumer (Pending Bytes)") in harness.broker.events
        healthy[1].close()
        slow[1].close()

    assert "Slow Consumer Detected: too much" in play(tmp_path, scenario).log_path.read_text()


def synced(events: list[Event]) -> list[int]:
    """Return the tickets of all syncs that were reported."""
    return [event.ticket for event in events if isinstance(event, DiskSynced)]


def test_finished_sync_is_reported_with_its_ticket(tmp_path: Path) -> None:
    """A sync that the broker requests is reported with its ticket."""
    disk = FileDisk(tmp_path / "store")

    async def scenario(harness: Harness) -> None:
        disk.append("log", b"x")
        _, writer = await harness.connect()
        writer.write(b"PUB sync 0\r\n\r\n")
        await harness.broker.until(lambda: 7 in synced(harness.broker.events))
        writer.close()

    play(tmp_path, scenario, disk)
    disk.close()


def test_no_sync_is_reported_as_done_after_one_has_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The broker learns that the disk failed, and the server keeps running. A later successful sync is ignored."""
    disk, finish, ended = FileDisk(tmp_path / "store"), PendingSync.finish, list[bool]()

    def fail_first(pending: PendingSync) -> None:
        finish(pending)
        ended.append(True)
        if len(ended) == 1:
            raise DiskError("sync log: input/output error")

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        writer.write(b"PUB sync 0\r\n\r\nPUB sync_again 0\r\n\r\n")
        await harness.broker.until(lambda: DiskFailed("sync log: input/output error") in harness.broker.events)
        await harness.ping(reader, writer)
        writer.close()

    monkeypatch.setattr(PendingSync, "finish", fail_first)
    harness = play(tmp_path, scenario, disk)
    assert (synced(harness.broker.events), harness.failures) == ([], [])
    disk.close()


def test_broker_and_connection_log_lines_are_written(tmp_path: Path) -> None:
    """The log has the broker's lines as well as those of the network layer."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        writer.write(b"PUB log 0\r\n\r\n")
        await harness.ping(reader, writer)
        writer.close()

    text = play(tmp_path, scenario).log_path.read_text()
    assert "[WRN] careful" in text
    assert "cid:1 - Client connection created" in text


def test_broker_assertion_failure_is_reported_once(tmp_path: Path) -> None:
    """A failed assertion is reported once, although further input arrives."""

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        await harness.ping(reader, writer)
        writer.write(b"PUB bug 0\r\n\r\nPING\r\n")
        await harness.broker.until(lambda: len(harness.broker.events) == 3)
        writer.write(b"PING\r\n")
        writer.close()

    harness = play(tmp_path, scenario)
    assert [str(failure) for failure in harness.failures] == ["a bug in the broker"]


def test_syncs_requested_during_a_sync_are_batched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Syncs requested while another is running share the next sync, and are reported in order."""
    disk, finish, may_end, begun = FileDisk(tmp_path / "store"), PendingSync.finish, threading.Event(), list[bool]()
    has_begun = threading.Event()

    def finish_late(pending: PendingSync) -> None:
        begun.append(True)
        has_begun.set()
        assert may_end.wait(60)
        finish(pending)

    async def scenario(harness: Harness) -> None:
        reader, writer = await harness.connect()
        for subject in (b"sync", b"sync_again", b"sync_again"):
            disk.append("log", b"x")
            writer.write(b"PUB %b 0\r\n\r\n" % subject)
            await harness.ping(reader, writer)
        assert await asyncio.to_thread(has_begun.wait, 60)
        assert (len(begun), synced(harness.broker.events)) == (1, [])
        may_end.set()
        await harness.broker.until(lambda: synced(harness.broker.events) == [7, 8, 8])
        writer.close()

    monkeypatch.setattr(PendingSync, "finish", finish_late)
    play(tmp_path, scenario, disk)
    assert len(begun) == 2
    disk.close()
