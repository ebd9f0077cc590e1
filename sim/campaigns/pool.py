"""The pool of worker processes for simulated runs."""

from __future__ import annotations

import gc
from functools import partial
from typing import final

from refjs.support.processes.pool import Result, WorkerPool
from sim.scenarios.scenario import COLLECTIONS


@final
class Pool(WorkerPool[Result]):
    """A pool whose workers collect garbage less often, which speeds up simulated runs."""

    def __init__(self, jobs: int | None) -> None:
        super().__init__(jobs, partial(gc.set_threshold, *COLLECTIONS))
