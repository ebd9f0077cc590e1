"""Reads and writes baselines. A baseline is a JSON object that maps excused vector and deviation IDs to reasons."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from refjs.conform import json_file
from refjs.conform.deviation import Deviation
from refjs.conform.json_file import JsonFileError
from refjs.conform.reports.from_verdicts import deviations_of
from refjs.conform.reports.summary import identity, sentence
from refjs.conform.run import Report, Verdict
from refjs.conform.traces.builder import Case

HELP: Final = 'excuse the vectors and deviations listed in FILE, a JSON object such as {"STR-DUP-001/1": "the reason"}'


class BaselineError(Exception):
    """A baseline file is unreadable or invalid. The exception message is one sentence."""


def read(path: Path | None) -> Mapping[str, str]:
    """Return the excused IDs with their reasons. Raise ``BaselineError`` if the file is unreadable or invalid."""
    if path is None:
        return {}
    try:
        excused = json_file.decode(json_file.read_bytes(path), unique_keys=False)  # A repeated ID is harmless.
    except JsonFileError as error:
        raise BaselineError(f"{path}: {error}.") from error
    if not isinstance(excused, dict):
        raise BaselineError(f"{path}: a baseline must be a JSON object that maps IDs to reasons.")
    return {str(name): str(reason) for name, reason in excused.items()}


def with_current_ids(excused: Mapping[str, str], deviations: Sequence[Deviation]) -> Mapping[str, str]:
    """Return ``excused``, extended with the current ID of each deviation that it lists under an earlier ID.

    A deviation's ID starts with the most likely rule, and that rule can change if a different set of vectors fails. An
    unmatched baseline entry therefore excuses one deviation whose ID differs only in the rule, provided that the
    entry's rule is still a candidate for that deviation.
    """
    current = {identity(each) for each in deviations}
    unused = {name: reason for name, reason in excused.items() if name not in current}
    extended = dict(excused)
    for deviation in deviations:
        name = identity(deviation)
        _, colon, symptom = name.partition(":")
        if colon and name not in extended and not deviation.missing:
            earlier = (f"{rule}:{symptom}" for rule in deviation.rules)
            if found := next((each for each in earlier if each in unused), None):
                extended[name] = unused.pop(found)
    return extended


def deviations_for(report: Report, cases: Mapping[str, Case], excused: Mapping[str, str]) -> Sequence[Deviation]:
    """Return the deviations in ``report``, using the grouping of failures that best matches the baseline.

    A baseline from ``write`` lists the groups that result from all failures. Excluding its excused vectors before
    grouping would split other groups and change their IDs. In contrast, a baseline that lists only vectors requires
    those vectors to be excluded before grouping.
    """
    groupings = [deviations_of(report, cases)]
    if report.count(Verdict.EXPECTED):
        outcomes = [
            replace(each, verdict=Verdict.FAILED)
            if each.verdict is Verdict.EXPECTED and each.entry.vector.level == "MUST"
            else each
            for each in report.outcomes
        ]
        groupings.append(deviations_of(replace(report, outcomes=outcomes), cases))
    return min(groupings, key=lambda found: len({*map(identity, found)} - with_current_ids(excused, found).keys()))


def write(path: Path, deviations: Sequence[Deviation], excused: Mapping[str, str]) -> None:
    """Write the deviations to ``path`` as a baseline. Existing reasons are kept, and new entries get a summary."""
    found = {identity(each): sentence(each) for each in deviations}
    described = {name: excused.get(name, reason) for name, reason in found.items()}
    path.write_text(json.dumps(described, indent=2, ensure_ascii=False) + "\n", "utf-8", errors="backslashreplace")
