"""The scenario in which an operator changes and deletes accounts while servers are down or partitioned."""

from functools import partial
from typing import Final

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.checkers.account_changes import check_logins_match_accounts
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.faults import Fault, Kill, Partition, PowerFailure
from sim.plans.plan import Plan
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup

_FIRST_MS: Final = 12_000
_HEAL_MS: Final = 40_000
_END_MS: Final = 75_000


def operator_mode() -> Scenario:
    """Return the scenario that runs the usual workload in operator mode, with a full resolver on each server."""
    question = "Accounts and their limits change while servers are down or isolated. Does every server enforce them?"
    deploy = partial(JetStreamCluster, changes_accounts_until=_HEAL_MS * MILLISECOND)
    return Scenario("operator_mode", question, deploy, _generate_plan, checkers=(check_logins_match_accounts,))


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    faults: list[Fault] = []
    at = _FIRST_MS
    while at < _HEAL_MS:
        lasting, server = rng.between(1_000, 16_000), servers[rng.below(len(servers))]
        kinds: tuple[Fault, ...] = (
            Kill(at, lasting, server),
            PowerFailure(at, lasting, (server,)),
            Partition(at, lasting, (server,), hears=rng.below(3) == 0),
        )
        faults.append(kinds[rng.below(len(kinds))])
        at += rng.between(3_000, 10_000)
    clients = None if rng.below(2) else ()  # Without the workload, a run takes a third of the time.
    return Plan(
        _HEAL_MS,
        _END_MS,
        tuple(faults),
        clients,
        setup=Setup(routes_end=rng.below(2) == 0, without_jetstream=rng.below(2)),
    )
