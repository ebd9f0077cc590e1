"""Plays one situation, and compares the first problem that ``refjs explain`` reports with what was injected."""

from __future__ import annotations

import asyncio
import random
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import NamedTuple

from refjs.explain.live.examination import Report
from tests.explain.situations.deployment import Deployment
from tests.explain.situations.faults import Injected, Kind


class Verdict(NamedTuple):
    """The result of one situation. The seconds count from the injection."""

    injected: Injected
    report: Report
    seconds: float
    seconds_to_name: float | None

    @property
    def is_right(self) -> bool:
        """Whether the first problem is the injected cause, or a healthy situation has the status ``ok``."""
        reasons, (causes, names, _) = self.report.answer.reasons, self.injected
        if not causes:
            return not reasons and self.report.exit_code == 0
        first = reasons[0] if reasons and self.report.exit_code else None
        return first is not None and first.cause in causes.split() and all(f"`{each}`" in first.text for each in names)


async def play(kind: Kind, seed: int, binary: Path | None = None) -> Verdict:
    """Set up a situation, wait as long as it asks, and examine it once."""
    async with AsyncExitStack() as stack:
        world = Deployment(random.Random(seed), binary, stack)
        injected = await kind(world)
        began = time.monotonic()
        await asyncio.sleep(injected.wait)
        report = await world.examine()
        return Verdict(injected, report, time.monotonic() - began, world.named_at - began if world.named_at else None)
