"""The rows that ``nats bench`` measures. Each measurement gets new servers and uses the tool's default settings."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Final

from benchmarks.cases import INTERPRETED, PERIODIC_FSYNC, ROOT, Better, Case, MeasurementError, Setting, Target
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess

NATS_COMMAND: Final = "github.com/nats-io/natscli/nats@v0.5.1"
_BUILT: Final = ROOT / "build" / "interop" / "nats"
_RATE: Final = re.compile(r"stats: ([\d,]+) msgs/sec")
_SUBSCRIBED: Final = "expecting"
_RUN_SECONDS: Final = 60
_READY_SECONDS: Final = 60
_POLL_SECONDS: Final = 0.1
_INTERPRETED_SHARE: Final = 4
"""The interpreted core gets this fraction of the messages, so that its runs take about as long as the others."""
_QUICK_SHARE: Final = 5
_ALWAYS: Final = "jetstream { sync_interval: always }"
_FILL: Final = ("js", "pub", "async", "bench", "--create")
_PUT: Final = ("kv", "put")
_SYNC: Final = ("js", "pub", "sync", "bench", "--create")


@cache
def nats_command() -> Path | None:
    """Return the ``nats`` command on PATH, or else build it with Go. Return None if neither is possible."""
    found = shutil.which("nats")
    if found is None and not _BUILT.exists() and shutil.which("go"):
        subprocess.run(["env", f"GOBIN={_BUILT.parent}", "go", "install", NATS_COMMAND], check=False)
    return Path(found) if found else _BUILT if _BUILT.exists() else None


def _command(server: ServerProcess, *arguments: str) -> list[str]:
    return [str(nats_command()), "--no-context", "--server", server.url, *arguments]


def _bench(server: ServerProcess, arguments: Sequence[str], count: int) -> list[str]:
    return _command(server, "bench", *arguments, "--msgs", str(count), "--no-progress")


def _output(command: list[str]) -> str:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=_RUN_SECONDS)
    except subprocess.TimeoutExpired as error:
        raise MeasurementError(f"not done after {_RUN_SECONDS} s") from error
    if done.returncode != 0:
        raise MeasurementError((done.stderr.strip() or f"exit code {done.returncode}").splitlines()[-1])
    return done.stdout


def rate_in(output: str) -> float:
    """Return the messages per second that ``nats bench`` printed."""
    found = _RATE.search(output)
    if found is None:
        raise MeasurementError("nats bench printed no rate")
    return float(found[1].replace(",", ""))


def _count(setting: Setting, full: int) -> int:
    share = _INTERPRETED_SHARE if setting.target.name == INTERPRETED else 1
    return full // share // (_QUICK_SHARE if setting.quick else 1)


def _core(full: int, *flags: str) -> Callable[[Setting], float]:
    """Return a measurement of the rate at which a subscriber receives what one publisher sends."""

    def measure(setting: Setting) -> float:
        count = _count(setting, full)
        with setting.target.start("") as server:
            command = _bench(server, ("sub", "bench", *flags), count)
            with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as subscriber:
                try:
                    assert subscriber.stdout is not None
                    next((line for line in subscriber.stdout if _SUBSCRIBED in line), None)
                    time.sleep(_POLL_SECONDS)  # The line can precede the subscription.
                    _output(_bench(server, ("pub", "bench", *flags), count))
                    return rate_in(subscriber.communicate(timeout=_READY_SECONDS)[0])
                except subprocess.TimeoutExpired as error:
                    raise MeasurementError("the subscriber did not receive every message") from error
                finally:
                    subscriber.kill()

    return measure


@contextmanager
def _leader(target: Target, config: str) -> Iterator[ServerProcess]:
    """Start three servers, create the stream with three replicas, and yield the stream's leader."""
    with ClusterProcesses(target.kind, 3, config=config) as cluster:
        first, deadline = cluster.servers["n1"], time.monotonic() + _READY_SECONDS
        while True:
            try:
                _output(_bench(first, (*_FILL, "--replicas", "3", "--timeout", "1s"), 1))
                info = json.loads(_output(_command(first, "stream", "info", "benchstream", "--json")))
                break
            except MeasurementError:  # The cluster has no meta leader yet.
                if time.monotonic() > deadline:
                    raise
                time.sleep(_POLL_SECONDS)
        yield cluster.servers[info["cluster"]["leader"]]


def _jetstream(full: int, *runs: Sequence[str], replicas: int = 1, config: str = "") -> Callable[[Setting], float]:
    """Return a measurement of the last of ``runs``. The earlier runs store the messages that it reads."""

    def measure(setting: Setting) -> float:
        count, target = _count(setting, full), setting.target
        with target.start(config or PERIODIC_FSYNC) if replicas == 1 else _leader(target, config) as server:
            flags = ("--replicas", str(replicas))
            outputs = [_output(_bench(server, (*run, *flags) if "--create" in run else run, count)) for run in runs]
            return rate_in(outputs[-1])

    return measure


def _case(name: str, measure: Callable[[Setting], float]) -> Case:
    return Case(name, "msg/s", Better.HIGHER, measure)


CASES: Final = (
    _case("`pub` to `sub`", _core(1_200_000)),
    _case("`pub` to `sub`, `--multisubject`", _core(600_000, "--multisubject")),
    _case("`js pub async`", _jetstream(150_000, _FILL)),
    _case("`js pub async --dedup`", _jetstream(100_000, (*_FILL, "--dedup"))),
    _case("`js pub async --multisubject`", _jetstream(100_000, (*_FILL, "--multisubject"))),
    _case("`js consume`", _jetstream(100_000, _FILL, ("js", "consume"))),
    _case("`js ordered`", _jetstream(150_000, _FILL, ("js", "ordered"))),
    _case("`js pub sync`", _jetstream(10_000, _SYNC)),
    _case("`kv put`", _jetstream(10_000, _PUT)),
    _case("`kv get`", _jetstream(8_000, _PUT, ("kv", "get"))),
    _case("three replicas: `js pub async`", _jetstream(80_000, _FILL, replicas=3)),
    _case("three replicas: `js consume`", _jetstream(60_000, _FILL, ("js", "consume"), replicas=3)),
    _case("three replicas: `js pub sync`", _jetstream(2_400, _SYNC, replicas=3)),
    _case("... with `sync_interval: always` on both", _jetstream(1_600, _SYNC, replicas=3, config=_ALWAYS)),
)
