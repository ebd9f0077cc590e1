"""The specification of Raft admits what simulated groups do, and refuses faults."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import pytest
from msgspec.structs import replace as replace_struct

from refjs.cluster.logs import META
from refjs.models.specification import spin
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.cluster.profiles import SAFE, Profile
from sim.cluster.raft_group import RaftGroup
from sim.cluster.transitions import Transitions
from sim.faults import BitFlips, LostDisk
from sim.histories.history import History
from sim.mutants.campaign import raft_rules
from sim.mutants.patch import applied, load
from sim.mutants.triggers import TRIGGERS
from sim.plans.actions import Action, appending
from sim.plans.plan import Plan
from sim.scenarios.raft_group import raft_group
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import Cluster, Scenario, generate_plan, run
from sim.world.network import Network
from sim.world.replica import GROUP
from sim.world.setup import Setup
from sim.world.world import World

pytestmark = pytest.mark.needs("spin", "gcc")

BATCH: Final = 30
CHAOS: Final = replace(raft_group(), clients=appending(publishers=1, every_ms=2_000))
FAULTS: Final = {
    "vote told before it is durable": "new_term>=kept_term",
    "ballot forgotten by a restart": "new_term>=kept_term",
    "sent counts as stored": "commit[s]==i",
    "entries acknowledged before they are durable": "commit[s]==i",
    "half is a quorum": "commit[s]==i",
    "logs compared by length only": "asked_last",
}
"""Faults seeded in the core, and what the specification then misses: the third is a stale leader that commits."""
ELECTED: Final = (
    *("Campaign 0 0 0", "TellVote 0 0 0", "is 0 1 0 1 0 0 0"),
    *("Enter 1 1 0", "Vote 1 0 0", "TellVote 1 0 0", "is 1 1 0 0 0 0 0"),
    *("Win 0 0 0", "is 0 1 0 2 1 1 0"),
)
"""Server 0 leads the first term by the vote of server 1, and has made its first entry."""
INVENTED: Final = {
    "a term": ("2 9 1 0 0 0", "new_term<=term"),
    "a vote": ("2 0 1 0 0 0", "chose"),
    "entries of no term": ("2 0 255 7 0 7", "was_held"),
    "another server's entry": ("1 1 0 1 1 0", "was_held"),
    "a longer log": ("0 1 0 2 1 0", "was_held"),
    "a snapshot of what is not committed": ("0 1 0 1 1 1", "i<=commit"),
}
"""What a restart finds (server, term, vote, length, last term, snapshot), and the assertion that refuses it."""


def listening(scenario: Scenario, profile: Profile = SAFE) -> tuple[Scenario, list[Transitions]]:
    """The scenario with a listener, which is in the list once a run has begun."""
    listeners: list[Transitions] = []

    def deploy(world: World, network: Network, history: History, setup: Setup, do: tuple[Action, ...]) -> RaftGroup:
        group = RaftGroup(world, network, history, setup, do, profile=profile)
        group.observer.listener = Transitions(group.peers, GROUP)
        listeners.append(group.observer.listener)
        return group

    return replace(scenario, deploy=deploy), listeners


def unbroken(scenario: Scenario, seed: int) -> Plan:
    """The plan of a seed without lost and damaged disks, of which the specification is silent."""
    plan = generate_plan(scenario, seed)
    faults = tuple(fault for fault in plan.faults if not isinstance(fault, LostDisk | BitFlips))
    return replace_struct(plan, faults=faults)


def recorded(scenario: Scenario, seed: int, profile: Profile = SAFE) -> list[str]:
    """The transitions of a group through every trouble but lost and damaged disks."""
    heard, listeners = listening(scenario, replace(profile, compact_every=10))
    run(heard, seed, unbroken(scenario, seed))
    return listeners[0].lines


@pytest.mark.parametrize("invented", INVENTED)
def test_a_restart_invents_nothing(invented: str) -> None:
    """A server that begins again with a term, a vote, entries or a snapshot that it never had is refused."""
    found, missed = INVENTED[invented]

    assert missed in spin.why_refused(3, [*ELECTED, f"again {found}"])


@pytest.mark.parametrize("found", ["0 1 0 1 1 0", "0 1 0 0 0 0"])
def test_a_restart_may_find_what_was_not_promised(found: str) -> None:
    """An entry that a server had, and told nobody of, may be there after a restart or not."""
    assert spin.why_refused(3, [*ELECTED, f"again {found}"]) == ""


@pytest.mark.parametrize("first", range(0, 300, BATCH))
def test_what_simulated_groups_do_is_possible(first: int) -> None:
    """Through kills, power failures, partitions and new members a group takes a path of the specification."""
    refused = {seed: spin.why_refused(3, recorded(CHAOS, seed)) for seed in range(first, first + BATCH)}

    assert {seed: why for seed, why in refused.items() if why} == {}


@pytest.mark.parametrize("seed", range(4))
def test_what_whole_clusters_do_is_possible(seed: int) -> None:
    """Through every trouble at once the group that keeps a cluster's metadata takes a path of the specification."""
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
    assert spin.why_refused(3, listeners[0].lines) == ""


@pytest.mark.parametrize("name", FAULTS)
def test_what_a_faulty_core_does_is_refused(name: str) -> None:
    """A run with a seeded fault is no path of the specification, and the same plan without the fault is one."""
    mutant = next(each for each in load() if name in {each.patch.name, each.patch.alias})
    fault = mutant.patch
    intact = replace(SAFE, cautious=fault.prevotes or not fault.contested, contested=fault.contested)
    faulty = replace(intact, rules=raft_rules(fault)) if fault.switch else intact
    scenario = replace(CHAOS, plan=TRIGGERS.get(fault.trigger, CHAOS.plan), clients=fault.clients or CHAOS.clients)
    with applied(mutant):
        refused = spin.why_refused(3, recorded(scenario, 0, faulty))

    assert FAULTS[name] in refused
    assert spin.why_refused(3, recorded(scenario, 0, intact)) == ""


def test_listening_changes_no_history() -> None:
    """A run of which the transitions are written has the history that it has without."""
    heard, listeners = listening(CHAOS)

    assert run(heard, 3).history.fingerprint() == run(CHAOS, 3).history.fingerprint()
    assert listeners[0].lines
