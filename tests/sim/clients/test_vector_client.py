"""Clients that hold conversations of the conformance corpus with simulated servers."""

from __future__ import annotations

from itertools import pairwise

import pytest

from sim.histories.records import Mark, Marked, VectorPlayed
from sim.mutants.operators import mutants_of
from sim.mutants.patch import applied
from sim.plans.actions import Action, AddStream, Backup, Converse, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.world.setup import Setup


def talked(servers: int, *actions: Action, end_ms: int = 40_000) -> Run:
    """Let clients act on calm servers."""
    plan = Plan(1, end_ms, (), actions, Setup(servers=servers, quicker=8))
    return run(SCENARIOS["vectors"], 1, plan)


@pytest.mark.parametrize("servers", [1, 3])
def test_servers_answer_as_the_corpus_has_it(servers: int) -> None:
    """A lone server is restarted, too; of a cluster, what others would go on with is left out."""
    played = talked(servers, Converse(5_000, "x1", ("STR-DUP-001/1", "recovery/counter*")))

    talks = [*played.history.of(VectorPlayed)]
    killed = [mark for mark in played.history.of(Marked) if mark.mark is Mark.KILLED]
    assert played.result.kind == "ok"
    assert "STR-DUP-001/1" in {talk.vector for talk in talks}
    assert (len(talks) > 1) == bool(killed) == (servers == 1)


def test_another_answer_is_objected_to() -> None:
    """A server that knows no duplicates leaves the text where it should have told of one."""
    fault = next(each for each in mutants_of("refjs.stream.duplicate_window") if each.before == "now - timestamp")
    with applied(fault):
        played = talked(1, Converse(5_000, "x1", ("STR-DUP-001/1",)))

    (broken,) = [verdict for verdict in played.result.verdicts if verdict.property_id == "M5"]
    assert "of STR-DUP-001/1 by x1 (publish " in broken.findings[0]


def test_conversations_follow_one_another_while_others_work() -> None:
    """Two clients that talk take turns, and a publisher goes on beside them."""
    talks = [Converse(5_000, name, ("STR-DUP-001/1", "STR-EXP-*")) for name in ("x1", "x2")]
    played = talked(3, AddStream(0), Publish(5_000, "p1", 50, 10), *talks)

    spans = [(talk.since, talk.at) for talk in played.history.of(VectorPlayed)]
    assert len({talk.client for talk in played.history.of(VectorPlayed)}) == 2
    assert all(end <= begin for (_, end), (begin, _) in pairwise(spans))
    assert played.result.kind == "ok"


def test_a_run_ends_in_time_though_clients_talk() -> None:
    """What there is no time for is broken off, and not judged."""
    played = talked(1, Converse(5_000, "x1", ("streams/*",)), end_ms=11_000)

    assert played.simulated_ns == 11_000_000_000
    assert 0 < len([*played.history.of(VectorPlayed)]) < 190
    assert played.result.kind == "ok"


def test_a_backup_restores_what_was_there() -> None:
    """The restored stream is what the first one was; a server that leaves something out is objected to."""
    actions = AddStream(0, replicas=1), Publish(1_000, "p1", 30, 10, padding=100), Backup(6_000, "x1", consumers=True)
    intact = talked(1, *actions, end_ms=20_000)
    content = mutants_of("refjs.jetstream.backups.backup_content")
    fault = next(each for each in content if each.after == "message.seq >= self._last")
    with applied(fault):
        faulty = talked(1, *actions, end_ms=20_000)

    assert [talk.vector for talk in intact.history.of(VectorPlayed)] == ["backup of ORDERS"]
    assert intact.result.kind == "ok"
    (broken,) = [verdict for verdict in faulty.result.verdicts if not verdict.ok]
    assert "messages=30" in broken.findings[0]
    assert "messages=29" in broken.findings[0]
