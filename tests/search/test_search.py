"""The search shrinks and saves each kind of failure once, and reports the features that never met."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from refjs.conform.generator.generate import STREAMS
from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from refjs.testing.peer import RealServer
from sim.plans.actions import Ending
from tests.released_server import release_of
from tests.search import simulator, upstream_bugs
from tests.search.in_process import search
from tests.search.judge import Judge, Verdict
from tests.search.pairs import Pairs, features_of
from tests.search.server_coverage import share_by_file

type _Reproduction = Callable[[upstream_bugs.Client], tuple[object, object]]


def _reject_publishes(played: Trace, _seed: int) -> Verdict:
    assert "publish" not in map(short_step_name, played.steps)
    return Verdict(played)


def test_a_judge_that_raises_gets_one_shrunk_file(tmp_path: Path) -> None:
    """Nearly every trace publishes, and one step is enough to show it."""
    outcome = search(Judge("strict", STREAMS, _reject_publishes), 1, 0.5, tmp_path)
    (saved,) = tmp_path.iterdir()
    assert [short_step_name(step) for step in trace.read(saved).steps] == ["publish"]
    assert [each.partition(" ")[0] for each in outcome.failures] == [str(saved)]


def test_features_of_different_traces_are_reported_as_unmet() -> None:
    """A feature that only another judge saw is reported on its own."""
    pairs = Pairs()
    for config in ({"max_msgs": 1}, {"retention": "interest"}):
        builder = TraceBuilder()
        builder.create(**config)
        pairs.add(features_of(builder.trace()))
    assert list(pairs.report({"kill"})) == [
        "never seen: kill",
        "never together: stream max_msgs + stream retention interest",
    ]


def test_coverage_is_the_share_of_statements_in_executed_blocks() -> None:
    """A block counts with its number of statements, however often it ran."""
    path = "github.com/nats-io/nats-server/v2/server"
    profile = ["mode: set", f"{path}/a.go:1.1,2.2 3 7", f"{path}/a.go:3.1,4.2 1 0", f"{path}/b.go:1.1,2.2 2 0"]
    assert share_by_file(profile) == {"a.go": 0.75, "b.go": 0.0}


def _list_absent_bugs(binary: Path, bugs: Sequence[_Reproduction]) -> list[str]:
    """Run the reproductions concurrently. Each gets its own server, because a concurrent restore can crash one."""
    if release_of(binary) != (2, 15, 4):
        pytest.skip("the reproductions are for nats-server 2.15.4")

    def reproduce(bug: _Reproduction) -> tuple[object, object]:
        with RealServer(binary=binary) as server, closing(upstream_bugs.Client(server.port)) as client:
            return bug(client)

    with ThreadPoolExecutor(6) as pool:
        results = zip(bugs, pool.map(reproduce, bugs), strict=True)
    return [bug.__name__ for bug, (actual, expected) in results if actual == expected]


@pytest.mark.peer
def test_the_reproductions_show_their_bugs_on_nats_server(nats_server_binary: Path) -> None:
    """A release that fixes one of them must also lose its entry in the list of known bugs."""
    bugs = [each for each in upstream_bugs.BUGS if each not in upstream_bugs.RACES]
    assert _list_absent_bugs(nats_server_binary, bugs) == []


@pytest.mark.slow
@pytest.mark.peer
def test_the_reproductions_of_races_show_their_bugs_on_nats_server(nats_server_binary: Path) -> None:
    """No client can force the order that these bugs need, so this test can fail by chance."""
    assert _list_absent_bugs(nats_server_binary, upstream_bugs.RACES) == []


def test_recurring_schedule_fires_at_the_same_time_in_the_simulator() -> None:
    """A recurring schedule fires on whole seconds, but the simulator's plan starts the trace at 2.5 s."""
    builder = TraceBuilder()
    builder.create(allow_msg_schedules=True)
    builder.publish("%.b", headers={"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "%.a"})
    builder.wait(1200)
    builder.publish("%.c")
    plan = simulator.plan_for(builder.trace(), 0, (1, 1), Ending.KILL, 0)
    verdict = simulator.judge_plan(builder.trace(), plan, 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps)
