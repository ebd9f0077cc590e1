"""Message tracing: both servers report the same path and the same receivers for a message (PRO-TRC-001)."""

import asyncio
import json
import re
from typing import Any, Final

import nats
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.js.api import Placement

from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.waiting import flush_commands

pytestmark = pytest.mark.peer

type Seen = "list[tuple[str, object]]"

CONFIG: Final = """
accounts {
  A {
    jetstream: enabled
    users: [{user: a, password: p}, {user: shy, password: p, permissions: {publish: {deny: "no.>"}}}]
    mappings: {"m.*": "n.$1"}
    exports: [{service: "svc"}, {service: "open", allow_trace: true}, {stream: "st"}]
    msg_trace: "trace.sampled"
  }
  B {
    users: [{user: b, password: p}]
    imports: [
      {service: {account: A, subject: "svc"}, to: "there"}
      {service: {account: A, subject: "open"}}
      {stream: {account: A, subject: "st"}}
    ]
  }
}
"""
_PARENT: Final = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0"
UNTRACED: Final = ({"traceparent": _PARENT + "0"}, {"Nats-Trace-Dest": "trace disabled"})
_LEAF: Final = 4
TIMEOUT: Final = 20.0


async def _quiet(_: Exception) -> None:
    """Ignore the errors that the client reports."""


async def _connect(server: Deployment, user: str) -> Client:
    return await nats.connect(server.url, user=user, password="p", name=user, error_cb=_quiet, allow_reconnect=False)


async def _traces(reported: asyncio.Queue[Msg], reached: list[Subscription], *, traced: bool) -> list[object]:
    """Return the new trace events without server-specific values, and the number of messages that arrived."""
    found: list[object] = []
    while (traced and not found) or not reported.empty():
        message = await asyncio.wait_for(reported.get(), TIMEOUT)
        trace = json.loads(message.data)
        for event in trace["events"]:
            event.pop("ts")
            event.pop("cid", None)
            if "hop" in event:
                event["hop"] = event["hop"].count(".")  # the order in which routes are numbered is random
            if "error" in event and event["type"] == "js":
                event["error"] = "any"  # nats-server words this error differently.
        events = sorted(trace["events"], key=str)  # nats-server's order is random.
        if any(event["type"] == "eg" and event["kind"] == _LEAF and "acc" in event for event in events):
            # See docs/lists/differences.md, "Leaf nodes".
            events = [event for event in events if event["type"] != "se"]
        found.append((message.subject, _without_chance(trace["request"]), events, sorted(trace)))
    return [sorted(found, key=str), [await _drain(each) for each in reached]]


def _without_chance(request: dict[str, Any]) -> object:
    """Return a traced request without hop numbers, round-trip times and random reply subjects."""
    text = json.dumps(request)
    size = request["msgsize"] - sum(map(len, re.findall(r'(?<=rtt\\":)\d+', text)))
    shown = re.sub(r'(?<=rtt\\":)\d+|(?<=_R_\.)[\w.]+', "", json.dumps({**request, "msgsize": size}))
    return re.sub(r'(?<="Nats-Trace-Hop": \[")[\d.]+', lambda hop: str(hop[0].count(".")), shown)


async def _drain(subscription: Subscription) -> int:
    count = subscription.pending_msgs
    for _ in range(count):
        await subscription.next_msg()
    return count


async def _play(server: Deployment) -> Seen:
    publisher, receiver, other, shy = [await _connect(server, user) for user in ("a", "a", "b", "shy")]
    reported: asyncio.Queue[Msg] = asyncio.Queue()
    for client in (publisher, other):
        await client.subscribe("trace.>", cb=reported.put)
    patterns = ("x.*", "n.>", "svc", "open", "st")
    reached = [await receiver.subscribe(pattern) for pattern in patterns]
    reached += [await receiver.subscribe("x.q", queue="q"), await other.subscribe("st")]
    js = receiver.jetstream()
    placement = Placement(tags=["n2"]) if "n2" in server.servers else None
    await js.add_stream(name="S", subjects=["s.*"], placement=placement)
    await js.add_stream(name="I", subjects=["i.*"], retention="interest", placement=placement)
    for client in (receiver, other, publisher):
        await flush_commands(client)
    seen: Seen = []
    plain = {"Nats-Trace-Dest": "trace.here"}
    cases = [
        *((publisher, subject, plain) for subject in ("x.q", "nobody", "m.1", "st", "s.1", "i.1")),
        *((publisher, subject, {**plain, "Nats-Trace-Only": "true"}) for subject in ("x.q", "s.1", "st")),
        *((other, subject, plain) for subject in ("there", "open")),
        (shy, "no.1", plain),
        (publisher, "s.1", {**plain, "Nats-Expected-Last-Sequence": "99"}),
        *((publisher, "x.q", headers) for headers in UNTRACED),
        (publisher, "x.q", {"traceparent": _PARENT + "1"}),  # Last, so that it also collects a late trace.
    ]
    for client, subject, headers in cases:
        await client.publish(subject, b"hi", headers=headers)
        await flush_commands(client)
        for each in (publisher, receiver, other):
            await flush_commands(each)
        await js.stream_info("S")  # The stream has now handled the earlier messages.
        traced = headers not in UNTRACED  # nats-server publishes traces asynchronously.
        seen.append((subject, await _traces(reported, reached, traced=traced)))
    seen.append(("stored", (await js.stream_info("S")).state.messages))
    seen.append(("kept", (await js.get_msg("S", 1)).headers))
    for client in (publisher, receiver, other, shy):
        await client.close()
    return seen


@pytest.mark.req("PRO-TRC-001", "CFG-TOP-006")
@pytest.mark.layouts(ci="cluster-callout")
def test_message_traces_match_nats_server(servers: Servers) -> None:
    """A trace shows the publisher, mappings, and each account, stream and subscriber reached, or why none was."""
    with servers.pair(CONFIG) as pair:
        there, here = (asyncio.run(_play(each)) for each in pair)
    for ours_of, real_of in zip(here, there, strict=True):
        assert ours_of == real_of
