"""How long a stream is without a leader once its leader was killed: ``python -m benchmarks.failover``.

Three servers on this machine keep one stream, and a client publishes all the time.  The server that leads is killed
(SIGKILL); the clock runs until the new leader announces itself, and until a publish that was sent since is
acknowledged.  Then the dead one comes back, and all begins again.

refjs also runs in the simulator. Its servers then get the processing time with which a publish to an idle cluster takes
as long as it was measured to. The figures go into a table in ``docs/evidence/benchmarks.md``.
"""

import argparse
import asyncio
import os
from collections.abc import Callable
from datetime import UTC, datetime
from statistics import mean, median, quantiles
from time import monotonic
from typing import Final

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

from benchmarks.cases import ROOT
from benchmarks.cluster import pause
from benchmarks.generated import put
from benchmarks.simulated_cluster import LargeCluster
from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

KINDS: Final[dict[str, Callable[..., ServerProcess]]] = {"refjs": RefjsServer, "nats-server": RealServer}
PAGE: Final = ROOT / "docs" / "evidence" / "benchmarks.md"
_SUBJECT: Final = "orders"
_ELECTED: Final = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.ORDERS"
_TIMEOUT_SECONDS: Final = 60.0
_TICK_SECONDS: Final = 0.01
"""How often something is published meanwhile."""
_STORED: Final = 20
_HEAD: Final = """Measured on {date} on {cores} cores, with a load average of {load:.0f}. Each real server had
{count} kills of each kind, and simulated refjs had {simulated}. The times are in seconds after the leader's SIGKILL.

| | | least | a quarter | median | three quarters | worst |
| --- | --- | ---: | ---: | ---: | ---: | ---: |
"""

type Times = dict[str, list[float]]
"""Seconds after each kill until ``elected`` and until ``acknowledged``; and what an ``idle`` cluster takes to store."""


async def measure(kind: str, kills: int) -> Times:
    """Return how long each of ``kills`` real failovers took."""
    times: Times = {"elected": [], "acknowledged": [], "idle": []}
    with ClusterProcesses(KINDS[kind]) as cluster:
        client = await nats.connect(
            cluster.urls, error_cb=_expected, reconnect_time_wait=0.1, max_reconnect_attempts=-1
        )
        await _create(client)
        for _ in range(kills):
            leader = await _wait_for_stable_leader(client)
            surviving_server = next(server for name, server in cluster.servers.items() if name != leader)
            watcher = await nats.connect(surviving_server.url)
            times["idle"] += [await _store(watcher) for _ in range(_STORED)]
            elected: asyncio.Future[float] = asyncio.get_running_loop().create_future()

            async def note(_message: Msg, elected: asyncio.Future[float] = elected) -> None:
                if not elected.done():
                    elected.set_result(monotonic())

            await watcher.subscribe(_ELECTED, cb=note)
            killed, acknowledged = await pause(watcher, cluster.servers[leader], _SUBJECT, _TICK_SECONDS)
            times["elected"].append(round(await asyncio.wait_for(elected, _TIMEOUT_SECONDS) - killed, 3))
            times["acknowledged"].append(round(acknowledged - killed, 3))
            await watcher.close()
            cluster.servers[leader].start()
        await client.close()
    return times


async def _store(client: Client) -> float:
    """Return how many seconds a publish takes until it is acknowledged."""
    began = monotonic()
    await client.jetstream().publish(_SUBJECT, b"x")
    return monotonic() - began


async def _expected(error: Exception) -> None:
    """Take notice that a connection broke: its server was killed."""


async def _create(client: Client) -> None:
    """Create the stream, as soon as the cluster has somebody to do it."""
    until = monotonic() + _TIMEOUT_SECONDS
    while True:
        try:
            await client.jetstream().add_stream(name="ORDERS", subjects=[_SUBJECT], num_replicas=3)
        except nats.errors.Error:
            if monotonic() > until:
                raise
            await asyncio.sleep(0.5)
        else:
            return


async def _wait_for_stable_leader(client: Client) -> str:
    """Wait until the stream has a leader whom both others follow closely; return its name."""
    until = monotonic() + _TIMEOUT_SECONDS
    while monotonic() < until:
        await asyncio.sleep(1)
        try:
            cluster = (await client.jetstream().stream_info("ORDERS")).cluster
        except nats.errors.Error:
            continue
        replicas = (cluster.replicas or []) if cluster is not None else []
        if cluster is not None and cluster.leader and sum(bool(peer.current) for peer in replicas) == 2:  # noqa: PLR2004
            return cluster.leader
    raise TimeoutError("the cluster does not come to rest")


def predict(kills: int, idle: float) -> Times:
    """Return how long simulated failovers of refjs take, each in a cluster of its own."""
    work = _calibrated(idle)
    times: Times = {"elected": [], "acknowledged": []}
    for seed in range(1, kills + 1):
        crowd = LargeCluster(3, seed)
        crowd.create_stream(0)
        crowd.run(2)
        crowd.set_event_processing_time(work)
        _simulated_store(crowd)  # The real client publishes until the kill, which restarts the election timers.
        elected, acknowledged = _fail_over(crowd)
        times["elected"].append(round(elected, 3))
        times["acknowledged"].append(round(acknowledged, 3))
    return times


def _calibrated(idle: float) -> Nanos:
    """Return how long a simulated server must take over an event, so that a publish takes ``idle`` seconds."""
    crowd = LargeCluster(3)
    crowd.create_stream(0)
    crowd.run(2)
    took = []
    for work in (0, MILLISECOND):
        crowd.set_event_processing_time(work)
        crowd.run(2)
        took.append(mean([_simulated_store(crowd) for _ in range(_STORED)]))
    return max(0, round((idle - took[0]) / (took[1] - took[0]) * MILLISECOND))


def _simulated_store(crowd: LargeCluster) -> float:
    """Return how many seconds a publish takes in the simulator, at a server that does not lead the stream."""
    began, answers = crowd.world.now, crowd.answers
    crowd.machines[_surviving_server(crowd)].send_request("s.0", b"x")
    while crowd.answers == answers:
        crowd.run(0.0002)
    return (crowd.world.now - began) / SECOND


def _surviving_server(crowd: LargeCluster) -> str:
    leaders = [leader for group, leader in crowd.leaders_by_group().items() if group != META]
    return next(name for name in crowd.names if name not in leaders)


def _fail_over(crowd: LargeCluster) -> tuple[float, float]:
    """Kill the stream's leader; return the seconds until there is another, and until a publish is acknowledged."""
    (group, leader) = next((group, leader) for group, leader in crowd.leaders_by_group().items() if group != META)
    other = _surviving_server(crowd)
    killed, answers, elected = crowd.world.now, crowd.answers, 0.0
    crowd.kill_server(leader)
    while crowd.answers == answers:
        crowd.machines[other].send_request("s.0", b"x")
        crowd.run(_TICK_SECONDS)
        if not elected and group in crowd.leaders_by_group():
            elected = (crowd.world.now - killed) / SECOND
    return elected, (crowd.world.now - killed) / SECOND


def table(record: dict[str, dict[str, Times]]) -> str:
    """Return the rows: for each kind of server what was measured above what was simulated."""
    rows = []
    for kind in KINDS:
        for event, words in (("elected", "a new leader"), ("acknowledged", "the next acknowledged publish")):
            for how in (each for each in record if kind in record[each]):
                times = record[how][kind][event]
                figures = " | ".join(f"{figure:.3f}" for figure in (min(times), *quantiles(times, n=4), max(times)))
                rows.append(f"| {kind}: until {words} | {how} | {figures} |\n")
    return "".join(rows)


def main() -> None:
    """Measure both kinds in turn, simulate refjs, and keep the figures."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.failover", description=__doc__)
    parser.add_argument("--kills", type=int, default=20, help="how many for each kind of server (default 20)")
    parser.add_argument("--simulated", type=int, default=100, help="how many simulated ones (default 100)")
    arguments = parser.parse_args()
    load = os.getloadavg()[0]
    measured = {kind: asyncio.run(measure(kind, arguments.kills)) for kind in KINDS}
    simulated = {"refjs": predict(arguments.simulated, median(measured["refjs"]["idle"]))}
    date = datetime.now(UTC).date().isoformat()
    head = _HEAD.format(
        date=date, count=arguments.kills, simulated=arguments.simulated, cores=os.cpu_count(), load=load
    )
    rows = table({"measured": measured, "simulated": simulated})
    PAGE.write_text(put(PAGE.read_text(encoding="utf-8"), "failover", head + rows), encoding="utf-8")
    print(rows)


if __name__ == "__main__":
    main()
