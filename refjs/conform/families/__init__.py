"""Families of cases: what clients ask, written out systematically; the reference tells what should come back."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from refjs.conform.families import consumers, streams
from refjs.conform.families.needs import needed_level
from refjs.conform.families.streams import paging
from refjs.conform.traces.builder import Case, Family
from refjs.types.profile import DEFAULT, Profile

FAMILIES: Final[tuple[Family, ...]] = (*streams.FAMILIES, *consumers.FAMILIES, paging.cases)
"""Pages come last: released servers have ended at some of them."""


def cases(profile: Profile = DEFAULT) -> Iterator[Case]:
    """Yield every case that tells something about the release of ``profile``."""
    for family in FAMILIES:
        for case in family():
            if needed_level(case.trace) <= profile.api_level:
                yield case
