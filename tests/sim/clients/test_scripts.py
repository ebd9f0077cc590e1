"""Clients that play the oracle's scripts: replicas and restarts change no answer, or a judge sees it."""

from __future__ import annotations

import pytest

from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Request
from sim import SCENARIOS, Plan, run
from sim.clients.scripts import named, safe_restart_points, up_to
from sim.histories.records import Mark, Marked, VectorPlayed
from sim.mutants.operators import mutants_of
from sim.mutants.patch import Mutant, applied
from sim.plans.actions import Ending, Play
from sim.plans.plan import BadPlanError
from sim.scenarios.scenario import Run
from sim.shrinking import shrink
from sim.world.setup import Setup

ACKS = "consumers/acks/middle/ack/workqueue/explicit"
WAITING = "consumers/pulls/batch=3,max_bytes=132/empty"


def played(servers: int, *scripts: str, restarts: int = 0, ending: Ending = Ending.KILL) -> Run:
    setup = Setup(servers, 50_000, routes_end=True, quicker=8, snapshot_entries=3)
    playing = Play(5_000, "x1", scripts, servers, restarts, ending)
    return run(SCENARIOS["traces"], 1, Plan(1, 60_000, (), (playing,), setup))


def findings(done: Run) -> list[str]:
    return [finding for verdict in done.result.verdicts if verdict.property_id == "M5" for finding in verdict.findings]


def left_out(module: str, statement: str) -> Mutant:
    return next(each for each in mutants_of(module) if each.before.startswith(statement) and each.after == "pass")


@pytest.mark.parametrize("servers", [1, 3])
def test_servers_that_are_killed_between_requests_answer_as_one_that_is_not(servers: int) -> None:
    """Each script is played, all servers are killed twice in it, and no judge objects."""
    done = played(servers, ACKS, "streams/requests/delete-99/full/memory", restarts=2)

    talks = [*done.history.of(VectorPlayed)]
    kills = [each for each in done.history.of(Marked) if each.mark is Mark.KILLED]
    assert done.result.kind == "ok"
    assert len(talks) == 2
    assert len(kills) == 2 * servers * len(talks)


@pytest.mark.parametrize(
    ("ending", "mark", "each"), [(Ending.POWER, Mark.POWER_FAILED, 3), (Ending.LOST_DISK, Mark.WIPED, 1)]
)
def test_neither_a_loss_of_power_nor_one_of_a_disk_changes_an_answer(ending: Ending, mark: Mark, each: int) -> None:
    """All three servers lose their power between two requests, or one of them its disk."""
    done = played(3, ACKS, restarts=2, ending=ending)

    assert done.result.kind == "ok"
    assert sum(one.mark is mark for one in done.history.of(Marked)) == 2 * each


def test_a_plan_is_shrunk_to_the_script_that_goes_wrong() -> None:
    """Here the first, for all of them tell when the last message came."""
    scripts = ACKS, "streams/requests/delete-99/full/memory", WAITING
    with applied(left_out("refjs.stream.store", "self.last_ts = message.ts")):
        *_, last = shrink(played(1, *scripts), lambda plan: run(SCENARIOS["traces"], plan.seed or 0, plan))

    assert [action.scripts for action in last.best.plan.clients or () if isinstance(action, Play)] == [(ACKS,)]


def test_what_only_a_restart_shows_is_found() -> None:
    """Deliveries that are read back wrongly change no answer, until the server is killed."""
    fault = next(each for each in mutants_of("refjs.consumer.entries") if each.before.startswith("return Deliver"))
    with applied(fault):
        assert not findings(played(1, ACKS))
        assert played(1, ACKS, restarts=20).result.kind == "safety"


def test_a_reference_that_goes_wrong_does_not_take_the_judge_along() -> None:
    """Where the simulated server and the reference have the same fault, what was recorded tells it."""
    with applied(left_out("refjs.stream.store", "self.last_ts = message.ts")):
        (finding,) = findings(played(1, "streams/requests/delete-99/full/memory"))

    assert "the recorded nats-server responses" in finding


def test_no_server_is_killed_while_a_pull_waits() -> None:
    """It would be forgotten, and rightly so."""
    (script,) = named(WAITING)
    steps = script.trace.steps
    pull = next(n for n, step in enumerate(steps) if isinstance(step, Request) and ".MSG.NEXT." in step.subject)

    positions = safe_restart_points(script.trace, play_here(script.trace))

    assert pull in positions
    assert pull + 1 not in positions


def test_a_name_that_no_script_has_is_refused() -> None:
    """The sentence says what names look like."""
    with pytest.raises(BadPlanError, match="no script matches 'stream/limit'"):
        played(1, "stream/limit")


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.long
def test_drawn_scripts_go_as_with_one_server(seed: int) -> None:
    """The scenario plays what it has drawn, and judges it."""
    done = run(SCENARIOS["traces"], seed)

    assert done.result.kind == "ok"
    assert next(verdict for verdict in done.result.verdicts if verdict.property_id == "M5").examined >= 5


def test_a_last_heartbeat_may_have_come_after_the_end() -> None:
    """A cluster is listened to a little longer, and a heartbeat does not say when it came; one amid messages counts."""
    beat, first, second = {"headers": "NATS/1.0 100 Idle Heartbeat"}, {"at": "@10"}, {"at": "@20"}

    assert up_to(50, {"sub": [first, beat]}, {"sub": [first]}) == {"sub": [first]}
    assert up_to(50, {"sub": [first, beat]}, {"sub": [first, beat]}) == {"sub": [first, beat]}
    assert up_to(50, {"sub": [first, beat, second]}, {"sub": [first, second]}) == {"sub": [first, beat, second]}
