"""An official client sees the same on both servers with the sharing accounts of docs/run-the-server/security.md."""

import asyncio
import json
from typing import Final

import nats
import pytest
from nats.aio.msg import Msg
from nats.errors import NoRespondersError

from tests.differential.accounts.guide_cases import examples
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.waiting import flush_commands

pytestmark = pytest.mark.peer

_SECONDS: Final = 30


async def _use(server: Deployment) -> list[object]:
    """Return the observations of an application that uses both accounts."""
    seen: list[object] = []
    orders = await nats.connect(server.url, user="orders", password="secret")
    web = await nats.connect(server.url, user="web", password="secret")

    async def answer(message: Msg) -> None:
        await message.respond(b"42 " + message.subject.encode())

    await orders.subscribe("price.*", cb=answer)
    await orders.subscribe("slow", cb=answer)
    metrics = await orders.subscribe("metrics")
    await flush_commands(orders)
    seen += [(await web.request(subject, b"", timeout=_SECONDS)).data for subject in ("ask.tea", "slow")]
    seen.append(list(json.loads((await metrics.next_msg(_SECONDS)).data)))
    events = await web.subscribe("orders.events.>")
    await flush_commands(web)
    for subject in ("events.a", "old.b"):
        await orders.publish(subject, subject.encode())
    seen += [(message.subject, message.data) for message in [await events.next_msg(_SECONDS) for _ in range(2)]]
    jetstream = web.jetstream()
    await jetstream.add_stream(name="S", subjects=["orders.x"])
    seen.append((await jetstream.publish("orders.x", b"hello")).seq)
    pulled = await jetstream.pull_subscribe("orders.x", "durable", stream="S")
    message = (await pulled.fetch(1, timeout=_SECONDS))[0]
    await message.ack_sync()
    info = await jetstream.consumer_info("S", "durable")
    seen += [message.data, info.num_ack_pending]
    try:
        await web.request("ask.none.such", b"", timeout=_SECONDS)
    except NoRespondersError:
        seen.append("nobody")
    await orders.close()
    await web.close()
    return seen


@pytest.mark.req("PRO-ACC-002", "PRO-ACC-003", "PRO-ACC-004", "PRO-ACC-005", "CFG-TOP-005", "CFG-TOP-006")
@pytest.mark.layouts("standalone", "cluster", "operator", "callout", ci="cluster-operator-full")  # It needs metrics.
def test_official_client_across_two_accounts_matches_nats_server(servers: Servers) -> None:
    """Services, events, JetStream, mappings and latency metrics across accounts work alike."""
    config = examples()["sharing"]
    with servers.pair(config) as (theirs, ours):
        assert asyncio.run(_use(ours)) == asyncio.run(_use(theirs))
