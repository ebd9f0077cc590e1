"""The scenario that runs the plans of ``refjs sim whatif`` and of experiments."""

from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.standalone_server import StandaloneServer
from sim.histories.history import History
from sim.plans.actions import Action
from sim.plans.plan import Plan
from sim.scenarios.scenario import Cluster, Scenario
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World


def whatif() -> Scenario:
    """Return the scenario, which checks only for lost messages. Its plans come from ``sim.whatif.failures``."""
    question = "One failure strikes a given configuration. Is an acknowledged message lost?"
    return Scenario("whatif", question, _deploy_servers, lambda _rng, _servers: Plan(1_000, 30_000), properties=("P3",))


def _deploy_servers(
    world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
) -> Cluster:
    kind = StandaloneServer if setup.servers == 1 else JetStreamCluster
    deployment = kind(world, network, history, setup, actions)
    # These records serve only the checkers of other properties, and take time.
    deployment.is_monitored = deployment.auditor.is_on = False
    return deployment
