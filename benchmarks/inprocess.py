"""Figures taken without a server: how fast the core steps, the simulator runs and the explorer visits states.

A row appears where the package it measures is there, and where the packages it needs are.  Where the compiled core was
built, the same is measured there, in a process of its own.
"""

import importlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from refjs.testing.virtual import VirtualServer

_CONNECT = b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n'
_STEPS = 20_000
_RUNS = 7
"""A run of the broker can take only 20 ms, so one run would mostly measure noise. The best run is reported."""
_QUICK_DIVISOR = 10
_STATES = 100_000
_TIMEOUT = 60.0
"""For so many seconds the simulator's figures are taken anew; the best is told, as others use the machine, too."""


class Figure(NamedTuple):
    """One row; ``value`` counts something per second."""

    name: str
    unit: str
    value: float
    compiled: float | None = None
    """The same with the compiled core, where there is one."""


def figures(only: str, *, quick: bool, timeout: float = _TIMEOUT) -> list[Figure]:
    """Return every figure that can be taken here and whose name contains ``only``."""
    rows: list[tuple[str, str, Callable[[bool], float | None]]] = [
        ("broker, one core publish a step", "steps/s", _core_steps),
        ("broker, one JetStream publish a step", "steps/s", _stream_steps),
        ("explorer on the Raft model", "states/s", _explored),
    ]
    runs = range(1 if quick else _RUNS)
    taken = [(name, unit, max(measure(quick) or 0 for _ in runs)) for name, unit, measure in rows if only in name]
    core = [Figure(name, unit, value) for name, unit, value in taken if value]
    return core + _simulator(only, 0 if quick else timeout)


def with_compiled(taken: list[Figure], tree: Path, only: str, *, quick: bool) -> list[Figure]:
    """Return what was taken, beside it what the compiled core in ``tree`` reaches."""
    command = [sys.executable, "-m", "benchmarks.inprocess", only, *(["quick"] if quick else [])]
    environment = {**os.environ, "PYTHONPATH": str(tree)}
    done = subprocess.run(command, cwd=tree, env=environment, check=True, stdout=subprocess.PIPE)
    reached: dict[str, float] = json.loads(done.stdout)
    return [figure._replace(compiled=reached.get(figure.name)) for figure in taken]


def _core_steps(quick: bool) -> float:  # noqa: FBT001 (one signature for all of them)
    server = VirtualServer()
    subscriber, publisher = server.connect(), server.connect()
    subscriber.send(_CONNECT + b"SUB bench.* 1\r\n")
    publisher.send(_CONNECT)
    return _steps(lambda: publisher.send(b"PUB bench.core 5\r\nhello\r\n"), subscriber.receive, quick=quick)


def _stream_steps(quick: bool) -> float:  # noqa: FBT001 (one signature for all of them)
    server = VirtualServer()
    client = server.connect()
    config = b'{"name":"BENCH","subjects":["bench.>"],"storage":"memory"}'
    client.send(_CONNECT + b"SUB acks 1\r\nPUB $JS.API.STREAM.CREATE.BENCH acks %d\r\n%b\r\n" % (len(config), config))
    return _steps(lambda: client.send(b"PUB bench.js acks 5\r\nhello\r\n"), client.receive, quick=quick)


def _steps(step: Callable[[], None], drain: Callable[[], bytes], *, quick: bool) -> float:
    count = _STEPS // _QUICK_DIVISOR if quick else _STEPS
    started = time.perf_counter()
    for _ in range(count):
        step()
    taken = time.perf_counter() - started
    assert drain(), "the steps did something"
    return count / taken


def _simulator(only: str, timeout: float) -> list[Figure]:
    """Return the simulator's own figures, whose names say their unit first."""
    measured = _module("benchmarks.simulator")
    if measured is None or only not in "simulator":
        return []
    end = time.monotonic() + timeout
    taken = [measured.measure()]
    while time.monotonic() < end:
        taken.append(measured.measure())
    rows = [(*name.split(", ", 1), max(each[name] for each in taken)) for name in taken[0]]
    return [Figure(f"simulator: {name}", unit, value) for unit, name, value in rows]


def _explored(quick: bool) -> float | None:  # noqa: FBT001 (one signature for all of them)
    explorer, small, scopes = (_module(f"refjs.models.{name}") for name in ("explorer", "raft_small", "raft_scopes"))
    if explorer is None or small is None or scopes is None:
        return None
    model = small.RaftModel(scopes.LARGE_SCOPES[0])
    started = time.perf_counter()
    explored = explorer.explore(model, states_max=_STATES // _QUICK_DIVISOR if quick else _STATES)
    return float(explored.states) / (time.perf_counter() - started)


def _module(name: str) -> ModuleType | None:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError:
        return None


if __name__ == "__main__":
    wanted, *quick = sys.argv[1:]
    found = figures(wanted, quick=bool(quick), timeout=_TIMEOUT)
    print(json.dumps({figure.name: figure.value for figure in found}))
