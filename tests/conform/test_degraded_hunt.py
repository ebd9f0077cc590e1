"""The search on degraded clusters finds a planted fault, and the recorded differences still hold."""

import json
import re
from collections.abc import Container
from itertools import count
from pathlib import Path
from random import Random
from typing import Final

import pytest

from refjs.conform.clusters.actions import ClusterTrace, Layout, Verb, cluster_trace_from_json
from refjs.conform.clusters.rounds import play_round
from refjs.conform.clusters.servers import Cores
from refjs.conform.clusters.views import UNAVAILABLE
from refjs.conform.deviation import Deviation
from refjs.conform.generator.degraded import STATES, draw_degraded_trace
from refjs.conform.hunting import degraded
from refjs.conform.hunting.degraded import DegradedSearch, Play, Round, play_on_processes
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.language.matching import Json
from refjs.conform.reports import scripts
from refjs.conform.reports.summary import describe_failure
from refjs.core.cluster.node import Node
from refjs.core.types.release_behaviour import DEFAULT
from refjs.search.confirmation import Counts, Side
from tests.search.bug_yield import start_command

TRACES: Final = {
    path.stem: trace
    for path in sorted(Path(__file__).parent.glob("cluster_differences/*.json"))
    if (trace := cluster_trace_from_json(json.loads(path.read_bytes()))).outcomes
}


def play_on_cores(layout: Layout, traces: Round) -> list[list[Json]]:
    return play_round(Cores(layout, DEFAULT), traces)


def search(candidate: Play, control: Play, state: str) -> tuple[list[Deviation], DegradedSearch]:
    """Play one round of new traces, and the rounds that confirm its differences."""
    found: list[Deviation] = []
    rounds = DegradedSearch(candidate, control, 1, found.append, [each for each in STATES if each.name == state])
    rounds.run(1, lambda: not rounds.played, lambda: False)
    return found, rounds


def answer_publishes_with(outcome: Json, every: int = 1) -> Play:
    """Return a cluster that has the given outcome for all publishes after the fault, in one of ``every`` rounds."""
    rounds = count()

    def play(_: Layout, traces: Round) -> list[list[Json]]:
        is_shown = next(rounds) % every == 0
        return [
            [
                outcome if is_shown and each.do is Verb.PUBLISH and Verb.STOP in [one.do for one in trace[:at]] else {}
                for at, each in enumerate(trace)
            ]
            for trace in traces
        ]

    return play


def crash_in_rounds(crashing: Container[int]) -> Play:
    """Return a cluster that answers every request, except in the rounds in which a server crashes."""
    rounds = count()

    def play(layout: Layout, traces: Round) -> list[list[Json]]:
        if next(rounds) in crashing:
            log = "panic"
            raise ClusterCrashError(log, (), is_control=False)
        return answer_publishes_with({})(layout, traces)

    return play


def test_the_traces_send_every_request_of_the_api() -> None:
    """Each endpoint for streams, consumers and servers occurs in some trace."""
    chance = Random(1)
    subjects = [each.subject for _ in range(2000) for each in draw_degraded_trace(chance, STATES[1], "S")]
    names = {re.sub(r"^\$JS\.API\.|\.(SR?|[CD])\b|\.\{account\}", "", each) for each in subjects}
    stream = "CREATE UPDATE DELETE INFO NAMES LIST PURGE MSG.GET MSG.DELETE SNAPSHOT RESTORE CANCEL_MOVE"
    consumer = "CREATE DELETE INFO NAMES LIST PAUSE RESET UNPIN"
    both = "LEADER.STEPDOWN PEER.REMOVE PEER.EVACUATE"
    others = "INFO DIRECT.GET META.LEADER.STEPDOWN META.RESCUE SERVER.REMOVE SERVER.EVACUATE ACCOUNT.STREAM.MOVE"
    wanted = {f"STREAM.{each}" for each in f"{stream} {both}".split()} | {*others.split()}
    assert (wanted | {f"CONSUMER.{each}" for each in f"{consumer} {both}".split()}) - names == set()


def test_an_unanswered_request_is_a_finding_only_if_the_control_answers_it() -> None:
    """With the sides swapped, the difference is listed as a fix."""
    silent, working = answer_publishes_with(UNAVAILABLE), answer_publishes_with({})
    ((worse,), _), ((better,), _) = search(silent, working, "stopped"), search(working, silent, "stopped")
    assert [each.counts and (each.counts.is_fix, each.counts.rounds) for each in (worse, better)] == [
        (False, 8),
        (True, 8),
    ]


def test_a_publish_that_is_acknowledged_without_a_quorum_is_a_finding() -> None:
    """A request that the control leaves unanswered is a probable fix only if refjs serves it too."""
    (finding,), _ = search(answer_publishes_with({"seq": 3}), answer_publishes_with(UNAVAILABLE), "no quorum")
    assert not finding.is_fix
    assert finding.describe_plays().endswith("refjs agrees with the control.")


def test_a_probable_fix_shows_each_outcome_under_its_own_server() -> None:
    """In a probable fix, the candidate has the expected outcome and the control has the wrong one."""
    (fix,), _ = search(answer_publishes_with({"seq": 3}), answer_publishes_with(UNAVAILABLE), "stopped")
    assert (fix.is_fix, fix.reference, fix.answer) == (True, [{"seq": 3}], [UNAVAILABLE])


def test_a_difference_in_few_rounds_is_dropped() -> None:
    """Elections make two correct clusters differ now and then."""
    found, rounds = search(answer_publishes_with(UNAVAILABLE, every=5), answer_publishes_with({}), "stopped")
    assert (found, rounds.dropped, rounds.unconfirmed) == ([], 1, 0)


def test_nine_plays_against_one_can_be_the_chance_of_a_random_placement() -> None:
    """Two equal servers have given these counts. The rounds after the tenth show that the two do not differ."""

    def fail_in_rounds(failing: set[int]) -> Play:
        rounds = count()

        def play(layout: Layout, traces: Round) -> list[list[Json]]:
            return answer_publishes_with(UNAVAILABLE if next(rounds) in failing else {})(layout, traces)

        return play

    candidate, control = fail_in_rounds({0, 1, 2, 4, 5, 6, 7, 8, 9, 11}), fail_in_rounds({5, 10, 11, 12})
    found, rounds = search(candidate, control, "stopped")
    assert (found, rounds.dropped) == ([], 1)


def test_a_crash_that_repeats_only_on_the_candidate_is_one_finding() -> None:
    """The second crash has a known cause, and is not confirmed again."""
    (finding,), rounds = search(crash_in_rounds(range(7)), crash_in_rounds(()), "stopped")
    assert (finding.fatal, finding.log, finding.counts, rounds.unproven_crashes) == (
        True,
        "panic",
        Counts(Side.CONTROL, 6, 0, 6),
        [],
    )


@pytest.mark.parametrize(
    ("on_control", "counts"), [((), Counts(Side.CONTROL, 1, 0, 4)), ((0,), Counts(Side.CONTROL, 1, 1, 1))]
)
def test_a_crash_that_does_not_repeat_or_that_the_control_shares_is_no_finding(
    on_control: Container[int], counts: Counts
) -> None:
    """nats-server 2.15.4 has a rare panic, which must not fail the gate of an unrelated change."""
    found, rounds = search(crash_in_rounds((0,)), crash_in_rounds(on_control), "stopped")
    assert (found, rounds.unproven_crashes) == ([], [(counts, "panic")])


@pytest.mark.long
def test_a_removed_server_that_keeps_jetstream_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """The candidate has the fault of refjs 0.4.0. The report names the page, and has a reproduction."""

    faulty, stop = list[Node](), Node._stop_jetstream_after_removal
    monkeypatch.setattr(Node, stop.__name__, lambda node: None if node in faulty else stop(node))

    def play_with_fault(layout: Layout, traces: Round) -> list[list[Json]]:
        servers = Cores(layout, DEFAULT)
        faulty.append(servers.cluster.nodes["n3"])
        return play_round(servers, traces)

    monkeypatch.setattr(degraded, "_NEW_TRACES", 60)
    found, _ = search(play_with_fault, play_on_cores, "removed")
    (finding, *_) = [each for each in found if each.title == "n3"]
    assert "of n3" in describe_failure(finding)
    assert '"outcomes"' in scripts.reproduction_script(finding, None).replace("'", '"')


@pytest.mark.parametrize("name", TRACES)
def test_refjs_has_the_recorded_outcome(name: str) -> None:
    """The lists in docs/lists give the reason for each of these traces."""
    trace = TRACES[name]
    assert trace.outcomes is not None
    assert play_on_cores(trace.layout, [trace.actions])[0][-1] == trace.outcomes.candidate


@pytest.mark.slow
@pytest.mark.peer("2.15.4")
@pytest.mark.parametrize("name", TRACES)
def test_nats_server_has_the_recorded_outcome_in_some_play(name: str, nats_server_binary: Path) -> None:
    """A release that changes the outcome must also change the list."""
    trace: ClusterTrace = TRACES[name]
    assert trace.outcomes is not None
    plays = (play_on_processes(start_command(nats_server_binary), trace.layout, [trace.actions]) for _ in range(3))
    assert any(each[0][-1] == trace.outcomes.control for each in plays)
