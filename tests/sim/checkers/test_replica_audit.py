"""The auditor compares states field by field, and records only the differences."""

import pytest
from msgspec.structs import replace

from refjs.core.consumer.entries import Acknowledge, AdvanceTime, Deliver
from refjs.core.raft.messages import Entry, EntryKind
from refjs.core.replica.entries import CreateConsumer, ForConsumer, GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from sim.checkers.online.replica_audit import Auditor
from sim.histories.history import History
from sim.histories.records import AckConfirmed, Unequal, Unlogged
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import generate_plan, run
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import apply_mutants

CONSUMER = ConsumerConfig(ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_deliver=-1)


def replica(deliveries: int) -> Replica:
    """Return a stream with one message that its consumer has delivered ``deliveries`` times and must redeliver."""
    made = Replica(StreamConfig(name="S", subjects=["s"]), 0, DEFAULT)
    made.apply(CreateConsumer("c", encode_config(CONSUMER), 0))
    made.apply(Publish(b"s", 0, b"", 0))
    for number in range(deliveries):
        made.apply(ForConsumer("c", Deliver([1], number * SECOND, 0)))
        made.apply(ForConsumer("c", AdvanceTime((number + 1) * SECOND)))
    return made


def test_equal_replica_states_record_no_difference() -> None:
    """Two servers at the same log index, and their snapshots, have equal states."""
    history = History()
    auditor = Auditor(history)
    auditor.compare_replica_states("n1", "g", 5, replica(2))
    auditor.compare_replica_states("n2", "g", 5, replica(2))

    assert history.records == []


def test_replicas_are_compared_only_at_the_same_log_index() -> None:
    """Each differing field is recorded. States at different indexes are not compared."""
    history = History()
    auditor = Auditor(history)
    auditor.compare_replica_states("n1", "g", 5, replica(2))
    auditor.compare_replica_states("n2", "g", 4, replica(1))
    assert history.records == []

    auditor.compare_replica_states("n3", "g", 5, replica(1))

    found = [(each.server, each.other, each.field) for each in history.of(Unequal)]
    assert ("n3", "n1", "delivery counts of c") in found


@pytest.mark.parametrize(
    ("left_out", "field"),
    [
        ("consumer.pending.queue(seq)", "redelivery queue of c"),
        ("consumer.timestamp = timestamp", "time of c"),
    ],
)
def test_field_missing_from_a_snapshot_is_detected(left_out: str, field: str) -> None:
    """A field that the core fails to write or read is detected before any server has lost it."""
    fault = next(each for each in generate_module_mutants("refjs.core.consumer.snapshot") if each.before == left_out)
    history = History()
    with apply_mutants(fault):
        Auditor(history).compare_replica_states("n1", "g", 5, replica(2))

    assert field in [each.field for each in history.of(Unequal) if not each.other]


def test_confirmed_ack_missing_from_the_log_is_detected() -> None:
    """An ack that was confirmed to a client but never committed is reported at the end."""
    history = History()
    auditor = Auditor(history)
    for seq in (2, 3):
        history.add(AckConfirmed(1, "w", "S/c", seq))
    entries = CreateConsumer("c", encode_config(CONSUMER), 0), ForConsumer("c", Acknowledge(2, 2, 1))
    encoded = [Entry(index, 1, EntryKind.NORMAL, GroupCodec().encode(each)) for index, each in enumerate(entries, 1)]
    auditor.record_committed_entries("$G/S-1", encoded)

    auditor.check_confirmed_acks_in_log()

    assert [each.seq for each in history.of(Unlogged)] == [3]


def test_log_not_written_to_disk_is_detected() -> None:
    """The auditor compares a server's log with what a restart would restore, long before the server restarts."""
    scenario = scenario_named("power_cuts")
    faults = [
        each for each in generate_module_mutants("refjs.core.raft.durable_state") if each.function == "DiskStore.append"
    ]
    with apply_mutants(next(each for each in faults if each.after == "pass")):
        result = run(scenario, 1).result

    (found,) = [each for each in result.verdicts if each.property_id == "R10"]
    assert "a restart from its disk restored ()" in found.findings[0]


def test_state_that_a_restart_would_not_restore_is_detected() -> None:
    """The snapshot on disk and the entries after it must add up to the server's state in memory."""
    scenario = scenario_named("power_cuts")
    plan = generate_plan(scenario, 1)
    assert plan.setup is not None
    plan = replace(plan, setup=replace(plan.setup, snapshot_entries=10))
    fault = next(
        each
        for each in generate_module_mutants("refjs.core.replica.replica")
        if each.before == "replica.revision = revision"
    )
    with apply_mutants(fault):
        history = run(scenario, 1, plan).history

    assert ("revision", "its disk") in {(each.field, each.other) for each in history.of(Unequal)}
    assert not [*run(scenario, 1, plan).history.of(Unequal)]
