"""Sourced counters: both servers add up the counts of the origins in the same way."""

import json
import re
import time
from base64 import b64decode
from typing import Final

import pytest

from refjs.core.wire import headers
from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

SOURCES: Final[list[Json]] = [
    {"name": name, "subject_transforms": [{"src": f"{name.lower()}.*", "dest": "sum.{{wildcard(1)}}"}]} for name in "AB"
]
STEPS: Final = (("a.x", "+5"), ("b.x", "2"), ("a.x", "-1"), ("a.y", "7"), ("b.x", "10"), ("b.y", "-3"), ("a.x", "100"))


def _count(requester: Requester, subject: str, increment: str) -> Json:
    answer: Json = json.loads(requester.request(subject, b"", headers.build(b"", [(b"Nats-Incr", increment.encode())])))
    return answer


def _message(requester: Requester, seq: int) -> tuple[str, str, str]:
    """Wait for a message, and return its subject, its headers without the origin's identity, and its value."""
    deadline = time.monotonic() + 20
    while True:
        message = requester.ask("STREAM.MSG.GET.SUM", {"seq": seq}).get("message")
        if isinstance(message, dict):
            block = b64decode(str(message["hdrs"])).decode()
            return str(message["subject"]), re.sub(r"(\S+) \S{8}\r", r"\1 ID\r", block), str(message["data"])
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.mark.req("STR-CTR-004")
def test_sourced_counters_add_up_alike(servers: Servers) -> None:
    """Each change in an origin is added to the sum, whose headers show the count of each origin."""
    sums: list[list[tuple[str, str, str]]] = []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for requester in both:
            for name in "AB":
                counter: Json = {"name": name, "subjects": [f"{name.lower()}.*"], "allow_msg_counter": True}
                requester.ask(f"STREAM.CREATE.{name}", counter)
            requester.ask("STREAM.CREATE.SUM", {"name": "SUM", "sources": SOURCES, "allow_msg_counter": True})
            found: list[tuple[str, str, str]] = []
            for number, (subject, increment) in enumerate(STEPS, 1):
                _count(requester, subject, increment)
                found.append(_message(requester, number))
            sums.append(found)
    assert sums[1] == sums[0]
