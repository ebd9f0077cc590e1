"""Draws the environments in which a hunt plays its traces. The cheap ones come more often."""

from random import Random
from typing import Final

from refjs.conform.environments.environment import Cluster, Environment, Timers
from refjs.conform.traces.replication import BRINGS_BACK, TAKES_DOWN, Fault
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import Restart

_SIZES: Final = (7_000, 12_000, 12_000, 20_000)
"""With these message sizes, a block of nats-server holds four messages, two, or one."""
_AES: Final = Setup(key="first-key", cipher="aes")
_CHACHA: Final = Setup(key="first-key", cipher="chacha")
STORES: Final[tuple[tuple[Setup, Setup | None], ...]] = (
    (_AES, None),
    (Setup(sync_interval="100ms"), None),  # nats-server compacts its blocks at this interval.
    (_CHACHA, _AES),
    (Setup(earlier=True), Setup()),
    (_CHACHA, None),
    (_AES, Setup(key="second-key", prev_key="first-key", cipher="aes")),
    (Setup(), _CHACHA),
    (Setup(sync_interval="always"), None),
    (Setup(earlier=True, key="first-key", cipher="aes"), _AES),
)
"""The settings with which a server writes a store, and those with which it opens the store again, if they differ."""


def draw_storage(chance: Random, *, must_persist: bool = False) -> Environment:
    """Return an environment with the trace's own storage, memory, files, or files with small blocks."""
    if chance.random() < (0.5 if must_persist else 0.3):
        return Environment("file", chance.choice(_SIZES))
    return Environment("file" if must_persist else chance.choice(("", "", "memory", "file")))


def draw_short_timers(chance: Random) -> Environment:
    """Return an environment in which timers fire between the steps."""
    return draw_storage(chance)._replace(timers=Timers.SHORT)


def draw_restarts(chance: Random, *, kills: bool) -> tuple[Restart, ...]:
    """Return one or two restarts. Traces with the same restarts can share them."""
    return Restart(at=0, kill=kills), *chance.choice(((), (Restart(at=0),), (Restart(at=0, kill=True),)))


def draw_cluster(chance: Random) -> Environment:
    """Return an environment with three replicas. Only a minority has elections, which take most of the time."""
    (cluster,) = chance.choices((Cluster.STEADY, Cluster.NEW_LEADERS, Cluster.RESCALED), (6, 2, 2))
    return draw_storage(chance)._replace(cluster=cluster)


def draw_faults(chance: Random) -> list[Fault]:
    """Return a sequence of server faults. There are few different ones, so that many traces can share a cluster."""

    def draw_outage(server: str) -> list[Fault]:
        return [(chance.choice(("kill", *TAKES_DOWN)), server), (chance.choice(BRINGS_BACK), server)]

    further: list[Fault] = chance.choice(([], [], [], [("lead", "n2")], [("pause", "n2")], draw_outage("n2")))
    return [*draw_outage("n3"), *further]
