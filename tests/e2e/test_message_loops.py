"""Real servers keep serving clients while messages circulate between their streams."""

import json
import time
from contextlib import closing

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer
from tests.e2e.conftest import KINDS
from tests.support.message_loops import ENDLESS_PULL, LOOPS, Loop
from tests.support.requester import Requester
from tests.support.session import Session
from tests.support.waiting import until

pytestmark = pytest.mark.req("PRO-DLV-010")


def check_loop(address: tuple[str, int], loop: Loop, replicas: int) -> None:
    """Start ``loop``, and assert that new clients are served until the message has made 100 passes."""
    deadline = time.monotonic() + 60
    with Requester(address) as client:
        for endpoint, body in loop.requests:
            sent = {**body, "num_replicas": replicas} if endpoint.startswith("STREAM") else body
            while "error" in (answer := client.ask(endpoint, sent)):  # A new cluster has no leader yet.
                assert time.monotonic() < deadline, answer
                time.sleep(0.1)
        for consumer in loop.pulled:
            client.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{consumer}", b"s.a", ENDLESS_PULL)
        client.request("s.a", b"x")
        passes = 0
        while passes < 100:
            began = time.monotonic()
            with Requester(address) as newcomer:
                passes = json.loads(newcomer.request("$JS.API.STREAM.INFO.S"))["state"]["last_seq"]
            assert time.monotonic() < min(began + 5, deadline)


@pytest.mark.parametrize("kind", KINDS)
def test_server_stays_responsive_if_two_streams_source_each_other(kind: type[RefjsServer | RealServer]) -> None:
    """A standalone server accepts clients while a message circulates."""
    with kind() as server:
        check_loop((server.host, server.port), LOOPS["sources"], 1)


@pytest.mark.slow
@pytest.mark.parametrize("name", LOOPS)
@pytest.mark.parametrize("replicas", [1, 3])
def test_cluster_stays_responsive_during_a_message_loop(name: str, replicas: int) -> None:
    """A cluster accepts clients while a message circulates."""
    with ClusterProcesses() as cluster:
        server = cluster.servers["n1"]
        assert server.wait_for_log("new metadata leader")
        # Requests get no response until the leader has committed an entry, which is after it is logged as elected.
        with closing(Session(server.port)) as probe:
            until(lambda: probe.ask("$JS.API.STREAM.NAMES", seconds=0.5), "the metadata leader responds")
        check_loop((server.host, server.port), LOOPS[name], replicas)


@pytest.mark.parametrize("size", [1, 3])
def test_testing_mode_stays_responsive_during_a_message_loop(size: int) -> None:
    """A test server, which passes the messages of its cluster in memory, also returns to its sockets."""
    with RefjsServer("--testing", jetstream=False) as root, Requester((root.host, root.port)) as control:
        created = json.loads(control.request("$REFJS.create", json.dumps({"size": size, "frozen": True}).encode()))
        host, _, port = created["url"].removeprefix("nats://").rpartition(":")
        check_loop((host, int(port)), LOOPS["sources"], size)
