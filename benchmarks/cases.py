"""What is measured, on whom, and how one measurement is taken."""

import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.load import BLOCK, count_stored, store_messages
from refjs.support.processes.ports import find_free_port
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

ROOT: Final = Path(__file__).resolve().parents[1]
COMPILED: Final = ROOT / "build" / "compiled"
INTERPRETED: Final = "refjs"
REFERENCE: Final = "nats-server"
PERIODIC_FSYNC: Final = "jetstream { sync_interval: 2m }"
"""The default of nats-server. refjs would otherwise wait for an fsync before each acknowledgement."""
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
    sync_interval: str = "always"
    """Its setting in the wide benchmark. This value is the default of refjs."""

    def start(self, config: str) -> ServerProcess:
        """Return a server with this configuration, which is not running yet."""
        return self.kind(config=config)


@dataclass(frozen=True)
class Setting:
    """What one measurement is taken on, and how much time there is."""

    target: Target
    quick: bool


@dataclass(frozen=True)
class Case:
    """One row of a table. ``measure`` returns its figure, and a lower figure is better."""

    name: str
    unit: str
    measure: Callable[[Setting], float]


@dataclass
class Figures:
    """The figures of one row by target, one for each repetition. ``problems`` says why a target has too few."""

    is_rate: bool = True
    """Whether a higher figure is better."""
    taken: dict[str, list[float]] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)

    def add(self, target: str, figure: float) -> None:
        """Record the figure of the next repetition."""
        self.taken.setdefault(target, []).append(figure)

    def median(self, target: str) -> float | None:
        """Return the middle figure."""
        return statistics.median(self.taken[target]) if target in self.taken else None

    def ratio(self, target: str, reference: str) -> float | None:
        """Return the median of ``ratios``, or None if a figure is missing."""
        ratios = self.ratios(target, reference)
        return statistics.median(ratios) if ratios and target not in self.problems else None

    def ratios(self, target: str, reference: str) -> list[float]:
        """Return how many times better than ``reference`` the target was in each repetition, whatever the unit."""
        pairs = zip(self.taken.get(target, ()), self.taken.get(reference, ()), strict=False)
        return [mine / theirs if self.is_rate else theirs / mine for mine, theirs in pairs if mine and theirs]


def targets(nats_server: Path | None) -> list[Target]:
    """Return who can be measured here, the reference first."""
    found = [] if nats_server is None else [Target(REFERENCE, partial(RealServer, binary=nats_server))]
    found.append(Target(INTERPRETED, RefjsServer))
    if (COMPILED / ".compiled").exists():
        found.append(Target("refjs compiled", partial(RefjsServer, package_root=COMPILED)))
    return found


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
        store_messages(server.port, "memory", BLOCK * 8)
        before = _resident(server.pid)
        store_messages(server.port, "memory", count)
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
        store_messages(server.port, "file", BLOCK * 20)
        before = _resident(server.pid)
        store_messages(server.port, "file", count)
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
        if (stored := count_stored(server.port)) != filled.count:
            raise MeasurementError(f"{stored} of {filled.count} messages are there")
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
    Case("start until a client has INFO", "ms", _start_up(_says_info)),
    Case("... `import asyncio, uvloop` alone, to compare", "ms", _bare_python_start),
    Case("... and 1,000,000 messages on disk are served", "ms", _recovery),
    Case("memory after the start", "MiB", _idle_memory),
    Case("memory per stored message of 128 B", "B", _memory),
    Case("... of a stream on disk", "B", _memory_on_disk),
)
