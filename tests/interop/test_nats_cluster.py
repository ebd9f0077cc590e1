"""The ``nats`` command shows an operator the same for a cluster of refjs as for a cluster of nats-server."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer
from tests.interop.nats_output import ask, without_numbers
from tests.support.idle import await_idle
from tests.support.leaf_sites import page
from tests.support.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.peer]

Pair = tuple[ClusterProcesses, ClusterProcesses]

_CONFIG: Final = """
http: "127.0.0.1:-1"
accounts {
  A { jetstream: enabled, users: [{user: ann, password: plain}] }
  SYS { users: [{user: admin, password: plain}] }
}
system_account: SYS
"""
_SETTLE_SECONDS: Final = 60.0
_LEADERS: Final = re.compile(r"\bn[123]\b\*?|\byes\b| / INTERSECT|(?<=-R\d[FM]-)\w{8}|current=(true |false)")
"""The parts of the output that depend on who leads, and the random parts of Raft group names."""

_LINES: Final = (
    ("ann", "stream add ORDERS --subjects=orders.> --replicas=3 --defaults"),
    ("ann", "consumer add ORDERS C --pull --defaults"),
    ("ann", "pub orders.a hello --jetstream"),
    ("ann", "stream cluster step-down ORDERS"),
    ("ann", "consumer cluster step-down ORDERS C"),
    ("ann", "stream report"),
    ("ann", "consumer report ORDERS"),
    ("ann", "stream cluster balance"),
    ("ann", "consumer cluster balance ORDERS"),
    ("ann", "consumer cluster evacuate ORDERS C n1 --force"),
    ("admin", "server stream-check --health"),
    ("admin", "server consumer-check --health"),
    ("ann", "stream cluster peer-remove ORDERS n1 --force"),
    ("ann", "stream edit ORDERS --replicas=1 --force"),
    ("ann", "server check stream --stream=ORDERS"),
    ("admin", "server report jetstream"),
    ("admin", "server report health"),
    ("admin", "server report accounts"),
    ("admin", "server report connections"),
    ("admin", "server report leafnodes"),
    ("admin", "server report downgrade 0"),
    ("admin", "server check meta --expect=3 --lag-critical=100 --seen-critical=10s"),
    ("admin", "server raft step-down --force"),
)


@pytest.fixture(name="pair")
def _pair(tmp_path: Path) -> Iterator[Pair]:
    """Start both clusters for each test, because the commands change them for good."""
    with ClusterProcesses(RealServer, config=_CONFIG) as real, ClusterProcesses(RefjsServer, config=_CONFIG) as ours:
        for cluster in (real, ours):
            _until(cluster, "server check meta --expect=3 --lag-critical=100 --seen-critical=10s", tmp_path)
            # nats-server places a stream only after every server has reported its storage.
            _until(cluster, "stream add PROBE --subjects=probe --replicas=3 --defaults", tmp_path, user="ann")
            _until(cluster, "stream rm PROBE --force", tmp_path, user="ann")
        yield real, ours


def _until(cluster: ClusterProcesses, line: str, home: Path, user: str = "admin") -> None:
    """Repeat a command until it succeeds, because a cluster needs time to elect its leader."""
    until(lambda: ask(cluster.servers["n1"], user, line, home)[0] == 0, line, _SETTLE_SECONDS)


def _list_replicas(jsz: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any], list[object]]]:
    """Yield the name, the Raft group and the progress of each replica on one server."""
    yield "meta", jsz["meta_cluster"], []
    for account in jsz.get("account_details", ()):
        for stream in account.get("stream_detail", ()):
            yield stream["name"], stream["cluster"], [stream["state"][each] for each in ("last_seq", "consumer_count")]
            for consumer in stream.get("consumer_detail", ()):
                yield f"{stream['name']}.{consumer['name']}", consumer["cluster"], []


def _is_settled(cluster: ClusterProcesses) -> bool:
    """Return whether the running replicas of each group have the same running leader, and have caught up with it."""
    running = {name: server for name, server in cluster.servers.items() if server.running}
    views: dict[str, dict[str, object]] = {}
    members: dict[str, set[str]] = {}
    for name, server in running.items():
        for asset, group, progress in _list_replicas(page(server, "jsz?consumers=1")):
            views.setdefault(asset, {})[name] = group.get("leader"), progress
            if group.get("leader") == name:
                followers = [each for each in group.get("replicas") or () if each["name"] in running]
                if not all(each["current"] and not each.get("lag") for each in followers):
                    return False
                members[asset] = {name, *(each["name"] for each in followers)}
    return all(
        set(view) == members.get(asset) and len(set(map(str, view.values()))) == 1 for asset, view in views.items()
    )


def _await_settled(cluster: ClusterProcesses) -> None:
    """Wait for elections and replication, and then for the subscriptions of new leaders to cross the routes."""
    until(lambda: _is_settled(cluster), "all replicas follow their leaders", _SETTLE_SECONDS)
    await_idle([server.pid for server in cluster.servers.values() if server.running])


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-005", "CLU-CHG-006", "CLU-MET-006", "CLU-CHG-010", "EVT-MON-016")
def test_cluster_admin_commands_give_the_same_output(pair: Pair, tmp_path: Path) -> None:
    """Every command has the same exit code, and reports have the same text apart from leaders and numbers."""
    for user, line in _LINES:
        for cluster in pair:
            _await_settled(cluster)
        (code, expected), (ours, seen) = [ask(cluster.servers["n1"], user, line, tmp_path) for cluster in pair]
        assert (line, ours) == (line, code), seen
        if line.split()[1].endswith("-check"):
            assert sorted(_plain(seen)) == sorted(_plain(expected)), line
        elif "report" in line or "check" in line:
            assert _plain(seen) == _plain(expected), line


def _plain(text: str) -> list[str]:
    return without_numbers(_LEADERS.sub("", text)).splitlines()


def test_peer_remove_removes_a_dead_server(pair: Pair, tmp_path: Path) -> None:
    """``nats server raft peer-remove`` removes a dead server, and the meta group then has one member fewer."""
    for cluster in pair:
        cluster.servers["n3"].kill()
        if cluster is pair[0]:  # If n3 was its meta leader, nats-server needs several seconds to elect another.
            _await_settled(cluster)
        code, said = ask(cluster.servers["n1"], "admin", "server raft peer-remove n3 --force", tmp_path)
        assert code == 0, said
        _until(cluster, "server check meta --expect=2 --lag-critical=100 --seen-critical=10s", tmp_path)
