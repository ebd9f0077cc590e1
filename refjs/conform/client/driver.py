"""Runs the user's driver, and reads the JSON lines in which it reports what the application sees."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from tempfile import TemporaryFile
from typing import IO, Final, Literal, final

import msgspec

from refjs.conform.client.record import FailedError, Harm, Transcript
from refjs.conform.client.scenarios import SuiteError, Workload
from refjs.explain_rules.phrases import printable
from refjs.support.processes.supervisor import has_process_groups

_LINE_MAX: Final = 4 << 20
_EVENTS_MAX: Final = 10_000
_ERROR_LINES: Final = 12
_BASIC: Final = frozenset([
    "connect", "flush", "drain", "close", "send", "request", "subscribe", "subscribe.work_ms", "publish",
    "publish_many", "open_consumer", "open_bucket", "open_objects", "fetch", "fetch.batch", "consume", "consume.batch",
    "consume.max_bytes", "consume.iterator", "consume.work_ms", "ordered", "ordered.batch", "ordered.iterator",
    "ordered.start", "push", "ordered_push", "kv_watch", "kv_watch.updates_only", "stop", "drain_consumer", "kv_put",
    "kv_create", "kv_update", "kv_update.revision", "kv_get", "object_get", "kv_keys", "kv_history", "object_put",
])  # fmt: skip
"""The operations and fields that every driver gets. A driver would silently ignore a field that it does not know."""


@final
class Event(msgspec.Struct, frozen=True):
    """One line from the driver. ``done``, ``failed`` and ``unsupported`` answer the current instruction."""

    event: Literal["hello", "done", "failed", "unsupported", "message", "ready", "error", "notice", "end", "closed"]
    data: str = ""
    kind: str = ""
    seqs: list[int] | None = None
    values: list[str] | None = None
    supports: list[str] | None = None
    reports: list[str] | None = None


def list_extensions(workload: Workload) -> list[str]:
    """Return the names that a driver must declare in ``supports`` to get the workload's instructions."""
    steps = [step for step in workload.steps if step.op]
    names = [name for step in steps for name in (step.op, *(f"{step.op}.{field}" for field in step.fields))]
    return [name for name in dict.fromkeys(names) if name not in _BASIC and not name.endswith((".key", ".seq"))]


@final
class Driver:
    """One process of the driver."""

    def __init__(self, process: asyncio.subprocess.Process, errors: IO[bytes], transcript: Transcript) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._process, self._input, self._output = process, process.stdin, process.stdout
        self._errors = errors
        self._transcript = transcript
        self._count = 0

    def send_instruction(self, instruction: Mapping[str, object]) -> None:
        """Write an instruction, without waiting for a driver that does not read."""
        line = msgspec.json.encode(instruction)
        self._transcript.add_line("suite", line)
        self._input.write(line + b"\n")

    async def read_event(self) -> Event:
        """Return the next event. Raise ``FailedError`` if the driver has ended or has printed something else."""
        try:
            line = await self._output.readline()
        except ValueError:
            raise FailedError(Harm.DRIVER, "The driver printed a line of more than 4 MiB.") from None
        if not line:
            raise FailedError(Harm.DRIVER, await self._describe_exit())
        self._count += 1
        self._transcript.add_line("driver", line.strip())
        if self._count > _EVENTS_MAX:
            raise FailedError(Harm.DRIVER, f"The driver printed more than {_EVENTS_MAX:,} events.")
        try:
            return msgspec.json.decode(line, type=Event)
        except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
            said = (
                f"The driver printed `{printable(line.strip()[:80])}`, which is not an event ({printable(str(error))})"
            )
            raise FailedError(Harm.DRIVER, f"{said}; write logs to standard error.") from None

    async def _describe_exit(self) -> str:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._process.wait(), 2)
        self._errors.seek(max(0, os.fstat(self._errors.fileno()).st_size - 4096))
        lines = [each for each in self._errors.read(4096).splitlines() if each.strip()]
        for line in lines[-_ERROR_LINES:]:
            self._transcript.add_line("driver", line)
        telling = [each for each in lines if b"Error:" in each or b"panic" in each or b"Exception" in each] or lines[
            -1:
        ]
        code = self._process.returncode
        how = "closed its output" if code is None else f"exited with code {code}"
        return f"The driver {how}" + (f": {printable(telling[0].strip()).rstrip('.')}." if telling else ".")


@asynccontextmanager
async def start_driver(command: Sequence[str], transcript: Transcript) -> AsyncIterator[Driver]:
    """Start the driver, and kill it with its children afterwards."""
    with TemporaryFile() as errors:
        pipe = asyncio.subprocess.PIPE
        try:
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=pipe,
                stdout=pipe,
                stderr=errors,
                limit=_LINE_MAX,
                start_new_session=has_process_groups(),
            )
        except OSError as error:
            raise SuiteError(f"Cannot start the driver {command[0]}: {error.strerror}.") from error
        try:
            yield Driver(process, errors, transcript)
        finally:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL) if has_process_groups() else process.kill()
            with suppress(TimeoutError):  # A child in another session can keep the pipes open.
                await asyncio.wait_for(process.communicate(), 5)
