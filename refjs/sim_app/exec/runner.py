"""Runs a command once, against a new test cluster."""

import asyncio
import os
import time
from bisect import bisect_right
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, Final, NamedTuple, final

from msgspec.structs import replace

from refjs.control.hub import Hub
from refjs.control.rules import Rule
from refjs.control.sandbox import Sandbox
from refjs.sim_app.exec.cluster import ClusterStart
from refjs.sim_app.exec.injector import Injector
from refjs.sim_app.exec.plan import Moment, ProgramPlan
from refjs.sim_app.exec.results import (
    COMMAND,
    LINES_MAX,
    Outcome,
    decode_output_line,
    find_cause,
    read_outcomes,
)
from refjs.sim_app.observation.output import generalise_cause
from refjs.sim_app.observation.records import AppRan
from refjs.sim_app.observation.stalls import Conduct
from refjs.sim_app.observation.timeline import format_timeline
from refjs.support.processes.supervisor import Process, kill_group, launch_process
from refjs.support.verdict_kind import Kind

_POLL_SECONDS: Final = 0.03
_READ_MAX: Final = 1 << 16
"""The amount of new output that one poll keeps, so that a program that floods its output cannot stall the servers."""


@final
@dataclass(frozen=True)
class ProgramRun:
    """The outcome of one run. ``plan`` has only the faults that happened."""

    plan: ProgramPlan
    kind: Kind
    ran: AppRan
    """Its detail is the exit code of a failed command, or else the reason why the command was stopped."""
    hits: dict[Rule, tuple[int, str]]
    moments: list[Moment]
    tests: dict[str, Outcome]
    """The tests that the command has reported, and the command itself under the name ``COMMAND``."""
    conduct: list[Conduct]
    exit_code: int
    """It is 0 if refjs has stopped the command."""

    def list_failed_tests(self) -> list[str]:
        """Return the names of the failed tests. The command itself counts only if its failure has no other name."""
        named = [name for name, each in self.tests.items() if each.has_failed and name != COMMAND]
        if self.kind is Kind.SAFETY:
            return named or [COMMAND]
        return [] if self.kind is Kind.OK else [COMMAND]

    def describe_failure(self, test: str, control: ProgramRun | None) -> str:
        """Return the cause of a test's failure."""
        if self.kind is not Kind.SAFETY:
            return self.ran.stall or self.ran.detail
        cause = find_cause(self.tests[test], control.tests.get(test) if control else None)
        return f"{cause} ({self.ran.detail})" if test == COMMAND else cause

    def format_timeline(self, test: str, cause: str, control: ProgramRun | None, *, is_whole: bool) -> list[str]:
        """Return the lines that explain a test's failure, or all lines."""
        events = self.ran.events
        if test != COMMAND and not is_whole:  # In a suite, the last events belong to other tests.
            traffic = [each for each in events if not each.text.startswith("logs: ")]
            times = [each.at for each in traffic]
            shown = {bisect_right(times, at) - 1 for at, _ in self.hits.values()}
            usual = {generalise_cause(each.text) for each in control.ran.events} if control else set()
            shown |= {
                at for at, each in enumerate(traffic) if each.is_unusual and generalise_cause(each.text) not in usual
            }
            events = tuple(each for at, each in enumerate(traffic) if at in shown)
        ran = replace(self.ran, outcome="exception", detail=cause, stall="", events=events)
        return format_timeline(ran, list(self.hits.values()), is_whole=is_whole)


class TimeLimit(NamedTuple):
    """How long a command may run. A service is meant to run until then, and any other command has then failed."""

    seconds: float
    is_service: bool = False


async def run_program(hub: Hub, command: str, plan: ProgramPlan, limit: TimeLimit, start: ClusterStart) -> ProgramRun:
    """Run a shell command with the faults of ``plan``."""
    sandbox = await start.open_cluster(hub, plan)
    try:
        for member in sandbox.members:
            member.weakening.is_paused = lambda name: any(each.pauses for each in sandbox.members if each.name == name)
        with TemporaryDirectory(prefix="refjs-app-", ignore_cleanup_errors=True) as folder:
            program = _Program(sandbox, plan, command, Path(folder))
            kind, detail = await program.run_until_verdict(limit)
            tests = await asyncio.to_thread(program.read_outcomes)
        if kind is Kind.OK and any(each.has_failed for each in tests.values()):
            kind = Kind.SAFETY  # A pipe or a later command has hidden the exit code.
        injector, outcome = program.injector, "returned" if kind is Kind.OK else "exception"
        now, used = injector.journal.clock(), tuple(sorted(sandbox.used_guarantees))
        ran = AppRan(now, outcome, detail, now, "", (), injector.journal.list_events(), used)
        ran = replace(ran, known_bugs=tuple(sandbox.list_known_bugs()), annotations=injector.journal.annotate(now))
        played = replace(plan, faults=tuple(injector.hits))
        conduct = injector.journal.readers.list_conduct()
        return ProgramRun(played, kind, ran, injector.hits, injector.moments, tests, conduct, program.exit_code or 0)
    finally:
        await hub.stop_sandbox(sandbox)


@final
class _Program:
    """The command's processes in one run."""

    def __init__(self, sandbox: Sandbox, plan: ProgramPlan, command: str, folder: Path) -> None:
        self.injector = sandbox.watcher = Injector(sandbox, plan, self._kill_unless_failed)
        self.exit_code: int | None = None
        """None until the command has ended by itself."""
        self._sandbox = sandbox
        self._command = command
        self._log = folder / "output"
        self._junit = folder / "junit.xml"
        self._lines = deque[str](maxlen=LINES_MAX)
        self._rest = b""
        self._process: Process | None = None
        urls, state = [each.url for each in sandbox.members], folder / "state"
        state.mkdir()
        own = {"NATS_URL": urls[0], "NATS_URLS": ",".join(urls), "REFJS_STATE_DIR": str(state)}
        own |= {"REFJS_JUNIT": str(self._junit), "REFJS_SEED": str(plan.seed), "PYTHONUNBUFFERED": "1"}
        self._environment = os.environ | own

    def read_outcomes(self) -> dict[str, Outcome]:
        """Return what each test did. ``ProgramRun.kind`` says whether the command itself has failed."""
        tests = read_outcomes(self._log, self._junit, was_stopped=self.exit_code is None)
        return tests | {COMMAND: Outcome(has_failed=False, lines=tuple(self._lines))}

    async def run_until_verdict(self, limit: TimeLimit) -> tuple[Kind, str]:
        """Run the command, start it again after a fault has killed it, and return the verdict and its reason."""
        deadline, code = time.monotonic() + limit.seconds, None
        with self._log.open("w+b") as output:
            try:
                while code is None and time.monotonic() < deadline and self._sandbox.internal_error is None:
                    if self._process is None:
                        self.injector.redeliver_after_program_kill()
                        self._process = launch_process(["sh", "-c", self._command], self._log, env=self._environment)
                    await asyncio.sleep(_POLL_SECONDS)
                    code = self.exit_code = self._poll_process()
                    self.injector.compare_readers_with_servers()
                    self._record_output(output, is_last=code is not None)
            finally:
                self._kill_process()
        if (error := self._sandbox.internal_error) is not None:
            return Kind.STUCK, f"the test server raised {error!r}; this is a bug in refjs, not in the application"
        if code is None and not limit.is_service:
            return Kind.LIVENESS, f"the command had not ended after {limit.seconds:.0f} s"
        return (Kind.SAFETY, f"exit code {code}") if code else (Kind.OK, "")

    def _poll_process(self) -> int | None:
        return None if self._process is None else self._process.poll()

    def _kill_unless_failed(self) -> None:
        """Kill the command for a fault. If it has failed since its last message, a restart would hide that."""
        if not self._poll_process():
            self._kill_process()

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
        for line in filter(None, map(decode_output_line, lines[-LINES_MAX:])):
            self._lines.append(line)
            self.injector.journal.add_event("app", f"logs: {line}")
