"""Measures start, stop, growth and restart of real servers: ``python -m benchmarks.lifecycle``.

Wall-clock figures need an idle machine. On Linux the server's CPU time is printed too, which depends less on load.
"""

import argparse
import json
import os
import signal
import socket
import statistics
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

from benchmarks.client import Client
from refjs.core.wire import client as wire
from refjs.testing.cluster import free_ports
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess, find_nats_server

Kind = Callable[..., ServerProcess]

_ROUNDS: Final = 11
_RESTARTS: Final = 3
_IN_FLIGHT: Final = 100
_TIMEOUT_SECONDS: Final = 60
_CONFIG: Final = """
server_name: bench
http: "127.0.0.1:-1"
accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, SYS {} }
system_account: SYS
no_auth_user: a
"""
_LIMITED: Final = """
accounts { A { jetstream: { max_file: 1GB, max_mem: 1MB }, users: [{ user: a, password: a }] } }
no_auth_user: a
"""


def _cpu_seconds(pid: int) -> float:
    """Return the CPU time of all running threads of a process, or 0 if the system does not report it."""
    return sum(int(each.read_text().split()[0]) for each in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def _report(name: str, seconds: float, cpu_seconds: float = 0) -> None:
    cpu = f"{cpu_seconds * 1000:12,.1f} ms of CPU" if cpu_seconds else ""
    print(f"  {name:<58}{seconds * 1000:12,.1f} ms{cpu}", flush=True)


@contextmanager
def _measured(name: str, server: ServerProcess) -> Iterator[None]:
    began, cpu = time.perf_counter(), _cpu_seconds(server.pid)
    yield
    _report(name, time.perf_counter() - began, _cpu_seconds(server.pid) - cpu)


def _connect(server: ServerProcess) -> socket.socket:
    """Connect as soon as the port is open."""
    while server.running:
        with suppress(ConnectionRefusedError):
            return socket.create_connection((server.host, server.port), _TIMEOUT_SECONDS)
        time.sleep(0.0005)
    raise SystemExit(f"the server did not start:\n{server.log}")


def _start_and_stop_once(kind: Kind, config: str) -> tuple[float, float, float]:
    """Return the seconds until the port is open, until INFO arrives, and from the disconnect until the exit."""
    server = kind(config=config, port=free_ports(1)[0])
    try:
        began = time.perf_counter()
        server.launch()
        with _connect(server) as link:
            opened = time.perf_counter()
            link.recv(1)
            greeted = time.perf_counter()
            server.await_ready()
            with Client(server.port) as client:
                client.request("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
            server.send_signal(signal.SIGTERM)
            while link.recv(1 << 16):
                pass
            closed = time.perf_counter()
            os.waitid(os.P_PID, server.pid, os.WEXITED | os.WNOWAIT)
            return opened - began, greeted - began, time.perf_counter() - closed
    finally:
        server.close()


def start_and_stop(kind: Kind, _arguments: argparse.Namespace) -> None:
    """Print the median times of a start and a stop, with and without a configuration file."""
    for label, config in (("flags", ""), ("--config", _CONFIG)):
        rounds = [_start_and_stop_once(kind, config) for _ in range(_ROUNDS)]
        names = ("start until the port is open", "start until INFO", "last disconnect until exit")
        for name, seconds in zip(names, zip(*rounds, strict=True), strict=True):
            _report(f"{name}, {label}", statistics.median(seconds))


def _request_all(server: ServerProcess, requests: Iterable[tuple[str, object]], in_flight: int = _IN_FLIGHT) -> None:
    """Send the requests, ``in_flight`` at a time, and check that each gets a successful response."""
    frames = (wire.pub(subject.encode(), json.dumps(body).encode(), b"r") for subject, body in requests)
    with _connect(server) as link, link.makefile("rb") as lines:
        link.sendall(wire.connect(b'{"verbose":false}') + wire.sub(b"r", b"1"))
        while batch := list(islice(frames, in_flight)):
            link.sendall(b"".join(batch))
            for _ in batch:
                while not (line := lines.readline()).startswith(b"MSG"):
                    assert line, "the server closed the connection"
                    if line == wire.PING:
                        link.sendall(wire.PONG)
                response = lines.readline()
                assert b'"error"' not in response, response


def growth(kind: Kind, arguments: argparse.Namespace) -> None:
    """Print the total time of each operation on every stream, for two numbers of streams."""
    for count in (arguments.streams // 10, arguments.streams):
        names = [f"S{number}" for number in range(count)]
        consumer = {"durable_name": "C", "ack_policy": "explicit"}
        steps: dict[str, list[tuple[str, object]]] = {
            "create": [(f"$JS.API.STREAM.CREATE.{each}", {"name": each, "subjects": [f"{each}.>"]}) for each in names],
            "first publish to": [(f"{each}.a", 1) for each in names],
            "add a consumer to": [
                (f"$JS.API.CONSUMER.CREATE.{each}.C", {"stream_name": each, "config": consumer}) for each in names
            ],
        }
        with kind(config=_LIMITED if arguments.limits else "") as server:
            for name, requests in steps.items():
                with _measured(f"{name} {count:,} streams", server):
                    _request_all(server, requests)
            _report(f"restart with {count:,} streams", *_restart(server, "S0", 1))
            with _measured(f"delete {count:,} streams", server):
                _request_all(server, [(f"$JS.API.STREAM.DELETE.{each}", {}) for each in names])


def _restart(server: ServerProcess, stream: str, messages: int) -> tuple[float, float]:
    """Stop the server, and return the real time and the CPU time from its start until it reports ``stream``."""
    server.stop()
    began = time.perf_counter()
    server.start()
    with Client(server.port) as client:
        state = client.request(f"STREAM.INFO.{stream}", {})["state"]
    taken = time.perf_counter() - began, _cpu_seconds(server.pid)
    assert isinstance(state, dict)
    assert state["messages"] == messages, state
    return taken


def keys(kind: Kind, arguments: argparse.Namespace) -> None:
    """Print the median time of a restart with a key-value bucket of many keys."""
    with kind() as server:
        with Client(server.port) as client:
            client.request("STREAM.CREATE.KV_B", {"name": "KV_B", "subjects": ["$KV.B.>"], "max_msgs_per_subject": 1})
        _request_all(server, ((f"$KV.B.key{number}", "v" * 100) for number in range(arguments.keys)), 1000)
        real, cpu = zip(*[_restart(server, "KV_B", arguments.keys) for _ in range(_RESTARTS)], strict=True)
        _report(f"restart with {arguments.keys:,} keys", statistics.median(real), statistics.median(cpu))


def main() -> None:
    """Run the chosen measurements on refjs, and on nats-server if it is installed."""
    parts = {"start": start_and_stop, "growth": growth, "keys": keys}
    parser = argparse.ArgumentParser(prog="python -m benchmarks.lifecycle", description=__doc__)
    parser.add_argument("--only", choices=parts, help="run only this measurement")
    parser.add_argument("--streams", type=int, default=10_000, help="the larger number of streams (default 10000)")
    parser.add_argument("--keys", type=int, default=1_000_000, help="the number of keys (default 1000000)")
    parser.add_argument("--limits", action="store_true", help="give the account a storage limit while streams grow")
    parser.add_argument("--root", type=Path, help="measure the refjs package in this directory, such as build/compiled")
    parser.add_argument("--no-peer", action="store_true", help="do not measure nats-server")
    arguments = parser.parse_args()
    kinds: dict[str, Kind] = {"refjs": partial(RefjsServer, package_root=arguments.root and arguments.root.resolve())}
    if not arguments.no_peer and find_nats_server() is not None:
        kinds["nats-server"] = RealServer
    for name, kind in kinds.items():
        print(name)
        for part in [arguments.only] if arguments.only else parts:
            parts[part](kind, arguments)


if __name__ == "__main__":
    main()
