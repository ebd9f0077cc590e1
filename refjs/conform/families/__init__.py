"""Systematically generated conformance test cases, grouped into families.

A generated test case contains only the client's requests. The expected responses are obtained by running the test case
against refjs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families import consumers, streams
from refjs.conform.families.needs import is_trace_applicable
from refjs.conform.families.streams import paging
from refjs.conform.traces.builder import Case, Family
from refjs.core.types.profile import DEFAULT, Profile

FAMILIES: Final[tuple[Family, ...]] = (*streams.FAMILIES, *consumers.FAMILIES, paging.cases)
"""All families of test cases in execution order.

The test cases for paged responses run last, because some of them crash released versions of nats-server.
"""


def cases(profile: Profile = DEFAULT) -> Iterator[Case]:
    """Yield every case that applies to the nats-server release of ``profile``."""
    for family in FAMILIES:
        for case in family():
            if is_trace_applicable(case.trace, profile):
                yield case
