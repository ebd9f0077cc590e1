"""A loop of internal messages continues over many turns, and clients are served in between."""

from typing import Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    SecurityConfig,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.account.subscription import Subscription
from refjs.core.engine.backlog import SHORT_CHAIN, Backlog
from refjs.core.engine.options import BrokerOptions, FlowLimits
from refjs.core.engine.timers import Timers
from refjs.core.types.message import Message
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.message_loops import ENDLESS_PULL, LOOPS
from tests.support.virtual_api import ask, connect, enter, received

_HOPS_PER_TURN: Final = 1000
_PULLED_PER_TURN: Final = 2 * 9 * 1000
"""Two pull consumers can each deliver a batch of 1,000 messages in each of a turn's nine rounds."""


def read_last_seq(client: VirtualClient, stream: str = "S") -> int:
    state = ask(client, f"STREAM.INFO.{stream}")["state"]
    assert isinstance(state, dict)
    return int(state["last_seq"])


def create_forwarder(client: VirtualClient, name: str, subject: str, target: str) -> None:
    config = {"name": name, "subjects": [subject], "storage": "memory", "republish": {"src": subject, "dest": target}}
    assert "error" not in ask(client, f"STREAM.CREATE.{name}", config)


@pytest.mark.req("PRO-DLV-010")
@pytest.mark.parametrize("name", LOOPS)
def test_message_loop_does_not_starve_clients(name: str) -> None:
    """A turn does a bounded part of a loop, a client's turn does none of it, and deleting the stream ends it."""
    server = VirtualServer()
    server.finishes_work = False
    client = connect(server)
    for endpoint, body in LOOPS[name].requests:
        assert "error" not in ask(client, endpoint, body)
    for consumer in LOOPS[name].pulled:
        client.send(wire.pub(f"$JS.API.CONSUMER.MSG.NEXT.S.{consumer}".encode(), ENDLESS_PULL, b"s.a"))
    client.send(wire.pub(b"s.a", b"x"))
    first = read_last_seq(client)
    assert 1 < first < _PULLED_PER_TURN
    assert read_last_seq(connect(server)) == first
    client.receive()  # Both clients use the same reply subject.
    server.advance("1500us")
    assert first < read_last_seq(client) <= first + _PULLED_PER_TURN
    server.broker.check_invariants()
    assert ask(client, "STREAM.DELETE.S")["success"]
    server.advance("1s")


@pytest.mark.req("PRO-DLV-010")
def test_message_loop_that_doubles_across_accounts_is_throttled() -> None:
    """A loop that doubles its messages on every pass through three accounts still does bounded work in a turn."""

    def account(name: str, exported: str, *imports: StreamImport) -> AccountConfig:
        users, exports = (UserConfig(name, name),), (StreamExport(exported),)
        return AccountConfig(
            name, users=users, stream_exports=exports, stream_imports=imports, jetstream=JetStreamLimits()
        )

    outward = StreamImport("A", "out")
    home = account("A", "out", StreamImport("B", "back"), StreamImport("C", "back"))
    security = SecurityConfig(accounts=(home, account("B", "back", outward), account("C", "back", outward)))
    server = VirtualServer(BrokerOptions(security=security))
    clients = {name: enter(server, name, "SUB answer 1") for name in "ABC"}
    create_forwarder(clients["A"], "S", "back", "out")
    for name in "BC":
        create_forwarder(clients[name], "T", "out", "back")
    clients["A"].send(wire.pub(b"back", b"x"))
    first = read_last_seq(clients["A"])
    server.advance("1500us")
    assert 1 < first < read_last_seq(clients["A"]) < _HOPS_PER_TURN


@pytest.mark.req("PRO-DLV-010", "STR-RPB-001")
@pytest.mark.parametrize(("streams", "is_delayed"), [(SHORT_CHAIN + 1, False), (SHORT_CHAIN + 3, True)])
def test_long_republish_chain_is_delayed_but_keeps_message_order(streams: int, *, is_delayed: bool) -> None:
    """Only a long chain is delayed, and later messages do not overtake the delayed ones."""
    server = VirtualServer()
    client = connect(server)
    for index in range(streams):
        create_forwarder(client, f"S{index}", f"s.{index}", f"s.{index + 1}")
    listener = connect(server)
    listener.send(wire.sub(b"s.%d" % streams, b"2"))
    payloads = [b"%d" % number for number in range(301)]
    client.send(b"".join(wire.pub(b"s.0", payload) for payload in payloads[:-1]))
    client.send(wire.pub(b"s.0", payloads[-1]))
    early = received(listener)
    assert (len(early) < len(payloads)) == is_delayed
    server.advance("1s")
    assert [message.payload for message in early + received(listener)] == payloads


@pytest.mark.req("PRO-DLV-010")
def test_full_backlog_drops_further_messages() -> None:
    """The messages that wait for a later turn use at most 128 MiB."""
    drops: list[None] = []
    backlog = Backlog(Timers(), lambda: None, lambda: drops.append(None), 2 * FlowLimits().held_bytes)
    subscription, message = Subscription(b"a", sink=lambda _: True), Message(b"a", b"", 0, bytes(1 << 20))
    held = [backlog.queue_if_over_budget(subscription, message, None, SHORT_CHAIN + 1) for _ in range(131)]
    assert (held.count(True), len(drops)) == (130, 2)
