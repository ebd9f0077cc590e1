"""The route parser reads what the encoder writes, however it is split, and survives any other input."""

from contextlib import suppress
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.cluster.routes import codec, frames
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.frames import MessageBatch, RouteParser, RouteViolation, Welcomed
from refjs.core.cluster.routes.hello import Hello, parse_hello
from refjs.core.cluster.routes.messages import (
    AccountNote,
    GroupAbandoned,
    GroupMembersFinal,
    GroupMessage,
    HandoverNotice,
    HandoverScope,
    HandoverStage,
    InterestHeartbeat,
    InterestRequest,
    InterestSnapshot,
    InterestUpdate,
    LeaderQuery,
    LeaderReply,
    PeerInterest,
    PeerMessage,
    ReplicaNote,
    ServerStatus,
)
from refjs.core.engine.router import RouteTo, TracedHop
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, VoteReply
from refjs.core.storage.codec import CorruptData
from refjs.core.types.message import Message
from refjs.core.types.units import ServerId
from tests.support.wire_ops import pieces

numbers = st.integers(0, 2**64 - 1)
names = st.text(max_size=8)
servers = names.map(ServerId)
subjects = st.lists(st.sampled_from([b"a", b"bb", b"*"]), min_size=1, max_size=3).map(b".".join)
interest = st.lists(st.builds(PeerInterest, names, subjects, st.binary(max_size=4)), max_size=4)
leaves = st.dictionaries(names, st.integers(1, 9), min_size=1, max_size=2).map(lambda found: tuple(found.items()))
of_leaves = st.lists(st.builds(PeerInterest, names, subjects, st.just(b""), st.integers(0, 2), leaves), max_size=2)
any_interest = st.builds(list.__add__, interest, of_leaves)


@st.composite
def routed(draw: st.DrawFn) -> RouteTo:
    """A routed client message, whose body includes its headers."""
    body = draw(st.binary(max_size=40))
    header_size = draw(st.integers(0, len(body)))
    queues = draw(st.lists(st.binary(max_size=4), max_size=3))
    target, seen, reply = draw(subjects), draw(subjects), draw(st.binary(max_size=6))
    message = Message(seen, reply, header_size, body)
    message.target = target
    sent = RouteTo(draw(names), draw(names), message, queues)
    sent.leaf_cluster = draw(st.just("") | names)
    return sent


@st.composite
def with_client(draw: st.DrawFn) -> RouteTo:
    """An API request with the details of its client."""
    request = draw(routed())
    request.client = draw(names)
    return request


@st.composite
def traced(draw: st.DrawFn) -> RouteTo:
    """A traced message with its deliveries."""
    whole = draw(routed())
    whole.leaf_cluster, whole.traced = "", TracedHop(draw(names), draw(st.lists(routed(), max_size=2)))
    return whole


@st.composite
def appends(draw: st.DrawFn) -> AppendEntries:
    """Consecutive entries whose terms never decrease."""
    prev, terms = draw(st.integers(0, 1000)), sorted(draw(st.lists(st.integers(0, 9), min_size=2, max_size=6)))
    data = draw(st.binary(max_size=10))
    entries = [Entry(prev + 1 + at, term, EntryKind.NORMAL, data) for at, term in enumerate(terms[1:-1])]
    return AppendEntries(draw(servers), draw(servers), terms[-1], prev, terms[0], draw(numbers), entries)


rooms = st.integers(-1, 2**40)
statuses = st.builds(
    ServerStatus,
    servers,
    names,
    st.lists(names, max_size=3),
    free_storage=rooms,
    free_memory=rooms,
    leaving=st.booleans(),
    leader=servers,
    asleep=st.lists(names, max_size=3),
)
scopes = st.builds(HandoverScope, names, st.lists(subjects, max_size=2), st.lists(subjects, max_size=3))
replies = st.builds(VoteReply, servers, servers, numbers, st.booleans(), st.booleans(), st.booleans())
messages: st.SearchStrategy[PeerMessage] = st.one_of(
    routed(),
    traced(),
    with_client(),
    st.builds(GroupMessage, names, st.one_of(appends(), replies)),
    st.builds(InterestUpdate, servers, numbers, numbers, any_interest, interest),
    st.builds(InterestHeartbeat, servers, numbers, numbers),
    st.builds(InterestRequest, servers),
    st.builds(InterestSnapshot, servers, numbers, numbers, any_interest),
    statuses,
    st.builds(LeaderQuery, servers, numbers, names, names),
    st.builds(LeaderReply, servers, numbers, st.lists(st.tuples(names, st.binary(max_size=8)), max_size=3)),
    st.builds(GroupMembersFinal, servers, names, numbers, numbers),
    st.builds(GroupAbandoned, servers, names),
    st.builds(AccountNote, servers, numbers, st.binary(max_size=8)),
    st.builds(ReplicaNote, servers, names, numbers, st.binary(max_size=8)),
    st.builds(HandoverNotice, servers, st.sampled_from(HandoverStage), names, scopes),
)
hellos = st.builds(
    Hello,
    names,
    names,
    names,
    dynamic=st.booleans(),
    route=names,
    connect_urls=st.lists(names, max_size=3).map(tuple),
    routes=st.lists(names, max_size=3).map(tuple),
    jetstream=st.booleans(),
    bootstrapped=st.booleans(),
    initial_members=st.lists(names, max_size=3).map(tuple),
    user=names,
    password=names,
)


BY_SLOTS = (
    AccountNote,
    ReplicaNote,
    RouteTo,
    TracedHop,
    Message,
    GroupMessage,
    PeerInterest,
    InterestUpdate,
    InterestHeartbeat,
    InterestSnapshot,
    ServerStatus,
    LeaderQuery,
    LeaderReply,
    GroupMembersFinal,
    GroupAbandoned,
    HandoverNotice,
    HandoverScope,
)


def plain(value: object) -> object:
    """Return a message as something that compares by value."""
    if isinstance(value, list):
        return [plain(each) for each in value]
    if isinstance(value, BY_SLOTS):
        names = [name for name in dir(value) if not name.startswith("__")]
        return type(value), [plain(getattr(value, name)) for name in names if not callable(getattr(value, name))]
    return (InterestRequest, value.sender) if isinstance(value, InterestRequest) else value


@given(messages)
def test_peer_message_round_trips(message: PeerMessage) -> None:
    """An encoded message is decoded to an equal message."""
    assert plain(codec.decode(codec.encode(message))) == plain(message)


@given(st.one_of(st.binary(max_size=80), messages.map(codec.encode)), st.data())
def test_arbitrary_bytes_are_refused_or_canonical(content: bytes, data: st.DataObject) -> None:
    """Bytes are refused with ``CorruptData``, or are exactly those of the message they decode to."""
    changed = bytearray(content)
    if changed and data.draw(st.booleans()):
        changed[data.draw(st.integers(0, len(changed) - 1))] = data.draw(st.integers(0, 255))
    with suppress(CorruptData):
        assert codec.encode(codec.decode(bytes(changed))) == changed


@given(hellos)
def test_route_hello_round_trips(hello: Hello) -> None:
    """A server's hello is decoded to an equal hello."""
    assert parse_hello(hello.encode()) == hello


@given(hellos, st.lists(messages, max_size=5), st.data())
def test_route_traffic_parses_the_same_in_any_chunks(
    hello: Hello, sent: list[PeerMessage], data: st.DataObject
) -> None:
    """The parser gives the same operations however the network splits the bytes."""
    whole = (
        frames.encode_connect_line(hello)
        + b"".join([frames.frame(each) for each in sent])
        + frames.PING
        + frames.encode_hello_update(hello)
    )
    parser, operations = RouteParser(), []
    for piece in data.draw(pieces(whole)):
        operations += parser.feed(piece)
    reported = [message for each in operations if isinstance(each, MessageBatch) for message in each.messages]
    assert [plain(each) for each in reported] == [plain(each) for each in sent]
    kinds = [type(each).__name__ for each in operations if not isinstance(each, MessageBatch)]
    assert kinds == ["Answered", "RoutePing", "HelloUpdate"]


LARGE: Final = GroupMessage(
    "g", AppendEntries(ServerId("a"), ServerId("b"), 1, 0, 0, 0, [Entry(1, 1, EntryKind.NORMAL, b"x" * 9_000)])
)


@given(st.lists(st.one_of(messages, st.just(LARGE)), max_size=5))
def test_messages_for_one_peer_are_written_as_consecutive_frames(sent: list[PeerMessage]) -> None:
    """A turn's output for a peer is the frames of its messages in order, and no local effects remain."""
    here, reported = frames.split_local_and_peer_effects([SendPeer(ServerId("b"), each) for each in sent])
    assert here == []
    assert sum(outgoing.count for outgoing in reported.values()) == len(sent)
    written = [piece for outgoing in reported.values() for piece in outgoing.pieces]
    assert b"".join(written) == b"".join([frames.frame(each) for each in sent])


@given(st.booleans(), st.lists(st.binary(max_size=40), max_size=6))
def test_arbitrary_bytes_give_at_most_one_final_violation(framed: bool, noise: list[bytes]) -> None:  # noqa: FBT001 - drawn
    """No bytes break the parser; after a violation it reads nothing more."""
    parser = RouteParser()
    operations = parser.feed(frames.WELCOME) if framed else []
    for piece in noise:
        operations += parser.feed(piece)
    assert not any(isinstance(each, RouteViolation) for each in operations[:-1])
    if operations and isinstance(operations[-1], RouteViolation):
        assert parser.feed(frames.WELCOME) == []


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (
            RouteTo("b", "A", Message(b"", b"", 0, b""), []),
            "a routed message has an empty target or a redundant subject",
        ),
        (RouteTo("b", "A", Message(b"s", b"", 3, b"xx"), []), "headers of 3 bytes do not fit into a message of 2"),
        (
            InterestSnapshot(ServerId("a"), 1, 1, [PeerInterest("A", b"a..b", b"")]),
            "a subscription has an invalid subject",
        ),
        (
            GroupMessage(
                "g", AppendEntries(ServerId("a"), ServerId("b"), 1, 0, 0, 0, [Entry(2, 1, EntryKind.NOOP, b"")])
            ),
            "the Raft entries in a message are out of sequence",
        ),
    ],
)
def test_malformed_peer_message_is_a_violation_with_a_reason(message: PeerMessage, reason: str) -> None:
    """The parser refuses a message that would harm the core, and gives the reason."""
    welcomed, violation = RouteParser().feed(frames.WELCOME + frames.frame(message))
    assert isinstance(welcomed, Welcomed)
    assert isinstance(violation, RouteViolation)
    assert violation.reason == reason
