"""The statements of docs/reference/python-api.md about the broker and Raft are true."""

import asyncio
from contextlib import suppress
from typing import Any, Final

import nats
import pytest

from refjs.broker import SECOND, Broker, BrokerOptions, ConnId, MemoryDisk, Parser, effects, events
from refjs.raft import DiskStore, Raft, RaftConfig, Rng, ServerId
from refjs.testing.cluster import free_ports
from tests.release.api.documented_programs import EXAMPLES

CLIENT: Final = ConnId(1)


def program(beginning: str) -> dict[str, Any]:
    """Run the documented program whose docstring starts with ``beginning``, and return its globals."""
    [code] = [example.code for example in EXAMPLES if example.code.startswith(f'"""{beginning}')]
    names: dict[str, Any] = {"__name__": "program"}
    exec(code, names)
    return names


async def reach(port: int) -> asyncio.StreamWriter:
    """Return a connection to the server that is about to listen on ``port``."""
    while True:
        with suppress(ConnectionError):
            return (await asyncio.open_connection("127.0.0.1", port))[1]
        await asyncio.sleep(0)


def test_example_server_stores_and_delivers_a_message(capsys: pytest.CaptureFixture[str]) -> None:
    """An official client stores and fetches a message on the documented example server."""

    async def scenario() -> bytes:
        [port] = free_ports(1)
        serving = asyncio.create_task(program("A NATS server")["main"](port))
        idle = await reach(port)  # This connection is still open when the server stops.
        client = await nats.connect(f"nats://127.0.0.1:{port}")
        stream = client.jetstream()
        await stream.add_stream(name="ORDERS", subjects=["orders"])
        await stream.publish("orders", b"42")
        subscription = await stream.pull_subscribe("orders", "worker")
        [message] = await subscription.fetch(1)
        await client.close()
        serving.cancel()
        await asyncio.gather(serving, return_exceptions=True)
        idle.close()
        return bytes(message.data)

    assert asyncio.run(asyncio.wait_for(scenario(), 60)) == b"42"
    assert "ERR" not in capsys.readouterr().out


def test_example_raft_replica_recovers_from_its_snapshot() -> None:
    """The documented replica has all values after a restart from disk, including those in its snapshot."""
    names = program("Three replicas")
    disk = MemoryDisk()
    alone = (ServerId("a"),)
    names["NAMES"] = alone
    replica = names["Replica"]("a", disk, 1, 0)
    replica.carry_out(0)
    now = 10 * SECOND
    replica.raft.advance(now)
    replica.carry_out(now)
    for number in range(1500):
        assert replica.raft.propose(b"%d" % number)
        replica.carry_out(now)

    again = names["Replica"]("a", disk, 2, now)
    again.carry_out(now)
    again.raft.advance(now + 10 * SECOND)
    again.carry_out(now + 10 * SECOND)

    assert again.values == replica.values == [b"%d" % number for number in range(1500)]
    assert again.raft.state.snapshot.index == 1000


def test_late_and_duplicate_events_have_no_effect() -> None:
    """A clock that goes back, a premature deadline and events for a closed connection change nothing."""
    broker = Broker(BrokerOptions(), now=0, seed=1, disk=MemoryDisk())
    parser = Parser(max_payload=broker.max_payload)
    greeting, *_ = broker.step(events.ConnectionOpened(CLIENT, "127.0.0.1", 50_000), now=5 * SECOND)
    assert isinstance(greeting, effects.Send)
    assert greeting.data.startswith(b"INFO ")
    due = broker.next_deadline()

    assert broker.step(events.DeadlineReached(), now=4 * SECOND) == []
    assert broker.next_deadline() == due
    broker.step(events.ConnectionClosed(CLIENT), now=5 * SECOND)
    assert broker.step(events.ConnectionClosed(CLIENT), now=5 * SECOND) == []
    assert broker.step(events.Received(CLIENT, parser.feed(b"PING\r\n")), now=5 * SECOND) == []


def test_vote_request_is_sent_only_after_the_term_is_durable() -> None:
    """A candidate sends its vote request only after the embedder has reported that its new term is on disk."""
    names = (ServerId("a"), ServerId("b"))
    store = DiskStore(MemoryDisk(), "log")
    raft = Raft.start(RaftConfig(names[0], names, prevote=False), store, store.recover(), Rng(1), now=0)
    raft.synced(raft.ready().sync, now=0)
    raft.advance(now=10 * SECOND)

    before = raft.ready()
    raft.synced(before.sync, now=10 * SECOND)
    after = raft.ready()

    assert (before.messages, before.sync > 0) == ([], True)
    assert [message.target for message in after.messages] == ["b"]
