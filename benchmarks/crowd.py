"""``python -m benchmarks.crowd``: what clusters cost, up to a hundred servers with a thousand streams.

The shipped nodes run in the simulator, without judges, so that time, memory and messages are the servers' own.  Each
size has a process of its own, for its memory.  ``--write`` updates the tables in the docs.
"""

from __future__ import annotations

import argparse
import gc
import json
import platform
import resource
import subprocess
import sys
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from time import process_time
from typing import Final, final

from benchmarks.cases import ROOT
from benchmarks.generated import put
from refjs.core.raft import node
from sim.cluster.many_servers import RATE, LargeCluster, StepCost

PAGE: Final = ROOT / "docs" / "evidence" / "benchmarks.md"
SIZES: Final = ((3, 10), (3, 100), (10, 100), (30, 300), (100, 1_000))
_MEBIBYTE: Final = 1024


_HEAD: Final = """\
Written by `python -m benchmarks.crowd --write`: {date}, Python {python}, the core {kind}.

The servers run in the simulator, in one process. Each stream has three replicas on disk. The first table shows the CPU
time, the events handled and the traffic between servers, per simulated second. Under load, clients publish
{rate} messages of 100 bytes per second, to all streams and at all servers in turn.

| servers | streams | | CPU, s | events | messages | kB |
| ---: | ---: | --- | ---: | ---: | ---: | ---: |
"""
_OPERATIONS: Final = """
The second table shows the cost of single operations. The cost of a publish is the traffic that it adds to an idle
cluster. Failover is measured after killing the server that leads the most Raft groups, until every group has a leader.

| servers | streams | memory, MiB | create, CPU ms | publish, messages | publish, kB | failover, simulated ms |
| ---: | ---: | ---: | ---: | ---: | ---: | ---: |
"""


@final
@dataclass(frozen=True, slots=True)
class Row:
    """One size of cluster; ``placing`` is the CPU time of a stream's creation, ``failover`` simulated, in seconds."""

    servers: int
    streams: int
    mebibytes: int
    placing: float
    idle: StepCost
    load: StepCost
    failover: float


def measure(servers: int, streams: int) -> Row:
    """Found a cluster, place the streams, and see what it takes to keep them, to publish, and to lose a server."""
    crowd = LargeCluster(servers)
    placing = process_time()
    for number in range(streams):
        crowd.create_stream(number)
    placing = (process_time() - placing) / streams
    crowd.run(5)
    gc.collect()  # A full collection that the set-up has made due would otherwise count as the cost of idling.
    idle = crowd.measure_cost_per_sim_second()
    crowd.publish_at_constant_rate(streams)
    crowd.run(1)
    load = crowd.measure_cost_per_sim_second()
    crowd.loaded = False
    crowd.run(1)
    assert crowd.answers == streams + crowd.published, f"{crowd.answers} answers to {streams + crowd.published}"
    leaders = crowd.leaders_by_group()
    victim = max(crowd.names, key=list(leaders.values()).count)
    crowd.kill_server(victim)
    failover = crowd.run_until_leaders_elected(set(leaders))
    mebibytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // _MEBIBYTE
    return Row(servers, streams, mebibytes, placing, idle, load, failover)


def page(rows: list[Row]) -> str:
    """Return the generated block of the docs."""
    kind = "compiled" if str(node.__file__).endswith(".so") else "interpreted"
    text = _HEAD.format(
        date=datetime.now(UTC).date().isoformat(), python=platform.python_version(), rate=RATE, kind=kind
    )
    for row in rows:
        for name, spent in (("idle", row.idle), ("load", row.load)):
            size = f"| {row.servers} | {row.streams:,} | {name}"
            text += (
                f"{size} | {spent.cpu:.3f} | {spent.events:,.0f} | {spent.messages:,.0f} | {spent.kilobytes:,.0f} |\n"
            )
    text += _OPERATIONS
    for row in rows:
        messages = (row.load.messages - row.idle.messages) / RATE
        kilobytes = (row.load.kilobytes - row.idle.kilobytes) / RATE
        size = f"| {row.servers} | {row.streams:,} | {row.mebibytes:,}"
        text += f"{size} | {row.placing * 1000:.1f} | {messages:.1f} | {kilobytes:.2f} | {row.failover * 1000:,.0f} |\n"
    return text


def main() -> None:
    """Measure each size in a process of its own, and print or write the tables."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.crowd", description=__doc__)
    parser.add_argument("--write", action="store_true", help=f"update {PAGE.relative_to(ROOT)}")
    parser.add_argument("--size", type=int, nargs=2, metavar=("SERVERS", "STREAMS"), help="one size, as JSON")
    arguments = parser.parse_args()
    if arguments.size:
        print(json.dumps(asdict(measure(*arguments.size))))
        return
    rows = []
    for servers, streams in SIZES:
        command = [sys.executable, "-m", "benchmarks.crowd", "--size", str(servers), str(streams)]
        record = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)
        rows.append(Row(**(record | {name: StepCost(**record[name]) for name in ("idle", "load")})))
        print(rows[-1], file=sys.stderr, flush=True)
    if arguments.write:
        PAGE.write_text(put(PAGE.read_text(encoding="utf-8"), "cluster-costs", page(rows)), encoding="utf-8")
    else:
        print(page(rows))


if __name__ == "__main__":
    main()
