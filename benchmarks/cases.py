"""What is measured, on whom, and how one measurement is taken."""

from __future__ import annotations

import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, unique
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.load import BLOCK
from refjs.support.processes.ports import find_free_port
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

ROOT: Final = Path(__file__).resolve().parents[1]
COMPILED: Final = ROOT / "build" / "compiled"
INTERPRETED: Final = "refjs"
PERIODIC_FSYNC: Final = "jetstream { sync_interval: 2m }"
"""The default of nats-server. refjs would otherwise wait for an fsync before each acknowledgement."""
_RUN_SECONDS: Final = 300
_KIBIBYTE: Final = 1024
_MEBIBYTE: Final = 1 << 20
_START_SECONDS: Final = 15
_MILLION: Final = 1_000_000 // BLOCK
"""How many blocks are a million messages, but for a few."""


class MeasurementError(Exception):
    """A measurement failed; the text is what the generator said."""


@dataclass(frozen=True)
class Target:
    """A server program to measure. ``kind`` takes the arguments of ``ServerProcess``."""

    name: str
    kind: Callable[..., ServerProcess]

    def start(self, config: str) -> ServerProcess:
        """Return a server with this configuration, which is not running yet."""
        return self.kind(config=config)


@dataclass(frozen=True)
class Setting:
    """What one measurement is taken on: a target, a server of it that runs already, and how much time there is."""

    target: Target
    server: ServerProcess
    quick: bool


@unique
class Better(Enum):
    """Which way a figure is good."""

    HIGHER = "higher"
    LOWER = "lower"


@dataclass(frozen=True)
class Case:
    """One row of the table; ``measure`` returns its figure."""

    name: str
    unit: str
    better: Better
    measure: Callable[[Setting], float]


@dataclass
class Row:
    """The figures of a case by target, one per repetition; ``problems`` where there is none."""

    case: Case
    figures: dict[str, list[float]] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)

    def median(self, target: str) -> float | None:
        """Return the middle figure."""
        return statistics.median(self.figures[target]) if self.figures.get(target) else None

    def ratio(self, target: str, reference: str) -> float | None:
        """Return the median of ``ratios``, or None if a figure is missing."""
        ratios = self.ratios(target, reference)
        return statistics.median(ratios) if ratios else None

    def ratios(self, target: str, reference: str) -> list[float]:
        """Return how many times better than ``reference`` the target was in each repetition, whatever the unit."""
        pairs = zip(self.figures.get(target, ()), self.figures.get(reference, ()), strict=False)
        is_rate = self.case.better is Better.HIGHER
        return [mine / theirs if is_rate else theirs / mine for mine, theirs in pairs if mine and theirs]


def targets(nats_server: Path | None) -> list[Target]:
    """Return who can be measured here, the reference first."""
    found = [] if nats_server is None else [Target("nats-server", partial(RealServer, binary=nats_server))]
    found.append(Target(INTERPRETED, RefjsServer))
    if (COMPILED / ".compiled").exists():
        found.append(Target("refjs compiled", partial(RefjsServer, package_root=COMPILED)))
    return found


def load(case: str, server: ServerProcess, count: int) -> float:
    """Run the generator against ``server`` and return its seconds."""
    command = [sys.executable, "-m", "benchmarks.load", case, str(server.port), str(count)]
    try:
        ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=_RUN_SECONDS)
    except subprocess.TimeoutExpired as error:
        raise MeasurementError(f"not done after {_RUN_SECONDS} s") from error
    if ran.returncode != 0:
        raise MeasurementError((ran.stderr.strip() or ran.stdout.strip()).splitlines()[-1])
    return float(ran.stdout)


def _rate(case: str, full: int, quick: int) -> Callable[[Setting], float]:
    def measure(setting: Setting) -> float:
        count = quick if setting.quick else full
        return count / load(case, setting.server, count)

    return measure


def _latency(case: str, full: int, quick: int) -> Callable[[Setting], float]:
    def measure(setting: Setting) -> float:
        return load(case, setting.server, quick if setting.quick else full) * 1_000_000

    return measure


def _synced_publish(setting: Setting) -> float:
    """Messages a second into a stream on disk, where an acknowledgement means that the disk has them."""
    count = BLOCK * (10 if setting.quick else 100)
    with setting.target.start("jetstream { sync_interval: always }") as server:
        load("publish_to_file", server, BLOCK)
        return count / load("publish_to_file", server, count)


def _start_up(reached: Callable[[int], bool]) -> Callable[[Setting], float]:
    """Measure milliseconds from the start of the process until ``reached`` is true of its port."""

    def measure(setting: Setting) -> float:
        server = setting.target.start("")
        server.port = find_free_port()
        started = time.perf_counter()
        server.launch()
        try:
            while not reached(server.port):
                assert time.perf_counter() - started < _START_SECONDS, "a server says INFO within seconds"
            return (time.perf_counter() - started) * 1000
        finally:
            server.close()

    return measure


def _bare_python_start(_setting: Setting) -> float:
    """Milliseconds in which Python starts and imports what any server on this event loop needs."""
    started = time.perf_counter()
    subprocess.run([sys.executable, "-c", "import asyncio, uvloop"], check=True)
    return (time.perf_counter() - started) * 1000


def _idle_memory(setting: Setting) -> float:
    """MiB of resident memory of a server that has only been started."""
    with setting.target.start("") as server:
        return _resident(server.pid) / _MEBIBYTE


def _accepts(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=5).close()
    except OSError:
        time.sleep(0.001)
        return False
    return True


def _says_info(port: int) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            return connection.recv(5) == b"INFO "
    except OSError:
        time.sleep(0.001)
        return False


def _memory(setting: Setting) -> float:
    """Bytes of resident memory by which the server grows for each message of a memory stream."""
    count = BLOCK * (40 if setting.quick else 400)
    with setting.target.start("") as server:
        load("publish", server, BLOCK * 8)
        before = _resident(server.pid)
        load("store", server, count)
        return (_resident(server.pid) - before) / count


@dataclass(frozen=True)
class _Filled:
    """A store directory with ``count`` messages, and how much memory its server took for each while it was filled."""

    home: TemporaryDirectory[str]
    count: int
    memory: float


@cache
def _filled(target: Target, *, quick: bool) -> _Filled:
    """Fill a store, once for each target, and end its server as a crash would."""
    count = BLOCK * (_MILLION // 10 if quick else _MILLION)
    home = TemporaryDirectory(prefix="refjs-bench-", ignore_cleanup_errors=True)
    server = target.start(PERIODIC_FSYNC)
    server.store_dir = Path(home.name)
    with server:
        load("publish_to_file", server, BLOCK * 20)
        before = _resident(server.pid)
        load("store_on_disk", server, count)
        memory = (_resident(server.pid) - before) / count
        server.kill()
    return _Filled(home, count, memory)


def _recovery(setting: Setting) -> float:
    """Milliseconds from the start of the process until a stream of a million messages on disk is served again."""
    filled = _filled(setting.target, quick=setting.quick)
    server = setting.target.start("")
    server.store_dir = Path(filled.home.name)
    started = time.perf_counter()
    with server:
        taken = time.perf_counter() - started
        load("count_stored", server, filled.count)
        server.kill()
    return taken * 1000


def _memory_on_disk(setting: Setting) -> float:
    """As ``_memory``, of a stream on disk."""
    return _filled(setting.target, quick=setting.quick).memory


def _resident(pid: int) -> int:
    """Return a process's resident memory in bytes, by ``ps`` where there is no /proc."""
    status = Path(f"/proc/{pid}/status")
    if status.exists():
        line = next(line for line in status.read_text().splitlines() if line.startswith("VmRSS:"))
        return int(line.split()[1]) * _KIBIBYTE
    shown = subprocess.run(["ps", "-o", "rss=", "-p", str(pid)], capture_output=True, text=True, check=True)
    return int(shown.stdout) * _KIBIBYTE


CASES: Final = (
    Case("core publish to subscribe", "msg/s", Better.HIGHER, _rate("core", BLOCK * 800, BLOCK * 200)),
    Case("... to 512 subjects in turn", "msg/s", Better.HIGHER, _rate("subjects", BLOCK * 800, BLOCK * 200)),
    Case("... on 50 connections", "msg/s", Better.HIGHER, _rate("core_50", BLOCK * 800, BLOCK * 200)),
    Case("... to 50 subscribers", "deliveries/s", Better.HIGHER, _rate("fan_out", 1_600_000, 320_000)),
    Case("request to reply", "µs, median", Better.LOWER, _latency("request", 5_000, 1_500)),
    Case("request to reply, 50 at a time", "µs, median", Better.LOWER, _latency("request_50", 20_000, 5_000)),
    Case("JetStream publish, pipelined", "msg/s", Better.HIGHER, _rate("publish", BLOCK * 200, BLOCK * 60)),
    Case("... to a stream on disk", "msg/s", Better.HIGHER, _rate("publish_to_file", BLOCK * 200, BLOCK * 60)),
    Case("... synced before each answer", "msg/s", Better.HIGHER, _synced_publish),
    Case("JetStream publish, one at a time", "msg/s", Better.HIGHER, _rate("one_by_one", 5_000, 1_500)),
    Case("pull in batches, each acknowledged", "msg/s", Better.HIGHER, _rate("pull", 100_000, 30_000)),
    Case("push to 50 subscribers", "deliveries/s", Better.HIGHER, _rate("push", BLOCK * 50 * 20, BLOCK * 50 * 5)),
    Case("start until the port is open", "ms", Better.LOWER, _start_up(_accepts)),
    Case("start until a client has INFO", "ms", Better.LOWER, _start_up(_says_info)),
    Case("... `import asyncio, uvloop` alone, to compare", "ms", Better.LOWER, _bare_python_start),
    Case("... and 1,000,000 messages on disk are served", "ms", Better.LOWER, _recovery),
    Case("memory after the start", "MiB", Better.LOWER, _idle_memory),
    Case("memory per stored message of 128 B", "B", Better.LOWER, _memory),
    Case("... of a stream on disk", "B", Better.LOWER, _memory_on_disk),
)
