"""Runs a command once, against a new test cluster."""

from __future__ import annotations

import asyncio
import os
import re
import time
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, Final, final

from refjs.control.clock import new_clock
from refjs.control.hub import Hub
from refjs.control.sandbox import Sandbox
from refjs.support.processes.supervisor import Process, kill_group, launch_process
from sim.app.output import clean_line
from sim.app.timeline import format_timeline
from sim.checkers.verdict import Kind
from sim.histories.records import AppRan
from sim.programs.injector import Injector
from sim.programs.plan import Moment, ProgramFault, ProgramPlan

_SERVERS: Final = 3
_POLL_SECONDS: Final = 0.03
_READ_MAX: Final = 1 << 16
"""The amount of new output that one poll keeps, so that a program that floods its output cannot stall the servers."""
_OUTPUT_LINES: Final = 500
_REASONS: Final = (
    r"^(panic: |Exception in thread|E  |thread '.*' panicked)|^[\w.$]*Assertion\w*Error\b",
    r"^\w+_test\.go:\d+: |^[\w.$]*(Error|Exception)\b.*: |^error: ",
    r"FAIL|^not ok",
)
"""Patterns for the line of output that says why a test failed, with the most telling first."""


@final
@dataclass(frozen=True)
class ProgramRun:
    """The outcome of one run. ``plan`` has only the faults that happened."""

    plan: ProgramPlan
    kind: Kind
    ran: AppRan
    hits: dict[ProgramFault, tuple[int, str]]
    moments: list[Moment]

    def format_timeline(self, *, is_whole: bool = False) -> list[str]:
        """Return the lines that explain a failure, or all lines."""
        return format_timeline(self.ran, list(self.hits.values()), is_whole=is_whole)


async def run_program(hub: Hub, command: str, plan: ProgramPlan, seconds: float) -> ProgramRun:
    """Run a shell command with the faults of ``plan``, for at most ``seconds``."""
    seed = plan.seed % (1 << 53)
    sandbox = await hub.open_sandbox(_SERVERS, new_clock(), seed=seed, sync_always=False, base=hub.server.options)
    try:
        sandbox.without += plan.without
        sandbox.replace_clock_and_brokers(new_clock())
        for member in sandbox.members:
            member.weakening.is_paused = lambda name: any(each.pauses for each in sandbox.members if each.name == name)
        with TemporaryDirectory(prefix="refjs-app-", ignore_cleanup_errors=True) as folder:
            program = _Program(sandbox, plan, command, Path(folder))
            kind, detail = await program.run_until_verdict(seconds)
        injector, outcome = program.injector, "returned" if kind is Kind.OK else "exception"
        now, used = injector.journal.clock(), tuple(sorted(sandbox.used_guarantees))
        ran = AppRan(now, outcome, detail, now, "", (), injector.journal.list_events(), used)
        played = ProgramPlan(plan.seed, plan.without, tuple(injector.hits))
        return ProgramRun(played, kind, ran, injector.hits, injector.moments)
    finally:
        await hub.stop_sandbox(sandbox)


@final
class _Program:
    """The command's processes in one run."""

    def __init__(self, sandbox: Sandbox, plan: ProgramPlan, command: str, folder: Path) -> None:
        self.injector = sandbox.watcher = Injector(sandbox, plan, self._kill_process)
        self._sandbox = sandbox
        self._command = command
        self._log = folder / "output"
        self._lines = deque[str](maxlen=_OUTPUT_LINES)
        self._rest = b""
        self._process: Process | None = None
        urls, state = [each.url for each in sandbox.members], folder / "state"
        state.mkdir()
        own = {"NATS_URL": urls[0], "NATS_URLS": ",".join(urls), "REFJS_STATE_DIR": str(state)}
        self._environment = os.environ | own | {"REFJS_SEED": str(plan.seed), "PYTHONUNBUFFERED": "1"}

    async def run_until_verdict(self, seconds: float) -> tuple[Kind, str]:
        """Run the command, start it again after a fault has killed it, and return the verdict and its reason."""
        deadline, code = time.monotonic() + seconds, None
        with self._log.open("w+b") as output:
            try:
                while code is None and time.monotonic() < deadline and self._sandbox.internal_error is None:
                    if self._process is None:
                        self.injector.redeliver_after_program_kill()
                        self._process = launch_process(["sh", "-c", self._command], self._log, env=self._environment)
                    await asyncio.sleep(_POLL_SECONDS)
                    code = self._poll_process()
                    self._record_output(output, is_last=code is not None)
            finally:
                self._kill_process()
        if (error := self._sandbox.internal_error) is not None:
            return Kind.STUCK, f"the test server raised {error!r}; this is a bug in refjs, not in the application"
        if code is None:
            return Kind.LIVENESS, f"the command had not ended after {seconds:.0f} s"
        reasons = (line for pattern in _REASONS for line in self._lines if re.search(pattern, line))
        reason = next(reasons, self._lines[-1] if self._lines else "no output")
        return (Kind.SAFETY, f"{reason} (exit code {code})") if code else (Kind.OK, "")

    def _poll_process(self) -> int | None:
        return None if self._process is None else self._process.poll()

    def _kill_process(self) -> None:
        if self._process is not None:
            kill_group(self._process)
            self._process = None

    def _record_output(self, output: BinaryIO, *, is_last: bool) -> None:
        output.seek(max(output.tell(), os.fstat(output.fileno()).st_size - _READ_MAX))
        unread = self._rest[:_READ_MAX] + output.read(_READ_MAX)
        if is_last:
            unread += b"\n"
        *lines, self._rest = unread.split(b"\n")
        for line in filter(None, (clean_line(each.decode(errors="replace")) for each in lines[-_OUTPUT_LINES:])):
            self._lines.append(line)
            self.injector.journal.add_event("app", f"logs: {line}")
