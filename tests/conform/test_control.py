"""With a control, a finding is a repeated difference between two servers, and refjs only says which one is right."""

import json
import subprocess
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import count
from random import Random
from typing import Any, Final

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import STREAMS, random_trace
from refjs.conform.hunting.causes import Causes
from refjs.conform.hunting.scheduler import FAST, SLOWEST, URGENT, Batch, Comparison, Scheduler, Task
from refjs.conform.hunting.triage import Dropped, Triage
from refjs.conform.reports.coverage import Searched, measure_coverage
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.compare import ANY_TIME, Observations
from refjs.conform.traces.control import compare_with_control
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import DEFAULT, profile
from refjs.search.confirmation import Counts, Side
from tests.support import toolchains
from tools.tidy import ROOT

Server = Callable[[Trace], Observations]

_OLD: Final[Server] = partial(normalized_refjs_replies, profile=profile("2.10.25"))
_WORKFLOW: Final = ROOT / "examples/gate/conformance.yml"


class TwoServers(Comparison):
    """A candidate and a control, each of which is a function from a trace to its replies."""

    def __init__(self, candidate: Server, control: Server, is_late: Callable[[int], bool] = lambda _: False) -> None:
        self._servers, self._names, self._is_late = (candidate, control), count(), is_late
        self._ended: dict[str, TraceDeviation | None] = {}

    def has_room(self, speed: int = FAST) -> bool:
        return len(self._ended) < 20

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        ours, theirs = normalized_refjs_replies(trace), self._servers[on_control](trace)
        found = first_mismatch_per_lane(trace, DEFAULT, ours, theirs, ANY_TIME, strict=True)
        name = str(next(self._names))
        self._ended[name] = (
            TraceDeviation(trace, found[0], ours, theirs, self._is_late(speed), found[1:]) if found else None
        )
        return name

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        ended, self._ended = self._ended, {}
        return ended

    def close(self) -> None:
        self._ended = {}


def hunt(
    candidate: Server, control: Server, traces: Iterable[Trace], is_late: Callable[[int], bool] = lambda _: False
) -> tuple[list[TraceDeviation], Triage]:
    """Return the findings of a search, and its triage. ``is_late`` says whether a play at a speed is delayed."""
    servers = TwoServers(candidate, control, is_late)
    causes, scheduler = Causes(), Scheduler(servers, partial(compare_with_control, strict=True))
    triage = Triage(scheduler, causes, lambda *_: None)
    scheduler.run(triage.play_confirm_and_shrink(Case("", "", (), each)) for each in traces)
    return [each.deviation for each in causes], triage


def miscount(happens: Callable[[], bool] = lambda: True, **errors: int) -> Server:
    """Return a server whose stream info adds ``errors`` to the fields of a state that has messages."""

    def reply(trace: Trace) -> Observations:
        lanes: dict[str, Any] = json.loads(json.dumps(normalized_refjs_replies(trace)))
        states = [each.get("json", {}).get("state") for heard in lanes.values() for each in heard]
        for state in [each for each in states if each and each["messages"] and happens()]:
            state |= {name: state[name] + error for name, error in errors.items()}
        return lanes

    return reply


def publish_and_inspect() -> Trace:
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a", "first")
    builder.publish("%.b", "second")
    builder.ask("STREAM.INFO.%S")
    return builder.trace()


def draw_traces(number: int) -> list[Trace]:
    return [random_trace(3, each, {**STREAMS, Option.TIME: False}) for each in range(number)]


def test_servers_with_the_same_differences_from_refjs_have_no_finding() -> None:
    """The same traces have findings if only the candidate is the old release."""
    traces = draw_traces(3)
    findings, triage = hunt(_OLD, _OLD, traces)
    assert (findings, triage.examined, triage.dropped.total()) == ([], 3, 0)
    assert hunt(_OLD, normalized_refjs_replies, traces[:1])[0]


@pytest.mark.parametrize(
    ("candidate", "control", "field", "side"),
    [
        (miscount(last_seq=1), miscount(), "last_seq", Side.CONTROL),
        (miscount(bytes=1, last_seq=1), miscount(bytes=1), "last_seq", Side.CONTROL),
        (miscount(bytes=2), miscount(bytes=1), "bytes", Side.NEITHER),
        (miscount(bytes=1), miscount(bytes=1, last_seq=1), "last_seq", Side.CANDIDATE),
    ],
    ids=["new bug", "new bug behind an old one", "changed bug", "fix behind an old bug"],
)
def test_difference_is_shrunk_and_reported_with_its_counts_and_the_side_of_refjs(
    candidate: Server, control: Server, field: str, side: Side
) -> None:
    """In a response, ``bytes`` precedes ``last_seq``."""
    (finding,), _ = hunt(candidate, control, [publish_and_inspect()])
    assert (finding.mismatch.place, finding.counts) == (f"[0].json.state.{field}", Counts(side, 6, 0, 6))
    assert len(finding.trace.steps) == 3


def test_control_plays_no_trace_in_which_the_candidate_agrees_with_refjs() -> None:
    """Most traces agree, so this nearly doubles the number that a gate plays."""

    def fail(_: Trace) -> Observations:
        raise AssertionError("the control has played")

    findings, triage = hunt(normalized_refjs_replies, fail, draw_traces(3))
    assert (findings, triage.examined) == ([], 3)


def count_calls(server: Server, calls: list[Trace]) -> Server:
    def reply(trace: Trace) -> Observations:
        calls.append(trace)
        return server(trace)

    return reply


def test_control_plays_no_shorter_version_in_which_the_difference_is_gone() -> None:
    """Most versions lack a step that the difference needs."""
    played, candidate = list[Trace](), miscount(last_seq=1)
    (finding,), _ = hunt(candidate, count_calls(miscount(), played), [publish_and_inspect()])
    assert len(finding.trace.steps) == 3
    assert [each for each in played if candidate(each) == miscount()(each)] == []


def drop_setting(server: Server) -> Server:
    def reply(trace: Trace) -> Observations:
        lanes: dict[str, Any] = json.loads(json.dumps(server(trace)))
        for each in (each for heard in lanes.values() for each in heard):
            each.get("json", {}).get("config", {}).pop("max_msgs", None)
        return lanes

    return reply


def test_trace_that_has_waited_behind_a_common_detail_shows_its_other_difference() -> None:
    """All traces end before the detail is shrunk, and only the last one has the second bug."""

    def reply(trace: Trace) -> Observations:
        lanes: dict[str, Any] = drop_setting(normalized_refjs_replies)(trace)
        for ack in (each.get("json", {}) for heard in lanes.values() for each in heard):
            ack.update({"seq": 9} if ack.get("seq") == 3 else {})
        return lanes

    builder = TraceBuilder()
    builder.create()
    for _ in range(3):
        builder.publish("%.a", "x")
    causes, traces = Causes(), [*[publish_and_inspect()] * 12, builder.trace()]
    contrast = partial(compare_with_control, strict=True, passed=causes.passed)
    scheduler = Scheduler(TwoServers(reply, normalized_refjs_replies), contrast)
    triage = Triage(scheduler, causes, lambda *_: None)
    scheduler.run(triage.play_confirm_and_shrink(Case("corpus/a", "", (), each)) for each in traces)
    assert [each.deviation.mismatch.place for each in causes] == ["[0].json.config", "[0].json.seq"]


def test_control_plays_no_trace_that_differs_only_in_a_common_detail() -> None:
    """Such a difference is in a quarter of the traces of some releases."""

    played, causes = list[Trace](), Causes()
    servers = TwoServers(drop_setting(normalized_refjs_replies), count_calls(normalized_refjs_replies, played))
    scheduler = Scheduler(servers, partial(compare_with_control, strict=True))
    triage = Triage(scheduler, causes, lambda *_: None)
    for _ in range(2):
        played.clear()
        scheduler.run(triage.play_confirm_and_shrink(Case("", "", (), publish_and_inspect())) for _ in range(30))
    assert ([each.explains for each in causes], played) == ([60], [])


@pytest.mark.parametrize(("bugs", "is_fix", "has_backlog"), [(4, False, False), (5, False, True), (5, True, False)])
def test_slow_searches_wait_only_for_many_findings(bugs: int, *, is_fix: bool, has_backlog: bool) -> None:
    """A change with a few simple bugs may also have one that needs a restart."""
    fields = ("messages", "bytes", "first_seq", "last_seq", "consumer_count")[:bugs]
    builders = {name: TraceBuilder() for name in fields}
    for name, builder in builders.items():
        builder.create(description=name)

    def make_server(error: int) -> Server:
        def reply(trace: Trace) -> Observations:
            lanes: dict[str, Any] = json.loads(json.dumps(normalized_refjs_replies(trace)))
            for body in (each.get("json", {}) for heard in lanes.values() for each in heard):
                if name := body.get("config", {}).get("description"):
                    body["state"][name] += error
            return lanes

        return reply

    servers = TwoServers(make_server(1), make_server(2)) if not is_fix else TwoServers(make_server(0), make_server(1))
    scheduler = Scheduler(servers, partial(compare_with_control, strict=True))
    triage, seen = Triage(scheduler, Causes(), lambda *_: None), list[bool]()

    def play_both(trace: Trace) -> Task[None]:
        (found,) = yield Batch([trace])
        triage._match_cause_or_queue_deviation(Case("", "", (), trace), found, 0)

    scheduler.run(
        (play_both(each.trace()) for each in builders.values()), lambda: bool(seen.append(triage.has_backlog))
    )
    assert (any(seen), seen[-1]) == (has_backlog, False)


def test_control_plays_a_new_trace_before_the_rounds_of_later_tasks() -> None:
    """Shrinking never ends on a server with many bugs, so hundreds of new traces could wait for the control."""
    played, new, versions = list[Trace](), publish_and_inspect(), draw_traces(1) * 60

    def play(batch: Batch) -> Task[None]:
        yield batch

    scheduler = Scheduler(
        TwoServers(miscount(last_seq=1), count_calls(miscount(), played)), partial(compare_with_control, strict=True)
    )
    scheduler.run(map(play, (Batch([new], needs_control=bool), Batch(versions, URGENT))))
    assert played.index(new) < 20


def test_difference_that_is_late_only_at_first_is_decided_when_the_search_is_idle() -> None:
    """The run would otherwise be inconclusive."""
    is_busy = [True]
    servers = TwoServers(miscount(last_seq=1), miscount(), lambda _: is_busy[0])
    causes, scheduler = Causes(), Scheduler(servers, partial(compare_with_control, strict=True))
    triage = Triage(scheduler, causes, lambda *_: None)
    scheduler.run([triage.play_confirm_and_shrink(Case("", "", (), publish_and_inspect()))])
    is_busy[0] = False
    scheduler.run(triage.take_undecided_cases())
    assert (len(list(causes)), +triage.dropped) == (1, {})


def test_difference_on_a_machine_that_keeps_only_the_slowest_schedule_is_a_finding() -> None:
    """A slower play tolerates more delay."""
    findings, triage = hunt(miscount(last_seq=1), miscount(), [publish_and_inspect()], lambda speed: speed < SLOWEST)
    assert ([each.counts for each in findings], triage.dropped.total()) == ([Counts(Side.CONTROL, 6, 0, 6)], 0)


@pytest.mark.parametrize("on_time", [0, 1], ids=["first play", "confirming"])
def test_difference_whose_plays_are_late_at_every_speed_stays_undecided(on_time: int) -> None:
    """It must not be taken for a race."""
    plays = count()
    findings, triage = hunt(miscount(last_seq=1), miscount(), [publish_and_inspect()], lambda _: next(plays) >= on_time)
    assert (findings, +triage.dropped) == ([], {Dropped.BUSY: 1})


def test_confirmed_difference_is_reported_unshrunk_if_the_later_plays_are_late() -> None:
    """The first play and six rounds are on time."""
    plays = count()
    findings, _ = hunt(miscount(last_seq=1), miscount(), [publish_and_inspect()], lambda _: next(plays) >= 7)
    assert [(each.counts, len(each.trace.steps)) for each in findings] == [(Counts(Side.CONTROL, 6, 0, 6), 4)]


def test_race_that_both_servers_have_is_no_finding() -> None:
    """In a quarter of the plays, only the candidate differs from refjs."""
    chance = Random(1)
    racing = miscount(lambda: chance.random() < 0.5, last_seq=1)
    findings, triage = hunt(racing, racing, [publish_and_inspect()] * 240)
    assert (findings, triage.dropped[Dropped.CHANCE] > 40) == ([], True)


def test_race_that_only_the_candidate_has_is_a_finding() -> None:
    """It needs more rounds than a difference that always appears."""
    chance = Random(1)
    findings, _ = hunt(miscount(lambda: chance.random() < 0.6, last_seq=1), miscount(), [publish_and_inspect()] * 20)
    counts = findings[0].counts
    assert counts is not None
    assert (counts.control, counts.candidate < counts.rounds) == (0, True)


@pytest.mark.parametrize(
    ("candidate", "control", "rounds", "is_proven", "needs_round"),
    [
        (5, 0, 5, False, True),
        (6, 0, 6, True, False),
        (1, 1, 2, False, False),
        (1, 0, 4, False, False),
        (8, 1, 9, False, True),
        (10, 1, 11, True, False),
        (7, 0, 20, False, False),
    ],
)
def test_rounds_end_when_the_counts_prove_a_difference_or_cannot(
    candidate: int, control: int, rounds: int, *, is_proven: bool, needs_round: bool
) -> None:
    """Fisher's exact test gives 1/924 for six plays against none."""
    counts = Counts(Side.CONTROL, candidate, control, rounds)
    assert (counts.is_proven, counts.needs_round) == (is_proven, needs_round)


@pytest.mark.parametrize(
    ("searches", "doubt"),
    [
        ([Searched("with timers", 20, 15), Searched("with timers", 20, 15)], ""),
        ([Searched("with timers", 20, 19)], "Only 19 traces with timers were examined. A pass needs 20."),
        ([Searched("with timers", 20, 100, undecided=1)], "1 of 100 traces with timers stayed undecided."),
        ([], "No test ran."),
    ],
)
def test_run_that_examined_too_little_cannot_pass(searches: list[Searched], doubt: str) -> None:
    """The searches of one kind count together."""
    assert " ".join(measure_coverage(None, searches, []).doubts) == doubt


def test_page_about_gating_shows_the_example_workflow() -> None:
    """``actionlint`` checks the file, and readers copy the page."""
    page = (ROOT / "docs/test-an-implementation/gate.md").read_text()
    assert f"```yaml\n{_WORKFLOW.read_text()}```" in page


@pytest.mark.needs("go")
def test_actionlint_accepts_the_example_workflow() -> None:
    """It prints nothing for a valid file."""
    ran = subprocess.run([toolchains.actionlint(), _WORKFLOW], capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stdout) == (0, "")
