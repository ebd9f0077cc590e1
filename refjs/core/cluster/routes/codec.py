"""Canonical binary encoding of the messages that cluster servers exchange.

Every encoded message starts with a type tag. The decoder accepts arbitrary bytes and rejects anything that a correct
server would not send, so the rest of the core does not have to validate messages again. The decoder checks that
subscription subjects are valid, that headers fit in their message and that log entries are consecutive.
"""

from typing import Final, assert_never, final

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
from refjs.core.raft import encoding
from refjs.core.raft.messages import AppendEntries
from refjs.core.raft.messages import Message as RaftMessage
from refjs.core.storage.codec import CorruptData, Reader, Writer, encode_varint
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.types.message import Message
from refjs.core.types.units import ServerId

_ROUTE: Final = 1
_GROUP: Final = 2
_UPDATE: Final = 3
_INTEREST_HEARTBEAT: Final = 4
_REQUEST: Final = 5
_SNAPSHOT: Final = 6
_STATUS: Final = 7
_LEADER_QUERY: Final = 8
_LEADER_REPLY: Final = 9
_MEMBERS_FINAL: Final = 10
_ABANDONED: Final = 11
_HANDOVER: Final = 12
_ACCOUNT_NOTE: Final = 13
_REPLICA_NOTE: Final = 14
_ROUTE_WITH_CLIENT: Final = 19
_ROUTE_FROM_LEAF: Final = 20
_ROUTE_TRACED: Final = 21
_UPDATE_WITH_LEAVES: Final = 22
_SNAPSHOT_WITH_LEAVES: Final = 23


@final
class LastTarget:
    """A cache of the destination server and account of the last routed message.

    Consecutive routed messages usually have the same destination server and account.
    """

    __slots__ = ("account", "encoded", "peer")

    def __init__(self) -> None:
        self.peer = ""
        self.account = ""
        self.encoded = b""
        """The encoded server and account that start a routed message, or empty bytes if nothing is cached."""

    def set_target(self, peer: str, account: str) -> None:
        """Cache a new target server and account."""
        self.peer, self.account = peer, account
        out = Writer()
        out.u64(_ROUTE)
        out.text(peer)
        out.text(account)
        self.encoded = out.to_bytes()


def encode(message: PeerMessage, last_target: LastTarget | None = None) -> bytes:
    """Return the canonical encoding of ``message``. Reusing ``last_target`` across calls speeds up encoding."""
    if isinstance(message, RouteTo):
        if message.leaf_cluster or message.client or message.traced is not None:
            return _encode_with_origin(message, last_target or LastTarget())
        return _encode_routed_message(message, last_target or LastTarget())
    out = Writer()
    match message:
        case GroupMessage():
            out.u64(_GROUP)
            out.text(message.group)
            out.blob(encoding.encode(message.message))
        case InterestUpdate():
            with_leaves = _has_leafnode_interest(message.added)
            out.u64(_UPDATE_WITH_LEAVES if with_leaves else _UPDATE)
            out.text(message.sender)
            out.u64(message.birth)
            out.u64(message.version)
            _write_interest(out, message.added, with_leaves=with_leaves)
            _write_interest(out, message.removed, with_leaves=False)
        case InterestHeartbeat():
            out.u64(_INTEREST_HEARTBEAT)
            out.text(message.sender)
            out.u64(message.birth)
            out.u64(message.version)
        case InterestRequest():
            out.u64(_REQUEST)
            out.text(message.sender)
        case InterestSnapshot():
            with_leaves = _has_leafnode_interest(message.interest)
            out.u64(_SNAPSHOT_WITH_LEAVES if with_leaves else _SNAPSHOT)
            out.text(message.sender)
            out.u64(message.birth)
            out.u64(message.version)
            _write_interest(out, message.interest, with_leaves=with_leaves)
        case ServerStatus() | LeaderQuery() | LeaderReply() | GroupMembersFinal() | GroupAbandoned():
            _write_status_or_leader_msg(out, message)
        case HandoverNotice():
            _write_handover_notice(out, message)
        case AccountNote() | ReplicaNote():
            _write_account_or_replica_note(out, message)
        case _:
            assert_never(message)
    return out.to_bytes()


def encode_as_buffers(message: PeerMessage, last_target: LastTarget) -> list[bytes]:
    """Encode ``message`` as a list of buffers, which avoids copying large log entries."""
    if not isinstance(message, GroupMessage) or not isinstance(message.message, AppendEntries):
        return [encode(message, last_target)]
    pieces = encoding.encode_message_as_buffers(message.message)
    out = Writer()
    out.u64(_GROUP)
    out.text(message.group)
    out.u64(sum([len(piece) for piece in pieces]))
    return [out.to_bytes(), *pieces]


def _write_status_or_leader_msg(
    out: Writer, message: ServerStatus | LeaderQuery | LeaderReply | GroupMembersFinal | GroupAbandoned
) -> None:
    """Encode a message about a server's status or about the streams that the server leads."""
    match message:
        case ServerStatus():
            out.u64(_STATUS)
            out.text(message.sender)
            out.text(message.cluster)
            out.texts(message.tags)
            out.i64(message.free_storage)
            out.i64(message.free_memory)
            out.write_bool(message.leaving)
            out.text(message.leader)
            out.texts(message.asleep)
        case LeaderQuery():
            out.u64(_LEADER_QUERY)
            out.text(message.sender)
            out.u64(message.number)
            out.text(message.account)
            out.text(message.about)
        case LeaderReply():
            out.u64(_LEADER_REPLY)
            out.text(message.sender)
            out.u64(message.number)
            out.u64(len(message.known))
            for stream, text in message.known:
                out.text(stream)
                out.blob(text)
        case GroupMembersFinal():
            out.u64(_MEMBERS_FINAL)
            out.text(message.sender)
            out.text(message.group)
            out.u64(message.revision)
            out.u64(message.term)
        case GroupAbandoned():
            out.u64(_ABANDONED)
            out.text(message.sender)
            out.text(message.group)
        case _:
            assert_never(message)


def _write_account_or_replica_note(out: Writer, note: AccountNote | ReplicaNote) -> None:
    out.u64(_ACCOUNT_NOTE if isinstance(note, AccountNote) else _REPLICA_NOTE)
    out.text(note.sender)
    if isinstance(note, ReplicaNote):
        out.text(note.group)
    out.u64(note.topic)
    out.blob(note.body)


def _write_handover_notice(out: Writer, notice: HandoverNotice) -> None:
    out.u64(_HANDOVER)
    out.text(notice.sender)
    out.u64(notice.stage.value)
    out.text(notice.group)
    out.text(notice.scope.account)
    out.write_blob_list(notice.scope.streams)
    out.write_blob_list(notice.scope.subjects)


def _read_handover_notice(reader: Reader) -> HandoverNotice:
    sender, number, group = ServerId(reader.text()), reader.u64(), reader.text()
    scope = HandoverScope(reader.text(), reader.read_blob_list(), reader.read_blob_list())
    stages = [each for each in HandoverStage if each.value == number]
    if not stages:
        raise CorruptData(f"unknown handover stage {number}")
    if not all(is_valid_pattern(each) for each in [*scope.streams, *scope.subjects]):
        raise CorruptData("a handover has an invalid subject")
    return HandoverNotice(sender, stages[0], group, scope)


def decode(data: bytes, last_target: LastTarget | None = None) -> PeerMessage:
    """Decode a message that ``encode`` produced. Raise ``CorruptData`` if ``data`` is not a valid message."""
    reader = Reader(data)
    message = _read_message(reader, last_target or LastTarget())
    reader.end()
    return message


def restore_sender(message: PeerMessage, sender: str) -> PeerMessage:
    """Complete a decoded message with the name of the server at the other end of its route, and return it."""
    if isinstance(message, RouteTo):
        message.sender = sender
    return message


def sender_and_recipient(message: PeerMessage) -> tuple[str, str]:
    """Return the sender and the recipient of ``message``, with an empty string for a name that is not included."""
    match message:
        case RouteTo():
            return "" if message.traced is None else message.traced.sender, message.peer
        case GroupMessage():
            return message.message.source, message.message.target
        case InterestUpdate() | InterestHeartbeat() | InterestRequest() | InterestSnapshot():
            return message.sender, ""
        case AccountNote() | ReplicaNote():
            return message.sender, ""
        case ServerStatus() | LeaderQuery() | LeaderReply() | GroupMembersFinal() | GroupAbandoned() | HandoverNotice():
            return message.sender, ""
        case _:
            assert_never(message)


def describe_misaddressed_message(messages: list[PeerMessage], sender: str, receiver: str) -> str:
    """Describe the first message that is not from ``sender`` or is not addressed to ``receiver``.

    Return an empty string if all messages are addressed correctly.
    """
    for message in messages:
        if isinstance(message, RouteTo) and message.peer == receiver and message.traced is None:
            continue
        source, target = sender_and_recipient(message)
        if source not in ("", sender) or target not in ("", receiver):
            return f"from {source} to {target}"
    return ""


def _read_message(reader: Reader, last_target: LastTarget) -> PeerMessage:
    if last_target.encoded and reader.skip(last_target.encoded):
        return _read_routed_message_body(reader, last_target)
    tag = reader.u64()
    if tag == _ROUTE:
        last_target.set_target(reader.text(), reader.text())
        return _read_routed_message_body(reader, last_target)
    if tag == _GROUP:
        return GroupMessage(reader.text(), _require_consecutive_entries(encoding.decode(reader.blob())))
    if tag == _ROUTE_FROM_LEAF:
        return _read_routed_from_leaf(reader, last_target)
    if tag in (_ROUTE_TRACED, _ROUTE_WITH_CLIENT):
        return (_read_traced_hop if tag == _ROUTE_TRACED else _read_routed_with_client_info)(reader, last_target)
    return _read_interest_message(tag, reader)


def _read_interest_message(tag: int, reader: Reader) -> PeerMessage:
    if tag in (_UPDATE, _UPDATE_WITH_LEAVES):
        sender, birth, version = ServerId(reader.text()), reader.u64(), reader.u64()
        added = _read_interest(reader, with_leaves=tag == _UPDATE_WITH_LEAVES)
        return InterestUpdate(sender, birth, version, added, _read_interest(reader, with_leaves=False))
    if tag == _INTEREST_HEARTBEAT:
        return InterestHeartbeat(ServerId(reader.text()), reader.u64(), reader.u64())
    if tag == _REQUEST:
        return InterestRequest(ServerId(reader.text()))
    if tag in (_SNAPSHOT, _SNAPSHOT_WITH_LEAVES):
        sender, birth, version = ServerId(reader.text()), reader.u64(), reader.u64()
        interest = _read_interest(reader, with_leaves=tag == _SNAPSHOT_WITH_LEAVES)
        return InterestSnapshot(sender, birth, version, interest)
    return _read_handover_notice(reader) if tag == _HANDOVER else _read_status_or_leader_msg(tag, reader)


def _read_status_or_leader_msg(tag: int, reader: Reader) -> PeerMessage:
    if tag == _ACCOUNT_NOTE:
        return AccountNote(ServerId(reader.text()), reader.u64(), reader.blob())
    if tag == _REPLICA_NOTE:
        return ReplicaNote(ServerId(reader.text()), reader.text(), reader.u64(), reader.blob())
    if tag not in (_STATUS, _LEADER_QUERY, _LEADER_REPLY, _MEMBERS_FINAL, _ABANDONED):
        raise CorruptData(f"unknown cluster message tag {tag}")
    sender = ServerId(reader.text())
    if tag == _STATUS:
        cluster, tags, storage_room, memory_room = reader.text(), reader.texts(), reader.i64(), reader.i64()
        return ServerStatus(
            sender,
            cluster,
            tags,
            free_storage=storage_room,
            free_memory=memory_room,
            leaving=reader.read_bool(),
            leader=ServerId(reader.text()),
            asleep=reader.texts(),
        )
    if tag == _LEADER_QUERY:
        return LeaderQuery(sender, reader.u64(), reader.text(), reader.text())
    if tag == _LEADER_REPLY:
        return LeaderReply(sender, reader.u64(), [(reader.text(), reader.blob()) for _ in range(reader.count())])
    if tag == _ABANDONED:
        return GroupAbandoned(sender, reader.text())
    return GroupMembersFinal(sender, reader.text(), reader.u64(), reader.u64())


def _encode_routed_message(message: RouteTo, last_target: LastTarget) -> bytes:
    """Encode a client message that is routed to another server.

    To save space, the message's subject is omitted if it equals the subject that the message is delivered to, which is
    usual.
    """
    if message.peer != last_target.peer or message.account != last_target.account or not last_target.encoded:
        last_target.set_target(message.peer, message.account)
    published = message.message
    target, reply, body = published.target, published.reply, published.body
    subject = b"" if published.subject == target else published.subject
    queues = b"\x00"
    if message.queues:
        out = Writer()
        out.write_blob_list(message.queues)
        queues = out.to_bytes()
    return b"%b%b%b%b%b%b%b%b%b%b%b" % (
        last_target.encoded,
        encode_varint(len(target)),
        target,
        encode_varint(len(subject)),
        subject,
        encode_varint(len(reply)),
        reply,
        encode_varint(published.header_size),
        queues,
        encode_varint(len(body)),
        body,
    )


def _read_routed_message_body(reader: Reader, last_target: LastTarget) -> RouteTo:
    """Decode the part of a routed client message that follows the server and account prefix."""
    target, subject, reply, header_size = reader.blob(), reader.blob(), reader.blob(), reader.u64()
    queues, body = reader.read_blob_list(), reader.blob()
    if not target or subject == target:
        raise CorruptData("a routed message has an empty target or a redundant subject")
    if header_size > len(body):
        raise CorruptData(f"headers of {header_size} bytes do not fit into a message of {len(body)}")
    published = Message(subject or target, reply, header_size, body)
    published.target = target
    return RouteTo(last_target.peer, last_target.account, published, queues)


def _encode_with_origin(message: RouteTo, last_target: LastTarget) -> bytes:
    """Encode a routed message that is traced or names its origin. A prefix precedes the usual encoding."""
    out = Writer()
    if message.client:
        out.u64(_ROUTE_WITH_CLIENT)
        out.text(message.client)
        out.text(message.leaf_cluster)
    elif message.traced is None:
        out.u64(_ROUTE_FROM_LEAF)
        out.text(message.leaf_cluster)
    else:
        out.u64(_ROUTE_TRACED)
        out.text(message.traced.sender)
        out.write_blob_list([encode(part) for part in message.traced.parts])
    return out.to_bytes() + _encode_routed_message(message, last_target)


def _read_routed_with_prefix(reader: Reader, last_target: LastTarget) -> RouteTo:
    if not (last_target.encoded and reader.skip(last_target.encoded)):
        if reader.u64() != _ROUTE:
            raise CorruptData("a routed message is missing")
        last_target.set_target(reader.text(), reader.text())
    return _read_routed_message_body(reader, last_target)


def _read_routed_from_leaf(reader: Reader, last_target: LastTarget) -> RouteTo:
    cluster = reader.text()
    if not cluster:
        raise CorruptData("a routed message names an empty leaf cluster")
    routed = _read_routed_with_prefix(reader, last_target)
    routed.leaf_cluster = cluster
    return routed


def _read_routed_with_client_info(reader: Reader, last_target: LastTarget) -> RouteTo:
    client, cluster = reader.text(), reader.text()
    if not client:
        raise CorruptData("a routed request names an empty client")
    routed = _read_routed_with_prefix(reader, last_target)
    routed.client, routed.leaf_cluster = client, cluster
    return routed


def _read_traced_hop(reader: Reader, last_target: LastTarget) -> RouteTo:
    hop = TracedHop(reader.text(), [])
    for data in reader.read_blob_list():
        part = Reader(data)
        is_from_leaf = part.skip(encode_varint(_ROUTE_FROM_LEAF))
        hop.parts.append(
            _read_routed_from_leaf(part, LastTarget()) if is_from_leaf else _read_routed_with_prefix(part, LastTarget())
        )
        part.end()
    routed = _read_routed_with_prefix(reader, last_target)
    routed.traced = hop
    return routed


def _has_leafnode_interest(interest: list[PeerInterest]) -> bool:
    return any(each.leaves for each in interest)


def _write_interest(out: Writer, interest: list[PeerInterest], *, with_leaves: bool) -> None:
    out.u64(len(interest))
    for each in interest:
        out.text(each.account)
        out.blob(each.subject)
        out.blob(each.queue)
        out.u64(each.weight)
        if with_leaves:
            out.u64(len(each.leaves))
            for cluster, weight in each.leaves:
                out.text(cluster)
                out.u64(weight)


def _read_interest(reader: Reader, *, with_leaves: bool) -> list[PeerInterest]:
    interest: list[PeerInterest] = []
    for _ in range(reader.count()):
        each = PeerInterest(reader.text(), reader.blob(), reader.blob(), reader.u64())
        if with_leaves:
            each.leaves = tuple([(reader.text(), reader.u64()) for _ in range(reader.count())])
            if len({cluster for cluster, weight in each.leaves if weight}) != len(each.leaves):
                raise CorruptData("a subscription lists a leaf cluster twice or with a weight of zero")
        if not is_valid_pattern(each.subject):
            raise CorruptData("a subscription has an invalid subject")
        if each.weight == 0 and not each.leaves:
            raise CorruptData("a subscription has a weight of zero")
        interest.append(each)
    if with_leaves and not _has_leafnode_interest(interest):
        raise CorruptData("a list of subscriptions with leaf clusters has none")
    return interest


def _require_consecutive_entries(message: RaftMessage) -> RaftMessage:
    """Return ``message`` unchanged. Raise ``CorruptData`` if its log entries are not consecutive."""
    if isinstance(message, AppendEntries):
        index, term = message.prev_index, message.prev_term
        for entry in message.entries:
            index += 1
            if entry.index != index or not term <= entry.term <= message.term:
                raise CorruptData("the Raft entries in a message are out of sequence")
            term = entry.term
    return message
