"""Plays one situation of flow control, and records what it has found."""

from collections.abc import Sequence
from typing import Final, final

from simpy.events import ProcessGenerator

from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Finding, Verdict, verdict_from_findings
from sim.deployments.flow.site import BrokenRuleError, FlowSite
from sim.deployments.flow.situations import SITUATIONS
from sim.deployments.leafnodes.hosts import SiteHosts
from sim.histories.history import History
from sim.histories.scenario_checks import FlowChecked
from sim.plans.actions import Action
from sim.plans.plan import BadPlanError
from sim.world.network import MILLION, Network
from sim.world.setup import Setup
from sim.world.world import World

SERVERS: Final = 5


@final
class FlowDeployment(SiteHosts):
    """The servers of a ``FlowSite``. The seed selects the situation, so consecutive seeds play each in turn."""

    def __init__(
        self, world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
    ) -> None:
        if actions or setup.servers != SERVERS:
            raise BadPlanError(f"this scenario has its own clients and {SERVERS} servers; remove both from the plan")
        self.site = FlowSite(network, setup.server_names)
        super().__init__(self.site.servers)
        self._history = history
        self._situation = SITUATIONS[world.seed % len(SITUATIONS)]
        self._violations: Sequence[str] = ("the situation has not ended",)

    def start(self) -> None:
        """Start the servers and the situation."""
        for host in self.hosts:
            host.start()
        self.site.world.process(self._play())

    def _play(self) -> ProcessGenerator:
        try:
            yield from self.site.create_streams()
            yield from self._situation(self.site)
        except BrokenRuleError as error:
            self._violations = (error.finding,)
        else:
            self._violations = ()
        for host in self.hosts:  # Idle servers would take most of the run's time.
            host.kill()

    def finish(self) -> None:
        """Do nothing, because the situation ends by itself."""

    def observe(self) -> None:
        """Record the result."""
        site = self.site
        self._history.add(FlowChecked(site.world.now, self._situation.__name__, site.checks, tuple(self._violations)))

    def unseed(self) -> int:
        """Return a checksum of the servers' random numbers and of the checks."""
        return (self.site.checks + sum(each.rng.below(MILLION) for each in self.site.servers)) % MILLION


def flow_rules(evidence: Evidence) -> Verdict:
    """Return the verdict on the situation of a run."""
    records = evidence.of(FlowChecked)
    findings = [Finding(finding) for record in records for finding in record.violations]
    title = "a slow party slows only itself, a moving link stays open, and buffers are bounded"
    return verdict_from_findings("flow_rules", title, findings, examined=sum(record.checks for record in records))
