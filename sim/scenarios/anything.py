"""Scenarios in which nothing is given: all that can befall servers is drawn, or all that they can be asked for."""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.types.rng import Rng
from sim.checkers.catalogue import PROPERTY_IDS
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.cluster.lone_server import LoneServer
from sim.cluster.small_sizes import small_sizes
from sim.histories.history import History
from sim.plans.actions import Action, AddConsumer, AddStream, Ask, Backup, Converse, Play, Publish, Pull
from sim.plans.plan import Plan
from sim.scenarios.drawing import BEGIN_MS, CALM_MS, add_stream, draw, random_script
from sim.scenarios.drawn_fields import one, vectors
from sim.scenarios.power_cuts import FORGOTTEN
from sim.scenarios.scenario import Scenario
from sim.world.network import Network
from sim.world.setup import Setup, Weather
from sim.world.world import World

_LATER: Final = frozenset({"P12", "L1", "L4"})
"""What is asked of copies, and of longer runs than these."""
_PASSING_MS: Final = 1_000
"""How long one of the streams is there."""
_LAST_MS: Final = 90_000
"""By when conversations are over."""
_NEAR_NS: Final = 50_000
"""Scripts have a step every 12 ms, which a cluster must keep up with."""
_CASES: Final = 24
_TRACES: Final = 3
"""So many cases and random traces one server plays in a run; a cluster fewer."""
_SCRIPT_MS: Final = 1_500
_RESTART_MS: Final = 3_000


def anything() -> Scenario:
    """Return the scenario in which the size of the cluster, configurations, clients and faults are all drawn."""
    return Scenario(
        "anything",
        "Limits, windows and waits are drawn, too, and so small that they matter: does everything promised come true?",
        partial(_alone_or_not, as_served=True),
        draw,
        clients=(),
        properties=tuple(name for name in PROPERTY_IDS if name not in _LATER),
        only_of_groups=FORGOTTEN,
    )


def conversations() -> Scenario:
    """Return the scenario in which clients ask, without any fault, for every feature that the catalogue has."""
    return Scenario(
        "conversations",
        "Do servers, alone and in clusters, answer as the catalogue of rules says, whatever they are asked for?",
        _alone_or_not,
        _talking,
        clients=(),
        properties=("P1", "P2", "P3", "P4", "P6", "P9", "R1", "R5", "R7", "R10", "R11", "R12", "M5", "M6"),
    )


def scripts() -> Scenario:
    """Return the scenario in which neither replicas nor restarts may change what the oracle's scripts are answered."""
    return Scenario(
        "scripts",
        "Does a cluster, or a server that is killed between two requests, answer like one server left in peace?",
        partial(_alone_or_not, as_served=True),
        _playing,
        clients=(),
        properties=("R1", "R2", "R3", "R4", "R5", "R6", "R7", "R9", "R10", "R11", "R12", "M5"),
    )


def small(scenario: Scenario) -> Scenario:
    """Return the scenario with thresholds so small that its dozens of messages are treated as millions are."""
    question = f"Does `{scenario.name}` hold where pages, segments and parts of large work have a few messages each?"
    return dataclasses.replace(scenario, name=f"{scenario.name}_small", question=question, within=small_sizes)


def _playing(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Draw how many servers there are, how often they are killed, and scripts of as many kinds as may be."""
    from sim.clients.scripts import kinds  # noqa: PLC0415 - it takes seconds to write all cases

    del servers
    count, entries = one(rng, (1, 1, 1, 3)), one(rng, (3, 10))
    setup = Setup(count, _NEAR_NS, Weather(_NEAR_NS // 5), routes_end=True, quicker=8, snapshot_entries=entries)
    restarts = one(rng, (0, 0, 1, 3)) if count == 1 else rng.below(2)
    names = [one(rng, one(rng, kinds())) for _ in range(_CASES // count)]
    names += [random_script(rng) for _ in range(_TRACES // count)]
    each_ms = _SCRIPT_MS + (_RESTART_MS * restarts if count > 1 else 0)
    playing = Play(CALM_MS, "x1", tuple(names), one(rng, (1, count, count)), restarts)
    return Plan(1, 2 * CALM_MS + each_ms * len(names), (), (playing,), setup)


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
    asked = Backup(CALM_MS, "x1", "S1", consumers=True), Converse(CALM_MS, "x2", vectors(rng, 4))
    return Plan(1, _LAST_MS, (), (stream, *work, *passing, *asked), setup)


def _alone_or_not(
    world: World,
    network: Network,
    history: History,
    setup: Setup,
    actions: tuple[Action, ...],
    *,
    as_served: bool = False,
) -> JetStreamCluster | LoneServer:
    """Build a cluster, or one server that belongs to none, where no stream is in memory: it forgets those.

    Those that are ``as_served`` do long work in parts, and tell one another bytes.
    """
    in_memory = any(isinstance(each, AddStream) and each.config.get("storage") == "memory" for each in actions)
    if setup.servers == 1 and not in_memory:
        return LoneServer(world, network, history, setup, actions, in_parts=as_served)
    return JetStreamCluster(world, network, history, setup, actions, as_served=as_served)
