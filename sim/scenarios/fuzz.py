"""Scenarios that generate the whole run from the seed, including the cluster size and the client workload."""

import dataclasses
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from refjs.core.cluster.recovery.single_replica_recovery import TIMEOUT
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.clients.concurrent_admin import TAGS, TIMEOUT_NS
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import (
    BitFlips,
    Fault,
    Kill,
    LostDisk,
    MisdirectedWrites,
    Quota,
    Rekey,
    Replace,
    StaleRestore,
    Truncation,
)
from sim.histories.history import History
from sim.plans.actions import Action, AddConsumer, AddStream, Ask, Converse, Ending, Meddle, Play, Publish, Pull, Vary
from sim.plans.plan import Plan
from sim.scenarios import configurations, outages
from sim.scenarios.drawn_sizes import with_drawn_sizes
from sim.scenarios.exemptions import BEYOND_REPAIR, STANDALONE
from sim.scenarios.field_generator import (
    generate_fault_or_action,
    generate_vector_patterns,
    random_log_uniform,
    random_subset,
)
from sim.scenarios.plan_generator import (
    BEGIN_MS,
    FAULT_FREE_MS,
    SNAPSHOTS,
    add_stream,
    generate_backup_action,
    generate_complete_plan,
    generate_fault_free_plan,
    plan_names_and_time_range,
    random_trace_name,
    with_event_triggered_fault,
    with_random_fault,
)
from sim.scenarios.run_checks import FOLLOWS
from sim.scenarios.scenario import DRAIN_NS, Scenario
from sim.world.choices import pick_one
from sim.world.network import Network
from sim.world.setup import Setup, Weather, server_name
from sim.world.world import World

_PASSING_MS: Final = 1_000
"""The time after which a plan deletes its temporary stream, in milliseconds."""
_LAST_MS: Final = 90_000
"""The time by which all conformance vectors have finished."""
_NEAR_NS: Final = 50_000
"""The low network latency that a cluster needs to keep up with traces, which send a request every 12 ms."""
_CASES: Final = 24
_TRACES: Final = 3
"""The number of random conformance traces that a standalone server executes in one run.

A run on a cluster executes fewer conformance cases and traces than a run on a standalone server.
"""
_RESCUED_MS: Final = 20_000
"""The time that a leader without a quorum needs to step down, so that an operator can force a recovery."""
_ROUNDS: Final = 50
_STABLE_MS: Final = 8_000
"""The time for all streams to finish moving to their assigned servers."""
_TRACE_MS: Final = 1_500
_RESTART_MS: Final = 3_000
_LONGEST_MS: Final = 30_000
"""The time that the longest conformance traces take, in milliseconds.

Runs on a cluster do not wait for the longest traces, because simulating an idle cluster is expensive.
"""
_DAMAGES: Final[tuple[type[Fault], ...]] = (BitFlips, BitFlips, Truncation, StaleRestore, MisdirectedWrites, LostDisk)


def fuzz() -> Scenario:
    """Return the scenario with a random cluster size, configuration, workload and fault schedule."""
    return Scenario(
        "fuzz",
        "The cluster, workload and faults are random, with small limits and timeouts. Do all properties hold?",
        _deploy_cluster_or_standalone,
        generate_complete_plan,
        clients=(),
        only_of_groups=frozenset(STANDALONE),
        draw_sizes=with_drawn_sizes,
    )


def varied_configs_scenario() -> Scenario:
    """Return the scenario that combines every option of streams, consumers, copies and headers."""
    return Scenario(
        "configurations",
        "Streams, consumers and copies have random options, and faults hit rare moments. Do all properties hold?",
        _deploy_cluster_or_standalone,
        configurations.generate_plan,
        clients=(),
        only_of_groups=frozenset(STANDALONE),
        draw_sizes=with_drawn_sizes,
    )


def long_outages_scenario() -> Scenario:
    """Return the scenario that checks availability while a minority of the servers is unreachable."""
    return Scenario(
        "outages",
        "A minority of the servers fails for a long time. Does the connected majority serve within the time limit?",
        JetStreamCluster,
        outages.generate_outage_plan,
        clients=(),
    )


def conformance_vector_scenario() -> Scenario:
    """Return the scenario that runs conformance vectors without injecting faults."""
    return Scenario(
        "vectors",
        "Standalone servers and clusters run conformance vectors. Do their responses match the specification?",
        _deploy_cluster_or_standalone,
        _generate_vector_plan,
        clients=(),
        only_of_groups=frozenset(STANDALONE),
    )


def conformance_trace_scenario() -> Scenario:
    """Return the scenario that verifies that replication and restarts do not change the responses to traces."""
    return Scenario(
        "traces",
        "Clusters and restarted servers run conformance traces. Do they respond like one fault-free server?",
        _deploy_cluster_or_standalone,
        _generate_trace_plan,
        clients=(),
        draw_sizes=with_drawn_sizes,
    )


def corruption() -> Scenario:
    """Return the scenario that corrupts more files than the cluster can tolerate, so data loss is allowed."""
    return Scenario(
        "corruption",
        "Files are corrupted on one, several or all servers. Do the servers keep running without serving corrupt data?",
        _deploy_cluster_or_standalone,
        _generate_disk_damage_plan,
        clients=(),
        only_of_groups=frozenset(STANDALONE),
        only_if_survivable=FOLLOWS.union(BEYOND_REPAIR),
        draw_sizes=with_drawn_sizes,
    )


def concurrent_admin() -> Scenario:
    """Return the scenario in which administrators send conflicting requests while faults are injected."""
    return Scenario(
        "concurrent_admin",
        "Several clients create, scale, move and delete streams at once. Do the remaining streams work?",
        _deploy_cluster_or_standalone,
        _generate_admin_plan,
        clients=(),
    )


def plan_with_traces(plan: Plan, names: tuple[str, ...], traces: Mapping[str, dict[str, object]] | None = None) -> Plan:
    """Return a copy of a ``conformance_trace_scenario`` plan that runs the named traces and lasts until they finish.

    ``traces`` holds the content of the trace files among them.
    """
    (playing,) = plan.clients or ()
    assert isinstance(playing, Play)
    is_alone = plan.setup is not None and plan.setup.servers == 1
    each_ms = _TRACE_MS + (0 if is_alone else _RESTART_MS * playing.restarts)
    end_ms = 2 * FAULT_FREE_MS + each_ms * len(names) + (_LONGEST_MS if is_alone else _RESTART_MS)
    return replace(plan, clients=(replace(playing, scripts=names, traces=dict(traces or {})),), end_ms=end_ms)


def single_trace_plan(playing: Play, servers: int, snapshot_entries: int = 10, spare_ms: int = 60_000) -> Plan:
    """Return a ``conformance_trace_scenario`` plan that lasts until ``playing`` has played its only trace.

    ``spare_ms`` is the additional time for requests that get no response on the simulated servers.
    """
    from sim.clients.trace_player import expected_play_time_ms  # noqa: PLC0415 - few runs need refjs.conform

    end_ms = (
        playing.at_ms + spare_ms + expected_play_time_ms(playing, is_standalone=servers == 1) + DRAIN_NS // MILLISECOND
    )
    return Plan(1, end_ms, (), (playing,), _build_setup_for_traces(servers, snapshot_entries), "traces")


def _build_setup_for_traces(servers: int, snapshot_entries: int) -> Setup:
    setup = Setup(servers, _NEAR_NS, Weather(_NEAR_NS // 5), routes_end=True, quicker=8)
    return replace(setup, snapshot_entries=snapshot_entries, exact_clocks=servers > 1)


def single_vector_plan(vector: str, servers: int) -> Plan:
    """Return a ``conformance_vector_scenario`` plan that runs one vector and has no other workload."""
    setup = Setup(servers=servers, quicker=8, snapshot_entries=10)
    return Plan(1, _LAST_MS, (), (Converse(FAULT_FREE_MS, "x1", (vector,)),), setup, "vectors", 0)


def _generate_admin_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan with random server tags, zones, request rate, account limits and faults."""
    del servers
    count, every_ms = pick_one(rng, (1, 3, 3, 4, 4, 4, 5, 6)), pick_one(rng, (3, 20, 100))
    # Each zone has two servers, so that every replica has a server to move to.
    zones = count // 2 if count % 2 == 0 and rng.below(4) else 0
    tags = {
        server_name(number): (*random_subset(rng, TAGS), *([f"zone:{number % zones}"] if zones else []))
        for number in range(1, count + 1)
    }
    setup = Setup(count, quicker=8, snapshot_entries=pick_one(rng, SNAPSHOTS), routes_end=rng.below(2) == 0, tags=tags)
    setup = replace(setup, unique_tag="zone:" if zones else "", without_jetstream=rng.below(2) if count > 1 else 0)
    heal_ms = BEGIN_MS + _ROUNDS * max(every_ms, 20)
    try_ms = heal_ms + _STABLE_MS
    asking = Meddle(BEGIN_MS, "x1", _ROUNDS, try_ms, every_ms, rng.below(1 << 32))
    plan = Plan(heal_ms, try_ms + TIMEOUT_NS // MILLISECOND + FAULT_FREE_MS, (), (asking,), setup)
    if rng.below(3) == 0:
        plan = replace(plan, faults=(generate_fault_or_action(rng, Quota, plan_names_and_time_range(plan)),))
    for _ in range(rng.below(4)):
        plan = with_random_fault(rng, plan)
    return with_event_triggered_fault(rng, plan, BEGIN_MS) if rng.below(2) else plan


def _generate_disk_damage_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan that damages disks after the streams have data, and sometimes kills the damaged servers."""
    del servers
    plan = generate_fault_free_plan(rng)
    scope = dataclasses.replace(plan_names_and_time_range(plan), from_ms=BEGIN_MS + _PASSING_MS)
    faults: list[Fault] = []
    for _ in range(random_log_uniform(rng, 4)):
        lasting = {"lasting_ms": rng.between(50, 500), "target": pick_one(rng, scope.servers)}
        faults.append(generate_fault_or_action(rng, pick_one(rng, _DAMAGES), scope, **lasting))
        if rng.below(2):
            faults.append(generate_fault_or_action(rng, Kill, scope, **lasting))
    # A majority of the servers fails permanently, so an operator must force the survivors to continue.
    if len(scope.servers) > 1 and rng.below(4) == 0:
        gone = scope.servers[len(scope.servers) // 2 :]
        faults += [Replace(plan.heal_ms - _PASSING_MS // 2, 500, server, 500) for server in gone]
        plan = replace(plan, end_ms=plan.end_ms + _RESCUED_MS)
    if rng.below(4) == 0:
        faults.append(generate_fault_or_action(rng, Rekey, scope, lasting_ms=50, targets=scope.servers))
    return replace(plan, faults=tuple(faults), end_ms=plan.end_ms + TIMEOUT // MILLISECOND)


def _generate_trace_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan with a random cluster size, number of restarts and mix of traces."""
    from sim.traces.adaptation import case_names_by_title  # noqa: PLC0415 - generating all cases takes seconds

    del servers
    count, entries = pick_one(rng, (1, 1, 1, 3)), pick_one(rng, (3, 10))
    setup = _build_setup_for_traces(count, entries)
    restarts = pick_one(rng, (0, 0, 1, 3)) if count == 1 else rng.below(3)
    names = [pick_one(rng, pick_one(rng, case_names_by_title())) for _ in range(_CASES // count)]
    names += [random_trace_name(rng) for _ in range(_TRACES // count)]
    replicas = pick_one(rng, (1, count, count))
    ending = pick_one(rng, tuple(Ending) if replicas > 1 else (Ending.KILL, Ending.POWER))
    playing = Play(FAULT_FREE_MS, "x1", (), replicas, restarts, ending if restarts else Ending.KILL)
    return plan_with_traces(Plan(1, 2, (), (playing,), setup), tuple(names))


def _generate_vector_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate a plan with a random cluster size and random vectors, some of which restart the servers."""
    del servers
    setup = Setup(servers=pick_one(rng, (1, 1, 3)), quicker=8, snapshot_entries=pick_one(rng, (10, 50, 200)))
    stream = add_stream(rng, "S1", setup.servers)
    stream = replace(stream, config=stream.config | {"storage": "file"})  # A killed server would lose a memory stream.
    work = (
        AddConsumer(BEGIN_MS, "S1", "c"),
        Publish(BEGIN_MS, "p1", 60, 20, stream="S1"),
        Pull(BEGIN_MS, "q1", stream="S1", consumer="c"),
    )
    passing = AddStream(BEGIN_MS, "S2", 1), Ask(BEGIN_MS + _PASSING_MS, "STREAM.DELETE.S2")
    asked = (
        generate_backup_action(rng, FAULT_FREE_MS, consumers=True),
        Converse(FAULT_FREE_MS, "x2", generate_vector_patterns(rng, 4)),
    )
    return Plan(1, _LAST_MS, (), (stream, *work, *passing, *asked), setup)


def _deploy_cluster_or_standalone(
    world: World,
    network: Network,
    history: History,
    setup: Setup,
    actions: tuple[Action, ...],
) -> JetStreamCluster | StandaloneServer:
    """Build a standalone server if the setup has one server and no memory streams, and a cluster otherwise.

    A plan with memory streams needs a cluster, because a standalone server forgets them in a restart.
    """
    in_memory = any(isinstance(each, AddStream | Vary) and each.config.get("storage") == "memory" for each in actions)
    if setup.servers == 1 and not in_memory:
        return StandaloneServer(world, network, history, setup, actions)
    return JetStreamCluster(world, network, history, setup, actions)
