"""Recognises the known bugs of nats-server in shrunk traces.

``known_bugs.toml`` describes each bug by the steps that trigger it and by the differences that it causes. The generator
does not avoid these bugs, because another server may have a new bug in the same place.
"""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.conform.hunting.symptoms import name_of, symptom_of
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Step

FILE: Final = Path(__file__).with_suffix(".toml")


@final
class KnownBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A way in which the newest nats-server differs from refjs. The file's header explains the fields."""

    id: str
    title: str
    steps: list[list[str]]
    shows: str
    intended: bool = False

    def describe(self) -> str:
        """Return the sentence with which a report lists the difference."""
        return f"{self.title} ({self.id}{', an intended difference' * self.intended})"


@cache
def read() -> list[KnownBug]:
    """Return the known bugs, in the order in which they are tried."""
    return msgspec.toml.decode(FILE.read_bytes(), type=dict[str, list[KnownBug]])["bug"]


def match(finding: Finding) -> KnownBug | None:
    """Return the first known bug that explains a difference, or None if the server is not nats-server."""
    if not finding.from_nats_server:
        return None
    symptom, lines = " ".join(symptom_of(finding)), [line_of(step) for step in finding.trace.steps]
    for bug in read():
        if re.search(bug.shows, symptom) and any(_occur_in_order(patterns, lines) for patterns in bug.steps):
            return bug
    return None


def line_of(step: Step) -> str:
    """Return a step's name followed by its JSON without quotation marks, which is what the patterns search."""
    return f"{name_of(step)} " + msgspec.json.encode(step).decode().replace('"', "")


def _occur_in_order(patterns: list[str], lines: list[str]) -> bool:
    left = iter(lines)
    return all(any(re.search(pattern, line) for line in left) for pattern in patterns)
