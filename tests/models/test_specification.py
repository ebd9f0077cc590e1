"""The Raft specification accepts the behaviour of simulated groups, and rejects injected bugs."""

from dataclasses import replace
from typing import Final

import pytest
from msgspec.structs import replace as replace_struct

from refjs.core.cluster.groups.logs import META
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.profiles import SAFE, Profile
from sim.deployments.raft_group import RaftGroup
from sim.faults import BitFlips, LostDisk
from sim.histories.history import History
from sim.plans.actions import Action, appending
from sim.plans.plan import Plan
from sim.scenarios.raft_group import raft_group
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Cluster, Scenario, generate_plan, run
from sim.world.network import Network
from sim.world.replica import GROUP
from sim.world.setup import Setup
from sim.world.world import World
from tests.models.trace_validation import history_rejection_reason
from tests.models.transitions import Transitions
from tools.mutants.campaign import raft_rules_with_bug
from tools.mutants.patch import apply_mutants, load_patch_mutants
from tools.mutants.triggers import TRIGGERS

pytestmark = pytest.mark.needs("spin", "gcc")

BATCH: Final = 30
CHAOS: Final = replace(raft_group(), clients=appending(publishers=1, every_ms=2_000))
FAULTS: Final = {
    "vote sent before it is durable": "new_term>=kept_term",
    "ballot forgotten by a restart": "new_term>=kept_term",
    "sent counts as stored": "commit[s]==i",
    "entries acknowledged before they are durable": "commit[s]==i",
    "half is a quorum": "commit[s]==i",
    "logs compared by length only": "asked_last",
}
"""Bugs injected into the core, each with the assertion that then fails. The third makes a stale leader commit."""
ELECTED: Final = (
    *("Campaign 0 0 0", "TellVote 0 0 0", "is 0 1 0 1 0 0 0"),
    *("Enter 1 1 0", "Vote 1 0 0", "TellVote 1 0 0", "is 1 1 0 0 0 0 0"),
    *("Win 0 0 0", "is 0 1 0 2 1 1 0"),
)
"""Server 0 has won the first term with the vote of server 1, and has appended its first entry."""
INVENTED: Final = {
    "a term": ("2 9 1 0 0 0", "new_term<=term"),
    "a vote": ("2 0 1 0 0 0", "chose"),
    "entries of no term": ("2 0 255 7 0 7", "was_held"),
    "another server's entry": ("1 1 0 1 1 0", "was_held"),
    "a longer log": ("0 1 0 2 1 0", "was_held"),
    "a snapshot of what is not committed": ("0 1 0 1 1 1", "i<=commit"),
}
"""The state after a restart (server, term, vote, length, last term, snapshot), and the assertion that rejects it."""


def listening(scenario: Scenario, profile: Profile = SAFE) -> tuple[Scenario, list[Transitions]]:
    """Return the scenario with a listener, and a list that holds the listener once a run has begun."""
    listeners: list[Transitions] = []

    def deploy(world: World, network: Network, history: History, setup: Setup, do: tuple[Action, ...]) -> RaftGroup:
        group = RaftGroup(world, network, history, setup, do, profile=profile)
        group.observer.listener = Transitions(group.peers, GROUP)
        listeners.append(group.observer.listener)
        return group

    return replace(scenario, deploy=deploy), listeners


def unbroken(scenario: Scenario, seed: int) -> Plan:
    """Return the plan of a seed without lost or damaged disks, which the specification does not cover."""
    plan = generate_plan(scenario, seed)
    faults = tuple(fault for fault in plan.faults if not isinstance(fault, LostDisk | BitFlips))
    return replace_struct(plan, faults=faults)


def recorded(scenario: Scenario, seed: int, profile: Profile = SAFE) -> list[str]:
    """Return the transitions of a group under all faults except lost and damaged disks."""
    heard, listeners = listening(scenario, replace(profile, compact_every=10))
    run(heard, seed, unbroken(scenario, seed))
    return listeners[0].lines


@pytest.mark.parametrize("invented", INVENTED)
def test_spec_rejects_a_restart_with_state_the_server_never_had(invented: str) -> None:
    """The specification rejects a server that restarts with a term, vote, entries or snapshot that it never had."""
    found, missed = INVENTED[invented]

    assert missed in history_rejection_reason(3, [*ELECTED, f"again {found}"])


@pytest.mark.parametrize("found", ["0 1 0 1 1 0", "0 1 0 0 0 0"])
def test_spec_lets_a_restart_keep_or_lose_an_unannounced_entry(found: str) -> None:
    """An entry that a server had but never announced may be present or missing after a restart."""
    assert history_rejection_reason(3, [*ELECTED, f"again {found}"]) == ""


@pytest.mark.parametrize("first", range(0, 300, BATCH))
def test_simulated_raft_groups_conform_to_the_spec(first: int) -> None:
    """Under kills, power failures, partitions and membership changes, a group follows a path of the specification."""
    refused = {seed: history_rejection_reason(3, recorded(CHAOS, seed)) for seed in range(first, first + BATCH)}

    assert {seed: why for seed, why in refused.items() if why} == {}


@pytest.mark.parametrize("seed", range(4))
def test_metadata_group_conforms_to_the_spec_under_chaos(seed: int) -> None:
    """Under all faults at once, the metadata group of a cluster follows a path of the specification."""
    scenario = scenario_named("chaos")
    listeners: list[Transitions] = []

    def deploy(world: World, network: Network, history: History, setup: Setup, do: tuple[Action, ...]) -> Cluster:
        cluster = scenario.deploy(world, network, history, setup, do)
        assert isinstance(cluster, JetStreamCluster)
        cluster.observer.listener = Transitions(tuple(cluster.names), META)
        listeners.append(cluster.observer.listener)
        return cluster

    run(replace(scenario, deploy=deploy), seed, unbroken(scenario, seed))

    assert listeners[0].lines
    assert history_rejection_reason(3, listeners[0].lines) == ""


@pytest.mark.parametrize("name", FAULTS)
def test_spec_rejects_runs_with_an_injected_bug(name: str) -> None:
    """The specification rejects a run with an injected bug, and accepts the same plan without the bug."""
    mutant = next(each for each in load_patch_mutants() if each.name == name)
    fault = mutant.patch
    intact = replace(SAFE, cautious=fault.prevotes or not fault.contested, contested=fault.contested)
    faulty = replace(intact, rules=raft_rules_with_bug(fault)) if fault.switch else intact
    scenario = replace(CHAOS, plan=TRIGGERS.get(fault.trigger, CHAOS.plan), clients=fault.clients or CHAOS.clients)
    with apply_mutants(mutant):
        refused = history_rejection_reason(3, recorded(scenario, 0, faulty))

    assert FAULTS[name] in refused
    assert history_rejection_reason(3, recorded(scenario, 0, intact)) == ""


def test_recording_transitions_does_not_change_the_history() -> None:
    """A run has the same history whether or not its transitions are recorded."""
    heard, listeners = listening(CHAOS)

    assert run(heard, 3).history.fingerprint() == run(CHAOS, 3).history.fingerprint()
    assert listeners[0].lines
