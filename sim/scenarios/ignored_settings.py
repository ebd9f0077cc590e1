"""Finds the settings and faults in a plan that have no effect on the servers that the plan's scenario builds.

Such a plan is not rejected, because generated plans use one setup for every cluster size and stored plans must keep
working. The commands that run a plan file print a note instead.
"""

import sys
from collections.abc import Iterator
from typing import Final, NamedTuple, final

from refjs.support.release_names import REFJS
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import join_with_and
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.leafnodes.deployment import LeafDeployment
from sim.deployments.raft_group import RaftGroup
from sim.deployments.raft_steps import RaftSteps
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import Fault, Quota, Reconfigure, Rekey, Reshape, StepDown, Upgrade
from sim.histories.history import History
from sim.plans.plan import Plan, check
from sim.scenarios.scenario import Scenario, deploy
from sim.world.setup import Setup
from sim.world.topology import Shape
from sim.world.world import World


@final
class _Unsupported(NamedTuple):
    """The setup fields, the fields of ``reconfigure`` and the kinds of fault that one kind of deployment ignores."""

    where: str
    setup: tuple[str, ...]
    reconfigure: tuple[str, ...] = ()
    faults: tuple[type[Fault], ...] = ()


_CLUSTER: Final = ("routes_end", "tags", "unique_tag", "without_jetstream", "exact_clocks")
_RAFT: Final = (*_CLUSTER, "quicker", "snapshot_entries", "snapshot_part")
_SERVER: Final = ("max_storage", "max_memory", "tags", "sync_interval_ms")
_JETSTREAM: Final = (Quota, Rekey, Reshape, StepDown, Upgrade)
_UNSUPPORTED: Final[dict[type, _Unsupported]] = {
    JetStreamCluster: _Unsupported("in a cluster", ()),
    StandaloneServer: _Unsupported("on a standalone server", _RAFT, ("tags",), (Reshape, StepDown)),
    RaftGroup: _Unsupported("in a bare Raft group", (*_CLUSTER, "small_sizes"), _SERVER[:-1], (Quota, Rekey)),
    LeafDeployment: _Unsupported(
        "without JetStream", (*_RAFT, "release", "sync_interval", "small_sizes"), _SERVER, _JETSTREAM
    ),
    RaftSteps: _Unsupported(
        "on scripted Raft steps",
        (*_RAFT, "release", "sync_interval", "small_sizes", "latency_ns", "weather", "shape"),
        _SERVER,
        _JETSTREAM,
    ),
}


def describe_ignored_settings(scenario: Scenario, plan: Plan) -> list[str]:
    """Return one sentence for each group of settings in a complete plan that has no effect.

    Raises ``BadPlanError`` if the plan is not valid for the scenario.
    """
    check(plan)
    if plan.is_real:  # The run's notes say what real servers have not played.
        return []
    world = World(0)
    _, cluster = deploy(scenario, world, History(world), plan)
    unsupported = _UNSUPPORTED.get(type(cluster))
    if unsupported is None:
        return []
    setup = plan.setup or Setup()
    names = list(dict.fromkeys(_find_ignored_settings(plan, unsupported)))
    notes = [f"{_join_with_has_or_have(names)} no effect {unsupported.where}"] if names else []
    is_refjs = setup.release in ("", REFJS) and not any(isinstance(each, Upgrade) for each in plan.faults)
    if is_refjs and isinstance(cluster, JetStreamCluster | RaftGroup) and cluster.profiles["n1"].release == REFJS:
        names = ["`setup.sync_interval`"] if setup.sync_interval_ns else []
        if any(isinstance(fault, Reconfigure) and fault.sync_interval_ms for fault in plan.faults):
            names.append("`sync_interval_ms` of `reconfigure`")
        if names:
            notes.append(
                f"{_join_with_has_or_have(names)} no effect on a refjs cluster, which always fsyncs; try --release 2.15"
            )
    if setup.sites and setup.shape is not Shape.LAN:
        notes.append("`setup.shape` has no effect beside `setup.sites`")
    if unknown := sorted(setup.tags.keys() - set(plan.server_names)):
        notes.append(f"`setup.tags` names servers that do not exist: {join_with_and(unknown)}")
    return notes


def print_ignored_settings(scenario: Scenario, plan: Plan) -> None:
    """Print the sentences of ``describe_ignored_settings`` to standard error."""
    for note in describe_ignored_settings(scenario, plan):
        print(escape_control_chars(f"note: {note}"), file=sys.stderr)


def _find_ignored_settings(plan: Plan, unsupported: _Unsupported) -> Iterator[str]:
    setup, default = plan.setup or Setup(), Setup()
    yield from (f"`setup.{name}`" for name in unsupported.setup if getattr(setup, name) != getattr(default, name))
    for fault in plan.faults:
        if isinstance(fault, Reconfigure):
            yield from (f"`{name}` of `reconfigure`" for name in unsupported.reconfigure if getattr(fault, name))
        elif isinstance(fault, Rekey | Upgrade) and isinstance(fault, unsupported.faults):
            yield f"`{fault.__struct_config__.tag}` (except for its restart)"
        elif isinstance(fault, unsupported.faults):
            yield f"`{fault.__struct_config__.tag}`"


def _join_with_has_or_have(names: list[str]) -> str:
    return f"{join_with_and(names)} {'has' if len(names) == 1 else 'have'}"
