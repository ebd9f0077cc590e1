"""Generated cases: told by stable names, about rules that exist, and playable by the reference."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from refjs.conform import catalogue
from refjs.conform.families import cases
from refjs.conform.families.needs import needed_level
from refjs.conform.families.streams.histories import every_row
from refjs.conform.traces import trace
from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Request
from refjs.types.profile import profile

SAMPLE = 293
"""One case in so many is played: each family has several."""


@pytest.mark.long
def test_cases_are_the_same_each_time_and_have_names_of_their_own() -> None:
    """A case is found again by its name, also in another run."""
    found = list(cases())
    assert found == list(cases())
    assert [name for name, count in Counter(case.name for case in found).items() if count > 1] == []


def test_cases_stand_for_rules_of_the_catalogue() -> None:
    """Each case names at least one rule, and only rules that there are."""
    rules = catalogue.load(catalogue.find(Path(__file__)))
    assert [case.name for case in cases() if not case.rules or not rules.keys() >= set(case.rules)] == []


def test_titles_are_sentences() -> None:
    """What a report says first is one sentence."""
    assert [case.title for case in cases() if not case.title[0].isupper() or not case.title.endswith(".")] == []


@pytest.mark.long
def test_a_release_gets_what_it_can_answer() -> None:
    """An old release is spared what came later, and the newest gets everything."""
    old, new = profile("2.10.25"), profile("2.15.3")
    assert all(needed_level(case.trace) == 0 for case in cases(old))
    assert 0 < len(list(cases(old))) < len(list(cases(new)))


def test_streams_take_nothing_that_others_publish() -> None:
    """Cases run beside each other, and on servers that others use: only what no stream may have lies outside."""
    creates = (
        step.json["subjects"]
        for case in cases()
        for step in case.trace.steps
        if isinstance(step, Request) and isinstance(step.json, dict) and isinstance(step.json.get("subjects"), list)
    )
    subjects = {subject for each in creates for subject in (each if isinstance(each, list) else ())}
    assert {subject for subject in subjects if trace.MARK not in str(subject)} == {"", ">"}


@pytest.mark.long
def test_the_reference_plays_cases() -> None:
    """What is sent is answered, and leaves streams whose books balance."""
    for case in list(cases())[::SAMPLE]:
        written = trace.encode(case.trace)
        assert trace.encode(trace.decode(written)) == written
        assert any(play_here(case.trace).values()), case.name


def test_every_three_changes_follow_each_other() -> None:
    """The histories of streams leave no row of three out."""
    rows = list(every_row(4, 3))
    around = [*rows, *rows[:2]]
    assert len({tuple(around[position : position + 3]) for position in range(len(rows))}) == len(rows) == 4**3
