"""The combinations of release, configuration and failure that ``benchmarks.whatif`` plays."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from sim.faults import Fault, Kill, Partition
from sim.plans.actions import STREAM, Action, AddConsumer, AddStream, Work, client_names
from sim.plans.plan import Plan
from sim.whatif.failures import FAILURES, Failure, build_failure_plan
from sim.whatif.report import COMPARED_RELEASE
from sim.whatif.settings import Consumer, Load, Settings
from sim.world.setup import Setup
from sim.world.sites import Site, SiteLink

_LEAF: Final = "leaf1"
_MIRROR: Final = "COPY"
_HEALTH_CHECK_MS: Final = 10_000
"""A mirror checks its origin at this interval, so the seeds spread a failure over that time."""
_COPYING_MS: Final = 40_000
"""The additional time that a mirror gets to resume."""


def _add_edge(plan: Plan, clients: tuple[str, ...] = ()) -> Plan:
    """Return a plan whose servers are the hub of a leaf node that is 20 ms away, together with ``clients``."""
    setup = plan.setup or Setup()
    sites = Site("cloud", setup.server_names), Site("edge", (_LEAF,), clients)
    return replace(plan, setup=replace(setup, leaf_nodes=1, sites=sites, links=(SiteLink(("cloud", "edge"), 20),)))


def _move_clients_to_edge(plan: Plan) -> Plan:
    return _add_edge(plan, client_names(plan.clients or ()))


def _consume_from_mirror(plan: Plan, *, is_mirror_at_edge: bool) -> Plan:
    """Return a plan in which a leaf node has either the stream or its mirror, and the workers use the mirror."""
    actions: list[Action] = []
    for action in plan.clients or ():
        if isinstance(action, AddStream):
            pair = [action, AddStream(0, _MIRROR, action.replicas, mirror=STREAM)]
            pair[is_mirror_at_edge] = replace(pair[is_mirror_at_edge], replicas=1, leaf_node=_LEAF)
            actions += pair
        else:
            actions.append(replace(action, stream=_MIRROR) if isinstance(action, AddConsumer | Work) else action)
    return _add_edge(replace(plan, clients=tuple(actions), end_ms=plan.end_ms + _COPYING_MS))


@final
@dataclass(frozen=True, slots=True)
class _Configuration:
    settings: Settings = field(default_factory=Settings)
    add_leaf_node: Callable[[Plan], Plan] | None = None


_CONFIGURATIONS: Final = {
    "R3": _Configuration(),
    "R1": _Configuration(Settings(num_replicas=1)),
    "R5": _Configuration(Settings(servers=5, num_replicas=5)),
    "R3, memory": _Configuration(Settings(storage="memory")),
    "R1, memory": _Configuration(Settings(num_replicas=1, storage="memory")),
    "R3, `ack_wait` 1s": _Configuration(Settings(consumers=(Consumer(ack_wait=SECOND),))),
    "R3, push consumer": _Configuration(Settings(consumers=(Consumer(is_push=True),))),
    "R3, `sync_interval: always`": _Configuration(Settings(sync_interval=0)),
    "R3, clients at a leaf node": _Configuration(add_leaf_node=_move_clients_to_edge),
    "R3 mirror of a leaf node": _Configuration(
        add_leaf_node=lambda plan: _consume_from_mirror(plan, is_mirror_at_edge=False)
    ),
    "R3, mirrored by a leaf node": _Configuration(
        add_leaf_node=lambda plan: _consume_from_mirror(plan, is_mirror_at_edge=True)
    ),
}


def _name_failure(name: str, fault: Callable[[int, int], Fault]) -> tuple[str, Failure]:
    return name, Failure(name, name, lambda at, down, _: (fault(at, down),), stall_rule="")


_FAILURES: Final = FAILURES | dict(
    (
        _name_failure("kill_n2", lambda at, down: Kill(at, down, "n2")),
        _name_failure("partition_n2", lambda at, down: Partition(at, down, ("n2",))),
        _name_failure("kill_leaf1", lambda at, down: Kill(at, down, _LEAF)),
        _name_failure("partition_edge", lambda at, down: Partition(at, down, ("edge",))),
    )
)


class Combination(NamedTuple):
    """One row of the comparison."""

    configuration: str
    failure: str
    down_seconds: int = 20
    release: str = COMPARED_RELEASE

    def build_plan(self, seed: int, start_ms: int) -> Plan:
        """Return the plan in which the failure strikes no earlier than ``start_ms``."""
        configuration, load = _CONFIGURATIONS[self.configuration], Load(down_ms=1_000 * self.down_seconds)
        add_leaf_node = configuration.add_leaf_node
        start_ms += 0 if add_leaf_node is None else Rng(seed).split().below(_HEALTH_CHECK_MS)
        failure, settings = _FAILURES[self.failure], configuration.settings
        plan = build_failure_plan(failure, settings, load, self.release, seed, start_ms=start_ms)
        return plan if add_leaf_node is None else add_leaf_node(plan)


CALIBRATION: Final = (
    *(Combination("R3", failure.name) for failure in FAILURES.values() if failure.is_compared),
    Combination("R3", "partition_n2"),
    Combination("R1", "kill"),
    Combination("R3, memory", "kill_all"),
    Combination("R3, `ack_wait` 1s", "kill"),
    Combination("R3, clients at a leaf node", "partition_edge"),
    Combination("R3 mirror of a leaf node", "kill_leaf1"),
)
"""The combinations to which the model was fitted."""

VALIDATION: Final = (
    Combination("R5", "partition", 30),
    Combination("R3, push consumer", "kill_n2", 15),
    Combination("R3, memory", "two_servers", 10),
    Combination("R1, memory", "kill", 8),
    Combination("R3, `sync_interval: always`", "pause", 12, "2.12.8"),
    Combination("R3, memory", "rolling_restart", release="2.12.8"),
    Combination("R3, clients at a leaf node", "kill", 15),
    Combination("R3, mirrored by a leaf node", "kill", 15),
)
"""Combinations that were written down before any of them was run. Each gets 3 real runs and 40 simulated ones.

Do not fit the model to them. To change the model for one of them, move it to ``CALIBRATION`` and write a new one.
"""
