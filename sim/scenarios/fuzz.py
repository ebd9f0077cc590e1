"""Scenarios in which nothing is given: all that can befall servers is drawn, or all that they can be asked for."""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.cluster.recovery.single_replica_recovery import TIMEOUT
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND
from sim.checkers.catalogue import PROPERTY_IDS
from sim.clients.concurrent_admin import TAGS, TIMEOUT_NS
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.cluster.small_sizes import small_sizes
from sim.cluster.standalone_server import StandaloneServer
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
from sim.plans.actions import Action, AddConsumer, AddStream, Ask, Converse, Ending, Meddle, Play, Publish, Pull
from sim.plans.plan import Plan
from sim.scenarios.field_generator import any_size, generate_instance, one, some, vectors
from sim.scenarios.plan_generator import (
    BEGIN_MS,
    FAULT_FREE_MS,
    SNAPSHOTS,
    add_stream,
    backup,
    generate,
    generate_fault_free,
    random_script,
    scope_of,
    with_ambush,
    with_fault,
)
from sim.scenarios.power_cuts import FORGOTTEN
from sim.scenarios.run_checks import STANDS
from sim.scenarios.scenario import Scenario
from sim.world.network import Network
from sim.world.setup import Setup, Weather, server_name
from sim.world.world import World

_LATER: Final = frozenset({"P12", "L1", "L4"})
"""What is asked of copies, and of longer runs than these."""
_OF_GROUPS: Final = ("R1", "R2", "R3", "R4", "R5", "R6", "R7", "R9", "R10", "R11", "R12")
_PASSING_MS: Final = 1_000
"""How long one of the streams is there."""
_LAST_MS: Final = 90_000
"""By when conversations are over."""
_NEAR_NS: Final = 50_000
"""Scripts have a step every 12 ms, which a cluster must keep up with."""
_CASES: Final = 24
_TRACES: Final = 3
"""So many cases and random traces one server plays in a run; a cluster fewer."""
_RESCUED_MS: Final = 20_000
"""By when a leader has given up that has lost its majority, and the operator could begin."""
_ROUNDS: Final = 50
_STABLE_MS: Final = 8_000
"""After how long all streams have come to the servers that they were told to."""
_SCRIPT_MS: Final = 1_500
_RESTART_MS: Final = 3_000
_LONGEST_MS: Final = 30_000
"""How long the longest scripts take; a cluster has no time for them, where waiting costs something."""
_GIVEN_UP: Final = frozenset({"P8", "R13"})
"""Nothing expires in a stream that waits for its operator, and the only replica goes on without what it has lost."""
_DAMAGES: Final[tuple[type[Fault], ...]] = (BitFlips, BitFlips, Truncation, StaleRestore, MisdirectedWrites, LostDisk)


def fuzz() -> Scenario:
    """Return the scenario in which the size of the cluster, configurations, clients and faults are all drawn."""
    return Scenario(
        "fuzz",
        "Limits, windows and waits are drawn, too, and so small that they matter: does everything promised come true?",
        partial(_deploy_cluster_or_standalone, as_served=True),
        generate,
        clients=(),
        properties=tuple(name for name in PROPERTY_IDS if name not in _LATER),
        only_of_groups=FORGOTTEN,
    )


def conformance_vectors() -> Scenario:
    """Return the scenario in which clients ask, without any fault, for every feature that the catalogue has."""
    return Scenario(
        "vectors",
        "Do servers, alone and in clusters, answer as the catalogue of rules says, whatever they are asked for?",
        _deploy_cluster_or_standalone,
        _talking,
        clients=(),
        properties=("P1", "P2", "P3", "P4", "P6", "P9", "P16", "R1", "R5", "R7", "R10", "R11", "R12", "M5", "M6"),
    )


def conformance_traces() -> Scenario:
    """Return the scenario in which neither replicas nor restarts may change what the oracle's scripts are answered."""
    return Scenario(
        "traces",
        "Does a cluster, or a server that is killed between two requests, answer like one server left in peace?",
        partial(_deploy_cluster_or_standalone, as_served=True),
        _playing,
        clients=(),
        properties=("P16", *_OF_GROUPS, "M5"),
    )


def corruption() -> Scenario:
    """Return the scenario in which files are damaged beyond what the promise covers: much may be lost."""
    return Scenario(
        "corruption",
        "Files of any servers are damaged, also the only ones: do they go on, and is nothing made up?",
        partial(_deploy_cluster_or_standalone, as_served=True),
        _damaging,
        clients=(),
        properties=tuple(sorted(STANDS - _GIVEN_UP)),
    )


def concurrent_admin() -> Scenario:
    """Return the scenario in which administrators get in each other's way, amid faults."""
    return Scenario(
        "concurrent_admin",
        "Streams are created, scaled, moved and deleted by several at once: do those that are left work?",
        partial(_deploy_cluster_or_standalone, as_served=True),
        _concurrent_admin,
        clients=(),
        properties=("P16", *_OF_GROUPS, "R8", "R13", "M5", "M7"),
    )


def small(scenario: Scenario) -> Scenario:
    """Return the scenario with thresholds so small that its dozens of messages are treated as millions are."""
    question = f"Does `{scenario.name}` hold where pages, segments and parts of large work have a few messages each?"
    return dataclasses.replace(scenario, name=f"{scenario.name}_small", question=question, within=small_sizes)


def with_scripts(plan: Plan, names: tuple[str, ...]) -> Plan:
    """Return a plan of ``conformance_traces`` that plays others, and has the time for them."""
    (playing,) = plan.clients or ()
    assert isinstance(playing, Play)
    is_alone = plan.setup is not None and plan.setup.servers == 1
    each_ms = _SCRIPT_MS + (0 if is_alone else _RESTART_MS * playing.restarts)
    end_ms = 2 * FAULT_FREE_MS + each_ms * len(names) + (_LONGEST_MS if is_alone else _RESTART_MS)
    return replace(plan, clients=(replace(playing, scripts=names),), end_ms=end_ms)


def single_vector(vector: str, servers: int) -> Plan:
    """Return a plan of ``conformance_vectors`` in which nothing else goes on."""
    setup = Setup(servers=servers, quicker=8, snapshot_entries=10)
    return Plan(1, _LAST_MS, (), (Converse(FAULT_FREE_MS, "x1", (vector,)),), setup, "vectors", 0)


def _concurrent_admin(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Draw servers with tags, how quickly they are asked, limits for the account, and a few faults."""
    del servers
    count, every_ms = one(rng, (1, 3, 3, 4, 4, 5)), one(rng, (3, 20, 100))
    tags = {server_name(number): some(rng, TAGS) for number in range(1, count + 1)}
    setup = Setup(count, quicker=8, snapshot_entries=one(rng, SNAPSHOTS), routes_end=rng.below(2) == 0, tags=tags)
    heal_ms = BEGIN_MS + _ROUNDS * max(every_ms, 20)
    try_ms = heal_ms + _STABLE_MS
    asking = Meddle(BEGIN_MS, "x1", _ROUNDS, try_ms, every_ms, rng.below(1 << 32))
    plan = Plan(heal_ms, try_ms + TIMEOUT_NS // MILLISECOND + FAULT_FREE_MS, (), (asking,), setup)
    if rng.below(3) == 0:
        plan = replace(plan, faults=(generate_instance(rng, Quota, scope_of(plan)),))
    for _ in range(rng.below(4)):
        plan = with_fault(rng, plan)
    return with_ambush(rng, plan, BEGIN_MS) if rng.below(2) else plan


def _damaging(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Draw damage when streams hold something, and ends of the same servers before and behind it."""
    del servers
    plan = generate_fault_free(rng)
    scope = dataclasses.replace(scope_of(plan), from_ms=BEGIN_MS + _PASSING_MS)
    faults: list[Fault] = []
    for _ in range(any_size(rng, 4)):
        lasting = {"lasting_ms": rng.between(50, 500), "target": one(rng, scope.servers)}
        faults.append(generate_instance(rng, one(rng, _DAMAGES), scope, **lasting))
        if rng.below(2):
            faults.append(generate_instance(rng, Kill, scope, **lasting))
    if len(scope.servers) > 1 and rng.below(4) == 0:  # most machines die, and the operator rescues the rest
        gone = scope.servers[len(scope.servers) // 2 :]
        faults += [Replace(plan.heal_ms - _PASSING_MS // 2, 500, server, 500) for server in gone]
        plan = replace(plan, end_ms=plan.end_ms + _RESCUED_MS)
    if rng.below(4) == 0:
        faults.append(generate_instance(rng, Rekey, scope, lasting_ms=50, targets=scope.servers))
    return replace(plan, faults=tuple(faults), end_ms=plan.end_ms + TIMEOUT // MILLISECOND)


def _playing(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Draw how many servers there are, how often they are killed, and scripts of as many kinds as may be."""
    from sim.clients.scripts import kinds  # noqa: PLC0415 - it takes seconds to write all cases

    del servers
    count, entries = one(rng, (1, 1, 1, 3)), one(rng, (3, 10))
    setup = Setup(count, _NEAR_NS, Weather(_NEAR_NS // 5), routes_end=True, quicker=8, snapshot_entries=entries)
    restarts = one(rng, (0, 0, 1, 3)) if count == 1 else rng.below(3)
    names = [one(rng, one(rng, kinds())) for _ in range(_CASES // count)]
    names += [random_script(rng) for _ in range(_TRACES // count)]
    replicas = one(rng, (1, count, count))
    ending = one(rng, tuple(each for each in Ending if replicas > 1 or each is not Ending.LOST_DISK))
    playing = Play(FAULT_FREE_MS, "x1", (), replicas, restarts, ending if restarts else Ending.KILL)
    return with_scripts(Plan(1, 2, (), (playing,), setup), tuple(names))


def _talking(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Draw how many servers there are, and what they are asked for; only some conversations restart them."""
    del servers
    setup = Setup(servers=one(rng, (1, 1, 3)), quicker=8, snapshot_entries=one(rng, (10, 50, 200)))
    stream = add_stream(rng, "S1", setup.servers)
    stream = replace(
        stream, config=stream.config | {"storage": "file"}
    )  # servers that are killed forget what is in memory
    work = (
        AddConsumer(BEGIN_MS, "S1", "c"),
        Publish(BEGIN_MS, "p1", 60, 20, stream="S1"),
        Pull(BEGIN_MS, "q1", stream="S1", consumer="c"),
    )
    passing = AddStream(BEGIN_MS, "S2", 1), Ask(BEGIN_MS + _PASSING_MS, "STREAM.DELETE.S2")
    asked = backup(rng, FAULT_FREE_MS, consumers=True), Converse(FAULT_FREE_MS, "x2", vectors(rng, 4))
    return Plan(1, _LAST_MS, (), (stream, *work, *passing, *asked), setup)


def _deploy_cluster_or_standalone(
    world: World,
    network: Network,
    history: History,
    setup: Setup,
    actions: tuple[Action, ...],
    *,
    as_served: bool = False,
) -> JetStreamCluster | StandaloneServer:
    """Build a cluster, or one server that belongs to none, where no stream is in memory: it forgets those.

    Those that are ``as_served`` do long work in parts, and tell one another bytes.
    """
    in_memory = any(isinstance(each, AddStream) and each.config.get("storage") == "memory" for each in actions)
    if setup.servers == 1 and not in_memory:
        return StandaloneServer(world, network, history, setup, actions, incremental=as_served)
    return JetStreamCluster(world, network, history, setup, actions, as_served=as_served)
