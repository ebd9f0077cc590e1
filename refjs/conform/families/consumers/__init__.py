"""The families of consumer test cases, in execution order."""

from __future__ import annotations

from typing import Final

from refjs.conform.families.consumers import (
    acks,
    config,
    deletes,
    depths,
    ephemerals,
    interests,
    paces,
    positions,
    priorities,
    pulls,
    purges,
    push,
    resets,
    restarts,
    rules,
    waits,
)
from refjs.conform.traces.builder import Family

FAMILIES: Final[tuple[Family, ...]] = (
    config.cases,
    rules.cases,
    ephemerals.cases,
    positions.cases,
    depths.cases,
    pulls.cases,
    acks.cases,
    purges.cases,
    deletes.cases,
    interests.cases,
    push.cases,
    priorities.cases,
    resets.cases,
    waits.cases,
    paces.cases,
    restarts.cases,
)
