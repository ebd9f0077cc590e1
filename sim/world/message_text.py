"""Human-readable labels for network messages, used in diagrams of a run and in violations."""

import re
from dataclasses import dataclass
from typing import Final, assert_never, final

from refjs.core.cluster.groups.replica_work import IN_PARTS, Topic
from refjs.core.cluster.routes.events import PeersReceived, SyncsDone
from refjs.core.cluster.routes.messages import (
    AccountNote,
    GroupAbandoned,
    GroupMembersFinal,
    GroupMessage,
    HandoverNotice,
    InterestHeartbeat,
    InterestRequest,
    InterestSnapshot,
    InterestUpdate,
    LeaderQuery,
    LeaderReply,
    PeerMessage,
    ReplicaNote,
    ServerStatus,
)
from refjs.core.engine.events import DeadlineReached, DiskSynced, Received
from refjs.core.engine.router import RouteTo
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    Message,
    RequestVote,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.core.types.message import Message as Published

_SHOWN: Final = 240
_ENTRIES_SHOWN: Final = 6
_MESSAGE_ID: Final = re.compile(rb"Nats-Msg-Id: *([^\r\n]+)")
_WORD: Final = re.compile(rb"[\w.-]{1,40}")
_OPERATIONS: Final = {b"PING", b"PONG", b"CONNECT", b"INFO", b"SUB", b"UNSUB", b"+OK", b"-ERR"}


@final
@dataclass(frozen=True, slots=True)
class Frame:
    """A message's label in a diagram: a one-word category (``kind``) and a summary of the content (``text``)."""

    kind: str
    text: str


def describe_event(event: object) -> str:
    """Describe an event that a server handles, for the report of an exception."""
    match event:
        case Received():
            sent = [_describe_operation(each) for each in event.operations[:_ENTRIES_SHOWN]]
            return f"{', '.join(sent)} from a client"
        case PeersReceived():
            frames = [label_peer_message(each) for each in event.messages[:_ENTRIES_SHOWN]]
            return "; ".join(f"a peer's message ({frame.kind}, {frame.text})" for frame in frames)
        case DeadlineReached():
            return "a timer"
        case DiskSynced() | SyncsDone():
            return "a completed fsync"
        case _:
            return f"the event {type(event).__name__}"


def _describe_operation(operation: object) -> str:
    if isinstance(operation, Published):
        return _format_printable_bytes(b"PUB %b %b" % (operation.subject, operation.body)).strip()
    return type(operation).__name__.upper()


def label_peer_message(message: PeerMessage) -> Frame:
    """Return the label for a message between two servers of a cluster."""
    match message:
        case GroupMessage():
            frame = label_raft_message(message.message)
            return Frame(frame.kind, f"{message.group}: {frame.text}")
        case ReplicaNote(topic=Topic.PART):
            return Frame("snapshot", f"{message.group}: part of a snapshot, {len(message.body)} bytes")
        case RouteTo():
            sent = message.message
            return Frame("routed", _format_printable_bytes(b"%b reply %b: %b" % (sent.subject, sent.reply, sent.body)))
        case (
            InterestUpdate()
            | InterestHeartbeat()
            | InterestRequest()
            | InterestSnapshot()
            | ServerStatus()
            | LeaderQuery()
            | LeaderReply()
            | GroupMembersFinal()
            | GroupAbandoned()
            | HandoverNotice()
            | AccountNote()
            | ReplicaNote()
        ):
            return Frame("gossip", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", type(message).__name__).lower())
        case _:
            assert_never(message)


def label_raft_message(message: Message) -> Frame:
    """Return the label for a message between two replicas of a Raft group."""
    term = f"term {message.term}"
    match message:
        case AppendEntries() if message.entries:
            first, last = message.entries[0].index, message.entries[-1].index
            held = ", ".join(_describe_entry(entry) for entry in message.entries[:_ENTRIES_SHOWN])
            return Frame("entries", f"{term}, entries {first} to {last} ({held}), committed {message.commit}")
        case AppendEntries():
            return Frame("heartbeat", f"{term}, no entries after {message.prev_index}, committed {message.commit}")
        case AppendAccepted():
            return Frame("stored", f"{term}, stored up to {message.match}")
        case AppendRejected():
            return Frame(
                "rejected", f"{term}, entry {message.prev_index} does not match; retry from {message.hint_index}"
            )
        case RequestVote():
            request = "pre-vote request" if message.pre else "vote request"
            return Frame("vote", f"{term}, {request}, last entry {message.last_index} in term {message.last_term}")
        case VoteReply():
            kind = " (pre-vote)" if message.pre else ""
            return Frame("vote", f"{term}, {'yes' if message.granted else 'no'}{kind}")
        case InstallSnapshot():
            size = len(message.snapshot.data)
            part = f" (part {message.part + 1} of {message.parts})" if message.parts > 1 else ""
            what = "announced" if message.snapshot.data == IN_PARTS else f"{size:,} bytes"
            return Frame("snapshot", f"{term}, snapshot at index {message.snapshot.index}{part}, {what}")
        case SnapshotHeld():
            return Frame("stored", f"{term}, received {message.held} parts of the snapshot at index {message.index}")
        case TimeoutNow():
            return Frame("vote", f"{term}, leadership transfer")
        case _:
            assert_never(message)


def label_client_data(data: bytes) -> Frame:
    """Return the label for NATS protocol data sent between a client and a server, in either direction."""
    verb, _, rest = data.partition(b" ")
    subject = rest.partition(b" ")[0]
    if verb in {b"PUB", b"HPUB"}:
        kind = "ack" if subject.startswith(b"$JS.ACK.") else "request" if subject.startswith(b"$JS.") else "publish"
    elif verb in {b"MSG", b"HMSG"}:
        kind = "delivery" if b"$JS.ACK." in data.partition(b"\r\n")[0] else "answer"
    else:
        kind = "session" if verb.strip().partition(b"\r\n")[0] in _OPERATIONS else "other"
    return Frame(kind, _format_printable_bytes(data))


def _describe_entry(entry: Entry) -> str:
    """Return a short label for a Raft entry, which is the stored message's ID if the entry has one."""
    if entry.kind is not EntryKind.NORMAL:
        return entry.kind.name.lower()
    found = _MESSAGE_ID.search(entry.data)
    if found:
        return found[1].decode(errors="replace")
    return entry.data.decode() if _WORD.fullmatch(entry.data) else f"{len(entry.data)} bytes"


def _format_printable_bytes(data: bytes) -> str:
    """Return the bytes as a single line of printable text, truncated if too long."""
    text = data[: _SHOWN + 1].decode(errors="replace").replace("\r\n", " \u23ce ")
    clean = "".join(letter if letter.isprintable() else "\u00b7" for letter in text)
    return clean if len(data) <= _SHOWN else clean[:_SHOWN] + "\u2026"
