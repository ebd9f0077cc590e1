"""Two clusters of refjs agree on the traces that hunts have found, and a faulty cluster is reported."""

import json
import shlex
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.clusters import actions
from refjs.conform.clusters.actions import ABSENTEE, LEADER, Action, ClusterTrace, Layout, Verb
from refjs.conform.clusters.operator import Operator
from refjs.conform.clusters.servers import Cores, Processes
from refjs.conform.hunting.reproduction import Result, run_reproduction_once
from refjs.conform.language.matching import get_nested_field
from refjs.conform.reports import failures, scripts
from refjs.conform.reports.as_json import finding_json
from refjs.conform.reports.summary import describe_failure
from refjs.conform.traces.trace import TraceError
from refjs.core.raft.election_hints import postpone_election
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from tests.conform.cluster_comparison.comparison import Comparison, Difference

THREE: Final = Layout(servers={"n1": ("a",), "n2": ("a",), "n3": ("b",)})
REFJS: Final = f"{shlex.quote(sys.executable)} -m refjs serve -c {{config}}"
STORED: Final = sorted(
    each for each in Path(__file__).parent.glob("cluster_differences/*.json") if b'"outcomes"' not in each.read_bytes()
)


def request(endpoint: str, body: object = None, server: str = "") -> Action:
    return Action(do=Verb.REQUEST, subject=f"$JS.API.{endpoint}", json=body, server=server)


def create(**config: object) -> Action:
    return request("STREAM.CREATE.S", {"name": "S", **config})


PUBLISH: Final = Action(do=Verb.PUBLISH, subject="S", count=3)
REMOVE_LEADER: Final = request("STREAM.PEER.REMOVE.S", {"peer": actions.SERVER}, LEADER + "S")


def first_difference(target: Cores, *steps: Action) -> Difference | None:
    return next(Comparison(target, DEFAULT, patience=35 * SECOND).play(steps), None)


@pytest.mark.req("CLU-PLC-001", "CLU-CHG-001", "CLU-CHG-005", "CLU-CHG-007", "CLU-CHG-009", "CLU-MET-007")
@pytest.mark.parametrize("path", STORED, ids=lambda path: path.stem)
def test_simulated_clusters_agree_on_a_stored_trace_despite_different_leaders(path: Path) -> None:
    """Two simulated clusters agree after the stored operator actions, and the trace survives conversion to JSON."""
    stored = actions.cluster_trace_from_json(json.loads(path.read_bytes()))
    assert list(Comparison(Cores(stored.layout, DEFAULT, seed=7), DEFAULT).play(stored.actions)) == []
    assert actions.cluster_trace_from_json(actions.cluster_trace_to_json(stored)) == stored


def lose_disks(target: Cores, monkeypatch: pytest.MonkeyPatch) -> None:
    start = target.start
    monkeypatch.setattr(target, "start", lambda name, **_: start(name, is_empty=True))


def ignore_tags(target: Cores, _: pytest.MonkeyPatch) -> None:
    target.tags["n1"], target.tags["n3"] = target.tags["n3"], target.tags["n1"]
    for name in target.tags:
        target.reload(name)


def always_healthy(target: Cores, monkeypatch: pytest.MonkeyPatch) -> None:
    page = target.page
    monkeypatch.setattr(target, "page", lambda name, path: (200, page(name, path)[1]))


def hide_lame_duck(target: Cores, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(target, "enter_lame_duck", lambda _: None)


@pytest.mark.parametrize(
    ("fault", "steps", "words"),
    [
        (lose_disks, [create(), PUBLISH, Action(do=Verb.RESTART, server=LEADER + "S")], "restart the leader of S"),
        (ignore_tags, [create(placement={"tags": ["b"]})], '`cluster.servers` was ["n1"] in STREAM.INFO of S'),
        (
            always_healthy,
            [create(num_replicas=2), PUBLISH, Action(do=Verb.KILL, server=LEADER + "S")],
            "200 in /healthz of n",
        ),
        (hide_lame_duck, [Action(do=Verb.LAME_DUCK, server="n1")], "put n1 into lame duck mode"),
    ],
    ids=lambda each: getattr(each, "__name__", ""),
)
def test_a_faulty_cluster_is_reported(
    fault: Callable[[Cores, pytest.MonkeyPatch], None], steps: list[Action], words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The report names the last step and the view, and its reproduction has the whole trace."""
    target = Cores(THREE, DEFAULT)
    fault(target, monkeypatch)
    difference = first_difference(target, *steps)
    assert difference is not None
    failure = failures.failure_from_cluster_diff(
        difference.trace, difference.probe, difference.field, difference.expected, difference.actual
    )
    described = finding_json(failure, None)
    assert words in describe_failure(failure)
    assert (described["level"], len(described["steps"])) == ("clustering", len(steps) + 1)
    assert actions.cluster_trace_from_json(described["cluster_trace"]) == ClusterTrace(layout=THREE, actions=steps)
    assert "--start" in scripts.reproduction_script(failure, None)


@pytest.mark.parametrize("copies", [{"mirror": {"name": "S"}}, {"sources": [{"name": "S"}]}])
def test_random_names_of_the_consumer_of_a_copy_are_no_difference(copies: dict[str, object]) -> None:
    """That consumer is durable on a work queue, so the lists of consumers show it."""
    steps = create(retention="workqueue"), request("STREAM.CREATE.T", {"name": "T", **copies})
    assert first_difference(Cores(THREE, DEFAULT, seed=7), *steps) is None


def test_consumers_are_listed_without_a_meta_leader() -> None:
    """The stream's leader answers, so the list does not need the quorum of the metadata group."""
    operator = Operator(Cores(THREE, DEFAULT))
    operator.receive_until(30 * SECOND)
    operator.perform_action(create(placement={"tags": ["b"]}), "")
    operator.stop_server("n1")
    operator.stop_server("n2")
    operator.receive_until(30 * SECOND)
    requests = [(f"$JS.API.{each}", b"") for each in ("CONSUMER.NAMES.S", "CONSUMER.LIST.S", "STREAM.NAMES")]
    replies = operator.request_all(operator.ensure_connection("n3"), requests, 5 * SECOND)
    assert [get_nested_field(each, "error", "err_code") for each in replies] == [None, None, 10008]


def test_a_leader_that_only_the_cluster_under_test_elects_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """The views agree until the election, which needs the vote of a server that should have lost its disk."""
    target = Cores(Layout(servers={f"n{number}": () for number in range(1, 6)}), DEFAULT)
    start = target.start

    def start_with_disk_and_elect_late(name: str, **_: bool) -> None:
        start(name)
        target.cluster.run(SECOND)
        for node in target.cluster.nodes.values():
            for group in node._logs.groups.values():
                postpone_election(group.raft, target.now() + 8 * SECOND)

    monkeypatch.setattr(target, "start", start_with_disk_and_elect_late)
    stop = Action(do=Verb.STOP, server=LEADER + "S")
    steps = create(num_replicas=3), stop, stop, Action(do=Verb.START_EMPTY, server=ABSENTEE)
    difference = first_difference(target, *steps)
    assert difference is not None
    assert difference.symptom.startswith("STREAM.INFO cluster")


def test_an_impossible_action_is_skipped() -> None:
    """A shrunk trace may start a server although none is down."""
    assert first_difference(Cores(THREE, DEFAULT), Action(do=Verb.START, server=ABSENTEE), REMOVE_LEADER) is None


def test_invalid_cluster_trace_gets_a_clear_error() -> None:
    """Users may edit a reproduction program, so an invalid trace must get a clear error."""
    with pytest.raises(TraceError, match="not valid: Invalid enum value 'explode'"):
        actions.cluster_trace_from_json({"layout": {"servers": {}}, "actions": [{"do": "explode"}]})


@pytest.mark.long
def test_cluster_reproduction_of_0_4_0_is_undecided_and_says_what_to_do() -> None:
    """Such a reproduction has no outcomes, so there is nothing to compare."""
    stored = actions.cluster_trace_to_json(ClusterTrace(layout=THREE, actions=[create(), PUBLISH, REMOVE_LEADER]))
    test = {"symptom": ["STREAM", "value", "state.messages", "", "lower"], "strict": False, "cluster": stored}
    assert run_reproduction_once(test, None, None).result is Result.UNDECIDED
    attempt = run_reproduction_once(test, None, REFJS)
    assert (attempt.result, "Run it with refjs 0.5.0" in attempt.text) == (Result.UNDECIDED, True)


@pytest.mark.long
def test_refjs_processes_behave_like_the_simulated_cluster() -> None:
    """The processes add real routes, INFO messages, signals and monitoring pages."""
    steps = [create(num_replicas=3), PUBLISH, Action(do=Verb.LAME_DUCK, server=LEADER + "S"), PUBLISH]
    with closing(Processes(THREE, REFJS)) as servers:
        servers.start_all_servers()
        comparison = Comparison(servers, DEFAULT)
        found = list(comparison.play([*steps, Action(do=Verb.START_EMPTY, server=ABSENTEE)]))
    assert (found, comparison._lasting) == ([], set())
