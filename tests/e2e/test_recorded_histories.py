"""Real clusters under SIGKILL, recorded by the simulator's clients and checked by its checkers."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nats
import pytest

from refjs.support.bad_input import BadInputError
from refjs.testing import InProcessServer
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from sim.checkers.catalogue import check_history
from sim.clients.recorder import Servers, record
from sim.histories.history import load
from sim.histories.records import Completed, Delivered, Mark, Marked, Observed

KINDS = [pytest.param(RefjsServer, id="refjs"), pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer)]
JUDGED = {"P1", "P2", "P3", "P4", "P6", "C1", "C2", "C3", "C4", "C5", "C6", "R11", "L2", "L3"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_history_of_a_real_cluster_with_a_killed_leader_has_no_violation(
    kind: Callable[..., ServerProcess], tmp_path: Path
) -> None:
    """Three servers lose the stream's leader under load, and their recorded history violates no property."""
    with ClusterProcesses(kind) as cluster:
        ports = {name: (server.host, server.port) for name, server in cluster.servers.items()}
        history = record(
            Servers(ports, lambda name: cluster.servers[name].kill(), lambda name: cluster.servers[name].launch())
        )
    history.save(tmp_path / "history.jsonl")

    result = check_history(load(tmp_path / "history.jsonl"))

    assert [f"{v.property_id}: {v.findings}" for v in result.verdicts if not v.ok] == []
    assert {v.property_id for v in result.verdicts if v.examined} >= JUDGED
    assert [mark.mark for mark in history.of(Marked)] == [Mark.KILLED, Mark.STARTED]
    assert len(list(history.of(Observed))) == len(ports)
    assert sum(1 for _ in history.of(Completed)) > 100
    assert any(history.of(Delivered))


@pytest.mark.parametrize(("name", "subject"), [("ORDERS", "shop.>"), ("SHOP", "*.p1")])
def test_recording_refuses_a_stream_that_has_its_name_or_its_subjects(name: str, subject: str) -> None:
    """No server is killed, and the stream stays empty."""

    async def ask(url: str, operation: str) -> Any:  # noqa: ANN401 - JSON
        async with await nats.connect(url) as client:
            body = json.dumps({"name": name, "subjects": [subject], "no_ack": True} if operation == "CREATE" else {})
            return json.loads((await client.request(f"$JS.API.STREAM.{operation}.{name}", body.encode(), 30)).data)

    with InProcessServer() as server:
        assert "error" not in asyncio.run(ask(server.url, "CREATE"))
        with pytest.raises(BadInputError, match=f"existing stream {name}"):
            record(Servers({"n1": ("127.0.0.1", server.port)}, pytest.fail, pytest.fail))
        assert asyncio.run(ask(server.url, "INFO"))["state"]["last_seq"] == 0
