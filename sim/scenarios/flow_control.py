"""The scenario in which a link, a reader or a stream is slow, and the sockets and the servers' limits are small."""

from typing import Final

from sim.deployments.flow.deployment import SERVERS, FlowDeployment, flow_rules
from sim.plans.plan import Plan
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup

_END_MS: Final = 120_000


def flow_control() -> Scenario:
    """Return the scenario that checks the rules of flow control."""
    return Scenario(
        name="flow_control",
        question="A link, a reader or a stream is slow. Is anybody else delayed, and are the buffers bounded?",
        deploy=FlowDeployment,
        plan=lambda _rng, _servers: Plan(1, _END_MS),
        clients=(),
        setup=Setup(servers=SERVERS),
        properties=(),
        checkers=(flow_rules,),
    )
