"""Reads, applies and writes baseline files, which list the failures that a user accepts.

A baseline is a JSON object that maps names to reasons. A name has one of these forms:

- ``ID@VECTOR`` excuses one failure in one vector, and ``ID@trace`` excuses it in traces. ``write`` uses this form, so
  that the same failure in another vector still fails the run.
- ``ID`` excuses the whole finding that has a failure with this ID.
- ``VECTOR`` excuses the failures of a vector.
"""

import json
from collections.abc import Hashable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from refjs.conform.deviation import Deviation
from refjs.conform.language import json_file
from refjs.conform.language.json_file import JsonFileError
from refjs.conform.reports.grouping import PROBABLE, group_into_findings
from refjs.conform.reports.passes import Passes
from refjs.conform.reports.severity import ORDER
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.run import Report

HELP: Final = 'excuse the vectors and deviations listed in FILE, a JSON object such as {"STR-DUP-001/1": "the reason"}'


class BaselineError(Exception):
    """A baseline file is unreadable or invalid. The exception message is one sentence."""


def read(path: Path | None) -> Mapping[str, str]:
    """Return the names in a baseline file, each with its reason.

    Raises ``BaselineError`` if the file is unreadable or invalid.
    """
    if path is None:
        return {}
    try:
        excused = json_file.parse_strict_json(
            json_file.read_file_as_utf8(path), unique_keys=False
        )  # A repeated ID is harmless.
    except JsonFileError as error:
        raise BaselineError(f"{path}: {error}.") from error
    if not isinstance(excused, dict):
        raise BaselineError(f"{path}: a baseline must be a JSON object that maps IDs to reasons.")
    return {str(name): str(reason) for name, reason in excused.items()}


def read_earlier_reasons(path: Path | None) -> Mapping[str, str]:
    """Return the entries of a baseline that is about to be written again. Raise ``BaselineError`` if it is invalid."""
    return read(path) if path is not None and path.is_file() and path.stat().st_size else {}


def group_and_apply_baseline(
    baseline: Mapping[str, str], failures: Sequence[Deviation], report: Report | None
) -> list[Deviation]:
    """Group ``failures`` into findings, and mark the failures and findings that ``baseline`` excuses."""
    by_vector = _excuse_listed_vectors(baseline, failures)
    marked = [
        replace(each, excused=baseline.get(_baseline_entry_name(each), by_vector.get(index)))
        for index, each in enumerate(failures)
    ]
    passes = Passes(report)
    if baseline:
        # An entry may have been written for a finding that joined bugs with different fixes. It still excuses them all.
        joined = (
            _excuse_finding_if_in_baseline(each, baseline) for each in group_into_findings(marked, passes, by_fix=False)
        )
        reasons = {_failure_identity_key(each): each.excused for finding in joined for each in finding.failures}
        marked = [replace(each, excused=reasons[_failure_identity_key(each)]) for each in marked]
    return [_excuse_finding_if_in_baseline(finding, baseline) for finding in group_into_findings(marked, passes)]


def _failure_identity_key(failure: Deviation) -> Hashable:
    """Return a key that identifies a failure and its copies within one run."""
    return failure.id, failure.vector, id(failure.trace), failure.lane, failure.place


def _baseline_entry_name(failure: Deviation) -> str:
    if failure.missing or failure.imitation is not None:  # These have one cause, whichever vector shows them.
        return failure.id
    return f"{failure.id}@{failure.vector or 'trace'}"


def _excuse_listed_vectors(baseline: Mapping[str, str], failures: Sequence[Deviation]) -> dict[int, str]:
    """Return the reasons for the failures of the vectors that the baseline lists, keyed by index.

    Release 0.2.0 stopped a vector at the first difference in INFO or in an error. If no client acts on that difference,
    the entry was written for it, and does not excuse the harmful differences that it used to hide.
    """
    reasons: dict[int, str] = {}
    stopped: set[str] = set()
    for index, failure in enumerate(failures):
        if failure.vector in baseline and (failure.imitation is not None or failure.vector not in stopped):
            reasons[index] = baseline[failure.vector]
        if failure.imitation is not None and failure.place.startswith(("[0].info", "[0].line", "[0].json.error")):
            stopped.add(failure.vector)
    return reasons


def _excuse_finding_if_in_baseline(finding: Deviation, baseline: Mapping[str, str]) -> Deviation:
    """Excuse a finding if the baseline has a bare ID for it, or if only further traces of a known cause are new.

    Two hunts rarely find the same traces. A trace is new nevertheless if it shows something more severe, or if it only
    probably has the known cause.
    """
    reason = next((baseline[each.id] for each in finding.failures if each.id in baseline), None)
    known = [each for each in finding.failures if each.excused is not None]
    if reason is None and known:
        worst = min((not each.fatal, ORDER[each.severity]) for each in known)
        new = (each for each in finding.failures if each.excused is None)
        is_proven = all(each.evidence != PROBABLE for each in finding.failures if each.excused is None)
        if is_proven and all(not each.vector and (not each.fatal, ORDER[each.severity]) >= worst for each in new):
            reason = known[0].excused
    if reason is None:
        return finding
    failures = [each if each.excused is not None else replace(each, excused=reason) for each in finding.failures]
    return replace(finding, excused=reason, failures=failures)


def find_unmatched_entries(baseline: Mapping[str, str], findings: Iterable[Deviation]) -> list[str]:
    """Return the names in ``baseline`` that match no failure of ``findings``."""
    failures = (each for finding in findings for each in finding.failures)
    matched = {name for each in failures for name in (_baseline_entry_name(each), each.id, each.vector)}
    return [name for name in baseline if name not in matched]


def write(path: Path, findings: Iterable[Deviation]) -> None:
    """Write every failure of ``findings`` to ``path``. A failure keeps the reason that this file or another gave it."""
    earlier, entries = read_earlier_reasons(path), dict[str, str]()
    for finding in findings:
        summary = describe_failure(finding)
        for each in finding.failures:
            names = _baseline_entry_name(each), each.vector, *(other.id for other in (each, *finding.failures))
            reason = summary if each.excused is None else each.excused
            entries[names[0]] = next((earlier[name] for name in names if name in earlier), reason)
    path.write_text(json.dumps(entries, indent=2, ensure_ascii=False) + "\n", "utf-8", errors="backslashreplace")
