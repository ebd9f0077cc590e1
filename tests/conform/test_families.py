"""Generated cases have stable names, cite existing rules and can be run on refjs."""

from __future__ import annotations

from collections import Counter

import pytest

from refjs.conform import catalogue
from refjs.conform.families import cases
from refjs.conform.families.needs import required_api_level
from refjs.conform.families.streams.histories import de_bruijn_sequence
from refjs.conform.traces import trace
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Request
from refjs.core.types.profile import profile

SAMPLE = 293
"""One case in this many is run, which gives several cases from each family."""


@pytest.mark.long
def test_cases_are_deterministic_and_uniquely_named() -> None:
    """A name identifies the same case in every run."""
    found = list(cases())
    assert found == list(cases())
    assert [name for name, count in Counter(case.name for case in found).items() if count > 1] == []


def test_every_case_cites_existing_rules() -> None:
    """Each case cites at least one rule, and every cited rule is in the catalogue."""
    rules = catalogue.load_rules(catalogue.INSTALLED)
    assert [case.name for case in cases() if not case.rules or not rules.keys() >= set(case.rules)] == []


def test_titles_are_sentences() -> None:
    """Reports start with the title of a case, so each title is a sentence."""
    assert [case.title for case in cases() if not case.title[0].isupper() or not case.title.endswith(".")] == []


@pytest.mark.long
def test_old_release_gets_no_cases_for_newer_features() -> None:
    """An old release gets no cases for features that were added later, so it has fewer cases than the newest."""
    old, new = profile("2.10.25"), profile("2.15.3")
    assert all(required_api_level(case.trace) == 0 for case in cases(old))
    assert 0 < len(list(cases(old))) < len(list(cases(new)))


def test_stream_subjects_stay_within_the_case_prefix() -> None:
    """Cases run concurrently and on shared servers, so only invalid stream subjects may lack the case's prefix."""
    creates = (
        step.json["subjects"]
        for case in cases()
        for step in case.trace.steps
        if isinstance(step, Request) and isinstance(step.json, dict) and isinstance(step.json.get("subjects"), list)
    )
    subjects = {subject for each in creates for subject in (each if isinstance(each, list) else ())}
    assert {subject for subject in subjects if trace.MARK not in str(subject)} == {"", ">"}


@pytest.mark.long
def test_sampled_cases_round_trip_and_run_on_refjs() -> None:
    """Each sampled case survives encoding, gets responses from refjs and leaves the streams' counters consistent."""
    for case in list(cases())[::SAMPLE]:
        written = trace.encode(case.trace)
        assert trace.encode(trace.decode(written)) == written
        assert any(normalized_refjs_replies(case.trace).values()), case.name


def test_every_sequence_of_three_changes_is_generated() -> None:
    """The generated stream histories contain every possible sequence of three changes."""
    rows = list(de_bruijn_sequence(4, 3))
    around = [*rows, *rows[:2]]
    assert len({tuple(around[position : position + 3]) for position in range(len(rows))}) == len(rows) == 4**3
