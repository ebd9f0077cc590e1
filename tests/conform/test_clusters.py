"""The oracle compares whole clusters under random operator actions, and reports what differs."""

from __future__ import annotations

import dataclasses
import json
import shlex
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.conform.clusters import actions
from refjs.conform.clusters.actions import ABSENTEE, LEADER, Action, ClusterTrace, Layout, Verb, Via
from refjs.conform.clusters.comparison import Comparison, Difference
from refjs.conform.clusters.operator import Operator
from refjs.conform.clusters.servers import Cores, Processes
from refjs.conform.clusters.views import get_nested_field
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.generator.faulty_requests import REQUESTS, faulty_requests
from refjs.conform.generator.operators import ActionGenerator
from refjs.conform.hunting import known_bugs
from refjs.conform.hunting.cluster_search import ClusterPlayer
from refjs.conform.hunting.reproduction import Result, run_reproduction_once
from refjs.conform.reports import failures, scripts
from refjs.conform.reports.as_json import finding_json
from refjs.conform.reports.summary import describe_failure
from refjs.conform.traces.trace import TraceError
from refjs.core.jetstream.api import api_service
from refjs.core.types.profile import DEFAULT
from refjs.core.types.units import SECOND
from refjs.testing.peer import find_nats_server

THREE: Final = Layout(servers={"n1": ("a",), "n2": ("a",), "n3": ("b",)})
REFJS: Final = f"{shlex.quote(sys.executable)} -m refjs serve -c {{config}}"


def request(endpoint: str, body: object = None, server: str = "") -> Action:
    return Action(do=Verb.REQUEST, subject=f"$JS.API.{endpoint}", json=body, server=server)


def create(**config: object) -> Action:
    return request("STREAM.CREATE.S", {"name": "S", **config})


PUBLISH: Final = Action(do=Verb.PUBLISH, subject="S", count=3)
REMOVE_LEADER: Final = request("STREAM.PEER.REMOVE.S", {"peer": actions.SERVER}, LEADER + "S")


def first_difference(target: Cores, *steps: Action) -> Difference | None:
    comparison = Comparison(target, DEFAULT, patience=35 * SECOND)
    found = comparison.compare_initial_state() or next(filter(None, map(comparison.perform_and_compare, steps)), [])
    return found[0] if found else None


@pytest.mark.req("CLU-PLC-001", "CLU-CHG-001", "CLU-CHG-005", "CLU-CHG-007", "CLU-CHG-009", "CLU-MET-007")
@pytest.mark.parametrize("number", range(6))
def test_simulated_clusters_agree_despite_different_leaders(number: int) -> None:
    """Two simulated clusters agree under random operator actions, and the trace survives conversion to JSON."""
    generator = ActionGenerator(1, number)
    comparison = Comparison(Cores(generator.layout, DEFAULT, seed=7), DEFAULT)
    assert comparison.compare_initial_state() == []
    for _ in range(12):
        assert comparison.perform_and_compare(generator.draw_action(comparison.overview)) == []
    assert actions.cluster_trace_from_json(actions.cluster_trace_to_json(comparison.trace)) == comparison.trace


def test_generator_draws_every_action_and_connection_type() -> None:
    """Drawing does not change the cluster, so two states are enough: all servers up, and one server down."""
    layout = Layout(servers={f"n{number}": () for number in range(1, 6)})
    comparison = Comparison(Cores(layout, DEFAULT), DEFAULT)
    comparison.compare_initial_state()
    for step in (
        create(num_replicas=3),
        request("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "durable_name": "C"}}),
    ):
        comparison.perform_and_compare(step)
    drawn = [
        each.draw_action(comparison.overview) for number in range(60) for each in [ActionGenerator(1, number)] * 40
    ]
    drawn += [
        each for number in range(9) for each in ActionGenerator(1, number).draw_faulty_requests(comparison.overview)
    ]
    comparison.perform_and_compare(Action(do=Verb.STOP, server=LEADER + "S"))
    drawn += [
        each.draw_action(comparison.overview) for number in range(60) for each in [ActionGenerator(1, number)] * 40
    ]
    assert {each.do for each in drawn} == set(Verb)
    assert {each.via for each in drawn} == set(Via)


def test_faulty_request_table_covers_every_api_endpoint() -> None:
    """The table of faulty requests covers every endpoint, including those of the system account."""
    served = {".".join(each.words) for each in (*api_service._FOR_META, *api_service._FOR_STREAM)}
    assert served <= {each.partition(".{")[0] for each in REQUESTS}


def compare_with_stream(target: Cores) -> Comparison:
    """Return a comparison in which the stream S has messages and the consumer C."""
    comparison = Comparison(target, DEFAULT)
    consumer = request("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    assert not comparison.compare_initial_state()
    assert not any(map(comparison.perform_and_compare, (create(num_replicas=3), PUBLISH, consumer)))
    return comparison


def test_faulty_requests_change_nothing() -> None:
    """A request that took effect would race with the others, which are sent at the same time."""
    target = Cores(ActionGenerator(1, 0).layout, DEFAULT)
    comparison = compare_with_stream(target)
    before = comparison.overview.streams.copy(), comparison.overview.meta_leader
    assert comparison.send_burst_and_compare([*faulty_requests("S", "C")]) == []
    comparison.overview.refresh_from_leaders()
    assert (comparison.overview.streams, comparison.overview.meta_leader) == before
    assert get_nested_field(target.page(comparison.overview.streams["S"].leader, "/jsz")[1], "messages") == 3
    assert len(comparison.trace.actions) == 3


def test_a_wrong_reply_among_faulty_requests_is_reported_with_only_its_request() -> None:
    """The cluster under test ignores the header for the API level."""
    comparison = compare_with_stream(Cores(THREE, dataclasses.replace(DEFAULT, checks_required_api_level=False)))
    too_new = Action(do=Verb.REQUEST, subject="$JS.API.STREAM.NAMES", headers={"Nats-Required-Api-Level": "99"})
    difference, *_ = comparison.send_burst_and_compare([request("STREAM.INFO.X"), too_new, request("STREAM.DELETE.X")])
    assert difference.trace.actions[3:] == [too_new]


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
    failure = failures.failure_from_cluster_diff(difference)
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
                group.raft.postpone_election(target.now() + 8 * SECOND)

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


@pytest.mark.peer
@pytest.mark.long
def test_a_known_bug_of_nats_server_is_recognised_and_has_a_reproduction(monkeypatch: pytest.MonkeyPatch) -> None:
    """STREAM.PEER.REMOVE empties a stream with one replica."""
    command = f"{shlex.quote(str(find_nats_server()))} -c {{config}}"
    with closing(Processes(THREE, command)) as servers:
        servers.start_all_servers()
        comparison = Comparison(servers, DEFAULT)
        assert comparison.is_nats_server
        assert [
            comparison.compare_initial_state(),
            comparison.perform_and_compare(create()),
            comparison.perform_and_compare(PUBLISH),
        ] == [[], [], []]
        monkeypatch.setattr(comparison, "_patience", 2 * SECOND)
        difference, *_ = comparison.perform_and_compare(REMOVE_LEADER)
    bug, failure = known_bugs.find_known_cluster_bug(difference), failures.failure_from_cluster_diff(difference)
    assert bug is not None
    assert (bug.id, failure.severity) == ("cluster-peer-remove-empties", Severity.DATA)
    test = scripts.reproduce_call_argument(failure, None)
    assert test is not None
    assert run_reproduction_once(test, None, None).result is Result.UNDECIDED


@pytest.mark.long
def test_refjs_processes_behave_like_the_simulated_cluster() -> None:
    """The processes add real routes, INFO messages, signals and monitoring pages."""
    steps = [create(num_replicas=3), PUBLISH, Action(do=Verb.LAME_DUCK, server=LEADER + "S"), PUBLISH]
    known: list[Deviation] = []
    player = ClusterPlayer(REFJS, DEFAULT)
    player.note_known = known.append
    found = player.replay(ClusterTrace(layout=THREE, actions=[*steps, Action(do=Verb.START_EMPTY, server=ABSENTEE)]))
    assert (found and describe_failure(found), known) == (None, [])


@pytest.mark.peer
@pytest.mark.slow
def test_clustering_hunt_runs_without_internal_errors(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The hunt runs traces on clusters, stops when its budget is used up, and has no internal error."""
    start, report = f"{shlex.quote(str(find_nats_server()))} -c {{config}}", tmp_path / "report.json"
    main(
        [
            "conform",
            "hunt",
            "--start",
            start,
            "--level",
            "clustering",
            "--random-only",
            "--budget",
            "40s",
            "--json",
            str(report),
        ]
    )
    assert " on clusters." in capsys.readouterr().out
    assert json.loads(report.read_text())["internal_errors"] == []
