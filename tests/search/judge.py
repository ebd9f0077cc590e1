"""Defines what a judge that runs in this process offers to ``make search``."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from refjs.conform.traces.trace import Trace


class Verdict(NamedTuple):
    """The result of judging a trace."""

    judged: Trace
    """The steps whose effects were compared. The report of feature pairs counts only these."""
    failure: str = ""
    """A description of the first difference or violation, or an empty string if there is none."""
    kind: str = ""
    """The failure without its names and numbers. A shrunk trace must fail with the same kind."""
    features: frozenset[str] = frozenset()
    """What the judge added to the trace, such as replicas and faults."""


class Judge(NamedTuple):
    """A judge. ``decide`` takes a trace and a seed for the judge's own choices, and is deterministic."""

    name: str
    fixed: Mapping[str, bool]
    """The features that its traces must or must not have, as ``generate`` takes them."""
    decide: Callable[[Trace, int], Verdict]
    find_excuse: Callable[[Trace, str], str] = lambda _trace, _failure: ""
    """Returns the name of the known bug that has exactly this shrunk trace and this failure, or an empty string."""
    draw_trace: Callable[[int, int], Trace] | None = None
    """Returns the trace for a search's seed and a number, if the judge has its own source of traces."""
