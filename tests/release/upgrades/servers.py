"""Runs servers of any version of refjs in virtual time, in this process or as a child process of the tests.

This file also runs on the code of each release, so it uses only names that all releases have. As a program, it performs
the calls that ``versions.py`` sends to its standard input.
"""

from __future__ import annotations

import pickle
import sys
import traceback
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import refjs
from refjs.broker.events import ConnectionClosed, ConnectionOpened, Received, Stopping
from refjs.testing.virtual import VirtualServer

if TYPE_CHECKING:
    from refjs.core.storage.memory import MemoryDisk

Files = dict[str, bytearray]
"""The contents of one disk. Hard links share their ``bytearray``."""
Arrived = list[tuple[str, bytes | None]]
"""The data that each connection has received, or None if the server has closed it."""

_CORE: Final = "refjs.core" if Path(refjs.__file__).with_name("core").is_dir() else "refjs"
"""The package of the core, which moved in 0.5.0."""
_SECOND: Final = 10**9
_TRAVEL: Final = 10_000
_HASTE: Final = 4
_STARTUP: Final = 14 * _SECOND
"""The time in which a cluster of any version elects its leaders, and its mirrors and sources reconnect."""


def _make_disk(files: Files) -> MemoryDisk:
    disk: MemoryDisk = import_module(f"{_CORE}.storage.memory").MemoryDisk()
    disk._files = pickle.loads(pickle.dumps(files))
    return disk


def _copy_files(disk: MemoryDisk) -> Files:
    return pickle.loads(pickle.dumps(disk._files))


class Standalone:
    """A standalone server on the only disk of ``store``."""

    def __init__(self, store: list[Files], now: int, seed: int) -> None:
        self._disk = _make_disk(store[0])
        self._server = VirtualServer(now=now, seed=seed, disk=self._disk)
        self._clients: dict[str, Any] = {}

    def now(self) -> int:
        return self._server.now

    def open(self, conn: str) -> None:
        self._clients[conn] = self._server.connect()

    def send(self, conn: str, data: bytes) -> None:
        self._server.advance_to(self._server.now + _TRAVEL)
        if conn in self._clients:
            self._clients[conn].send(data)

    def close(self, conn: str) -> None:
        if conn in self._clients:
            self._clients.pop(conn).close()

    def receive(self, until: int) -> Arrived:
        """Let time pass until data arrives or the time is ``until``."""
        server = self._server
        while not (arrived := self._take_arrivals()) and server.now < until:
            due = server.broker.next_deadline()
            server.advance_to(until if due is None else max(min(due, until), server.now))
        return arrived

    def _take_arrivals(self) -> Arrived:
        arrived: Arrived = [(conn, data) for conn, client in self._clients.items() if (data := client.receive())]
        closed = [conn for conn, client in self._clients.items() if client.closed]
        for conn in closed:
            del self._clients[conn]
        return arrived + [(conn, None) for conn in closed]

    def shut_down(self) -> None:
        self._server.turn(Stopping())

    def copy_store(self) -> list[Files]:
        """Return what a kill would leave on the disk."""
        return [_copy_files(self._disk)]

    def check_invariants(self) -> None:
        self._server.broker.check_invariants()


class _Connection:
    """The client's end of a connection to a cluster."""

    def __init__(self, name: str, number: int, arrived: Arrived) -> None:
        self.name, self.number, self._arrived = name, number, arrived
        self.parser = import_module(f"{_CORE}.wire.parser").Parser()

    def receive(self, data: bytes) -> None:
        self._arrived.append((self.name, data))

    def close(self) -> None:
        self._arrived.append((self.name, None))


class Cluster:
    """One server for each disk of ``store``. With an odd seed, the servers compact their logs often."""

    def __init__(self, store: list[Files], now: int, seed: int) -> None:
        is_moved = (Path.cwd() / "tests" / "cluster_net.py").exists()
        helper = import_module("tests.cluster_net" if is_moved else "tests.support.cluster_net")
        sizes = {"compact_entries": 12, "retain_entries": 3} if seed % 2 else {}
        net = self._net = helper.ClusterNet(len(store), seed=seed, haste=_HASTE, **sizes)
        for name, files in zip(net.names, store, strict=True):
            net.kill(name)
            net.disks[name] = _make_disk(files)
        net._agenda.clear()  # The servers that have just been killed left messages with the former time.
        net._arrival.clear()
        net.now = now
        for name in net.names:
            net.start(name)
        net.run(_STARTUP)
        self._connections: dict[str, _Connection] = {}
        self._arrived: Arrived = []
        self._opened = 0

    def now(self) -> int:
        return self._net.now

    def open(self, conn: str) -> None:
        self._opened += 1
        self._connections[conn] = self._net.clients["n1", self._opened] = _Connection(conn, self._opened, self._arrived)
        self._net.step("n1", ConnectionOpened(self._opened, "127.0.0.1", 40_000))

    def send(self, conn: str, data: bytes) -> None:
        self._net.run(_TRAVEL)
        if self._is_open(conn) and (operations := self._connections[conn].parser.feed(data)):
            self._net.step("n1", Received(self._connections[conn].number, operations))

    def close(self, conn: str) -> None:
        if self._is_open(conn):
            number = self._connections.pop(conn).number
            del self._net.clients["n1", number]
            self._net.step("n1", ConnectionClosed(number))

    def _is_open(self, conn: str) -> bool:
        return conn in self._connections and ("n1", self._connections[conn].number) in self._net.clients

    def receive(self, until: int) -> Arrived:
        """Let time pass until data arrives or the time is ``until``."""
        self._net.run_until(lambda: bool(self._arrived), max(until - self._net.now, 0))
        arrived = self._arrived.copy()
        self._arrived.clear()
        return arrived

    def shut_down(self) -> None:
        for name in self._net.names:
            self._net.step(name, Stopping())

    def copy_store(self) -> list[Files]:
        """Return what a kill of all servers would leave on the disks."""
        return [_copy_files(self._net.disks[name]) for name in self._net.names]

    def check_invariants(self) -> None:
        """Also assert that the replicas of each stream have the same state."""
        net = self._net
        net.run(_SECOND // _HASTE * 2)  # The followers learn of the last commit with the next heartbeat.
        net.check()
        for stream in {name for node in net.nodes.values() for name in node.stream_replica_digests()}:
            assert len(set(net.digests(stream))) == 1, f"the replicas of {stream} differ"


class Host:
    """Starts servers and passes calls to them."""

    def __init__(self) -> None:
        self._servers: Standalone | Cluster

    def call(self, method: str, *arguments: Any) -> tuple[Any, int]:  # noqa: ANN401 - those of the method
        """Return the result of the call and the time after it. The method ``start`` replaces the servers."""
        if method == "start":
            self._servers = (Standalone if len(arguments[0]) == 1 else Cluster)(*arguments)
            return None, self._servers.now()
        return getattr(self._servers, method)(*arguments), self._servers.now()


def _serve_calls() -> None:
    host = Host()
    while sys.stdin.buffer.peek(1):
        call = pickle.load(sys.stdin.buffer)
        try:
            result: object = host.call(*call)
        except Exception:  # noqa: BLE001 - the parent reports it
            result = traceback.format_exc()
        pickle.dump(result, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    _serve_calls()
