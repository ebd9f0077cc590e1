"""The work of one request does not depend on how many streams, consumers or accounts exist.

Each test runs the same requests with few and with many others present. A loop over the others would add at least one
executed line for each of them.
"""

import json
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial, reduce
from operator import and_
from pathlib import Path
from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.wire import client as wire
from refjs.server.machine.files import FileDisk
from refjs.support.core_build import COMPILED
from refjs.testing.virtual import VirtualServer
from tests.support.cluster_net import cluster
from tests.support.work import lines_run, runs_by_line

pytestmark = pytest.mark.skipif(COMPILED, reason="compiled code cannot be traced")

Ask = Callable[[str, object], None]
Steps = dict[str, tuple[str, object]]

_MANY: Final = 40
_LARGE: Final = 1 << 40
_LIMITS: Final = JetStreamLimits(max_storage=_LARGE, max_streams=1000)
_MACHINE: Final = JetStreamBounds(own_memory=_LARGE, own_storage=_LARGE)


def _security(limits: JetStreamLimits, accounts: int = 1, *, tiered: bool = False) -> SecurityConfig:
    tiers = (("R1", limits),) if tiered else ()
    return SecurityConfig(
        accounts=tuple(
            AccountConfig(f"A{n}", users=(UserConfig(f"u{n}", f"u{n}"),), jetstream=limits, jetstream_tiers=tiers)
            for n in range(accounts)
        )
    )


def _client(server: VirtualServer, user: str = "u0") -> Ask:
    client = server.connect()
    client.send(wire.connect(json.dumps({"user": user, "pass": user}).encode()) + wire.sub(b"r", b"1"))

    def ask(subject: str, body: object) -> None:
        client.send(wire.pub(subject.encode(), json.dumps(body).encode(), b"r"))
        answer = client.receive()
        assert b"MSG " in answer, (subject, answer)
        assert b'"error"' not in answer, answer

    return ask


def _consumer_steps(stream: str, name: str) -> Steps:
    config = {"durable_name": name, "ack_policy": "explicit", "filter_subject": f"{stream}.{name}"}
    return {
        "create consumer": (
            f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{name}",
            {"stream_name": stream, "config": config},
        ),
        "publish": (f"{stream}.{name}", 1),
        "pull": (f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", 1),
        "consumer info": (f"$JS.API.CONSUMER.INFO.{stream}.{name}", {}),
        "delete consumer": (f"$JS.API.CONSUMER.DELETE.{stream}.{name}", {}),
    }


def _stream_steps(name: str, replicas: int = 1) -> Steps:
    config = {"name": name, "subjects": [f"{name}.>"], "max_bytes": 1000, "num_replicas": replicas}
    return {
        "create": (f"$JS.API.STREAM.CREATE.{name}", config),
        "first publish": (f"{name}.first", 1),
        "update": (f"$JS.API.STREAM.UPDATE.{name}", {**config, "max_bytes": 2000}),
        "info": (f"$JS.API.STREAM.INFO.{name}", {}),
        "look up by subject": ("$JS.API.STREAM.NAMES", {"subject": f"{name}.first"}),
        **_consumer_steps(name, "C"),
        "purge": (f"$JS.API.STREAM.PURGE.{name}", {}),
        "delete": (f"$JS.API.STREAM.DELETE.{name}", {}),
    }


def _work(ask: Ask, rounds: Iterable[Steps]) -> dict[str, int]:
    """Return the least work of each step over several rounds, which leaves out timers and cold caches."""
    counts = [{name: lines_run(partial(ask, *request)) for name, request in steps.items()} for steps in rounds]
    return {name: min(each[name] for each in counts) for name in counts[0]}


def _add(ask: Ask, steps: Steps, count: int) -> None:
    for request in list(steps.values())[:count]:
        ask(*request)


def _assert_no_growth(few: dict[str, int], many: dict[str, int]) -> None:
    assert min(few.values()) > 0
    assert {name: (few[name], many[name]) for name in few if many[name] - few[name] >= _MANY - 5} == {}


@pytest.mark.parametrize(
    ("security", "bounds"),
    [
        (_security(JetStreamLimits()), _MACHINE),
        (_security(_LIMITS), _MACHINE),
        (_security(_LIMITS, tiered=True), JetStreamBounds(max_storage=_LARGE)),
        (_security(JetStreamLimits()), JetStreamBounds(max_memory=_LARGE, own_storage=_LARGE)),
    ],
    ids=["defaults", "account limits", "tiers and a server limit", "a limit on the other storage type"],
)
def test_request_cost_is_independent_of_the_number_of_streams(
    security: SecurityConfig, bounds: JetStreamBounds
) -> None:
    """Every request about one stream does the same work, however many other streams the account has."""
    server = VirtualServer(BrokerOptions(security=security, bounds=bounds))
    ask = _client(server)
    few = _work(ask, [_stream_steps("A")] * 2)
    for number in range(_MANY):
        _add(ask, _stream_steps(f"S{number}"), 2)
    _assert_no_growth(few, _work(ask, [_stream_steps("A")] * 2))
    server.broker.check_invariants()


def test_request_cost_is_independent_of_the_number_of_accounts() -> None:
    """Requests do the same work, however many other accounts have a stream."""
    counts = []
    for accounts in (1, _MANY + 1):
        server = VirtualServer(BrokerOptions(security=_security(_LIMITS, accounts), bounds=_MACHINE))
        for number in range(1, accounts):
            _add(_client(server, f"u{number}"), _stream_steps("S"), 1)
        counts.append(_work(_client(server), [_stream_steps("A")] * 2))
    _assert_no_growth(*counts)


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_request_cost_is_independent_of_the_number_of_consumers(retention: str) -> None:
    """Every request about one consumer does the same work, however many other consumers the stream has."""
    ask = _client(VirtualServer(BrokerOptions(security=_security(JetStreamLimits()))))
    ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["S.>"], "retention": retention})
    _work(ask, [_consumer_steps("S", "FIRST")])  # The first consumer of a server finds nothing to clean up.
    few = _work(ask, (_consumer_steps("S", name) for name in "AB"))
    for number in range(_MANY):
        _add(ask, _consumer_steps("S", f"C{number}"), 1)
    _assert_no_growth(few, _work(ask, (_consumer_steps("S", name) for name in "DE")))


@pytest.mark.long
def test_restart_cost_is_linear_in_the_number_of_streams(tmp_path: Path) -> None:
    """On real files, each further stream adds the same work to a restart."""
    options = BrokerOptions(security=_security(_LIMITS), bounds=_MACHINE)
    disk, counts = FileDisk(tmp_path), []
    try:
        for batch in range(3):
            ask = _client(VirtualServer(options, disk=disk, seed=batch))
            for number in range(20):
                _add(ask, _stream_steps(f"S{batch}x{number:02}"), 2)
            counts.append(lines_run(partial(VirtualServer, options, disk=disk)))
    finally:
        disk.close()
    assert (counts[2] - counts[1]) - (counts[1] - counts[0]) < 100  # One line for each pair of streams would add 400.


@pytest.mark.long
def test_cluster_request_cost_is_independent_of_the_number_of_streams() -> None:
    """No line runs once more for each other replicated stream while the three servers handle a request.

    The totals cannot be compared, because a random leader may add a hop between servers.
    """
    net = cluster(security=_security(_LIMITS))
    client = net.connect("n1", "u0")

    def ask(subject: str, body: object) -> None:
        client.ask(subject, json.dumps(body).encode())
        net.run(20_000_000)

    def least_runs(prefix: str) -> dict[str, Counter[tuple[str, int]]]:
        rounds = [_stream_steps(f"{prefix}{number}", 3) for number in range(6)]
        counts = [{name: runs_by_line(partial(ask, *request)) for name, request in steps.items()} for steps in rounds]
        return {name: reduce(and_, (each[name] for each in counts)) for name in counts[0]}

    few = least_runs("A")
    for number in range(_MANY):
        _add(ask, _stream_steps(f"S{number}", 3), 2)
    assert client.api("INFO")["streams"] == _MANY
    grown = {name: many - few[name] for name, many in least_runs("B").items()}
    assert all(few.values())
    assert [(name, line) for name in grown for line, runs in grown[name].items() if runs >= _MANY - 5] == []
    for node in net.nodes.values():
        node.check_invariants()
