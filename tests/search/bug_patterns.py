"""Describes bugs of nats-server by patterns, for the tools that must recognise a bug in any generated trace."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

from refjs.conform.hunting.symptoms import difference_signature, short_step_name
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Step, Trace

_MISSING: Final = "(error 10037|error 10057|status 404)"
_OF_CONTENTS: Final = re.compile(
    r"^(STREAM\.\w+|upload) \.json\.(total|state\.(messages|bytes)|state with.*num_subjects)"
    r"|^INFO \.json\.(storage|memory) |^STREAM.PURGE \.json\.purged "
    rf"|^(STREAM.MSG|DIRECT).* ({_MISSING} instead of|instead of {_MISSING})"
)
"""Matches the symptoms of a stream that holds more or fewer messages than in refjs, whichever request reveals it."""
_CONTENTS: Final = ("STREAM.INFO .json.state.messages more", "STREAM.INFO .json.state.messages less")
_CREATED_CONSUMER: Final = re.compile(r"subject:\$JS\.API\.CONSUMER(?:\.DURABLE)?\.CREATE\.([^.,]+\.[^.,}]+)")


class BugPattern(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The steps that trigger a bug, and the differences that it causes."""

    id: str
    title: str
    steps: list[list[str]] = []
    """Alternative lists of regular expressions. Those of one list must match steps of the trace in this order."""
    shows: str = ""
    """A regular expression for the difference, which is written as "<request> <field> <change>"."""
    vectors: list[str] = []
    one_consumer: bool = False
    """Whether the create requests among the steps must name the same consumer."""

    def explains_symptom(self, trace: Trace, symptom: str) -> bool:
        """Return whether the bug can cause ``symptom`` in ``trace``."""
        lines = list(map(format_step, trace.steps))
        selections = _select_steps_per_consumer(lines) if self.one_consumer else [lines]
        has_steps = any(_match_in_order(patterns, each) for each in selections for patterns in self.steps)
        return has_steps and re.search(self.shows, symptom) is not None


@cache
def load_patterns(name: str) -> list[BugPattern]:
    """Return the bugs in a file of this folder, in the order in which they are tried."""
    return msgspec.toml.decode(Path(__file__).with_name(name).read_bytes(), type=dict[str, list[BugPattern]])["bug"]


def find_excuse(finding: TraceDeviation) -> BugPattern | None:
    """Return the entry of ``reference_excuses.toml`` that explains a difference."""
    symptom, bugs = " ".join(difference_signature(finding)), load_patterns("reference_excuses.toml")
    symptoms = (symptom, *_CONTENTS) if _OF_CONTENTS.search(symptom) else (symptom,)
    return next((bug for each in symptoms for bug in bugs if bug.explains_symptom(finding.trace, each)), None)


def format_step(step: Step) -> str:
    """Return a step's name followed by its JSON without quotation marks, which is what the patterns search."""
    return f"{short_step_name(step)} " + msgspec.json.encode(step).decode().replace('"', "")


def _select_steps_per_consumer(lines: list[str]) -> Iterator[list[str]]:
    """For each consumer, yield the steps without the requests that create or update other consumers."""
    names = [found and found[1] for found in map(_CREATED_CONSUMER.search, lines)]
    for consumer in dict.fromkeys(names):
        yield [line for line, name in zip(lines, names, strict=True) if name in (None, consumer)]


def _match_in_order(patterns: list[str], lines: list[str]) -> bool:
    left = iter(lines)
    return all(any(re.search(pattern, line) for line in left) for pattern in patterns)
