"""The named cases and the corpus are well formed, and the corpus can be renewed."""

import sys
from collections import Counter
from pathlib import Path

import pytest

from refjs.conform import catalogue
from refjs.conform.generator.generate import ANY_SERVER, CONSUMERS, random_trace
from refjs.conform.levels import needs_global_subjects
from refjs.conform.traces import trace
from refjs.conform.traces.api_levels import required_api_level
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.stored import read_cases, read_corpus, read_named_cases, write_cases
from refjs.conform.traces.trace import Request
from refjs.core.types.release_behaviour import profile
from tests.compiled_core import CORE_IS_COMPILED, needs_interpreted_core
from tools.trace_corpus.__main__ import check_subjects, choose, explore, find_differing_on_nats_server
from tools.trace_corpus.reach import Meter
from tools.trace_corpus.variation import depends_on_timers, name_trace

SAMPLE = 293
"""One case in this many is run, which gives several cases from each family."""


@pytest.mark.long
def test_cases_are_uniquely_named() -> None:
    """A name identifies one case."""
    found = list(read_named_cases())
    assert [name for name, count in Counter(case.name for case in found).items() if count > 1] == []


def test_every_case_cites_existing_rules() -> None:
    """Each case cites at least one rule, and every cited rule is in the catalogue."""
    rules = catalogue.load_rules(catalogue.INSTALLED)
    assert [case.name for case in read_named_cases() if not case.rules or not rules.keys() >= set(case.rules)] == []


def test_titles_are_sentences() -> None:
    """Reports start with the title of a case, so each title is a sentence."""
    assert [
        case.title for case in read_named_cases() if not case.title[0].isupper() or not case.title.endswith(".")
    ] == []


@pytest.mark.long
def test_old_release_gets_no_cases_for_newer_features() -> None:
    """An old release gets no cases for features that were added later, so it has fewer cases than the newest."""
    old, new = profile("2.10.25"), profile("2.15.3")
    assert all(required_api_level(case.trace) == 0 for case in read_named_cases(old))
    assert 0 < len(list(read_named_cases(old))) < len(list(read_named_cases(new)))


def test_stream_subjects_stay_within_the_case_prefix() -> None:
    """Cases run concurrently and on shared servers, so only invalid stream subjects may lack the case's prefix."""
    creates = (
        step.json["subjects"]
        for case in read_named_cases()
        for step in case.trace.steps
        if isinstance(step, Request) and isinstance(step.json, dict) and isinstance(step.json.get("subjects"), list)
    )
    subjects = {subject for each in creates for subject in (each if isinstance(each, list) else ())}
    assert {subject for subject in subjects if trace.MARK not in str(subject)} == {"", ">"}


@pytest.mark.long
def test_sampled_cases_round_trip_and_run_on_refjs() -> None:
    """Each sampled case survives encoding, gets responses from refjs and leaves the streams' counters consistent."""
    for case in list(read_named_cases())[::SAMPLE]:
        written = trace.encode(case.trace)
        assert trace.encode(trace.decode(written)) == written
        assert any(normalized_refjs_replies(case.trace).values()), case.name


@pytest.mark.long
def test_the_corpus_begins_with_the_traces_that_reach_the_most() -> None:
    """Its first traces take more branches of the core than as many random ones. Each trace has its own name."""
    corpus = list(read_corpus())
    assert len({case.name for case in corpus}) == len(corpus) > 2_000
    assert not any(needs_global_subjects(case.trace) for case in corpus)
    if CORE_IS_COMPILED:
        pytest.skip("The branches of a compiled core cannot be watched.")
    drawn = [name_trace(random_trace(1, number, ANY_SERVER)) for number in range(60)]
    with Meter() as meter:
        chosen, random = ({each for case in cases for each in meter.measure(case)} for cases in (corpus[:30], drawn))
    assert len(chosen) > len(random)


@pytest.mark.long
@needs_interpreted_core
def test_renewal_keeps_new_pairs_and_drops_the_traces_on_which_the_peer_differs(tmp_path: Path) -> None:
    """A repeated trace adds nothing. The chosen traces survive their file, and are no longer than the drawn ones."""
    first, second = (name_trace(random_trace(2, number, CONSUMERS)) for number in range(2))
    with Meter() as meter:
        assert [each.case for each in explore(meter, [first, first, second], 1, 0)] == [first, second]
        candidates = explore(meter, [first, second], 1, 25)
        chosen = choose(meter, candidates, 8, lambda cases: {cases[0].name} if len(cases) > 1 else set())
        whole = choose(meter, candidates, 8, lambda _: set())
    assert whole[0] not in chosen
    assert (len(chosen), chosen[:7]) == (8, whole[1:])
    assert max(len(case.trace.steps) for case in chosen) <= max(len(each.case.trace.steps) for each in candidates)
    write_cases(tmp_path / "corpus", chosen)
    assert list(read_cases(tmp_path / "corpus")) == chosen


def test_renewal_drops_a_trace_that_crashes_the_peer_and_continues() -> None:
    """nats-server has races that crash it, and a renewal takes more than an hour."""
    steps = (Request(at=0, subject="a"), Request(at=0, lane="info", subject="$JS.API.INFO"), Request(at=0, subject="b"))
    cases = [name_trace(trace.Trace(steps=[step], end=9)) for step in steps]
    command = f"{sys.executable} -m tests.hunting.ending_server {{port}}"
    assert find_differing_on_nats_server(cases, command) == {cases[1].name}


@pytest.mark.parametrize(("subject", "code"), [("$JS.API.INFO", 0), ("orders.new", 1)])
def test_renewal_fails_if_a_shared_server_is_not_checked_for_a_subject(
    subject: str, code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    """A new trace must not publish into a stream that a user has on a shared server."""
    case = name_trace(trace.Trace(steps=[Request(at=0, subject=subject)], end=9))
    assert check_subjects([case]) == code
    assert (subject in capsys.readouterr().err) == bool(code)


def test_no_random_trace_with_timers_runs_as_a_vector() -> None:
    """A vector has no margin for two timers that race, so a correct server would fail some runs."""
    random = [case for case in read_corpus() if case.title and case.name.startswith("corpus/")]
    assert len(random) > 500
    assert [case.name for case in random if depends_on_timers(case.trace)] == []
