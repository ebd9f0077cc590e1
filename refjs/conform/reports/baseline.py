"""Reads and writes baseline files, which list the failures that a user accepts.

A baseline is a JSON object that maps the ID of each accepted vector failure or deviation to a reason.
"""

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
    """Return the IDs of the accepted failures in a baseline file, each with its reason.

    Raises ``BaselineError`` if the file is unreadable or invalid.
    """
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
    """Return the baseline ``excused``, extended with the current ID of each deviation whose ID has changed.

    A deviation's ID starts with the rule that was most likely violated, and that rule can change if a different set of
    vectors fails. A baseline entry that matches no current ID is therefore applied to one deviation whose ID differs
    only in the rule. The rule in the baseline entry must still be among the rules that the deviation may violate.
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
    """Group the failed vectors in ``report`` into deviations, in the way that best matches the baseline.

    Failures can be grouped either before or after the vectors that the baseline accepts are excluded. A baseline file
    that ``write`` generated lists deviations that were grouped from all failures. For a generated baseline, excluding
    accepted vectors first would split some groups and change their IDs. For a baseline that lists only vector IDs, the
    listed vectors must be excluded before the failures are grouped.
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
    """Write the deviations to ``path`` as a baseline file.

    An entry that is already in the baseline keeps its reason. A new entry gets a summary of the deviation as its
    reason.
    """
    found = {identity(each): sentence(each) for each in deviations}
    described = {name: excused.get(name, reason) for name, reason in found.items()}
    path.write_text(json.dumps(described, indent=2, ensure_ascii=False) + "\n", "utf-8", errors="backslashreplace")
