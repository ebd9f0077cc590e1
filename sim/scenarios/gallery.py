"""The gallery: what others found in released servers, each as a plan that takes less than a second.

A finding is reproduced with a few publishes, a few faults, and the carelessness of the release (``profiles``): with
Raft alone, or where it is about what streams there are, with whole servers.  It is *reproduced* when the judges report
under that release what the report describes, and *safe* when the same plan takes nothing from refjs.  What the newest
release makes of it is shown, too.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, final

from sim.checkers.verdict import Kind
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.cluster.profiles import NATS_2_15, SAFE, Profile
from sim.cluster.raft_group import RaftGroup
from sim.scenarios.findings import Finding
from sim.scenarios.scenario import Run, Scenario, run
from sim.world.setup import Setup

ROOM: Final = "gallery/"
"""How the names of the findings' scenarios begin."""
_PROPERTIES: Final = ("P1", "P2", "P3", "P4", "C4", "R1", "R5", "R6", "R7", "R11", "M1", "L1", "L2")


@final
@dataclass(frozen=True, slots=True)
class Reproduction:
    """A finding, and what came of its plan under the release that it was found in, the newest one, and refjs."""

    finding: Finding
    historic: Run
    newest: Run
    safe: Run

    @property
    def evidence(self) -> str:
        """What the judges say that the report described; empty where they do not."""
        return evidence(self.finding, self.historic)

    @property
    def is_open(self) -> bool:
        """Whether the newest release still behaves so."""
        return bool(evidence(self.finding, self.newest))

    @property
    def as_expected(self) -> bool:
        """Whether it was reproduced, and refjs is safe from it."""
        return bool(self.evidence) and self.safe.result.kind is Kind.OK


def show(finding: Finding) -> Reproduction:
    """Run a finding's plan under its release, under the newest one with the same ``sync_interval``, and under refjs."""
    newest = NATS_2_15.syncing(finding.profile.disk_behaviour.sync_every_ns)
    return Reproduction(finding, play(finding, finding.profile), play(finding, newest), play(finding, SAFE))


def evidence(finding: Finding, played: Run) -> str:
    """Return what the judges of a run say that the finding's report described; empty where they do not."""
    return next(
        (
            said
            for verdict in played.result.verdicts
            if verdict.property_id == finding.property_id
            for said in verdict.findings
            if re.search(finding.says, said)
        ),
        "",
    )


def play(finding: Finding, profile: Profile) -> Run:
    """Run a finding's plan under any profile."""
    return run(scenario_of(finding, profile), finding.seed)


def scenario_of(finding: Finding, profile: Profile) -> Scenario:
    """Return the scenario in which a finding's plan happens, under any profile."""
    profile = replace(profile, compact_every=finding.compact_every, room=finding.room)
    whole = partial(JetStreamCluster, profile=profile, compact_every=finding.compact_every)
    return Scenario(
        name=f"{ROOM}{finding.name}",
        question=finding.story,
        deploy=whole if finding.streams else partial(RaftGroup, profile=profile),
        plan=lambda _rng, _servers: finding.plan,
        clients=finding.plan.clients or (),
        setup=Setup(servers=finding.servers),
        properties=_PROPERTIES,
    )
