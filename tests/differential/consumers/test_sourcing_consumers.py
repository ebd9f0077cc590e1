"""refjs handles the consumers that mirrors and sources create in the same way as nats-server."""

import json
import re
from typing import Final

import pytest

from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Json, Requester, error_of

pytestmark = pytest.mark.peer

IDENTITY: Final = re.compile(rb"^Nats-Stream-Identity: *([0-9A-Za-z]{8})\r$", re.MULTILINE)
COPYING: Final[dict[str, Json]] = {
    "name": "C",
    "deliver_policy": "all",
    "ack_policy": "none",
    "ack_wait": 22 * 3600 * 10**9,
    "max_deliver": 1,
    "replay_policy": "instant",
    "flow_control": True,
    "deliver_subject": "deliver.here",
    "idle_heartbeat": 10**9,
    "inactive_threshold": 10 * 10**9,
    "direct": True,
    "sourcing": True,
}


class Asked:
    """A server's responses to the consumer requests of a mirror or source."""

    def __init__(self, server: Requester) -> None:
        self._server = server
        self.seen: list[Json] = []
        self.identities: list[bytes] = []

    def make(self, retention: str) -> None:
        """Create the stream O again, with three messages."""
        self._server.ask("STREAM.DELETE.O")
        self._server.ask("STREAM.CREATE.O", {"name": "O", "subjects": ["o"], "retention": retention})
        for number in range(3):
            self._server.request("o", b"%d" % number)

    def copy(self, identity: bytes = b"", **fields: Json) -> None:
        """Request a sourcing consumer, and record the response."""
        headers = b"NATS/1.0\r\nNats-Stream-Identity: %b\r\n\r\n" % identity if identity else b""
        body = json.dumps({"stream_name": "O", "config": {**COPYING, **fields}}).encode()
        shown = self._server.request("$JS.API.CONSUMER.CREATE.O.C", body, headers)
        self.identities += IDENTITY.findall(shown)
        answer = json.loads(shown[shown.index(b"{") :])
        refused = error_of(answer)
        if refused is not None:
            self.seen.append([*refused[:2], re.sub(": [0-9A-Za-z]{8}$", ": ?", str(refused[2]))])
            return
        suffix = re.compile("-[0-9A-Za-z]{8}$")
        names: Json = [suffix.sub("-?", answer["name"]), suffix.sub("-?", answer["config"].pop("name"))]
        self.seen.append([names, answer["config"], self._server.ask("CONSUMER.NAMES.O")["consumers"]])


def copy_all(asked: Asked) -> None:
    """Request consumers on streams of every retention policy, repeatedly, and on a stream that was recreated."""
    for retention in ("limits", "interest", "workqueue"):
        asked.make(retention)
        asked.copy()
        asked.copy(deliver_policy="by_start_sequence", opt_start_seq=2)
        asked.copy(asked.identities[-1])
        former = asked.identities[-1]
        asked.make(retention)
        asked.copy(former)


@pytest.mark.req("CON-CFG-029", "CON-SRC-001", "CON-SRC-002", "CON-SRC-003", "CON-SRC-005")
def test_sourcing_consumer_responses_match_nats_server(servers: Servers) -> None:
    """Both servers respond alike to sourcing consumers, and a recreated stream gets a new identity on each."""
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        asked = [Asked(server) for server in both]
        for each in asked:
            copy_all(each)
        assert asked[0].seen == asked[1].seen
        assert [len(each.identities) for each in asked] == [9, 9]
        assert [len(set(each.identities)) for each in asked] == [3, 3]
