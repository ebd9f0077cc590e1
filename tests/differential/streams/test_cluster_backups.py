"""Restores into a cluster of three give the same responses on refjs and nats-server, whichever server is asked."""

import json
import time
from itertools import takewhile
from typing import Final

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support.real_backup import BACKUP
from tests.support.requester import Json, Requester, error_of
from tests.support.waiting import until

pytestmark = pytest.mark.peer

REFUSED: Final[list[Json]] = [
    {"subjects": ["q"], "num_replicas": 5},
    {"subjects": ["q"], "placement": {"tags": ["zz"]}},
    {"subjects": ["q"], "placement": {"cluster": "zz"}},
    {"subjects": ["a..b"]},
]
"""Configurations that no stream can have in a cluster of three servers without tags."""

DURING: Final = (
    ("STREAM.INFO.H", b""),
    ("STREAM.PURGE.H", b""),
    ("STREAM.MSG.GET.H", b'{"seq":1}'),
    ("STREAM.CREATE.H", b'{"name":"H","subjects":["other"]}'),
    ("STREAM.CREATE.I", b'{"name":"I","subjects":["h"]}'),
    ("STREAM.RESTORE.H", b'{"config":{"subjects":["h"]},"state":{}}'),
)
"""The requests that are sent for a stream during its restore."""


def _await_config(requester: Requester, endpoint: str, request: bytes = b"") -> None:
    """Repeat a request until a response has a configuration. A premature request may get no response at all."""
    reply = b"_R." + endpoint.replace(".", "_").encode()

    def works() -> bool:
        requester.publish(f"$JS.API.{endpoint}", reply, request)
        time.sleep(0.2)
        requester.publish("nobody.listens", b"_R.mark")
        responses = list(takewhile(lambda each: each[0] != b"_R.mark", iter(requester.receive, None)))
        return any(subject == reply and b'"config"' in body for subject, body in responses)

    until(works)


def _invite(requester: Requester, name: str, replicas: int) -> str:
    config: Json = {"subjects": [name.lower()], "num_replicas": replicas, "allow_msg_ttl": True}
    target = requester.ask(f"STREAM.RESTORE.{name}", {"config": config, "state": {}})["deliver_subject"]
    assert isinstance(target, str)
    return target


def _feed(requester: Requester, target: str, backup: bytes) -> None:
    """Upload a backup, after the server that the client is connected to knows the restore subject."""
    until(lambda: requester.request(target, backup[:200]) == b"")
    for at in range(200, len(backup), 500):
        assert requester.request(target, backup[at : at + 500]) == b""


def _restored(requester: Requester, name: str, replicas: int) -> object:
    """Restore a stream and return its state, without timestamps and placement."""
    target = _invite(requester, name, replicas)
    _feed(requester, target, BACKUP)
    end: dict[str, Json] = json.loads(requester.request(target))
    state = end["state"]
    assert isinstance(state, dict)
    consumer: dict[str, Json] = {}

    def complete() -> bool:
        listed = requester.ask(f"CONSUMER.LIST.{name}")["consumers"]
        for each in listed if isinstance(listed, list) else []:
            if isinstance(each, dict) and each["name"] == "C":
                consumer.update(each)
        return "config" in consumer

    # nats-server delays a list by 4 s if one of its consumers has no leader yet.
    _await_config(requester, f"CONSUMER.INFO.{name}.C")
    until(complete)
    keys = sorted(end["config"]["metadata"])
    return list(end), keys, state["messages"], state["last_seq"], consumer["config"], consumer["num_ack_pending"]


def _play(cluster: ClusterProcesses) -> list[object]:
    """Return the responses that a client of each server receives."""
    said: list[object] = []
    for name, server in cluster.servers.items():
        with Requester((server.host, server.port)) as requester:
            _await_config(requester, "STREAM.CREATE.E", b'{"name":"E","subjects":["e"],"num_replicas":3}')
            said += [_restored(requester, f"{name}R{replicas}".upper(), replicas) for replicas in (1, 3)]
            if name == "n2":
                said += [error_of(requester.ask("STREAM.RESTORE.X", {"config": each, "state": {}})) for each in REFUSED]
                target = _invite(requester, "B", 3)
                _feed(requester, target, BACKUP[:-100])
                said.append(error_of(json.loads(requester.request(target))))
                _feed(requester, _invite(requester, "H", 3), BACKUP[:400])
                said += [(endpoint, error_of(requester.ask(endpoint, body))) for endpoint, body in DURING]
    return said


@pytest.mark.req("STR-RST-004", "STR-RST-001", "STR-RST-002", "STR-RST-003")
@pytest.mark.long
def test_restore_into_a_cluster_matches_nats_server() -> None:
    """R1 and R3 restores through any server give the same results, errors and intermediate responses."""
    kinds: tuple[type[ServerProcess], ...] = (RealServer, FollowingServer)
    said: list[list[object]] = []
    for kind in kinds:
        with ClusterProcesses(kind) as cluster:
            said.append(_play(cluster))
    assert said[1] == said[0]
