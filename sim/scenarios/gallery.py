"""Runs the gallery of published nats-server bugs, each of which is reproduced in less than a second.

Each bug is reproduced with a few publishes, a few faults, and a profile that makes the servers imitate the affected
nats-server release. Most bugs need only a Raft group without JetStream, but bugs in stream metadata need complete
servers.

A bug is *reproduced* if the checkers report the published violation while the servers imitate the affected release.
refjs is *safe* from a bug if the plan that reproduces the bug passes on refjs. The gallery also shows whether each bug
occurs when the servers imitate the newest nats-server release.
"""

import re
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, final

from refjs.support.release_names import NEWEST
from sim.checkers.verdict import Kind
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.profiles import SAFE, Profile, build_profile
from sim.deployments.raft_group import RaftGroup
from sim.scenarios.findings import Finding
from sim.scenarios.scenario import Run, Scenario, run
from sim.world.setup import Setup

ROOM: Final = "gallery/"
"""The prefix of all gallery scenario names."""
_PROPERTIES: Final = ("P1", "P2", "P3", "P4", "C4", "R1", "R5", "R6", "R7", "R11", "M1", "L1", "L2")


@final
@dataclass(frozen=True, slots=True)
class Reproduction:
    """A published bug, with its runs on imitations of the affected and newest nats-server releases and on refjs."""

    finding: Finding
    historic: Run
    newest: Run
    safe: Run

    @property
    def evidence(self) -> str:
        """The violation that matches the bug report, or an empty string if the bug was not reproduced."""
        return find_matching_violation(self.finding, self.historic)

    @property
    def is_open(self) -> bool:
        """Whether the bug also occurs when the servers imitate the newest nats-server release."""
        return bool(find_matching_violation(self.finding, self.newest))

    @property
    def as_expected(self) -> bool:
        """Whether the bug was reproduced under the affected release and does not occur with refjs."""
        return bool(self.evidence) and self.safe.result.kind is Kind.OK


def show(finding: Finding) -> Reproduction:
    """Run a published bug's plan on imitations of the affected and newest nats-server releases, and on refjs.

    The imitation of the newest release uses the same ``sync_interval`` as the affected release.
    """
    newest = build_profile(NEWEST).syncing(finding.profile.disk_behaviour.sync_every_ns)
    return Reproduction(finding, play(finding, finding.profile), play(finding, newest), play(finding, SAFE))


def find_matching_violation(finding: Finding, played: Run) -> str:
    """Return the run's violation that matches the bug report, or an empty string if no violation matches."""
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
    """Run the plan of a published bug on servers that imitate the release described by ``profile``."""
    return run(scenario_for_published_bug(finding, profile), finding.seed)


def scenario_for_published_bug(finding: Finding, profile: Profile) -> Scenario:
    """Return a scenario that runs a published bug's plan on servers that imitate the release in ``profile``."""
    # Opening streams at the start is imitated with a snapshot of the metadata, and a plan times its snapshots itself.
    profile = replace(profile, compact_every=finding.compact_every, room=finding.room, opens_streams_at_start=False)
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
