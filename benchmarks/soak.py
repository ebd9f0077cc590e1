"""A server under siege: many connections with many subscriptions, vandals, and a healthy client that must not notice.

``python -m benchmarks.soak`` prints the figures; ``tests/e2e/test_soak.py`` runs the same, shorter.
"""

import argparse
import asyncio
import re
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final, final

from benchmarks.bad_clients import HELLO, Address, run_bad_clients
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

CONFIG: Final = 'websocket {\n listen: "127.0.0.1:-1"\n no_tls: true\n}\n'
"""A second door for vandals."""

_WEBSOCKET_PORT: Final = re.compile(r"Listening for websocket clients on \S+:(\d+)")
_TIMEOUT_SECONDS: Final = 60.0
_PACE_SECONDS: Final = 0.002
_POLL_SECONDS: Final = 0.05
_STEADY: Final = 60
"""For so many glances nothing must change: the server gives memory back a moment after the last one has left."""


@final
@dataclass(frozen=True)
class Plan:
    """How much of everything."""

    connections: int = 1000
    subscriptions: int = 1000
    seconds: float = 30.0
    rounds: int = 2
    seed: int = 1


@final
@dataclass(frozen=True)
class Round:
    """What one crowd cost: times in seconds, memory in KiB."""

    connect_seconds: float
    deliveries: int
    deliver_seconds: float
    memory_full: int
    memory_after: int


@final
@dataclass(frozen=True)
class Report:
    """What was seen; ``lost`` and ``errors`` are the healthy client's."""

    memory_before: int
    rounds: tuple[Round, ...]
    vandals: int
    sent: int
    lost: int
    errors: tuple[str, ...]
    slowest_seconds: float
    memory_end: int

    def lines(self) -> list[str]:
        """Return the figures, one a line."""
        first = f"memory before: {self.memory_before // 1024} MiB"
        crowds = [
            f"crowd: connected and subscribed in {each.connect_seconds:.1f} s; {each.deliveries} deliveries in "
            f"{each.deliver_seconds:.2f} s; memory {each.memory_full // 1024} MiB, "
            f"afterwards {each.memory_after // 1024} MiB"
            for each in self.rounds
        ]
        healthy = (
            f"healthy client beside {self.vandals} vandals: {self.sent} messages, {self.lost} lost, "
            f"{len(self.errors)} errors, slowest {self.slowest_seconds * 1000:.0f} ms"
        )
        return [first, *crowds, healthy, f"memory at the end: {self.memory_end // 1024} MiB"]


async def soak(server: ServerProcess, plan: Plan) -> Report:
    """Besiege a running server."""
    rng = Random(plan.seed)
    address = (server.host, server.port)
    listeners = [address, *((server.host, int(port)) for port in _WEBSOCKET_PORT.findall(server.log))]
    before = memory(server.pid)
    healthy = Healthy(address)
    rounds: list[Round] = []
    bad_clients = 0
    await healthy.connect()
    for _ in range(plan.rounds):
        rounds.append(await _many_clients(server, plan))
        keeping = asyncio.create_task(healthy.keep_talking())
        bad_clients += await run_bad_clients(listeners, rng, plan.seconds / plan.rounds)
        await healthy.stop(keeping)
    await _emptied(server)
    await healthy.close()
    return Report(
        before, tuple(rounds), bad_clients, healthy.sent, healthy.lost, tuple(healthy.errors), healthy.slowest,
        memory(server.pid),
    )  # fmt: skip


def memory(pid: int) -> int:
    """Return the resident memory of a process in KiB."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmRSS:")[2].split()[0])


# -- the healthy client ----------------------------------------------------------------------------------------------


@final
class Healthy:
    """Publishes numbers and expects each of them back, in order, with nothing else in between."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._stopping = False
        self.sent = 0
        self.lost = 0
        self.slowest = 0.0
        self.errors: list[str] = []

    async def connect(self) -> None:
        """Connect and subscribe."""
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        await self._reader.readline()
        self._writer.write(HELLO + b"SUB healthy.* 1\r\n")

    async def keep_talking(self) -> None:
        """Publish and receive, one after the other, until told to stop."""
        while not self._stopping:
            self.sent += 1
            body = b"%d" % self.sent
            started = time.monotonic()
            self._writer.write(b"PUB healthy.x %d\r\n%b\r\n" % (len(body), body))
            await asyncio.wait_for(self._receive(body), _TIMEOUT_SECONDS)
            self.slowest = max(self.slowest, time.monotonic() - started)
            await asyncio.sleep(_PACE_SECONDS)

    async def stop(self, task: asyncio.Task[None]) -> None:
        """Let the task come to its end."""
        self._stopping = True
        await task
        self._stopping = False

    async def close(self) -> None:
        """Close the connection."""
        self._writer.close()
        with suppress(OSError):
            await self._writer.wait_closed()

    async def _receive(self, body: bytes) -> None:
        """Take what comes up to the next message, which should have ``body``."""
        while True:
            line = await self._reader.readline()
            if line.startswith(b"MSG "):
                self.lost += await self._reader.readline() != body + b"\r\n"
                return
            if line.startswith(b"PING"):
                self._writer.write(b"PONG\r\n")
            elif not line.startswith(b"INFO"):
                self.errors.append(line.decode("latin-1"))
                if not line:
                    raise ConnectionError("the healthy client was cut off")


# -- the crowd -------------------------------------------------------------------------------------------------------


async def _many_clients(server: ServerProcess, plan: Plan) -> Round:
    """Connect everybody, deliver one message to each subscription, and let everybody go."""
    address = (server.host, server.port)
    started = time.monotonic()
    lines = b"".join(b"SUB crowd.%d %d\r\n" % (number, number + 1) for number in range(plan.subscriptions))
    members = [await _join(address, lines) for _ in range(plan.connections)]
    connected = time.monotonic()
    full = memory(server.pid)
    deliveries = await _deliver(members, plan)
    delivered = time.monotonic()
    for _, writer in members:
        writer.close()
    await asyncio.gather(*(writer.wait_closed() for _, writer in members), return_exceptions=True)
    await _emptied(server)
    return Round(connected - started, deliveries, delivered - connected, full, memory(server.pid))


Member = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def _join(address: Address, lines: bytes) -> Member:
    """Connect a member with all of its subscriptions."""
    reader, writer = await asyncio.open_connection(*address)
    await reader.readline()
    writer.write(HELLO + lines + b"PING\r\n")
    while not (line := await asyncio.wait_for(reader.readline(), _TIMEOUT_SECONDS)).startswith(b"PONG"):
        if not line:
            raise ConnectionError("a member of the crowd was cut off")
    return reader, writer


async def _deliver(members: Sequence[Member], plan: Plan) -> int:
    """Publish to ten of the subjects, each of which everybody subscribed to; return the number of deliveries."""
    chosen = range(0, plan.subscriptions, max(1, plan.subscriptions // 10))
    _, writer = members[0]
    writer.write(b"".join(b"PUB crowd.%d 2\r\nhi\r\n" % number for number in chosen))

    async def take(reader: asyncio.StreamReader) -> int:
        count = 0
        while count < len(chosen):
            line = await asyncio.wait_for(reader.readline(), _TIMEOUT_SECONDS)
            if not line:
                raise ConnectionError("a member of the crowd was cut off")
            count += line == b"hi\r\n"
        return count

    return sum(await asyncio.gather(*(take(reader) for reader, _ in members)))


async def _emptied(server: ServerProcess) -> None:
    """Wait while the server still lets go of what it had for those who are gone: until it sleeps and stays as it is."""
    steady, last = 0, 0
    while steady < _STEADY:
        await asyncio.sleep(_POLL_SECONDS)
        now = memory(server.pid)
        steady, last = (steady + 1 if now == last and _sleeps(server.pid) else 0), now


def _sleeps(pid: int) -> bool:
    """Tell whether a process has nothing to do, and is not merely kept from doing it."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "S"


def main(words: list[str]) -> int:
    """Run the siege as asked for and print what was seen; 1 where the healthy client suffered."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.soak", description=__doc__)
    parser.add_argument("--connections", type=int, default=Plan.connections)
    parser.add_argument("--subscriptions", type=int, default=Plan.subscriptions)
    parser.add_argument("--seconds", type=float, default=Plan.seconds)
    parser.add_argument("--rounds", type=int, default=Plan.rounds)
    parser.add_argument("--seed", type=int, default=Plan.seed)
    parser.add_argument("--real", action="store_true", help="besiege nats-server instead")
    asked = parser.parse_args(words)
    plan = Plan(asked.connections, asked.subscriptions, asked.seconds, asked.rounds, asked.seed)
    with (RealServer if asked.real else RefjsServer)(config=CONFIG) as server:
        report = asyncio.run(soak(server, plan))
        running = server.running
    print("\n".join(report.lines()))
    return 1 if report.lost or report.errors or not running else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
