"""Message tracing: the destinations to which a trace may be sent."""

import json

import pytest

from refjs.core.account.config import AccountConfig, Permissions, SecurityConfig, SubjectRule, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, enter, received

_ONLY_FOO = Permissions(publish=SubjectRule(("foo", "open")))
_ACCOUNT = AccountConfig("A", users=(UserConfig("a", "a"), UserConfig("low", "low", permissions=_ONLY_FOO)))


@pytest.mark.req("PRO-TRC-001")
@pytest.mark.parametrize(
    ("name", "value"),
    [
        (b"Nats-Trace-Dest", b"trace disabled"),
        (b"Nats-Trace-Dest", b"x 1 0"),
        (b"Nats-Trace-Dest", b"x.*"),
        (b"traceparent", b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"),
    ],
)
def test_message_without_a_valid_trace_destination_is_not_traced(name: bytes, value: bytes) -> None:
    """If the destination is an invalid subject or the account has none, only the message is delivered."""
    client = enter(VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(_ACCOUNT,)), jetstream=False)), "a")
    block = headers.build(b"", [(name, value)])
    client.send(wire.sub(b">", b"1") + wire.hpub(b"foo", block, b""))
    assert client.receive() == b"HMSG foo 1 %d %d\r\n%b\r\n" % (len(block), len(block), block)


@pytest.mark.req("PRO-TRC-001", "PRO-PRM-002")
@pytest.mark.parametrize(("target", "subjects"), [(b"open", [b"foo", b"open"]), (b"secret", []), (b"$NRG.x", [])])
def test_trace_destination_needs_publish_permission(target: bytes, subjects: list[bytes]) -> None:
    """A message with a forbidden trace destination is rejected like a publish to that subject."""
    server = VirtualServer(BrokerOptions(security=SecurityConfig(accounts=(_ACCOUNT,)), jetstream=False))
    watcher, client = enter(server, "a"), enter(server, "low")
    watcher.send(wire.sub(b">", b"1"))
    client.send(wire.hpub(b"foo", headers.build(b"", [(b"Nats-Trace-Dest", target)]), b""))
    lines = watcher.receive().split(b"\r\n")
    assert [line.split(b" ")[1] for line in lines if line.startswith((b"MSG ", b"HMSG "))] == subjects
    refused = b"-ERR 'Permissions Violation for Publish to \"%b\"'\r\n" % target
    assert client.receive() == (b"" if subjects else refused)


@pytest.mark.req("PRO-TRC-001")
def test_trace_excludes_other_messages_in_the_same_read() -> None:
    """Untraced messages that are read and stored together with a traced message do not appear in its trace."""
    client = enter(VirtualServer(), "", "SUB answer 1")
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": "memory"})
    client.send(wire.pub(b"s.first", b"") + wire.sub(b"trace", b"2"))
    traced = wire.hpub(b"s.traced", headers.build(b"", [(b"Nats-Trace-Dest", b"trace")]), b"")
    client.send(wire.pub(b"s.plain", b"") + traced)

    (trace,) = received(client)
    stored = [event["subject"] for event in json.loads(trace.payload)["events"] if event["type"] == "js"]
    assert stored == ["s.traced"]


@pytest.mark.req("PRO-TRC-001")
@pytest.mark.parametrize(("place", "subjects"), [(b"x 1 0", []), (b"x.>", []), (b" x ", [b"x"])])
def test_trace_only_message_is_not_delivered(place: bytes, subjects: list[bytes]) -> None:
    """A trace-only message is not delivered, even if its trace destination is invalid."""
    client = enter(VirtualServer(BrokerOptions(jetstream=False)), "", "SUB > 1")
    block = headers.build(b"", [(b"Nats-Trace-Dest", place), (b"Nats-Trace-Only", b"true")])
    client.send(wire.hpub(b"foo", block, b""))
    assert [message.subject for message in received(client)] == subjects
