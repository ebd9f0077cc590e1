"""nats-surveyor exports the same metrics for a cluster of refjs as for a cluster of nats-server."""

import re
import subprocess
import urllib.request
from collections.abc import Callable
from typing import Final

import pytest

from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.session import Session
from tests.support.toolchains import surveyor
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.needs("go"), pytest.mark.peer("2.15.3")]

_CONFIG: Final = """
accounts {
  A { jetstream: enabled, users: [{user: ann, password: plain}] }
  SYS { users: [{user: admin, password: plain}] }
}
system_account: SYS
"""
_OPTIONS: Final = ("--count=3", "--accounts", "--accounts-detailed", "--raftz", "--jsz=all")
_DETERMINED: Final = re.compile(
    r"nats_(stream|consumer)_|nats_core_account_jetstream_|nats_survey_(surveyed|expected)_count"
    r"|nats_core_jetstream_(cluster_raft_group_(size|leader|replicas|replica_peer_current)|ha_assets|\w+_used_bytes)$"
)
"""The metrics whose totals depend only on the stored data, not on timing or on the server's implementation."""


def _stock(cluster: ClusterProcesses) -> None:
    """Create a replicated stream with three messages, and a consumer that has received one of them."""
    client = Session(cluster.servers["n1"].port, user="ann", **{"pass": "plain"})
    stream = '{"name":"S","subjects":["s"],"num_replicas":3}'
    eventually(lambda: [each for each in client.ask("$JS.API.STREAM.CREATE.S", stream) if b'"config"' in each])
    consumer = {"durable_name": "C", "ack_policy": "explicit", "ack_wait": 3600 * 10**9}
    assert "error" not in client.json("$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer})
    for _ in range(3):
        assert "error" not in client.json("s")
    client.sub("delivered")
    client.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", b"1", b"delivered")
    assert client.take()
    client.close()


def _scrape(port: int) -> dict[str, int]:
    """Return the total of each metric, or nothing if the exporter is not listening yet."""
    totals: dict[str, float] = {}
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as answer:
            lines = answer.read().decode().splitlines()
    except OSError:
        lines = []
    for line in lines:
        if line.startswith("nats_"):
            name = re.split("[{ ]", line)[0]
            totals[name] = totals.get(name, 0) + float(line.rpartition(" ")[2])
    return {name: round(total) if _DETERMINED.match(name) else 0 for name, total in totals.items()}


def _survey(kind: Callable[..., ServerProcess], wanted: Callable[[dict[str, int]], bool]) -> dict[str, int]:
    """Return the metrics of a stocked cluster once they satisfy ``wanted``, or when the time is up."""
    (port,) = free_ports(1)
    with ClusterProcesses(kind, config=_CONFIG) as cluster:
        _stock(cluster)
        command = [surveyor(), "-s", cluster.urls[0], "--user=admin", "--password=plain", "-a", "127.0.0.1"]
        with subprocess.Popen([*command, "-p", str(port), *_OPTIONS], stderr=subprocess.DEVNULL) as exporter:
            try:
                return eventually(lambda: _scrape(port), wanted)
            finally:
                exporter.terminate()


def _has_settled(totals: dict[str, int]) -> bool:
    """Return whether all three replicas report the delivery, and the account's usage includes all replicas."""
    stored = totals.get("nats_stream_total_bytes")
    return (
        totals.get("nats_consumer_num_ack_pending") == 3
        and totals.get("nats_core_account_jetstream_storage_used") == stored
    )


@pytest.mark.req("EVT-MON-014", "EVT-MON-016", "EVT-MON-017")
def test_surveyor_reports_the_same_metrics_for_both_clusters() -> None:
    """Both clusters have the same metrics, with the same totals for streams, consumers and Raft groups."""
    expected = _survey(RealServer, _has_settled)
    assert expected["nats_stream_total_messages"] == 9
    assert _survey(RefjsServer, lambda totals: totals == expected) == expected
