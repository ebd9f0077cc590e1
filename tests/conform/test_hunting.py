"""A hunt shrinks each difference, reports it once, and does not let it hide other differences."""

from collections.abc import Iterator, Mapping
from itertools import chain, count, islice

import pytest

from refjs.conform import corpus
from refjs.conform.connections.link import TargetError
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import STREAMS, random_trace
from refjs.conform.hunting.cases import STANDALONE, Need, restart_or_timing_requirement
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.scheduler import FAST, SLOWEST, UNTIMED, Comparison, Scheduler
from refjs.conform.hunting.supply import Supply
from refjs.conform.hunting.triage import Triage
from refjs.conform.hunting.verdicts import Operated, split_into_sample_and_rest
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces.api_levels import is_trace_applicable, required_api_level, restrict_to_release
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import ANY_TIME, compare_observations
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour, profile
from tests.support.stream_scenario import Scenario


class BetweenReleases(Comparison):
    """Compares refjs with its profile of an older release, so that every difference is a known one."""

    def __init__(self, other: ReleaseBehaviour) -> None:
        self._other = other
        self._begun: dict[str, Trace] = {}
        self.closed = False

    def has_room(self, speed: int = FAST) -> bool:
        return len(self._begun) < 20

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        assert UNTIMED <= speed <= SLOWEST
        self._begun[str(id(trace))] = trace
        return str(id(trace))

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        found = {name: self._compare(trace) for name, trace in self._begun.items()}
        self._begun = {}
        return found

    def close(self) -> None:
        assert not self._begun
        self.closed = True

    def _compare(self, trace: Trace) -> TraceDeviation | None:
        ours, theirs = normalized_refjs_replies(trace), normalized_refjs_replies(trace, self._other)
        mismatch = compare_observations(ours, theirs, ANY_TIME)
        return None if mismatch is None else TraceDeviation(trace, mismatch, ours, theirs)


def _hunt(other: ReleaseBehaviour, traces: int) -> list[Cause]:
    """Return the causes found in the given number of random traces."""
    causes, reported = Causes(), list[Cause]()
    timeless = (Case("", "", (), random_trace(3, number, {**STREAMS, Option.TIME: False})) for number in count())
    scheduler = Scheduler(BetweenReleases(other))
    triage = Triage(scheduler, causes, lambda cause, _: reported.append(cause))
    scheduler.run(map(triage.play_confirm_and_shrink, islice(timeless, traces)))
    triage.report_unshrunk_deviations()
    assert reported == list(causes)
    return reported


@pytest.mark.smoke
def test_hunt_finds_nothing_on_an_identical_server() -> None:
    """A hunt finds no cause on a server that behaves like refjs."""
    assert _hunt(DEFAULT, 40) == []


def test_a_difference_that_awaits_confirmation_is_counted() -> None:
    """A hunt that ends between the first and the second run of a difference can say that it did."""
    scheduler = Scheduler(BetweenReleases(profile("2.10.25")))
    triage = Triage(scheduler, Causes(), lambda *_: None)
    cases = [Case("", "", (), Scenario(allow_msg_ttl=True).trace())]
    scheduler.run(map(triage.play_confirm_and_shrink, cases), lambda: scheduler.played == 1)
    assert triage.unconfirmed_count == 1
    scheduler.run(iter(()))
    assert triage.unconfirmed_count == 0


def test_one_difference_in_many_cases_is_confirmed_and_shrunk_once() -> None:
    """Each further case with the same difference costs only its own runs, even if all the cases run at once."""
    played = []
    for copies in (1, 15):
        scheduler, causes = Scheduler(BetweenReleases(profile("2.10.25"))), Causes()
        triage = Triage(scheduler, causes, lambda *_: None)
        cases = [Case("", "", (), Scenario(allow_msg_ttl=True).trace()) for _ in range(copies)]
        scheduler.run(map(triage.play_confirm_and_shrink, cases))
        assert [cause.explains for cause in causes] == [copies]
        played.append(scheduler.played)
    assert played[1] - played[0] <= 2 * 14


def test_a_wrong_creation_time_hides_no_later_difference() -> None:
    """Old releases lose the creation time at each restart, which would be the first difference of every such case."""
    ours = {"info": [{"json": {"created": "@5", "state": {"messages": 2}}}]}
    for messages, place in ((1, "[0].json.state.messages"), (2, "[0].json.created")):
        mismatch = compare_observations(
            ours, {"info": [{"json": {"created": "@900", "state": {"messages": messages}}}]}, 100
        )
        assert mismatch is not None
        assert mismatch.place == place


@pytest.mark.long
@pytest.mark.smoke
def test_each_cause_is_reported_once_with_a_short_trace() -> None:
    """A frequent difference is reported as one cause with a few steps, and does not hide other differences."""
    causes = _hunt(profile("2.11.0"), 60)
    assert sum(cause.explains for cause in causes) > 2 * len(causes)
    assert max(len(cause.deviation.trace.steps) for cause in causes) <= 5
    shown = [(cause.symptom, cause.parts) for cause in causes]
    assert len(set(shown)) == len(shown)
    assert len({cause.symptom.request for cause in causes}) >= 3  # A frequent difference does not hide the others.


def test_random_traces_use_only_the_features_of_the_release() -> None:
    """nats-server 2.10 has no priority groups, so no trace may demand their errors from it."""
    old = profile("2.10.25")
    assert any(required_api_level(case.trace) for case in islice(Supply(Need.TIME, 1, corpus=()), 30))
    assert not any(required_api_level(case.trace) for case in islice(Supply(Need.TIME, 1, old, corpus=()), 30))


def test_older_release_gets_each_trace_of_the_corpus_without_its_newer_features() -> None:
    """Four fifths of the corpus use something that 2.10 lacks."""
    old, cases = profile("2.10.25"), list(islice(Supply(Need.NOTHING, 1), 12))
    restricted = list(islice(Supply(Need.NOTHING, 1, old), 12))
    assert [case.name for case in restricted] == [case.name for case in cases]
    assert not all(is_trace_applicable(case.trace, old) for case in cases)
    assert all(is_trace_applicable(case.trace, old) for case in restricted)


def test_restricted_request_keeps_the_fields_that_the_release_has() -> None:
    """Without its stream, the rest of a trace would test nothing."""
    restricted = restrict_to_release(Scenario(allow_msg_ttl=True, max_msgs=3).trace(), profile("2.10.25"))
    assert restricted == Scenario(max_msgs=3).trace()


@pytest.mark.parametrize(("limit", "applies"), [(-1, True), (-2, False)])
def test_negative_limit_cases_are_skipped_before_release_2_12(limit: int, *, applies: bool) -> None:
    """nats-server began to replace such limits by their defaults in 2.12, which was an intended change."""
    trace = Scenario(max_msgs=limit).trace()
    assert (is_trace_applicable(trace, profile("2.11.0")), is_trace_applicable(trace, profile("2.12.0"))) == (
        applies,
        True,
    )


def test_hunt_starts_with_vectors_that_need_no_server_control() -> None:
    """A hunt begins with some vectors of every area, and leaves none out."""
    entries = corpus.load_vectors()
    sample, others = split_into_sample_and_rest(entries, owned=True)
    assert {entry.vector.required_server_control for entry in [*sample, *others]} == {None}
    assert {entry.area for entry in sample} == {entry.area for entry in [*sample, *others]}
    operated = Operated("", "serve {port} {store}", "", entries)
    assert operated.apart
    assert (
        len(sample) + len(others) + len(operated)
        == len(entries)
        == sum(map(len, split_into_sample_and_rest(entries, owned=False)))
    )


def test_abandoned_comparison_is_closed() -> None:
    """The server may only have been busy, in which case it still has the streams of the running traces."""
    first = BetweenReleases(DEFAULT)
    scheduler = Scheduler(first)
    scheduler.recover(BetweenReleases(DEFAULT), ())
    assert first.closed
    scheduler.close()


def test_trace_that_is_only_blamed_for_a_crash_rules_out_no_similar_trace() -> None:
    """A short, innocent trace would otherwise stop the search from playing a whole feature."""
    scheduler, blamed = Scheduler(BetweenReleases(DEFAULT)), Scenario().trace()
    scheduler.recover(BetweenReleases(DEFAULT), [blamed])
    triage = Triage(scheduler, Causes(), lambda *_: None)
    scheduler.run(
        triage.play_confirm_and_shrink(Case("", "", (), each)) for each in (blamed, Scenario(max_msgs=1).trace())
    )
    assert scheduler.played == 1


@pytest.mark.parametrize(("failures", "played", "abandoned"), [(1, 1, 0), (2, 0, 1)])
def test_running_trace_is_given_up_only_at_its_second_unexplained_failure(
    failures: int, played: int, abandoned: int
) -> None:
    """A race in the server would otherwise leave all running traces undecided."""

    class Failing(BetweenReleases):
        def turn(self) -> Mapping[str, TraceDeviation | None]:
            super().turn()
            raise TargetError("The server has crashed.")

    scheduler = Scheduler(Failing(DEFAULT))
    scheduler.add_task(
        Triage(scheduler, Causes(), lambda *_: None).play_confirm_and_shrink(Case("", "", (), Scenario().trace()))
    )
    for left in reversed(range(failures)):
        with pytest.raises(TargetError):
            scheduler.run(())
        scheduler.recover(Failing(DEFAULT) if left else BetweenReleases(DEFAULT), ())
    scheduler.run(())
    assert (scheduler.played, scheduler.abandoned) == (played, abandoned)


def _first(need: Need) -> Iterator[Case]:
    return chain(islice(Supply(need, 1), 30), islice(Supply(need, 1, corpus=()), 20))


@pytest.mark.parametrize("need", STANDALONE)
@pytest.mark.long
def test_supplied_traces_match_the_requested_capability(need: Need) -> None:
    """Each search gets only cases that it can run, and the same seed gives the same cases."""
    tried = list(_first(need))
    assert {restart_or_timing_requirement(script.trace) for script in tried} == {need}
    assert [bool(script.name) for script in tried] == [True] * 30 + [False] * 20
    assert tried == list(_first(need))


@pytest.mark.parametrize(
    ("subject", "asked"),
    [
        ("$JS.API.STREAM.MSG.GET.%S", "STREAM.MSG.GET"),
        ("$JS.API.CONSUMER.INFO.%S.C", "CONSUMER.INFO"),
        ("$JS.API.INFO", "INFO"),
        ("%.a", "publish"),
    ],
)
def test_request_subject_maps_to_its_api_endpoint(subject: str, asked: str) -> None:
    """The endpoint of a request does not include stream or consumer names."""
    assert api_endpoint_of_subject(subject) == asked
