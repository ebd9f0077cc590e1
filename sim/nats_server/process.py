"""One process of nats-server, which runs only during a call of ``step``."""

import struct
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, Nanos
from sim.nats_server.records import HEAD, Kind, Record, encode_record
from sim.world.choices import pick_one

CONFIG: Final = "nats.conf"
SPIN_NS: Final[Nanos] = 20 * SECOND
"""The CPU time after which a step counts as an endless loop. The process then ends itself, even without a parent."""
_YIELD_ODDS: Final = (0, 300, 30, 3)
"""A goroutine lets others run before one in this many locks. Most races need either few switches or many."""
# Everything that the process can see of its surroundings is equal in every run, because it shifts the heap.
_ENVIRONMENT: Final = {
    "GOMAXPROCS": "1",
    "GOGC": "off",
    "GOMEMLIMIT": "4GiB",  # A step that spins would otherwise never collect its garbage.
    "GODEBUG": "asyncpreemptoff=1",
    "PWD": "/proc/self/cwd",
    "TMPDIR": ".",
    "TZ": "UTC",
}


@final
class ServerProcess:
    """A process that reads ``CONFIG`` in ``folder``. It exits when its input closes, so it cannot outlive its run."""

    def __init__(self, program: Path, folder: Path, rng: Rng, now: Nanos, wall_offset: Nanos) -> None:
        self._process = subprocess.Popen(  # noqa: S603 - our own program
            ["nats-server", "-c", CONFIG],  # noqa: S607 - only the name that the program sees
            executable=program,
            cwd=folder,
            env=_ENVIRONMENT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,  # The log arrives as records. With a device here, it would have colours.
            process_group=0,  # Ctrl-C is for the simulator, which would otherwise see a crash.
        )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._input, self._output = self._process.stdin, self._process.stdout
        self._input.write(struct.pack("=4q", rng.below(1 << 62), now, wall_offset, pick_one(rng, _YIELD_ODDS)))

    def step(self, records: list[bytes], now: Nanos, wall_offset: Nanos) -> tuple[list[Record], Nanos | None]:
        """Send ``records`` and run until all goroutines block.

        Return the server's records, and the time of its next timer, or None if the process has ended.
        """
        with suppress(BrokenPipeError):
            self._input.write(b"".join(records) + encode_record(Kind.STEP, now, wall_offset, SPIN_NS))
            self._input.flush()
        read, output = self._output.read, list[Record]()
        while len(head := read(HEAD.size)) == HEAD.size:
            kind, size, first, second, third, fourth = HEAD.unpack(head)
            if kind == Kind.STEP:
                return output, first
            output.append((kind, first, second, third, fourth, read(size)))
        self._process.wait()
        return output, None

    def kill(self) -> int:
        """End the process unless it has ended, and return its exit code."""
        self._process.kill()
        with suppress(BrokenPipeError):
            self._input.close()
        self._output.close()
        return self._process.wait()
