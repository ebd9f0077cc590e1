"""Plays many scenarios at a time, each with its own server and driver, and shrinks the failures of combined faults."""

import asyncio
import os
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple, final

from refjs.conform.client.driver import Driver, Event, list_extensions, start_driver
from refjs.conform.client.record import FailedError, Harm, Recovery, ReportedError, SkippedError, Transcript
from refjs.conform.client.scenarios import Scenario, SuiteError
from refjs.conform.client.servers import start_server_processes, start_test_server
from refjs.conform.client.session import NO_FRAME, Control, Limits, Session
from refjs.conform.running.run import Verdict
from refjs.control.client import AsyncControl
from refjs.control.local import LocalHub
from refjs.explain_rules.phrases import printable
from refjs.search.budget import Budget
from refjs.search.loop import Loop, Task, play_each
from refjs.search.shrinking import Pace, shrink_failure
from refjs.search.workers import CoroutinePool, cancel_and_wait
from refjs.support.release_names import REFJS

_STARTING_SECONDS: Final = 2.0
"""How long a scenario keeps others from starting after its driver's greeting, unless it reaches its fault sooner."""
_HELLO_SECONDS: Final = 40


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
    client: str = "the client"
    """The name and version that the driver has announced."""
    reported: set[str] = field(default_factory=set)
    """The events and the kinds of error that the driver has declared or printed."""
    outcomes: dict[int, Outcome] = field(default_factory=dict)
    """The outcomes so far, by the position of their scenario."""
    _plays: dict[Scenario, asyncio.Task[Outcome]] = field(default_factory=dict)

    def run_scenarios(
        self, scenarios: Sequence[Scenario], *, shrinks: bool = False, budget: Budget | None = None
    ) -> list[Outcome]:
        """Return the outcomes in order. Raise ``SuiteError`` if the driver or the servers do not start."""
        local, budget, unique = LocalHub(release=REFJS), budget or Budget(), dict.fromkeys(scenarios)

        def admit_next_scenario() -> bool:
            """With a budget, a scenario is taken only when it can start. Otherwise it could start after the end."""
            if budget.is_limited:
                pool.capacity = min(self.jobs, pool.pending + (not self._starting.locked()))
            return False

        with local as hub:
            with CoroutinePool(self._greet_driver, 1, local.submit) as greeter:
                (self._hello,) = play_each(greeter, [hub.aio])
            try:
                with CoroutinePool(self._play_once, len(unique), local.submit) as pool:
                    numbered = enumerate(budget.limit(unique))
                    Loop(pool).run(
                        (self._play_and_shrink(*each, shrinks=shrinks) for each in numbered), admit_next_scenario
                    )
            finally:
                local.submit(cancel_and_wait({*self._plays.values()})).result()
            with CoroutinePool(self._replay_if_barely_slow, self.jobs, local.submit) as replays:
                self.outcomes = dict(enumerate(play_each(replays, self.list_outcomes(), in_order=True)))
        return self.list_outcomes()

    def list_outcomes(self) -> list[Outcome]:
        """Return the outcomes so far in order. Several scenarios may have been shrunk to the same one."""
        return list({each.scenario: each for _, each in sorted(self.outcomes.items())}.values())

    async def _greet_driver(self, hub: AsyncControl) -> Event:
        start = self.start
        self._start_server = (
            partial(start_test_server, hub) if start is None else partial(start_server_processes, start)
        )
        self._running = asyncio.Semaphore(self.jobs)
        # Starting a driver takes most of the CPU time. Too many starts at once would delay the running scenarios.
        self._starting = asyncio.Semaphore((os.cpu_count() or 1) + 1)
        try:
            async with start_driver(self.command, Transcript()) as driver:
                hello = await self._read_driver_hello(driver)
        except FailedError as error:
            raise SuiteError(str(error)) from None
        self.client = printable(hello.data) or self.client
        self.reported.update(hello.reports or ())
        return hello

    async def _play_once(self, scenario: Scenario) -> Outcome:
        """Play a scenario, or wait for its earlier play. Many scenarios share a healthy run."""
        if scenario not in self._plays:
            self._plays[scenario] = asyncio.create_task(self._run_after_control(scenario))
        return await asyncio.shield(self._plays[scenario])

    def _play_and_shrink(self, number: int, scenario: Scenario, *, shrinks: bool) -> Task[Scenario, Outcome, None]:
        (outcome,) = yield [scenario]
        self.outcomes[number] = outcome
        if shrinks and outcome.harm is not None:
            self.outcomes[number] = yield from shrink_failure(outcome, _list_faults, _play_without, Pace.ALL_AT_ONCE)
        self.on_outcome()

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

    async def _run_after_control(self, scenario: Scenario) -> Outcome:
        """Play a scenario after the healthy run of its workload, unless it is clear that it would test nothing."""
        lacking = [each for each in list_extensions(scenario.workload) if each not in (self._hello.supports or ())]
        reason, control = scenario.find_obstacle(), None
        if lacking:
            reason = f"the driver does not support `{lacking[0]}`"
        elif any(each.servers > 1 for each in scenario.faults) and "{config" not in (self.start or "{config}"):
            reason = "a cluster needs {config} in the start command"
        if not reason and scenario.effects:
            healthy = await self._play_once(scenario.healthy)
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


def _list_faults(outcome: Outcome) -> Sequence[str]:
    return outcome.scenario.fault_names[::-1]


def _play_without(failed: Outcome, removals: list[list[str]]) -> Task[Scenario, Outcome, list[Outcome | None]]:
    """Play a scenario without some faults. It keeps at least one, because the healthy run has been played."""
    kept = [tuple(name for name in failed.scenario.fault_names if name not in removal) for removal in removals]
    outcomes = yield [failed.scenario._replace(fault_names=names) for names in kept if names]
    alike = {each.scenario.fault_names: each for each in outcomes if each.harm is failed.harm}
    return [alike.get(names) for names in kept]
