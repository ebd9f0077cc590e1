"""With concurrent publishers, a broker keeps order, expected-sequence checks and atomic batches (P5, P7, P10)."""

import json
from base64 import b64decode

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.core.jetstream.publish_checks import Claim, has_at_most_one_winner, is_each_batch_atomic, is_order_preserved

NAMES = ("one", "two", "three")
SUBJECTS = ("s.a", "s.b")
who = st.sampled_from(NAMES)
where = st.sampled_from(SUBJECTS)


class Publishers(RuleBasedStateMachine):
    """Three connections publish, and a fourth reads the resulting stream."""

    def __init__(self) -> None:
        super().__init__()
        self.server = VirtualServer()
        self.clients = {name: self.connect(name) for name in NAMES}
        self.reader = self.connect("reader")
        self.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "storage": "memory", "allow_atomic": True})
        self.count = 0
        self.sent: dict[str, list[str]] = {name: [] for name in NAMES}
        self.claims: list[Claim] = []
        self.batches: list[list[str]] = []
        self.open: dict[str, list[str]] = {}

    def connect(self, name: str) -> VirtualClient:
        """Open a connection that receives responses on an inbox with its name."""
        client = self.server.connect()
        client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(name.encode(), b"1"))
        client.receive()
        return client

    def ask(self, endpoint: str, body: object = None) -> dict[str, object]:
        """Return the response to an API request."""
        payload = b"" if body is None else json.dumps(body).encode()
        return self.answers(self.reader, wire.pub(b"$JS.API." + endpoint.encode(), payload, b"reader"))[0]

    def answers(self, client: VirtualClient, data: bytes) -> list[dict[str, object]]:
        """Return the responses to ``data``. An empty response counts as an empty object."""
        client.send(data)
        events = ClientParser().feed(client.receive())
        return [json.loads(event.payload or b"{}") for event in events if isinstance(event, MsgReceived)]

    def payload(self) -> str:
        """Return a unique payload."""
        self.count += 1
        return f"m{self.count}"

    @rule(name=who, subjects=st.lists(where, min_size=1, max_size=4))
    def publish(self, name: str, subjects: list[str]) -> None:
        """Send several messages in one go."""
        payloads = [self.payload() for _ in subjects]
        data = [wire.pub(subject.encode(), text.encode()) for subject, text in zip(subjects, payloads, strict=True)]
        self.clients[name].send(b"".join(data))
        self.sent[name] += payloads

    @rule(names=st.lists(who, min_size=2, max_size=4), subject=where, of_subject=st.booleans(), off=st.integers(0, 1))
    def expect_the_same(self, names: list[str], subject: str, *, of_subject: bool, off: int) -> None:
        """Let several clients publish in turn with the same expected last sequence."""
        stored = self.stored()
        held = [seq for seq, (found, _) in enumerate(stored, 1) if not of_subject or found == subject]
        last = (held[-1] if held else 0) + off
        header = b"Nats-Expected-Last-Subject-Sequence" if of_subject else b"Nats-Expected-Last-Sequence"
        block = headers.build(b"", [(header, b"%d" % last)])
        for name in names:
            text = self.payload()
            data = wire.hpub(subject.encode(), block, text.encode(), name.encode())
            (answer,) = self.answers(self.clients[name], data)
            self.sent[name].append(text)
            self.claims.append(Claim(subject if of_subject else "", last, "error" not in answer))

    @rule(name=who, subject=where, commit=st.booleans(), gap=st.sampled_from([0, 0, 0, 0, 1]))
    def go_on_with_a_batch(self, name: str, subject: str, *, commit: bool, gap: int) -> None:
        """Start or extend a connection's batch. A gap in the batch sequence discards the whole batch."""
        batch = self.open.setdefault(name, [])
        text = self.payload()
        batch.append(text)
        pairs = [(b"Nats-Batch-Id", name.encode()), (b"Nats-Batch-Sequence", b"%d" % (len(batch) + gap))]
        block = headers.build(b"", [*pairs, (b"Nats-Batch-Commit", b"1")] if commit else pairs)
        (answer,) = self.answers(self.clients[name], wire.hpub(subject.encode(), block, text.encode(), name.encode()))
        if commit or gap:
            self.batches.append(self.open.pop(name))
            assert ("error" in answer) == bool(gap)

    def stored(self) -> list[tuple[str, str]]:
        """Return subject and payload of every stored message, in the order of the sequences."""
        state = self.ask("STREAM.INFO.S")["state"]
        assert isinstance(state, dict)
        found: list[tuple[str, str]] = []
        for seq in range(1, state["last_seq"] + 1):
            message = self.ask("STREAM.MSG.GET.S", {"seq": seq})["message"]
            assert isinstance(message, dict)
            found.append((message["subject"], b64decode(message["data"]).decode()))
        return found

    @invariant()
    def properties_hold(self) -> None:
        """The properties hold after every step, even while batches are incomplete."""
        stored = [payload for _, payload in self.stored()]
        assert is_order_preserved(self.sent, stored)
        assert has_at_most_one_winner(self.claims)
        assert is_each_batch_atomic(self.batches, stored)
        assert not any(payload in batch for batch in self.open.values() for payload in stored)


Publishers.TestCase.settings = settings(max_examples=30, stateful_step_count=12)
TestPublishers = pytest.mark.req("STR-PUB-011", "STR-EXP-002", "STR-EXP-003", "STR-BAT-002", "STR-BAT-003")(
    Publishers.TestCase
)


def test_checkers_detect_reordering_double_wins_and_partial_batches() -> None:
    """The checkers detect swapped messages, two winners, and a partial, interleaved or reordered batch."""
    assert is_order_preserved({"a": ["1", "2"]}, ["1", "x", "2"])
    assert not is_order_preserved({"a": ["1", "2"]}, ["2", "1"])
    assert has_at_most_one_winner([Claim("", 3, stored=True), Claim("s", 3, stored=True), Claim("", 3, stored=False)])
    assert not has_at_most_one_winner([Claim("", 3, stored=True), Claim("", 3, stored=True)])
    assert is_each_batch_atomic([["1", "2"], ["3"]], ["0", "1", "2"])
    for stored in (["1"], ["1", "x", "2"], ["2", "1"]):
        assert not is_each_batch_atomic([["1", "2"]], stored)
