"""Atomic batches: both servers accept, reject and store the same messages (STR-BAT)."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, final

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from refjs.core.wire import headers
from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Requester

pytestmark = pytest.mark.peer

Pair = tuple[Requester, Requester]

_LONG: Final = "x" * 65


@pytest.fixture(name="pair")
def _pair(servers: Servers) -> Iterator[Pair]:
    with servers.pair(reuse=True) as running, connected(running) as pair:
        yield pair


@pytest.fixture(name="small")
def _small(servers: Servers) -> Iterator[Pair]:
    """Servers whose batches have at most three messages."""
    with (
        servers.pair("jetstream { limits { batch { max_msgs: 3 } } }", reuse=True) as running,
        connected(running) as pair,
    ):
        yield pair


@final
@dataclass(frozen=True)
class Message:
    """One message of a batch, or a plain message if ``batch`` is empty."""

    batch: str = ""
    sequence: str = ""
    commit: str = ""
    subject: str = "b.a"
    size: int = 1
    more: dict[str, str] = field(default_factory=dict)

    def block(self) -> bytes:
        """Return its header block."""
        named = {"Batch-Id": self.batch, "Batch-Sequence": self.sequence, "Batch-Commit": self.commit, **self.more}
        pairs = [(b"Nats-" + name.encode(), value.encode()) for name, value in named.items() if value]
        return headers.build(b"", pairs) if pairs else b""


STREAMS: Final[list[dict[str, object]]] = [
    {"allow_atomic": True, "allow_rollup_hdrs": True, "max_msg_size": 200},
    {"allow_atomic": True, "max_msgs": 3, "discard": "new"},
    {"allow_atomic": True, "max_msgs": 3},
    {"allow_atomic": True, "max_msgs_per_subject": 1, "discard": "new", "discard_new_per_subject": True},
    {"allow_atomic": True, "allow_msg_ttl": True},
    {"allow_atomic": False},
]
CONDITIONS: Final = st.sampled_from([
    {},
    {},
    {},
    *({"Expected-Last-Sequence": str(seq)} for seq in range(4)),
    *({"Expected-Last-Subject-Sequence": str(seq)} for seq in range(3)),
    {"Expected-Last-Subject-Sequence": "0", "Expected-Last-Subject-Sequence-Subject": "b.b"},
    {"Expected-Last-Msg-Id": "A"},
    {"Expected-Stream": "OTHER"},
    {"Msg-Id": "A"},
    {"Msg-Id": "B"},
    {"Rollup": "sub"},
    {"Rollup": "all"},
    {"TTL": "9s"},
    {"Incr": "1"},
    {"Required-Api-Level": "9"},
])  # fmt: skip
MESSAGES: Final = st.builds(
    Message,
    batch=st.sampled_from(["1", "1", "1", "2", "", _LONG]),
    sequence=st.sampled_from(["1", "1", "2", "2", "3", "", "0", "x", "-1"]),
    commit=st.sampled_from(["", "", "", "1", "1", "eob", "2"]),
    subject=st.sampled_from(["b.a", "b.b"]),
    size=st.sampled_from([0, 1, 300]),
    more=CONDITIONS,
)


@st.composite
def whole_batches(draw: st.DrawFn) -> list[Message]:
    """Draw a batch as a client sends it: in order, and committed."""
    size = draw(st.integers(1, 4))
    end = draw(st.sampled_from(["1", "eob"]))
    return [
        Message(
            "W",
            str(position),
            end if position == size else "",
            draw(st.sampled_from(["b.a", "b.b"])),
            1,
            draw(CONDITIONS),
        )
        for position in range(1, size + 1)
    ]


def play(server: Requester, config: dict[str, object], messages: list[Message]) -> list[object]:
    """Publish to a new stream. Return every response and the stream's final contents."""
    server.ask("STREAM.DELETE.B")
    body = {"name": "B", "subjects": ["b.>"], "storage": "memory", **config}
    assert "error" not in server.ask("STREAM.CREATE.B", body)  # type: ignore[arg-type] # JSON all the way down
    seen: list[object] = [server.request(each.subject, b"x" * each.size, each.block()) for each in messages]
    state = server.ask("STREAM.INFO.B")["state"]
    assert isinstance(state, dict)
    stored: list[object] = [state["messages"], state["bytes"], state["first_seq"], state["last_seq"]]
    for seq in range(1, 5):
        message = server.ask("STREAM.MSG.GET.B", {"seq": seq}).get("message")
        if isinstance(message, dict):
            stored.append((seq, message["subject"], message.get("hdrs"), message.get("data")))
    return seen + stored


@pytest.mark.req(
    "STR-BAT-001", "STR-BAT-002", "STR-BAT-003", "STR-BAT-004", "STR-BAT-005", "STR-BAT-006", "STR-BAT-007",
    "STR-BAT-008", "STR-BAT-009", "STR-BAT-010", "STR-BAT-012", "STR-PUB-006", "STR-CFG-032",
    "ERR-10164", "ERR-10174", "ERR-10175", "ERR-10176", "ERR-10177", "ERR-10179", "ERR-10200", "ERR-10201",
)  # fmt: skip
@settings(max_examples=150, suppress_health_check=list(HealthCheck))
@given(config=st.sampled_from(STREAMS), messages=st.lists(st.one_of(whole_batches(), st.lists(MESSAGES)), max_size=4))
def test_random_atomic_batches_match_nats_server(
    pair: Pair, config: dict[str, object], messages: list[list[Message]]
) -> None:
    """For any mix of batched and plain messages, both servers give the same responses and store the same data."""
    flat = [message for part in messages for message in part]
    there, here = (play(server, config, flat) for server in pair)
    assert here == there


@pytest.mark.req("STR-BAT-005")
@pytest.mark.parametrize("end", ["1", "eob"])
def test_max_msg_size_is_checked_on_arrival_and_not_at_commit(pair: Pair, end: str) -> None:
    """A message that fitted on arrival is stored, even after an update or with the header that a commit adds."""
    config = {"name": "L", "subjects": ["l.>"], "storage": "memory", "allow_atomic": True, "max_msg_size": 300}
    seen: list[list[object]] = []
    for server in pair:
        server.ask("STREAM.CREATE.L", config)  # type: ignore[arg-type] # JSON all the way down
        answers: list[object] = [server.request("l.a", b"x" * 150, Message("b", "1").block())]
        server.ask("STREAM.UPDATE.L", {**config, "max_msg_size": 84})  # type: ignore[dict-item] # JSON all the way down
        answers.append(server.request("l.a", b"x" * 20, Message("b", "2").block()))
        answers.append(server.request("l.a", b"", Message("b", "3", end).block()))
        answers.append(server.ask("STREAM.MSG.GET.L", {"seq": 2})["message"]["hdrs"])  # type: ignore[call-overload, index]
        server.ask("STREAM.DELETE.L")
        seen.append(answers)
    assert seen[0] == seen[1]
    assert b'"count":' in seen[1][2]  # type: ignore[operator] # the last answer is bytes


_SEQUENCES: Final = ("", "0", "00", "1", "2", "3", "4", "5", "-1", "+1", "x", str(2**64 - 1), str(2**64))
_COMMITS: Final = ("", "1", "eob", "EOB", "x")


@pytest.mark.req("STR-BAT-004", "STR-BAT-005", "STR-BAT-016", "ERR-10175", "ERR-10176", "ERR-10199", "ERR-10200")
@pytest.mark.layouts("standalone")  # Its 3,000 requests would take half a minute in each other layout.
@pytest.mark.parametrize("taken", range(4))
@pytest.mark.long
def test_every_batch_sequence_and_commit_value_matches_nats_server(small: Pair, taken: int) -> None:
    """For any sequence and commit value in a batch up to its limit, the message and the next get equal responses."""
    begun = [Message("b", str(position)) for position in range(1, taken + 1)]
    after = [Message("b", str(taken + 1), "1"), Message("b", str(taken + 2), "eob")]
    for sequence, commit in itertools.product(_SEQUENCES, _COMMITS):
        for more in ({}, {"Expected-Last-Sequence": "7"}, {"Required-Api-Level": "9"}):
            messages = [*begun, Message("b", sequence, commit, more=more), *after]
            there, here = (play(server, STREAMS[0], messages) for server in small)
            assert here == there, messages


@pytest.mark.req("STR-BAT-004", "ERR-10210", "ERR-10199")
def test_too_many_or_too_large_batches_are_rejected(pair: Pair) -> None:
    """The 51st open batch of a stream is refused, and so is the 1,001st message of a batch."""
    many = [Message(str(number), "1") for number in range(52)]
    large = [Message("L", str(number)) for number in range(1, 1_003)]
    for messages in (many, large):
        there, here = (play(server, STREAMS[0], messages) for server in pair)
        assert here == there
