"""The families of stream test cases, in execution order."""

from __future__ import annotations

from typing import Final

from refjs.conform.families.streams import (
    batches,
    blocks,
    bodies,
    buckets,
    config,
    config_pairs,
    copies,
    counters,
    expiry,
    histories,
    limits,
    origins,
    publish_headers,
    recovery,
    requests,
    retention,
    rows,
    subjects,
)
from refjs.conform.traces.builder import Family

FAMILIES: Final[tuple[Family, ...]] = (
    config.cases,
    requests.cases,
    bodies.cases,
    blocks.cases,
    publish_headers.cases,
    limits.cases,
    retention.cases,
    rows.cases,
    subjects.cases,
    batches.cases,
    counters.cases,
    config_pairs.cases,
    buckets.cases,
    copies.cases,
    origins.cases,
    histories.cases,
    expiry.cases,
    recovery.cases,
)
