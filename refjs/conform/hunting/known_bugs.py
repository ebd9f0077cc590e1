"""Recognises the known bugs of nats-server clusters, which ``cluster_bugs.toml`` describes by steps and symptoms."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.conform.clusters.actions import describe_trace_actions
from refjs.conform.clusters.comparison import Difference
from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.traces.trace import Step

CLUSTER_FILE: Final = Path(__file__).with_name("cluster_bugs.toml")


@final
class KnownBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A way in which nats-server differs from refjs. The headers of the files explain the fields."""

    id: str
    title: str
    steps: list[list[str]] = []
    shows: str = ""
    intended: bool = False
    harmless: bool = False

    def describe(self) -> str:
        """Return the sentence with which a report lists the difference."""
        remark = ", an intended difference" if self.intended else ""
        return f"{self.title} ({self.id}{remark})"

    def matches_steps_and_symptom(self, steps: Iterable[str], symptom: str) -> bool:
        """Return whether the bug can cause ``symptom`` after the steps that are described by ``steps``."""
        if not re.search(self.shows, symptom):
            return False
        lines = list(steps)
        return any(_patterns_match_in_order(patterns, lines) for patterns in self.steps)


@cache
def load_known_bugs(path: Path) -> list[KnownBug]:
    """Return the bugs in a file, in the order in which they are tried."""
    return msgspec.toml.decode(path.read_bytes(), type=dict[str, list[KnownBug]])["bug"]


def find_known_cluster_bug(difference: Difference) -> KnownBug | None:
    """Return the first known bug of a nats-server cluster that explains a difference."""
    steps = [each.replace('"', "") for each in describe_trace_actions(difference.trace)]
    return next(
        (bug for bug in load_known_bugs(CLUSTER_FILE) if bug.matches_steps_and_symptom(steps, difference.symptom)), None
    )


def step_text_for_matching(step: Step) -> str:
    """Return a step's name followed by its JSON without quotation marks, which is what the patterns search."""
    return f"{short_step_name(step)} " + msgspec.json.encode(step).decode().replace('"', "")


def _patterns_match_in_order(patterns: list[str], lines: list[str]) -> bool:
    left = iter(lines)
    return all(any(re.search(pattern, line) for line in left) for pattern in patterns)
