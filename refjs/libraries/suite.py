"""Plays many scenarios at a time, each with its own server and driver, and shrinks the failures of combined faults."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations
from typing import Final, NamedTuple, final

from refjs.conform.running.run import Verdict
from refjs.control.client import AsyncControl
from refjs.control.local import LocalHub
from refjs.diagnosis.phrases import printable
from refjs.libraries.driver import Driver, Event, list_extensions, start_driver
from refjs.libraries.record import FailedError, Harm, Recovery, ReportedError, SkippedError, Transcript
from refjs.libraries.scenarios import Scenario, SuiteError
from refjs.libraries.servers import start_server_processes, start_test_server
from refjs.libraries.session import NO_FRAME, Control, Limits, Session
from refjs.search.budget import Budget

_STARTING_SECONDS: Final = 2.0
"""How long a scenario keeps others from starting after its driver's greeting, unless it reaches its fault sooner."""
_HELLO_SECONDS: Final = 40
_STOPPING_SECONDS: Final = 30
_ADMISSION_SECONDS: Final = 0.05
"""The pause in which a new scenario takes its place, before the next one asks for room."""


class Outcome(NamedTuple):
    """The verdict on one scenario. ``reason`` describes a harm, a skip, or an error that the library reported."""

    scenario: Scenario
    verdict: Verdict
    harm: Harm | None
    reason: str
    seconds: float
    transcript: list[str]
    recovery: Recovery | None = None
    control: Control | None = None
    """The healthy run of the workload, if it passed."""

    @property
    def label(self) -> str:
        """The verdict in the reports, in which ``slow`` and ``gave up`` stand apart from the other harms."""
        is_apart = self.verdict is Verdict.FAILED and self.harm in (Harm.SLOW, Harm.GAVE_UP)
        return str(self.harm if is_apart else self.verdict)


@final
@dataclass
class Suite:
    """The settings and the results of one run."""

    command: Sequence[str]
    jobs: int
    start: str | None = None
    """The command that starts a server, or None for test servers."""
    limits: Limits = field(default_factory=Limits)
    on_outcome: Callable[[], None] = lambda: None
    client: str = ""
    """The name and version that the driver has announced."""
    reported: set[str] = field(default_factory=set)
    """The events and the kinds of error that the driver has declared or printed."""

    def run_scenarios(
        self, scenarios: Sequence[Scenario], *, shrinks: bool = False, budget: Budget | None = None
    ) -> list[Outcome]:
        """Return the outcomes in order. Raise ``SuiteError`` if the driver or the servers do not start."""
        local, has_ended = LocalHub(), threading.Event()

        async def run(hub: AsyncControl) -> list[Outcome]:
            try:
                return await self._run_scenarios_concurrently(hub, scenarios, budget or Budget(), shrinks=shrinks)
            finally:
                has_ended.set()

        with local as hub:
            work = local.submit(run(hub.aio))
            try:
                return work.result()
            except ExceptionGroup as errors:
                raise errors.exceptions[0] from None
            finally:
                work.cancel()
                has_ended.wait(_STOPPING_SECONDS)  # After an interrupt, the scenarios still need their test servers.

    async def _run_scenarios_concurrently(
        self, hub: AsyncControl, scenarios: Sequence[Scenario], budget: Budget, *, shrinks: bool
    ) -> list[Outcome]:
        start, plays = self.start, dict[Scenario, asyncio.Task[Outcome]]()
        self._start_server = (
            partial(start_test_server, hub) if start is None else partial(start_server_processes, start)
        )
        self._running = asyncio.Semaphore(self.jobs)
        # Starting a driver takes most of the CPU time. Too many starts at once would delay the running scenarios.
        self._starting = asyncio.Semaphore((os.cpu_count() or 1) + 1)
        try:
            async with start_driver(self.command, Transcript()) as driver:
                self._hello = await self._read_driver_hello(driver)
        except FailedError as error:
            raise SuiteError(str(error)) from None
        self.client = printable(self._hello.data) or "the client"
        self.reported.update(self._hello.reports or ())

        def play(scenario: Scenario) -> asyncio.Task[Outcome]:
            if scenario not in plays:
                plays[scenario] = group.create_task(self._run_after_control(scenario, play))
            return plays[scenario]

        async def play_and_shrink(scenario: Scenario) -> Outcome:
            outcome, faults = await play(scenario), scenario.fault_names
            if shrinks and outcome.harm is not None:
                subsets = [each for size in range(1, len(faults)) for each in combinations(faults, size)]
                smaller = await asyncio.gather(*(play(scenario._replace(fault_names=each)) for each in subsets))
                outcome = next((each for each in smaller if each.harm is outcome.harm), outcome)
            self.on_outcome()
            return outcome

        async with asyncio.TaskGroup() as group:
            tasks: list[asyncio.Task[Outcome]] = []
            if budget.is_limited:
                for scenario in budget.limit(dict.fromkeys(scenarios)):
                    tasks.append(group.create_task(play_and_shrink(scenario)))
                    await asyncio.sleep(_ADMISSION_SECONDS)
                    while len(unfinished := [each for each in tasks if not each.done()]) >= self.jobs:
                        await asyncio.wait(unfinished, return_when=asyncio.FIRST_COMPLETED)
                    async with self._running, self._starting:
                        pass  # The budget is checked when there is room for the next scenario.
            else:
                tasks = [group.create_task(play_and_shrink(each)) for each in scenarios]
        outcomes = {each.result().scenario: each.result() for each in tasks}.values()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._replay_if_barely_slow(each)) for each in outcomes]
        return [each.result() for each in tasks]

    async def _replay_if_barely_slow(self, outcome: Outcome) -> Outcome:
        """Play a scenario again after the others have ended, if their load may have made it slow."""
        recovery = outcome.recovery
        if outcome.harm is not Harm.SLOW or recovery is None or recovery.seconds > 2 * recovery.allowed:
            return outcome
        again = await self._run_one_scenario(outcome.scenario, outcome.control)
        return again if again.verdict is Verdict.PASSED else outcome

    async def _read_driver_hello(self, driver: Driver) -> Event:
        try:
            event = await asyncio.wait_for(driver.read_event(), _HELLO_SECONDS)
        except TimeoutError:
            advice = "print the event hello first, and flush each line"
            raise FailedError(Harm.DRIVER, f"The driver printed nothing for {_HELLO_SECONDS} s; {advice}.") from None
        if event.event != "hello":
            raise FailedError(Harm.DRIVER, "The driver's first event must be hello.")
        return event

    async def _run_after_control(self, scenario: Scenario, play: Callable[[Scenario], Awaitable[Outcome]]) -> Outcome:
        """Play a scenario after the healthy run of its workload, unless it is clear that it would test nothing."""
        lacking = [each for each in list_extensions(scenario.workload) if each not in (self._hello.supports or ())]
        reason, control = scenario.find_obstacle(), None
        if lacking:
            reason = f"the driver does not support `{lacking[0]}`"
        elif any(each.servers > 1 for each in scenario.faults) and "{config" not in (self.start or "{config}"):
            reason = "a cluster needs {config} in the start command"
        if not reason and scenario.effects:
            healthy = await play(scenario.healthy)
            control = healthy.control
            if healthy.verdict is Verdict.SKIPPED:
                reason = healthy.reason
            elif control is not None and not scenario.is_default and not control.offers_frames(scenario):
                reason = NO_FRAME
        if reason:
            return Outcome(scenario, Verdict.SKIPPED, None, reason, 0, [])
        return await self._run_one_scenario(scenario, control)

    async def _run_one_scenario(self, scenario: Scenario, control: Control | None) -> Outcome:
        size = max(each.servers for each in scenario.faults)
        async with self._running, AsyncExitStack() as stack:
            await self._starting.acquire()
            starting = stack.enter_context(ExitStack())
            starting.callback(self._starting.release)
            server = await stack.enter_async_context(self._start_server(size, scenario.workload.asset))
            await server.create_stream_and_consumer()
            began, transcript = time.monotonic(), Transcript()
            driver = await stack.enter_async_context(start_driver(self.command, transcript))
            verdict, harm, reason = Verdict.PASSED, None, ""
            session = Session(scenario, server, driver, transcript, self.limits)
            try:
                session.hello, session.control = await self._read_driver_hello(driver), control
                asyncio.get_running_loop().call_later(_STARTING_SECONDS, starting.close)
                await session.run_scenario_steps(starting.close)
            except FailedError as error:
                verdict, harm, reason = Verdict.FAILED, error.harm, str(error)
            except SkippedError as error:
                verdict, reason, session.recovery = Verdict.SKIPPED, str(error), None
            except ReportedError as error:
                reason = f"the library reported: {error}"
                if not any(each.permanent for each in scenario.faults):
                    verdict, harm = Verdict.FAILED, Harm.GAVE_UP
                    reason = f"The library stopped after a temporary fault, and reported: {error}."
            self.reported |= session.reported
            seconds, lines = time.monotonic() - began, transcript.list_lines()
            return Outcome(scenario, verdict, harm, reason, seconds, lines, session.recovery, session.control)
