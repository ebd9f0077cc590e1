"""Plays one situation, compares the first problem with what was injected, and follows that problem's command."""

import asyncio
import random
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import NamedTuple

from refjs.explain.live.examination import Report
from refjs.explain_rules import Decision
from tests.explain.situations.deployment import Deployment, run_suggested_command
from tests.explain.situations.faults import Injected, Kind

_RECOVERY_SECONDS = 90
"""A mirror or a source that has failed for a while waits longer and longer before its next attempt."""


class Remedy(NamedTuple):
    """What following a command has led to. ``failure`` is the output of a command that failed."""

    problem: Decision
    failure: str
    later: Report

    @property
    def is_removed(self) -> bool:
        """Whether a complete examination reports neither the problem nor one of its effects."""
        causes = {each.cause for each in (self.problem, *self.problem.effects)}
        left = {one.cause for each in self.later.answer.reasons for one in (each, *each.effects)}
        return not (self.failure or self.later.is_partial or causes & left)

    def leaves_only(self, cause: str) -> bool:
        """Return whether the command ran, and at most a problem with this cause and no old effect is left."""
        reasons, effects = self.later.answer.reasons, {each.cause for each in self.problem.effects}
        is_expected = all(each.cause == cause and not effects & {one.cause for one in each.effects} for each in reasons)
        return is_expected and not self.failure and not self.later.is_partial


class Verdict(NamedTuple):
    """The result of one situation. The seconds count from the injection."""

    injected: Injected
    report: Report
    seconds: float
    seconds_to_name: float | None
    remedy: Remedy | None = None

    @property
    def is_right(self) -> bool:
        """Whether the first problem is the injected cause, or a healthy situation has the status ``ok``."""
        reasons, causes, names = self.report.answer.reasons, self.injected.causes, self.injected.names
        if not causes:
            return not reasons and self.report.exit_code == 0
        first = reasons[0] if reasons and self.report.exit_code else None
        return first is not None and first.cause in causes.split() and all(f"`{each}`" in first.text for each in names)

    @property
    def is_advice_right(self) -> bool:
        """Whether a problem with a remedy has a command, and any command leaves only what its caution announces."""
        return not self.injected.has_remedy if self.remedy is None else self.remedy.leaves_only(self.injected.leaves)

    def __str__(self) -> str:
        text = f"Injected: {self.injected}\n{self.report}"
        return text if self.remedy is None else f"{text}\nAfter the command: {self.remedy.failure or self.remedy.later}"


async def play(kind: Kind, seed: int, binary: Path | None, nats_command: str, hold: float = 0) -> Verdict:
    """Set up a situation, wait as long as it asks, examine it once, and run the first problem's command.

    The result of the command counts only after ``hold`` seconds, because a change can hide a problem for a while.
    """
    async with AsyncExitStack() as stack:
        world = Deployment(random.Random(seed), binary, stack)
        injected = await kind(world)
        began = time.monotonic()
        await asyncio.sleep(injected.wait)
        report = await world.examine()
        verdict = Verdict(
            injected, report, time.monotonic() - began, world.named_at - began if world.named_at else None
        )
        if not report.answer.reasons or not (problem := report.answer.reasons[0]).command:
            return verdict
        failure, deadline = (
            await run_suggested_command(problem.command, nats_command),
            time.monotonic() + _RECOVERY_SECONDS,
        )
        await asyncio.sleep(0 if failure else hold)
        while True:
            remedy = Remedy(problem, failure, await world.examine())
            if failure or remedy.leaves_only(injected.leaves) or time.monotonic() > deadline:
                return verdict._replace(remedy=remedy)
            await asyncio.sleep(2)
