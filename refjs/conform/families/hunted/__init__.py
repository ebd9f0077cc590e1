"""The families of test cases that only ``refjs conform hunt`` plays.

These cases are long or numerous, so they are neither converted to vectors nor played in the simulator. Each family is a
fixed set, so that every case can be checked against nats-server.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families.hunted import (
    accounts,
    audits,
    deadlines,
    filters,
    lifetimes,
    mixtures,
    odd_values,
    reserved_headers,
    rewrites,
    side_effects,
    stores,
    traffic,
    volume,
)
from refjs.conform.families.needs import is_trace_applicable
from refjs.conform.traces.builder import Case, Family
from refjs.core.types.profile import DEFAULT, Profile

CONFIGURING: Final[tuple[Family, ...]] = (accounts.cases, stores.cases)
"""The families whose cases configure the server."""
FAMILIES: Final[tuple[Family, ...]] = (
    side_effects.cases,
    lifetimes.cases,
    filters.cases,
    reserved_headers.cases,
    odd_values.cases,
    mixtures.cases,
    rewrites.cases,
    volume.cases,
    traffic.cases,
    deadlines.cases,
    *CONFIGURING,
    audits.cases,
)


def cases(profile: Profile = DEFAULT) -> Iterator[Case]:
    """Yield every case that applies to the nats-server release of ``profile``."""
    return (case for family in FAMILIES for case in family() if is_trace_applicable(case.trace, profile))
