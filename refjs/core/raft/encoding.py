"""Binary encoding of Raft messages, entries and snapshots, for route connections and the log file."""

from typing import Final, assert_never

from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    Members,
    Message,
    RequestVote,
    Snapshot,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.core.storage.codec import CorruptData, Reader, Writer, encode_varint
from refjs.core.types.units import ServerId

_APPEND: Final = 1
_ACCEPTED: Final = 2
_REJECTED: Final = 3
_REQUEST_VOTE: Final = 4
_VOTE_REPLY: Final = 5
_SNAPSHOT: Final = 6
_TIMEOUT_NOW: Final = 7
_SNAPSHOT_HELD: Final = 8
_KINDS: Final = tuple(EntryKind)
_KEPT_SIZE: Final = 4096
"""An entry's encoding is cached only up to this size in bytes, to avoid holding large entries in memory twice."""


def encode(message: Message) -> bytes:
    """Return the canonical encoding of ``message``."""
    if isinstance(message, AppendEntries):
        return b"".join(encode_message_as_buffers(message))
    out = Writer()
    match message:
        case AppendAccepted():
            _write_message_header(out, _ACCEPTED, message)
            out.u64(message.match)
            out.write_bool(message.fenced)
        case AppendRejected():
            _write_message_header(out, _REJECTED, message)
            out.u64(message.prev_index)
            out.u64(message.hint_index)
            out.u64(message.hint_term)
        case RequestVote():
            _write_message_header(out, _REQUEST_VOTE, message)
            out.u64(message.last_index)
            out.u64(message.last_term)
            out.write_bool(message.pre)
            out.write_bool(message.transfer)
        case VoteReply():
            _write_message_header(out, _VOTE_REPLY, message)
            out.write_bool(message.granted)
            out.write_bool(message.pre)
            out.write_bool(message.empty)
        case InstallSnapshot():
            _write_message_header(out, _SNAPSHOT, message)
            out.blob(encode_snapshot(message.snapshot))
            out.u64(message.part)
            out.u64(message.parts)
        case SnapshotHeld():
            _write_message_header(out, _SNAPSHOT_HELD, message)
            out.u64(message.index)
            out.u64(message.held)
        case TimeoutNow():
            _write_message_header(out, _TIMEOUT_NOW, message)
        case _:
            assert_never(message)
    return out.to_bytes()


def encode_message_as_buffers(message: AppendEntries) -> list[bytes]:
    """Encode ``message`` as a list of buffers, so that large entries are not copied for each follower."""
    out = Writer()
    _write_message_header(out, _APPEND, message)
    out.u64(message.prev_index)
    out.u64(message.prev_term)
    out.u64(message.commit)
    out.u64(len(message.entries))
    pieces = [out.to_bytes()]
    for entry in message.entries:
        if len(entry.data) < _KEPT_SIZE:
            encoded = encode_entry(entry)
            pieces += [encode_varint(len(encoded)), encoded]
        else:
            head = _encode_entry_header(entry)
            pieces += [encode_varint(len(head) + len(entry.data)), head, entry.data]
    return pieces


def _write_message_header(out: Writer, tag: int, message: Message) -> None:
    out.u64(tag)
    out.text(message.source)
    out.text(message.target)
    out.u64(message.term)


def decode(data: bytes) -> Message:
    """Decode a Raft message. Raise ``CorruptData`` if ``data`` is not a valid message."""
    reader = Reader(data)
    tag, source, target, term = reader.u64(), ServerId(reader.text()), ServerId(reader.text()), reader.u64()
    message: Message
    if tag == _APPEND:
        prev_index, prev_term, commit = reader.u64(), reader.u64(), reader.u64()
        entries = [decode_entry(reader.blob()) for _ in range(reader.count())]
        message = AppendEntries(source, target, term, prev_index, prev_term, commit, entries)
    elif tag == _ACCEPTED:
        message = AppendAccepted(source, target, term, reader.u64(), fenced=reader.read_bool())
    elif tag == _REJECTED:
        message = AppendRejected(source, target, term, reader.u64(), reader.u64(), reader.u64())
    elif tag == _REQUEST_VOTE:
        message = RequestVote(source, target, term, reader.u64(), reader.u64(), reader.read_bool(), reader.read_bool())
    elif tag == _VOTE_REPLY:
        message = VoteReply(source, target, term, reader.read_bool(), reader.read_bool(), reader.read_bool())
    elif tag == _SNAPSHOT:
        message = InstallSnapshot(source, target, term, decode_snapshot(reader.blob()), reader.u64(), reader.u64())
    elif tag == _SNAPSHOT_HELD:
        message = SnapshotHeld(source, target, term, reader.u64(), reader.u64())
    elif tag == _TIMEOUT_NOW:
        message = TimeoutNow(source, target, term)
    else:
        raise CorruptData(f"unknown Raft message tag {tag}")
    reader.end()
    return message


def encode_entry(entry: Entry) -> bytes:
    """Encode a log entry, and cache the result on the entry if the entry is small."""
    if entry.encoded:
        return entry.encoded
    encoded = _encode_entry_header(entry) + entry.data
    if len(encoded) <= _KEPT_SIZE:
        entry.encoded = encoded
    return encoded


def entry_data_offset(entry: Entry) -> int:
    """Return the position at which the data of ``entry`` starts in the entry's encoding."""
    return len(entry.encoded) - len(entry.data) if entry.encoded else len(_encode_entry_header(entry))


def _encode_entry_header(entry: Entry) -> bytes:
    """Return the encoded header that precedes the data of ``entry``."""
    return b"%b%b%b%b" % (
        encode_varint(entry.index),
        encode_varint(entry.term),
        encode_varint(entry.kind),
        encode_varint(len(entry.data)),
    )


def decode_entry(data: bytes) -> Entry:
    """Decode a log entry. Raise ``CorruptData`` if ``data`` is not a valid entry."""
    reader = Reader(data)
    index, term, kind = reader.u64(), reader.u64(), reader.u64()
    if kind > EntryKind.PEERS:
        raise CorruptData(f"unknown log entry kind {kind}")
    entry = Entry(index, term, _KINDS[kind], reader.blob())
    reader.end()
    if len(data) <= _KEPT_SIZE:
        entry.encoded = data
    return entry


def encode_members(members: Members) -> bytes:
    """Encode a group's membership as the data of a ``PEERS`` entry."""
    out = Writer()
    _write_members(out, members)
    return out.to_bytes()


def _write_members(out: Writer, members: Members) -> None:
    out.texts(list(members.voters))
    out.texts(list(members.learners))


def decode_members(data: bytes) -> Members:
    """Decode a group's membership. Raise ``CorruptData`` if ``data`` is not a valid membership."""
    reader = Reader(data)
    members = _read_members(reader)
    reader.end()
    return members


def _read_members(reader: Reader) -> Members:
    voters = tuple(ServerId(name) for name in reader.texts())
    return Members(voters, tuple(ServerId(name) for name in reader.texts()))


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """Encode a snapshot."""
    out = Writer()
    out.u64(snapshot.index)
    out.u64(snapshot.term)
    _write_members(out, snapshot.members)
    out.u64(len(snapshot.data))
    return out.to_bytes() + snapshot.data  # The writer would copy the large data twice.


def decode_truncated_snapshot(data: bytes) -> Snapshot:
    """Decode a snapshot whose data may be truncated. Raise ``CorruptData`` if the header is incomplete."""
    reader = Reader(data)
    index, term = reader.u64(), reader.u64()
    members = _read_members(reader)
    reader.u64()
    return Snapshot(index, term, members, reader.read_remaining())


def decode_snapshot(data: bytes) -> Snapshot:
    """Decode a snapshot. Raise ``CorruptData`` if ``data`` is not a valid snapshot."""
    reader = Reader(data)
    index, term = reader.u64(), reader.u64()
    members = _read_members(reader)
    snapshot = Snapshot(index, term, members, reader.blob())
    reader.end()
    return snapshot
