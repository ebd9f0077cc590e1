"""Describes bugs of nats-server by patterns, so that ``bug_yield`` can recognise a bug in any generated trace."""

import re
from functools import cache
from pathlib import Path

import msgspec

from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.traces.trace import Step, Trace


class BugPattern(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The steps that trigger a bug, and the differences that it causes."""

    id: str
    title: str
    steps: list[list[str]] = []
    """Alternative lists of regular expressions. Those of one list must match steps of the trace in this order."""
    shows: str = ""
    """A regular expression for the difference, which is written as "<request> <field> <change>"."""
    vectors: list[str] = []

    def explains_symptom(self, trace: Trace, symptom: str) -> bool:
        """Return whether the bug can cause ``symptom`` in ``trace``."""
        lines = list(map(format_step, trace.steps))
        has_steps = any(_match_in_order(patterns, lines) for patterns in self.steps)
        return has_steps and re.search(self.shows, symptom) is not None


@cache
def load_patterns(name: str) -> list[BugPattern]:
    """Return the bugs in a file of this folder, in the order in which they are tried."""
    return msgspec.toml.decode(Path(__file__).with_name(name).read_bytes(), type=dict[str, list[BugPattern]])["bug"]


def format_step(step: Step) -> str:
    """Return a step's name followed by its JSON without quotation marks, which is what the patterns search."""
    return f"{short_step_name(step)} " + msgspec.json.encode(step).decode().replace('"', "")


def _match_in_order(patterns: list[str], lines: list[str]) -> bool:
    left = iter(lines)
    return all(any(re.search(pattern, line) for line in left) for pattern in patterns)
