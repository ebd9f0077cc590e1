"""Fast batches: both servers acknowledge, reject and store the same messages (STR-FST)."""

import itertools
import json
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, Self, final

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from refjs.core.wire import client as wire
from refjs.core.wire import headers
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.requester import Requester

pytestmark = pytest.mark.peer

_BARRIER: Final = headers.build(b"", [(b"Nats-Expected-Stream", b"another")])


@final
@dataclass(frozen=True)
class Step:
    """One message of a batch."""

    batch: str
    flow: str
    mode: str
    seq: str
    operation: str
    size: int = 1
    more: dict[str, str] = field(default_factory=dict)

    @property
    def reply(self) -> bytes:
        """The reply subject that encodes these fields."""
        return f"R.{self.batch}.{self.flow}.{self.mode}.{self.seq}.{self.operation}.$FI".encode()


@final
class Player:
    """A client that publishes to one stream and receives every response in order."""

    def __init__(self, server: Deployment) -> None:
        self._api = Requester((server.host, server.port))
        self._socket = socket.create_connection((server.host, server.port), timeout=60)
        self._stream = self._socket.makefile("rb")
        self._stream.readline()
        self._socket.sendall(wire.connect(b'{"verbose":false,"headers":true}') + wire.sub(b"R.>", b"1"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exc: object) -> None:
        self._api.__exit__()
        self._stream.close()
        self._socket.close()

    def play(self, config: dict[str, object], steps: list[Step]) -> list[object]:
        """Return the responses of a new stream to ``steps``, and its final state."""
        self._api.ask("STREAM.DELETE.B")
        body = json.dumps({"name": "B", "subjects": ["b"], "storage": "memory", **config}).encode()
        assert "error" not in self._api.ask("STREAM.CREATE.B", body)
        seen: list[object] = []
        for step in steps:
            pairs = [(b"Nats-" + name.encode(), value.encode()) for name, value in step.more.items()]
            payload = b"x" * step.size
            block = headers.build(b"", pairs) if pairs else b""
            message = wire.hpub(b"b", block, payload, step.reply) if pairs else wire.pub(b"b", payload, step.reply)
            self._socket.sendall(message + wire.hpub(b"b", _BARRIER, b"", b"R.barrier"))
            seen += self._until_barrier()
        state = self._api.ask("STREAM.INFO.B")["state"]
        assert isinstance(state, dict)
        return [*seen, state["messages"], state["last_seq"]]

    def _until_barrier(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the responses that precede the one to a barrier message, which the stream rejects in order."""
        while True:
            words = self._stream.readline().split()
            if words[0] != b"MSG":
                self._socket.sendall(b"PONG\r\n")
                continue
            body = self._stream.read(int(words[-1]) + 2)[:-2]
            if words[1] == b"R.barrier":
                return
            yield words[1], body


def comparable(seen: list[object]) -> list[object]:
    """Cut ``seen`` where an earlier sequence follows a rejection. nats-server has a bug there.

    See docs/lists/differences.md.
    """
    refused: dict[bytes, int] = {}
    for position, each in enumerate(seen):
        if not isinstance(each, tuple):
            break
        batch, reported = each[0].split(b".")[1], json.loads(each[1])
        if reported.get("type") == "err":
            refused[batch] = reported["seq"]
        elif reported.get("type") == "gap" and reported["seq"] < reported["last_seq"] == refused.get(batch, 0) + 1:
            return seen[: position + 1]
        elif "batch" in reported:
            refused.pop(batch, None)
    return seen


@pytest.fixture(name="pair")
def _pair(servers: Servers) -> Iterator[tuple[Player, Player]]:
    with servers.pair(reuse=True) as (real, ours), Player(real) as there, Player(ours) as here:
        yield there, here


STREAMS: Final[list[dict[str, object]]] = [
    {"allow_batched": True, "max_msg_size": 100},
    {"allow_batched": True, "max_msgs": 4, "discard": "new"},
    {"allow_batched": False},
]
MORE: Final = st.sampled_from([{}, {}, {}, {}, {"Expected-Last-Sequence": "1"}, {"Msg-Id": "m"}])
STEPS: Final = st.builds(
    lambda named, **more: Step(named[0], more.pop("flow"), named[1], **more),
    st.sampled_from([("a", "fail"), ("b", "ok"), ("c", "other"), ("y" * 65, "ok")]),
    flow=st.sampled_from(["1", "2", "10", "0", "-5", "x", "70000"]),
    seq=st.sampled_from(["1", "2", "3", "4", "5", "0", "x"]),
    operation=st.sampled_from(["0", "1", "1", "2", "3", "4", "9"]),
    size=st.sampled_from([1, 200]),
    more=MORE,
)


@st.composite
def whole_batches(draw: st.DrawFn) -> list[Step]:
    """Draw a batch as a client sends it: in order and committed, occasionally with a lost message."""
    size, flow, mode = draw(st.integers(1, 14)), str(draw(st.integers(1, 12))), draw(st.sampled_from(["fail", "ok"]))
    steps = [Step(mode, flow, mode, str(seq), "1" if seq > 1 else "0", 1, draw(MORE)) for seq in range(1, size + 1)]
    end = Step(mode, flow, mode, str(size + 1), draw(st.sampled_from(["2", "3"])))
    lost = draw(st.integers(0, 30))
    return [*steps[:lost], *steps[lost + 1 :], end]


@pytest.mark.req(
    "STR-FST-001", "STR-FST-002", "STR-FST-003", "STR-FST-004", "STR-FST-005", "STR-FST-006", "STR-FST-007",
    "STR-FST-008", "STR-PUB-006", "STR-CFG-033", "ERR-10205", "ERR-10206", "ERR-10207", "ERR-10208",
)  # fmt: skip
@settings(max_examples=150, suppress_health_check=list(HealthCheck))
@given(config=st.sampled_from(STREAMS), parts=st.lists(st.one_of(whole_batches(), st.lists(STEPS)), max_size=4))
def test_random_fast_batches_match_nats_server(
    pair: tuple[Player, Player], config: dict[str, object], parts: list[list[Step]]
) -> None:
    """For any messages in interleaved batches, both servers give the same responses and store the same data."""
    steps = [step for part in parts for step in part]
    there, here = (comparable(player.play(config, steps)) for player in pair)
    assert here == there


_FIRST: Final = ("1.0", "1.0!", "1.0m", "1.2m")
_SECOND: Final = ("1.0", "1.4", "2.1", "2.1!", "2.1m", "2.2", "2.2!", "2.2m", "2.3", "2.4", "3.1", "3.2m", "4.4")
_REST: Final = (("3.1", "4.3"), ("2.4", "1.0"))
_KINDS: Final = {"": {}, "!": {"Expected-Last-Sequence": "9"}, "m": {"Msg-Id": "m"}}


@pytest.mark.req("STR-FST-004", "STR-FST-005", "STR-FST-006", "STR-FST-007", "STR-FST-008")
@pytest.mark.layouts("standalone")  # It would take twenty seconds in each other layout.
@pytest.mark.parametrize("mode", ["fail", "ok"])
@pytest.mark.parametrize("flow", ["1", "3"])
def test_every_short_fast_batch_matches_nats_server(pair: tuple[Player, Player], flow: str, mode: str) -> None:
    """Both servers respond alike to messages that are in or out of order, rejected (!) or duplicates (m)."""
    known = Step("k", "1", "ok", "1", "2", more=_KINDS["m"])
    for first, second, rest in itertools.product(_FIRST, _SECOND, _REST):
        words = [(word[:3].split("."), _KINDS[word[3:]]) for word in (first, second, *rest)]
        steps = [known, *(Step("b", flow, mode, seq, operation, more=more) for (seq, operation), more in words)]
        there, here = (comparable(player.play(STREAMS[0], steps)) for player in pair)
        assert here == there, (first, second, *rest)
