"""Clients that run conformance vectors against simulated servers."""

from itertools import pairwise

import pytest

from sim.histories.records import Mark, Marked, VectorPlayed
from sim.plans.actions import Action, AddStream, Backup, Converse, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.world.setup import Setup
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import apply_mutants


def talked(servers: int, *actions: Action, end_ms: int = 40_000) -> Run:
    """Run the clients' actions without faults."""
    plan = Plan(1, end_ms, (), actions, Setup(servers=servers, quicker=8))
    return run(SCENARIOS["vectors"], 1, plan)


@pytest.mark.parametrize("servers", [1, 3])
def test_simulated_servers_pass_the_vectors(servers: int) -> None:
    """A standalone server is also restarted. On a cluster, vectors that restart the server are skipped."""
    played = talked(servers, Converse(5_000, "x1", ("STR-DUP-001/1", "recovery/counter*")))

    talks = [*played.history.of(VectorPlayed)]
    killed = [mark for mark in played.history.of(Marked) if mark.mark is Mark.KILLED]
    assert played.result.kind == "ok"
    assert "STR-DUP-001/1" in {talk.vector for talk in talks}
    assert (len(talks) > 1) == bool(killed) == (servers == 1)


def test_wrong_response_to_a_vector_is_flagged() -> None:
    """A server without deduplication fails the vector at the step that expects a duplicate."""
    fault = next(
        each
        for each in generate_module_mutants("refjs.core.stream.duplicate_window")
        if each.before == "now - timestamp"
    )
    with apply_mutants(fault):
        played = talked(1, Converse(5_000, "x1", ("STR-DUP-001/1",)))

    (broken,) = [verdict for verdict in played.result.verdicts if verdict.property_id == "M5"]
    assert "of STR-DUP-001/1 by x1 (publish " in broken.findings[0]


def test_vectors_run_one_at_a_time_alongside_other_clients() -> None:
    """Two clients that run vectors take turns, while a publisher continues beside them."""
    talks = [Converse(5_000, name, ("STR-DUP-001/1", "STR-EXP-*")) for name in ("x1", "x2")]
    played = talked(3, AddStream(0), Publish(5_000, "p1", 50, 10), *talks)

    spans = [(talk.since, talk.at) for talk in played.history.of(VectorPlayed)]
    assert len({talk.client for talk in played.history.of(VectorPlayed)}) == 2
    assert all(end <= begin for (_, end), (begin, _) in pairwise(spans))
    assert played.result.kind == "ok"


def test_run_ends_on_time_with_vectors_still_pending() -> None:
    """Vectors for which there is no time are aborted and not checked."""
    played = talked(1, Converse(5_000, "x1", ("streams/*",)), end_ms=11_000)

    assert played.simulated_ns == 11_000_000_000
    assert 0 < len([*played.history.of(VectorPlayed)]) < 190
    assert played.result.kind == "ok"


def test_backup_that_omits_a_message_is_flagged() -> None:
    """A restored stream equals the original, and a server that leaves a message out is flagged."""
    actions = AddStream(0, replicas=1), Publish(1_000, "p1", 30, 10, padding=100), Backup(6_000, "x1", consumers=True)
    intact = talked(1, *actions, end_ms=20_000)
    content = generate_module_mutants("refjs.core.jetstream.backups.backup_writer")
    fault = next(each for each in content if each.after == "message.seq >= self._last")
    with apply_mutants(fault):
        faulty = talked(1, *actions, end_ms=20_000)

    assert [talk.vector for talk in intact.history.of(VectorPlayed)] == ["backup of ORDERS"]
    assert intact.result.kind == "ok"
    (broken,) = [verdict for verdict in faulty.result.verdicts if not verdict.ok]
    assert "messages=30" in broken.findings[0]
    assert "messages=29" in broken.findings[0]
