"""Only a replica that has all messages of its stream counts for the redundancy."""

from math import inf

import pytest
from msgspec.structs import replace

from refjs.core.types.units import SECOND
from sim import Experiment, Result, actions
from sim.analysis import collect, measure
from sim.analysis.redundancy import list_replica_spans
from sim.histories.history import History
from sim.histories.records import Observed, Sized


@pytest.fixture(scope="module")
def healthy() -> Result:
    """Return a run without faults, whose history the tests edit."""
    return Experiment(release="refjs", duration=12, settle=2).publish(2).run()


def test_stream_that_vanishes_never_regains_its_redundancy(healthy: Result) -> None:
    """nats-server 2.10.22 can lose a whole stream, and no replica is sampled or observed after that."""
    since = healthy.origin_ns + 5 * SECOND
    kept = [e for e in healthy.run.history.records if not (isinstance(e, Sized | Observed) and e.at > since)]
    assert measure(History(records=kept)).reduced_redundancy_seconds == inf


def test_deleted_stream_needs_no_replicas() -> None:
    """A stream that an administrator has deleted has not vanished."""
    experiment = Experiment(release="refjs", duration=10, settle=2).publish(2, count=4).add(actions.Delete, at=5)
    assert experiment.run().reduced_redundancy_seconds == 0


def test_replica_without_old_messages_is_not_current(healthy: Result) -> None:
    """After a bit flip, nats-server 2.12.1 keeps a replica that follows the leader but lacks the first messages."""
    since = healthy.origin_ns + 5 * SECOND
    records = [
        replace(e, first_seq=6, messages=e.messages - 5)
        if isinstance(e, Sized) and e.server == "n1" and e.at > since
        else e
        for e in healthy.run.history.records
    ]
    assert measure(History(records=records)).reduced_redundancy_seconds == inf


def test_removals_by_acks_leave_the_replicas_current() -> None:
    """A follower that is cut off from a work queue keeps more messages than the replicas that are current."""
    experiment = Experiment(release="refjs", duration=14, settle=2).stream(retention="workqueue").publish(20, count=20)
    result = experiment.consume(handler="500ms").cut_off("n3", at=3, lasting=6).run()
    spans = list_replica_spans(collect(result.run.history), "ORDERS")
    assert {each.server for each in spans if not each.is_current} <= {"n3"}


def test_catch_up_continues_between_late_samples(healthy: Result) -> None:
    """A busy server answers late, which must not interrupt its catch-up in the picture."""
    begin, end = healthy.origin_ns + 3 * SECOND, healthy.origin_ns + 11 * SECOND
    slow = [e for e in healthy.run.history.of(Sized) if e.server == "n1" and begin < e.at < end]
    records = [
        replace(e, is_unwritten=True) if e is slow[0] else e for e in healthy.run.history.records if e not in slow[1:]
    ]
    spans = list_replica_spans(collect(History(records=records)), "ORDERS")
    assert [each.end >= end for each in spans if not each.is_current] == [True]
