"""Clients that run conformance traces: a checker flags any response that replication or a restart changes."""

import json
import re

import pytest

from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Request, Trace, decode
from refjs.core.types.rng import Rng
from sim import SCENARIOS, Plan, run
from sim.histories.records import Mark, Marked, VectorPlayed
from sim.plans.actions import Ending, Play
from sim.plans.plan import BadPlanError, parse_plan
from sim.report.story import describe_trace_steps
from sim.scenarios.scenario import Run
from sim.search.shrinking import shrink
from sim.traces.adaptation import list_recorded_traces, messages_received_by, safe_restart_points, traces_matching
from sim.world.setup import Setup
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import Mutant, Patch, apply_mutants, mutant_from_patch

ACKS = "consumers/acks/middle/ack/workqueue/explicit"
ALONE = Setup(1, 50_000, quicker=8)
FORGET_THE_TIME = "self.replica.stream.store.last_ts = None"
WAITING = "consumers/pulls/batch=3,max_bytes=132/empty"


def played(servers: int, *names: str, restarts: int = 0, ending: Ending = Ending.KILL) -> Run:
    setup = Setup(servers, 50_000, routes_end=True, quicker=8, snapshot_entries=3)
    playing = Play(5_000, "x1", names, servers, restarts, ending)
    return run(SCENARIOS["traces"], 1, Plan(1, 60_000, (), (playing,), setup))


def findings(done: Run) -> list[str]:
    return [finding for verdict in done.result.verdicts if verdict.property_id == "M5" for finding in verdict.findings]


def left_out(module: str, statement: str) -> Mutant:
    return next(
        each for each in generate_module_mutants(module) if each.before.startswith(statement) and each.after == "pass"
    )


@pytest.mark.parametrize("servers", [1, 3])
def test_kills_between_requests_do_not_change_responses(servers: int) -> None:
    """Each trace runs while all servers are killed twice, and no checker reports a violation."""
    done = played(servers, ACKS, "streams/requests/delete-99/full/memory", restarts=2)

    talks = [*done.history.of(VectorPlayed)]
    kills = [each for each in done.history.of(Marked) if each.mark is Mark.KILLED]
    assert done.result.kind == "ok"
    assert len(talks) == 2
    assert len(kills) == 2 * servers * len(talks)


@pytest.mark.parametrize(
    ("ending", "mark", "each"), [(Ending.POWER, Mark.POWER_FAILED, 3), (Ending.LOST_DISK, Mark.WIPED, 1)]
)
def test_power_failure_or_disk_loss_does_not_change_responses(ending: Ending, mark: Mark, each: int) -> None:
    """Between two requests, all three servers lose power or one of them loses its disk."""
    done = played(3, ACKS, restarts=2, ending=ending)

    assert done.result.kind == "ok"
    assert sum(one.mark is mark for one in done.history.of(Marked)) == 2 * each


def test_plan_is_shrunk_to_the_failing_trace() -> None:
    """The first trace remains, because all of them report the time of the last message."""
    names = ACKS, "streams/requests/delete-99/full/memory", WAITING
    with apply_mutants(left_out("refjs.core.stream.store", "self.last_ts = message.ts")):
        small, action = shrunk(played(1, *names))

    assert action.scripts == (ACKS,)
    assert 0 < len(action.steps) < len(traces_matching(ACKS)[0].trace.steps)
    assert " as recorded, but " in findings(small)[0]
    assert run(SCENARIOS["traces"], small.seed, small.plan).result.kind == "ok"


def test_bug_visible_only_after_a_restart_is_found() -> None:
    """A bug in decoding deliveries changes no response until the server is killed."""
    fault = next(
        each
        for each in generate_module_mutants("refjs.core.consumer.entries")
        if each.before.startswith("return Deliver")
    )
    with apply_mutants(fault):
        assert not findings(played(1, ACKS))
        assert played(1, ACKS, restarts=20).result.kind == "safety"


def test_bug_shared_with_the_reference_is_caught_by_recordings() -> None:
    """If the simulated server and the reference have the same bug, the recorded responses reveal it."""
    with apply_mutants(left_out("refjs.core.stream.store", "self.last_ts = message.ts")):
        (finding,) = findings(played(1, "streams/requests/delete-99/full/memory"))

    assert finding.startswith("state.last_ts in the response to step ")
    assert "(request $JS.API.STREAM.INFO.S" in finding
    assert re.search(
        r'expected "<\d+ ms>" as recorded, but at 5\.\d+ s, the client got "0001-01-01T00:00:00Z"$', finding
    )


def shrunk(failing: Run) -> tuple[Run, Play]:
    *_, last = shrink(failing, lambda plan: run(SCENARIOS["traces"], plan.seed or 0, plan))
    (action,) = last.best.plan.clients or ()
    assert isinstance(action, Play)
    return last.best, action


def test_shrinking_removes_needless_steps_and_restarts() -> None:
    """Only the steps and the restart that the wrong response needs remain, and the plan passes without the bug."""
    forgetting = Patch("refjs.core.replica.stream_log", function="StreamLog.open", append=FORGET_THE_TIME)
    with apply_mutants(mutant_from_patch(forgetting)):
        small, action = shrunk(played(1, ACKS, restarts=20))

    assert (action.steps, action.restarts, action.restart_before) == ((1, 4, 13), 0, (13,))
    assert findings(small)[0].startswith(f"state.last_ts in the response to step 13 of {ACKS} by x1 (request $JS.API.")
    assert "restarted before step 13): expected " in findings(small)[0]
    assert describe_trace_steps(small.plan)[1:3] == [
        "x1, step 4, at 36 ms: publish 'a' to x.a",
        "x1, the servers restart",
    ]
    assert run(SCENARIOS["traces"], small.seed, parse_plan(small.plan.dump())).result.kind == "ok"


def test_an_exception_names_the_request_and_the_assertion() -> None:
    """A failed assertion of the core is reported with the event that the server was handling."""
    with apply_mutants(
        mutant_from_patch(Patch("refjs.core.consumer.consumer", "+= 1", "+= 2", function="Consumer.stored"))
    ):
        # Without an fsync after each request, the periodic audit falls on a client's turn.
        setup = Setup(1, 50_000, routes_end=True, quicker=8, snapshot_entries=3, sync_interval="2m")
        plan = Plan(1, 60_000, (), (Play(5_000, "x1", (ACKS,), 1, 0),), setup)
        (finding,) = run(SCENARIOS["traces"], 1, plan).result.verdicts[0].findings

    assert re.match(r"n1 handling .*PUB \S+ \w from a client: expected no exception, but at 5\.\d+ s, ", finding)
    assert "the assertion `num_pending == expected` failed" in finding


@pytest.mark.parametrize("every", [pytest.param(401, marks=pytest.mark.long), pytest.param(7, marks=pytest.mark.slow)])
def test_any_subset_of_a_traces_steps_passes_on_a_correct_server(every: int) -> None:
    """The recorded responses are compared only as far as the omitted steps cannot have changed them."""
    rng, failed = Rng(every), list[str]()
    for named in list_recorded_traces()[::every]:
        steps = tuple(number for number in range(1, len(named.trace.steps) + 1) if number == 1 or rng.below(5))
        plan = Plan(1, 15_000 + named.trace.end, (), (Play(5_000, "x1", (named.name,), steps=steps),), ALONE)
        failed += [f"{steps}: {each}" for each in findings(run(SCENARIOS["traces"], 1, plan))]

    assert failed == []


@pytest.mark.parametrize(
    ("names", "steps", "says"),
    [((ACKS,), (99,), "names step 99, but .* has 13 steps"), (("streams/limits/*",), (1,), "must name one trace")],
)
def test_steps_that_do_not_exist_are_refused(names: tuple[str, ...], steps: tuple[int, ...], says: str) -> None:
    """The error says what is wrong with the action."""
    with pytest.raises(BadPlanError, match=says):
        run(SCENARIOS["traces"], 1, Plan(1, 9_000, (), (Play(5_000, "x1", names, steps=steps),), ALONE))


def test_no_server_is_killed_while_a_pull_waits() -> None:
    """A restart would legitimately drop the waiting pull request."""
    (named,) = traces_matching(WAITING)
    steps = named.trace.steps
    pull = next(n for n, step in enumerate(steps) if isinstance(step, Request) and ".MSG.NEXT." in step.subject)

    positions = safe_restart_points(named.trace, normalized_refjs_replies(named.trace))

    assert pull in positions
    assert pull + 1 not in positions


@pytest.mark.parametrize(("pin", "is_safe"), [({}, True), ({"id": "nobody"}, False)])
def test_no_leader_steps_down_while_a_pull_with_a_pin_id_waits(pin: dict[str, str], *, is_safe: bool) -> None:
    """The new leader would check the ID again, and refuse the request if another client has been pinned since."""
    config = {"durable_name": "C", "ack_policy": "all", "priority_groups": ["g"], "priority_policy": "pinned_client"}
    requests = [
        ("$JS.API.STREAM.CREATE.%S", {"name": "%S", "subjects": ["%.*"]}),
        ("$JS.API.CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config}),
        ("$JS.API.CONSUMER.MSG.NEXT.%S.C", {"group": "g", **pin}),
        ("$JS.API.STREAM.INFO.%S", {}),
    ]
    steps = [Request(at=50 * n, lane=f"ask{n}", subject=to, json=body) for n, (to, body) in enumerate(requests)]
    trace = Trace(steps=steps, end=400)

    assert (3 in safe_restart_points(trace, normalized_refjs_replies(trace), is_handover=True)) is is_safe


def test_no_server_is_killed_after_it_has_refused_a_subscription() -> None:
    """The client would subscribe again after the restart, and get the error a second time."""
    steps = [
        {"do": "restart", "at": 0, "setup": {"accounts": [{"name": "A", "max_subscriptions": 2}]}},
        {"do": "connect", "at": 15, "client": "b", "lane": "errors"},
        *({"do": "subscribe", "at": 15 * n, "client": "b", "lane": f"s{n}", "subject": "%.a"} for n in range(2, 6)),
    ]
    trace = decode(json.dumps({"end": 200, "steps": steps}))

    assert 5 not in safe_restart_points(trace, normalized_refjs_replies(trace))


@pytest.mark.parametrize(("subject", "unsafe"), [("%.a", {4}), ("%.*", set())])
def test_no_server_is_killed_while_a_mirror_is_behind_the_start_of_its_origin(subject: str, unsafe: set[int]) -> None:
    """The mirror would skip the message that it has filtered out and that the origin has removed (STR-MIR-014)."""
    requests = [
        ("$JS.API.STREAM.CREATE.%S", {"name": "%S", "subjects": ["%.*"], "max_msgs": 1}),
        ("$JS.API.STREAM.CREATE.%C", {"name": "%C", "mirror": {"name": "%S", "filter_subject": subject}}),
        *((f"%.{token}", {}) for token in "bbaa"),
    ]
    steps = [Request(at=50 * n, lane=f"ask{n}", subject=to, json=body) for n, (to, body) in enumerate(requests)]
    trace = Trace(steps=steps, end=400)

    assert {*safe_restart_points(trace, normalized_refjs_replies(trace))} == {1, 2, 3, 4, 5} - unsafe


def test_unknown_trace_name_is_refused() -> None:
    """The error says what trace names look like."""
    with pytest.raises(BadPlanError, match="no trace matches 'stream/limit'"):
        played(1, "stream/limit")


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.long
def test_random_traces_get_the_responses_of_a_single_server(seed: int) -> None:
    """The scenario runs the traces that it has drawn, and checks their responses."""
    done = run(SCENARIOS["traces"], seed)

    assert done.result.kind == "ok"
    assert next(verdict for verdict in done.result.verdicts if verdict.property_id == "M5").examined >= 5


def test_extra_heartbeat_is_ignored_only_at_the_end() -> None:
    """A cluster is observed a little longer, and heartbeats have no time. An extra one between messages counts."""
    beat, first, second = {"headers": "NATS/1.0 100 Idle Heartbeat"}, {"at": "@10"}, {"at": "@20"}

    assert messages_received_by(50, {"sub": [first, beat]}, {"sub": [first]}) == {"sub": [first]}
    assert messages_received_by(50, {"sub": [first, beat]}, {"sub": [first, beat]}) == {"sub": [first, beat]}
    assert messages_received_by(50, {"sub": [first, beat, second]}, {"sub": [first, second]}) == {
        "sub": [first, beat, second]
    }
