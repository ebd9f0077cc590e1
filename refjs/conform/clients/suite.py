"""Plays many scenarios at a time, each with its own server and driver, and shrinks the failures of combined faults."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations
from typing import Final, NamedTuple, final

from refjs.conform.clients.driver import Driver, start_driver
from refjs.conform.clients.record import FailedError, Harm, ReportedError, SkippedError, Transcript
from refjs.conform.clients.scenarios import Scenario, SuiteError
from refjs.conform.clients.servers import start_server_processes, start_test_server
from refjs.conform.clients.session import Limits, Session
from refjs.conform.run import Verdict
from refjs.control.client import AsyncControl
from refjs.control.local import LocalHub
from refjs.explain.rules.phrases import printable
from refjs.support.budget import Budget

_STARTING_SECONDS: Final = 2.0
"""How long a scenario keeps others from starting after its driver's greeting, unless it reaches its fault sooner."""
_ADMISSION_SECONDS: Final = 0.05
"""The pause in which a new scenario takes its place, before the next one asks for room."""


class Outcome(NamedTuple):
    """The verdict on one scenario. ``reason`` describes a failure, a skip, or an error that the library reported."""

    scenario: Scenario
    verdict: Verdict
    harm: Harm | None
    reason: str
    seconds: float
    transcript: list[str]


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

    def run_scenarios(
        self, scenarios: Sequence[Scenario], *, shrinks: bool = False, budget: Budget | None = None
    ) -> list[Outcome]:
        """Return the outcomes in order. Raise ``SuiteError`` if the driver or the servers do not start."""
        local = LocalHub()
        with local as hub:
            work = local.submit(
                self._run_scenarios_concurrently(hub.aio, scenarios, budget or Budget(), shrinks=shrinks)
            )
            try:
                return work.result()
            except ExceptionGroup as errors:
                raise errors.exceptions[0] from None
            finally:
                work.cancel()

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
                self.client = await self._read_driver_hello(driver)
        except FailedError as error:
            raise SuiteError(str(error)) from None

        def play(scenario: Scenario) -> asyncio.Task[Outcome]:
            if scenario not in plays:
                plays[scenario] = group.create_task(self._run_one_scenario(scenario))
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
                    async with self._running, self._starting:
                        pass  # The budget is checked when there is room for the next scenario.
            else:
                # The last workloads wait longest for heartbeats, so they start first.
                tasks = [group.create_task(play_and_shrink(each)) for each in reversed(scenarios)][::-1]
        return list({each.result().scenario: each.result() for each in tasks}.values())

    async def _read_driver_hello(self, driver: Driver) -> str:
        try:
            event = await asyncio.wait_for(driver.read_event(), self.limits.recovery)
        except TimeoutError:
            advice = "print the event hello first, and flush each line"
            raise FailedError(
                Harm.DRIVER, f"The driver printed nothing for {self.limits.recovery:g} s; {advice}."
            ) from None
        if event.event != "hello":
            raise FailedError(Harm.DRIVER, "The driver's first event must be hello.")
        return printable(event.data) or "the client"

    async def _run_one_scenario(self, scenario: Scenario) -> Outcome:
        size = max(each.servers for each in scenario.faults)
        if size > 1 and self.start is not None and "{config" not in self.start:
            return Outcome(scenario, Verdict.SKIPPED, None, "a cluster needs {config} in the start command", 0, [])
        async with self._running, AsyncExitStack() as stack:
            await self._starting.acquire()
            starting = stack.enter_context(ExitStack())
            starting.callback(self._starting.release)
            server = await stack.enter_async_context(self._start_server(size, scenario.workload.asset))
            await server.create_stream_and_consumer()
            began, transcript = time.monotonic(), Transcript()
            driver = await stack.enter_async_context(start_driver(self.command, transcript))
            verdict, harm, reason = Verdict.PASSED, None, ""
            try:
                await self._read_driver_hello(driver)
                asyncio.get_running_loop().call_later(_STARTING_SECONDS, starting.close)
                reason = await Session(scenario, server, driver, transcript, self.limits).run_scenario_steps(
                    starting.close
                )
            except FailedError as error:
                verdict, harm, reason = Verdict.FAILED, error.harm, str(error)
            except SkippedError as error:
                verdict, reason = Verdict.SKIPPED, str(error)
            except ReportedError as error:
                reason = f"the library reported: {error}"
            return Outcome(scenario, verdict, harm, reason, time.monotonic() - began, transcript.list_lines())
