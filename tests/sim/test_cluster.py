"""Complete simulated clusters under every kind of fault, checked against every property."""

from dataclasses import replace
from functools import cache, partial

import pytest

from refjs.core.raft.config import RaftRules
from sim.checkers.catalogue import PROPERTY_IDS
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.histories.records import AckConfirmed, Completed, Delivered, Mark, Marked
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from tests.sim.raft_runs import failed, fingerprints

WHOLE = [name for name, scenario in SCENARIOS.items() if scenario.deploy is JetStreamCluster]


@cache
def whole_run(name: str) -> Run:
    """Return one checked run of a scenario."""
    return run(SCENARIOS[name], 2)


@pytest.mark.req(
    "CLU-PUB-001", "CLU-PUB-002", "CLU-PUB-004", "CLU-PUB-006", "CLU-MET-004", "CLU-REC-001", "CLU-CON-001",
    "CLU-CON-003", "STR-DUP-001", "STR-SEQ-001", "CON-ACK-002", "CON-ACK-010",
)  # fmt: skip
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.smoke) if name == "leader_crash" else name for name in WHOLE]
)
@pytest.mark.long
def test_cluster_satisfies_every_property_in_each_scenario(name: str) -> None:
    """Under any faults, no acknowledged message is lost or duplicated, and the cluster recovers after the heal."""
    outcome = whole_run(name)

    assert failed(outcome) == []


@pytest.mark.long
def test_scenarios_together_exercise_every_property() -> None:
    """Every property has evidence to check in at least one scenario."""
    names = [*WHOLE, "vectors"]
    checked = {v.property_id for name in names for v in whole_run(name).result.verdicts if v.examined}

    assert set(PROPERTY_IDS) - checked == set()


@pytest.mark.long
def test_scenarios_produce_faults_redeliveries_and_retries() -> None:
    """The runs include kills, new leaders, redeliveries, retries, duplicates and confirmed acks."""
    records = [record for name in WHOLE for record in whole_run(name).history.records]
    marks = {record.mark for record in records if isinstance(record, Marked)}
    completed = [record for record in records if isinstance(record, Completed)]

    assert marks >= {Mark.KILLED, Mark.POWER_FAILED, Mark.STARTED, Mark.LED, Mark.DEPOSED, Mark.CUT, Mark.WEATHER}
    assert any(record.delivery > 1 for record in records if isinstance(record, Delivered))
    assert any(record.attempts > 1 for record in completed)
    assert any(record.duplicate and record.attempts > 1 for record in completed)
    assert any(isinstance(record, AckConfirmed) for record in records)


@pytest.mark.long
def test_ack_before_sync_is_detected_as_data_loss() -> None:
    """Servers that acknowledge data before it is durable lose it in a power failure, and P3 reports that."""
    hasty = partial(JetStreamCluster, rules=RaftRules(ack_before_sync=True))
    scenario = replace(SCENARIOS["power_failure"], deploy=hasty)
    violated = (v.property_id for seed in (1, 2, 3) for v in run(scenario, seed).result.verdicts if not v.ok)

    assert "P3" in violated


def test_a_cluster_is_deterministic() -> None:
    """Two processes with different hash seeds record byte-identical histories of a complete cluster."""
    first, second = fingerprints("power_failure", 3)

    assert first == second
