"""Recognises the known bugs of nats-server in shrunk traces.

``known_bugs.toml`` describes each bug by the steps that trigger it and by the differences that it causes.
``fixed_bugs.toml`` does the same for the bugs of earlier releases, and ``cluster_bugs.toml`` for those of clusters. The
generator does not avoid any of these bugs, because another server may have a new bug in the same place.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.conform import releases
from refjs.conform.clusters.actions import describe_trace_actions
from refjs.conform.clusters.comparison import Difference
from refjs.conform.hunting.symptoms import difference_signature, short_step_name
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Step, Trace

FILE: Final = Path(__file__).with_suffix(".toml")
FIXED_FILE: Final = FILE.with_name("fixed_bugs.toml")
CLUSTER_FILE: Final = FILE.with_name("cluster_bugs.toml")

_MISSING: Final = "(error 10037|error 10057|status 404)"
_OF_CONTENTS: Final = re.compile(
    r"^(STREAM\.\w+|upload) \.json\.(total|state\.(messages|bytes)|state with.*num_subjects)"
    r"|^INFO \.json\.(storage|memory) |^STREAM.PURGE \.json\.purged "
    rf"|^(STREAM.MSG|DIRECT).* ({_MISSING} instead of|instead of {_MISSING})"
)
"""Matches the symptoms of a stream that holds more or fewer messages than in refjs, whichever request reveals it."""
_CONTENTS: Final = ("STREAM.INFO .json.state.messages more", "STREAM.INFO .json.state.messages less")
_CREATED_CONSUMER: Final = re.compile(r"subject:\$JS\.API\.CONSUMER(?:\.DURABLE)?\.CREATE\.([^.,]+\.[^.,}]+)")


@final
class KnownBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A way in which nats-server differs from refjs. The headers of the files explain the fields."""

    id: str
    title: str
    steps: list[list[str]] = []
    shows: str = ""
    intended: bool = False
    vectors: list[str] = []
    harmless: bool = False
    one_consumer: bool = False

    def describe(self) -> str:
        """Return the sentence with which a report lists the difference."""
        remark = ", an intended difference" if self.intended else ""
        return f"{self.title} ({self.id}{remark})"

    def explains_symptom(self, trace: Trace, symptom: str) -> bool:
        """Return whether the bug can cause ``symptom`` in ``trace``."""
        return self.matches_steps_and_symptom(map(step_text_for_matching, trace.steps), symptom)

    def matches_steps_and_symptom(self, steps: Iterable[str], symptom: str) -> bool:
        """Return whether the bug can cause ``symptom`` after the steps that are described by ``steps``."""
        if not re.search(self.shows, symptom):
            return False
        lines = list(steps)
        selections = _select_steps_per_consumer(lines) if self.one_consumer else [lines]
        return any(_patterns_match_in_order(patterns, each) for each in selections for patterns in self.steps)


@cache
def load_known_bugs(path: Path = FILE) -> list[KnownBug]:
    """Return the bugs in a file, in the order in which they are tried."""
    return msgspec.toml.decode(path.read_bytes(), type=dict[str, list[KnownBug]])["bug"]


@cache
def bugs_fixed_after(release: str) -> list[KnownBug]:
    """Return the bugs that ``release`` has and that a later release has fixed."""
    return [
        bug
        for bug in load_known_bugs(FIXED_FILE)
        if any(releases.last_failing_releases(each, release) for each in bug.vectors)
    ]


def find_matching_bug(finding: Finding, *, is_shrunk: bool = False) -> KnownBug | None:
    """Return the first known bug that explains a difference, or None if the server is not nats-server.

    The bugs that later releases have fixed are tried only for a shrunk trace. They are so many that one of them would
    match most long traces by chance. For a shrunk trace, a wrong number of stored messages also matches an entry that
    names a different request.
    """
    if not finding.nats_release:
        return None
    fixed_later = bugs_fixed_after(finding.nats_release) if is_shrunk else []
    bugs = [*fixed_later, *load_known_bugs()]
    symptom = " ".join(difference_signature(finding))
    symptoms = (symptom, *_CONTENTS) if is_shrunk and _OF_CONTENTS.search(symptom) else (symptom,)
    return next((bug for each in symptoms for bug in bugs if bug.explains_symptom(finding.trace, each)), None)


def find_known_cluster_bug(difference: Difference) -> KnownBug | None:
    """Return the first known bug of a nats-server cluster that explains a difference."""
    steps = [each.replace('"', "") for each in describe_trace_actions(difference.trace)]
    return next(
        (bug for bug in load_known_bugs(CLUSTER_FILE) if bug.matches_steps_and_symptom(steps, difference.symptom)), None
    )


def step_text_for_matching(step: Step) -> str:
    """Return a step's name followed by its JSON without quotation marks, which is what the patterns search."""
    return f"{short_step_name(step)} " + msgspec.json.encode(step).decode().replace('"', "")


def _select_steps_per_consumer(lines: list[str]) -> Iterator[list[str]]:
    """For each consumer, yield the steps without the requests that create or update other consumers."""
    names = [found and found[1] for found in map(_CREATED_CONSUMER.search, lines)]
    for consumer in dict.fromkeys(names):
        yield [line for line, name in zip(lines, names, strict=True) if name in (None, consumer)]


def _patterns_match_in_order(patterns: list[str], lines: list[str]) -> bool:
    left = iter(lines)
    return all(any(re.search(pattern, line) for line in left) for pattern in patterns)
