"""``python -m benchmarks.tools``: how long users wait for the tools, on a small and a large input.

The tools have no peer, so each row gives the seconds that the user waits. They run as installed, with the interpreted
core, and a server under test is nats-server.
"""

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from benchmarks.cases import ROOT, MeasurementError
from benchmarks.client import Client
from benchmarks.load import BLOCK, store_messages
from benchmarks.page import describe_machine, format_figure, write_tables
from refjs.testing.peer import RealServer, RefjsServer

_SWEEP: Final = """
from sim import Experiment, sweep
build = lambda rate: Experiment(servers=3).publish(rate=rate).consume().kill("leader", at="10s", lasting="10s")
sweep(build, rate={}, seeds={})
"""


def _time_python(*arguments: str) -> float:
    started = time.perf_counter()
    done = subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode > (1 if "conform" in arguments else 0):  # nats-server fails some vectors.
        raise MeasurementError(f"{' '.join(arguments)}: {done.stderr or done.stdout}")
    return time.perf_counter() - started


_time_refjs = partial(_time_python, "-m", "refjs")


def _create_streams(port: int, count: int) -> None:
    with Client(port) as client:
        for name in [f"S{number}" for number in range(count)]:
            client.request(f"STREAM.CREATE.{name}", {"name": name, "storage": "memory"})
            client.request(f"CONSUMER.CREATE.{name}.C", {"stream_name": name, "config": {"durable_name": "C"}})


def _start_test_server() -> float:
    started = time.perf_counter()
    with RefjsServer("--testing"):
        return time.perf_counter() - started


def _reset_test_server(streams: int, messages: int) -> float:
    with RefjsServer("--testing") as server:
        _create_streams(server.port, streams)
        store_messages(server.port, "file", messages)
        return _time_refjs("ctl", "-s", server.url, "reset")


def _run_conformance_suite(*flags: str) -> float:
    with RealServer() as server:
        return _time_refjs("conform", "run", "-s", server.url, *flags)


def _explain(streams: int) -> float:
    with RealServer() as server:
        _create_streams(server.port, streams)
        return _time_refjs("explain", "-s", server.url)


ROWS: Final[dict[str, Callable[[], float]]] = {
    "start a test server": _start_test_server,
    "`ctl reset`, two streams": partial(_reset_test_server, 1, BLOCK),
    "`ctl reset`, 500 streams and 200,000 messages": partial(_reset_test_server, 499, 390 * BLOCK),
    "`sim whatif --failure kill`": partial(_time_refjs, "sim", "whatif", "--failure", "kill"),
    "`sim whatif`": partial(_time_refjs, "sim", "whatif"),
    "a sweep of 2 runs": partial(_time_python, "-c", _SWEEP.format([1], 2)),
    "a sweep of 60 runs": partial(_time_python, "-c", _SWEEP.format([1, 4, 16], 20)),
    "`conform run --level core`": partial(_run_conformance_suite, "--level", "core"),
    "`conform run`": _run_conformance_suite,
    "`explain`, one stream": partial(_explain, 1),
    "`explain`, 1,000 streams": partial(_explain, 1000),
}


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tools", description=__doc__, allow_abbrev=False)
    parser.add_argument("--repetitions", type=int, default=3, help="runs of each row (default: %(default)s)")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--only", default="", metavar="TEXT", help="only the rows whose name contains this")
    choice.add_argument("--write", action="store_true", help="update the benchmark page")
    arguments, machine = parser.parse_args(), describe_machine()
    lines = ["| tool | seconds |", "| --- | ---: |"]
    for name in [each for each in ROWS if arguments.only in each]:
        seconds = statistics.median([ROWS[name]() for _ in range(max(arguments.repetitions, 1))])
        lines.append(f"| {name} | {format_figure(seconds)} |")
        print(lines[-1], flush=True)
    if arguments.write:
        write_tables({"tools": lines}, machine)


if __name__ == "__main__":
    main()
