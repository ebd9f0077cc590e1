"""Both servers send the same stream and API advisories, with the same fields (EVT-ADV).

nats-server sends events in an unpredictable order, so the order is not compared.
"""

import json
import re
import socket
from typing import Final

import pytest

from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

Step = tuple[str, Json, str]

_OWN: Final = frozenset({"id", "timestamp", "start", "end", "rtt", "server", "server_id", "host", "time"})
"""Fields that differ between servers or runs. Only their presence is compared."""
_TIMEOUT_SECONDS: Final = 10.0

STREAM: Final[Json] = {"name": "S", "subjects": ["s.>"], "storage": "memory", "allow_atomic": True}
CONSUMER: Final[Json] = {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
STEPS: Final[list[Step]] = [
    ("$JS.API.STREAM.CREATE.S", STREAM, ""),
    ("$JS.API.STREAM.CREATE.S", STREAM, ""),
    ("$JS.API.STREAM.CREATE.S", {"name": "S", "max_msgs": 3}, ""),
    ("$JS.API.STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], "storage": "memory", "allow_atomic": True}, ""),
    ("$JS.API.STREAM.UPDATE.S", {"name": "S", "max_age": -1}, ""),
    ("s.a", "x", ""),
    ("$JS.API.STREAM.MSG.GET.S", {"seq": 1}, ""),
    ("$JS.API.STREAM.MSG.GET.S", {"seq": 9}, ""),
    ("$JS.API.STREAM.MSG.DELETE.S", {"seq": 1}, ""),
    ("$JS.API.STREAM.PURGE.S", {}, ""),
    ("$JS.API.STREAM.NAMES", {}, ""),
    ("s.a", "x", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\n"),
    ("s.a", "x", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 3\r\n"),
    ("$JS.API.CONSUMER.CREATE.S.C", CONSUMER, ""),
    ("$JS.API.CONSUMER.CREATE.S.C", CONSUMER, ""),
    ("$JS.API.CONSUMER.DELETE.S.C", {}, ""),
    ("$JS.API.STREAM.DELETE.S", {}, ""),
    ("$JS.API.STREAM.DELETE.S", {}, ""),
]


def events(server: Deployment, count: int = 0) -> list[str]:
    """Run all steps and return ``count`` events, or all events that have arrived by the last response."""
    with socket.create_connection((server.host, server.port)) as listener:
        listener.settimeout(_TIMEOUT_SECONDS)
        stream = listener.makefile("rb")
        listener.sendall(b'CONNECT {"verbose":false}\r\nSUB $JS.EVENT.> 1\r\nPING\r\n')
        while stream.readline() != b"PONG\r\n":
            pass
        with Requester((server.host, server.port)) as requester:
            for subject, body, header in STEPS:
                block = f"NATS/1.0\r\n{header}\r\n".encode() if header else b""
                requester.request(subject, json.dumps(body).encode(), block)
        listener.sendall(b"PING\r\n")
        found: list[str] = []
        while count == 0 or len(found) < count:
            words = stream.readline().split()
            if words[0] == b"MSG":
                found.append(f"{words[1].decode()} {impersonal(json.loads(stream.read(int(words[-1]) + 2)))}")
            elif words[0] == b"PONG" and count == 0:
                break
        return sorted(found)


def impersonal(event: Json) -> str:
    """Return an event as text, with its fields in order and the server-specific values masked."""

    def hide(value: Json) -> Json:
        if isinstance(value, dict):
            return {key: "OWN" if key in _OWN and inner else hide(inner) for key, inner in value.items()}
        return value

    text = json.dumps(hide(event))
    return re.sub(r"\d{4}-\d\d-\d\dT[0-9:.]+Z", "TIME", text)


def _as_in_a_cluster(found: list[str]) -> list[str]:
    """Remove what a nats-server cluster omits at times, and a repeated advisory (docs/lists/differences.md)."""
    shown = [re.sub(r'"request": ".*?", (?="response")|"issuer_key": "\w*", ', "", each) for each in found]
    created = {each.partition(" ")[0]: each for each in shown if ".CONSUMER.CREATED." in each}
    return sorted([*created.values(), *(each for each in shown if ".CONSUMER.CREATED." not in each)])


@pytest.mark.req("EVT-GEN-001", "EVT-GEN-004", "EVT-ADV-001", "EVT-ADV-002", "EVT-ADV-003", "EVT-ADV-009")
@pytest.mark.layouts(ci="cluster")
def test_stream_and_api_audit_advisories_match_nats_server(servers: Servers) -> None:
    """Each request causes an audit event and each change an advisory, with the same type, fields and values."""
    with servers.pair() as pair:
        ours = events(pair.ours)
        assert len(ours) > len(STEPS)
        real = events(pair.real, len(ours) if servers.standalone else 0)
    if servers.layout.hubs > 1:
        real, ours = _as_in_a_cluster(real), _as_in_a_cluster(ours)
    assert real == ours
