"""Sorts deviations by urgency. Crashes come first, then severe differences, then the most frequent differences."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.reports.contrast import Kind, contrast_of
from refjs.conform.reports.summary import identity

_RANKS: Final = {kind: rank for rank, kind in enumerate(Kind)}
_SEVERE: Final = _RANKS[Kind.MISSING]
"""Differences whose kind ranks before ``Kind.MISSING`` count as severe, because they affect what a client does next."""


def by_urgency(deviations: Sequence[Deviation]) -> list[Deviation]:
    """Return ``deviations`` sorted with the most urgent first. Missing features come last."""
    return sorted(deviations, key=_key)


def _key(deviation: Deviation) -> tuple[bool, bool, bool, int, int, str]:
    rank = _RANKS[contrast_of(deviation).kind]
    grave = rank < _SEVERE
    return not deviation.fatal, deviation.missing, not grave, -deviation.explains, rank, identity(deviation)
