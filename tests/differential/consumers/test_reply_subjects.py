"""With ``js_ack_fc_v2``, both servers put the domain and the account in consumer reply subjects (CON-DLV-002)."""

import asyncio
import re
from typing import Final

import nats
import pytest
from nats.aio.client import Client
from nats.errors import NoRespondersError
from nats.js.api import AckPolicy, ConsumerConfig

from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.waiting import flush_commands

pytestmark = pytest.mark.peer

FLAG: Final = "feature_flags { js_ack_fc_v2: true }\n"
SHARED: Final = """
accounts {
  A { jetstream: enabled, users: [{user: a, password: a}]
      exports: [{service: "$JS.ACK.>"}, {service: "$JS.FC.>"}, {stream: "out"}] }
  B { users: [{user: b, password: b}]
      imports: [{service: {account: A, subject: "$JS.ACK.>"}}, {service: {account: A, subject: "$JS.FC.>"}}
                {stream: {account: A, subject: "out"}}] }
}
"""
TIMEOUT_SECONDS: Final = 30.0
_CHANGES: Final = re.compile(r"\.\d{19}(?=\.)|(?<=\.push\.)\w{4}$")
"""Matches the timestamp of a message and the token of a flow control request."""


async def _answered(client: Client, subject: str) -> str:
    """Reply on ``subject``. Return the subject without its variable parts, and whether the reply was confirmed."""
    shown = _CHANGES.sub("", subject)
    try:
        await client.request(subject, b"", timeout=TIMEOUT_SECONDS)
    except NoRespondersError:
        return f"{shown}: nobody"
    return shown


async def _scenario(server: Deployment) -> list[str]:
    """Return the reply subjects of the deliveries of three consumers, and the result of replying to each."""
    owner = await nats.connect(server.url, user="a", password="a")
    other = await nats.connect(server.url, user="b", password="b")
    js = owner.jetstream()
    await js.add_stream(name="S", subjects=["s"])
    for _ in range(30):
        await js.publish("s", bytes(100_000))
    seen: list[str] = []
    for name, policy in (("pull", AckPolicy.EXPLICIT), ("none", AckPolicy.NONE)):
        await js.add_consumer("S", ConsumerConfig(durable_name=name, ack_policy=policy))
        (message,) = await (await js.pull_subscribe_bind(name, "S")).fetch(1, timeout=TIMEOUT_SECONDS)
        assert message.metadata.sequence.stream == 1, "the official client reads both forms"
        seen.append(await _answered(owner, message.reply))
    pushed = await other.subscribe("out")
    await flush_commands(other)
    controlled = ConsumerConfig(durable_name="push", deliver_subject="out", flow_control=True, idle_heartbeat=5)
    await js.add_consumer("S", controlled)
    for _ in range(31):  # One of these is a flow control request.
        message = await pushed.next_msg(timeout=TIMEOUT_SECONDS)
        if message.reply.startswith("$JS.FC."):
            seen.append(_CHANGES.sub("", message.reply))
            await other.publish(message.reply)
        else:
            seen.append(await _answered(other, message.reply))
    for name in ("pull", "push"):
        info = await js.consumer_info("S", name)
        seen.append(f"{name}: {info.num_ack_pending} open, {info.num_pending} to come")
    await other.close()
    await owner.close()
    return seen


@pytest.mark.req("CON-DLV-002", "CON-PSH-004", "CFG-TOP-012")
@pytest.mark.parametrize(("flag", "domain", "place"), [(FLAG, "", "_"), (FLAG, "hub", "hub"), ("", "hub", "S")])
@pytest.mark.long
@pytest.mark.layouts("standalone", "cluster", "operator", "callout")
def test_v2_ack_and_flow_control_subjects_match_nats_server(
    servers: Servers, flag: str, domain: str, place: str
) -> None:
    """Reply subjects are equal and work for pulls, pushes over an import, consumers without acks and flow control."""
    config = flag + SHARED + (f"jetstream {{ domain: {domain} }}\n" if domain else "")
    with servers.pair(config) as pair:
        theirs, ours = (asyncio.run(_scenario(each)) for each in pair)
    assert {line.split(".")[2] for line in theirs if line.startswith("$JS.")} == {place}
    assert ours == theirs
