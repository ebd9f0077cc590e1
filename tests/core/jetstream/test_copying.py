"""Mirrors and sources across a leaf node link that breaks, between servers that restart (P12)."""

import json
from collections.abc import Callable
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.stream.stream import Stream
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.support.leafnode_net import Client, End, Net, Server

ELSEWHERE: Final = {"api": "$JS.hub.API", "deliver": ""}
COPIES: Final[dict[str, dict[str, object]]] = {
    "M": {"mirror": {"name": "O", "external": ELSEWHERE}},
    "F": {"mirror": {"name": "O", "external": ELSEWHERE, "filter_subject": "o.a"}},
    "S": {"sources": [{"name": "O", "external": ELSEWHERE}, {"name": "Q", "external": ELSEWHERE}]},
    "T": {"sources": [{"name": "O", "external": ELSEWHERE, "filter_subject": "o.b"}]},
}
SUBJECTS: Final = ("o.a", "o.b", "q.a")


class Pair:
    """A hub with the origins O and Q, and a leaf that copies them."""

    def __init__(self) -> None:
        self.net = Net()
        self.hub = self.net.server("hub", "hub")
        self.leaf = self.net.server("leaf", "leaf")
        self.client = self.hub.client()
        self.ask(self.client, "STREAM.CREATE.O", {"name": "O", "subjects": ["o.>"]})
        self.ask(self.client, "STREAM.CREATE.Q", {"name": "Q", "subjects": ["q.>"]})
        copier = self.leaf.client()
        for name, config in COPIES.items():
            self.ask(copier, f"STREAM.CREATE.{name}", {"name": name, **config})
        self.link: End | None = None
        self.stored: dict[str, dict[int, bytes]] = {"O": {}, "Q": {}}
        """Every payload that an origin has ever stored, by sequence."""
        self.count = 0

    def ask(self, client: Client, endpoint: str, body: dict[str, object]) -> None:
        """Send a request to the API of the client's server."""
        text = json.dumps(body).encode()
        client.send(b"PUB $JS.API.%b r %d" % (endpoint.encode(), len(text)), text)

    def stream(self, server: Server, name: str) -> Stream:
        """Return the state of a stream."""
        jetstream = server.broker.jetstream
        assert jetstream is not None
        return jetstream.streams["$G"].hosts[name].replica.stream

    # -- actions ------------------------------------------------------------------------------------------------

    def publish(self, subject: str) -> None:
        self.count += 1
        self.client.send(b"PUB %b %d" % (subject.encode(), len(b"%d" % self.count)), b"%d" % self.count)
        name = subject[0].upper()
        self.stored[name][self.stream(self.hub, name).store.last_seq] = b"%d" % self.count

    def publish_some(self, count: int) -> None:
        for number in range(count):
            self.publish(SUBJECTS[number % 2])

    def delete(self, seq: int) -> None:
        self.ask(self.client, "STREAM.MSG.DELETE.O", {"seq": seq})

    def purge(self, seq: int) -> None:
        self.ask(self.client, "STREAM.PURGE.O", {"seq": seq})

    def join(self) -> None:
        if self.link is None or self.link.other is None:
            self.link, _ = self.net.join(self.leaf, self.hub)

    def cut(self) -> None:
        if self.link is not None and self.link.other is not None:
            self.net.lose(self.link)

    def restart(self, server: Server) -> None:
        server.restart()
        self.client = self.hub.client()

    def wait(self, seconds: int) -> None:
        self.net.pass_time(seconds * SECOND, self.hub, self.leaf)

    def catch_up(self) -> None:
        """Advance the clock until everything is copied or a time limit is reached."""
        self.join()
        for _ in range(40):
            self.wait(5)
            if self.is_complete():
                break

    def is_complete(self) -> bool:
        """Return whether every mirror and source has all the messages of its origins."""
        try:
            self.check(complete=True)
        except AssertionError:
            return False
        return True

    # -- checks -------------------------------------------------------------------------------------------------

    def check(self, *, complete: bool) -> None:
        """Check each copy against its origins' current and past messages. ``complete`` requires all current ones."""
        for name, wanted in (("M", "o."), ("F", "o.a")):
            copy = self.stream(self.leaf, name)
            copied = {message.seq: message for message in copy.store.messages()}
            assert {seq: message.payload() for seq, message in copied.items()}.items() <= self.stored["O"].items()
            self.check_prefix("O", wanted, set(copied), copy.store.last_seq, complete=complete)
        for name, origin, wanted in (("S", "O", "o."), ("S", "Q", "q."), ("T", "O", "o.b")):
            messages = [m for m in self.stream(self.leaf, name).store.messages() if _origin_of(m)[0] == origin]
            seqs = [_origin_of(message)[1] for message in messages]
            assert seqs == sorted(set(seqs)), "each message once, in its order"
            assert all(self.stored[origin][seq] == m.payload() for seq, m in zip(seqs, messages, strict=True))
            self.check_prefix(origin, wanted, set(seqs), max(seqs, default=0), complete=complete)

    def check_prefix(self, origin: str, wanted: str, copied: set[int], last: int, *, complete: bool) -> None:
        """Assert that the copy skips no message that the origin still has."""
        there = [m.seq for m in self.stream(self.hub, origin).store.messages() if m.subject.startswith(wanted.encode())]
        assert {seq for seq in there if complete or seq <= last} <= copied


def _origin_of(message: StoredMessage) -> tuple[str, int]:
    value = headers.get(message.headers(), b"Nats-Stream-Source")
    assert value is not None
    name, seq, *_ = value.decode().split(" ")
    return name.partition(":")[0], int(seq)


ACTIONS: Final[dict[str, Callable[[Pair, int], None]]] = {
    "publish": lambda pair, number: pair.publish(SUBJECTS[number % len(SUBJECTS)]),
    "publish some": lambda pair, number: pair.publish_some(number),
    "delete": lambda pair, number: pair.delete(number),
    "purge": lambda pair, number: pair.purge(number + 1),
    "join": lambda pair, _: pair.join(),
    "cut": lambda pair, _: pair.cut(),
    "restart the hub": lambda pair, _: pair.restart(pair.hub),
    "restart the leaf": lambda pair, _: pair.restart(pair.leaf),
    "wait": lambda pair, number: pair.wait(number),
}


@pytest.mark.req("STR-MIR-004", "STR-SRC-001", "STR-SRC-005", "STR-SRC-007")
@settings(max_examples=40)
@given(st.lists(st.tuples(st.sampled_from(sorted(ACTIONS)), st.integers(0, 12)), max_size=25))
@pytest.mark.long
def test_mirrors_and_sources_catch_up_after_disconnects_and_restarts(actions: list[tuple[str, int]]) -> None:
    """A mirror is a prefix of its origin, and a source has each message of each origin once and in order (P12)."""
    pair = Pair()
    pair.join()
    for name, number in actions:
        ACTIONS[name](pair, number)
        pair.check(complete=False)
    pair.catch_up()
    pair.check(complete=True)
