"""Streams, consumers and mirrors that exist before a restart work from every server afterwards."""

import json
import time
from typing import Final

import pytest

from tests.differential.layouts.catalogue import Restart
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.requester import Json, Requester

_PATIENCE_SECONDS: Final = 60.0


def _await_messages(client: Requester, stream: str, count: int) -> None:
    deadline = time.monotonic() + _PATIENCE_SECONDS
    while True:
        state = client.ask(f"STREAM.INFO.{stream}").get("state")
        if isinstance(state, dict) and int(str(state["messages"])) >= count:
            return
        assert time.monotonic() < deadline, f"{stream} has not reached {count} messages: {state}"
        time.sleep(0.1)


def _served(client: Requester, subject: str, body: bytes, block: bytes = b"") -> bytes:
    """Return the first message that is not "no responders", which is the answer until a leader has been elected."""
    deadline = time.monotonic() + _PATIENCE_SECONDS
    while True:
        client.publish(subject, b"_R.served", body, block)
        message = client.receive()
        if not message[1].startswith(b"NATS/1.0 503"):
            return message[1]
        assert time.monotonic() < deadline, f"nobody serves {subject}"
        time.sleep(0.1)


def _use(deployment: Deployment, before: int) -> list[Json]:
    """Publish, read and fetch one message through each server. One message per server has the same ID in each round."""
    seen: list[Json] = []
    for number, name in enumerate(deployment.servers):
        with Requester((deployment.host, deployment.port)) as client:
            block = f"NATS/1.0\r\nNats-Msg-Id: {name}\r\n\r\n".encode()
            seen += [json.loads(_served(client, "s", b"once", block)), json.loads(client.request("s", b"%d" % number))]
            seen.append(_served(client, "$JS.API.CONSUMER.MSG.NEXT.S.C", b"1").decode())
            seen.append(client.ask("CONSUMER.INFO.S.C")["num_pending"])
    with Requester((deployment.host, deployment.port)) as client:
        _await_messages(client, "M", before + len(deployment.servers))
    return seen


@pytest.mark.layouts("cluster", "replicated", "operator", "callout", "leaf")
@pytest.mark.parametrize("retention", ["limits", "interest"])
@pytest.mark.parametrize("restart", [Restart.ONE, Restart.ALL], ids=["one", "all"])
def test_state_survives_a_restart(servers: Servers, restart: Restart, retention: str) -> None:
    """Sequences, message IDs and the position of a consumer continue after a restart, and a mirror catches up."""
    seen: list[list[Json]] = []
    with servers.pair() as pair:
        for deployment in pair:
            with Requester((deployment.host, deployment.port)) as client:
                consumer: Json = {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
                client.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "retention": retention})
                client.ask("CONSUMER.CREATE.S.C", consumer)
                client.ask("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
            first = _use(deployment, len(deployment.servers))
            deployment.restart(restart)
            seen.append(first + _use(deployment, 2 * len(deployment.servers)))
    assert seen[1] == seen[0]
