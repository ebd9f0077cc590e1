"""The entries of the metadata log: which streams exist, and on which servers (docs/decisions/0003)."""

from __future__ import annotations

from typing import Final, TypeAlias, assert_never, final

from refjs.storage.codec import CorruptData, Reader, Writer
from refjs.types.units import Nanos, Subject


@final
class Move:
    """A stream on its way to other servers: since ``began`` it leaves ``origin``, where it had ``config``."""

    __slots__ = ("began", "config", "origin")

    def __init__(self, origin: list[str], config: bytes, began: Nanos) -> None:
        self.origin = origin
        self.config = config
        self.began = began


@final
class Upload:
    """The backup of which a stream is to become: who waits for the invitation, where it comes to, whose it is.

    ``client`` is JSON, as advisories show it.
    """

    __slots__ = ("client", "reply", "subject")

    def __init__(self, reply: Subject, subject: str, client: str) -> None:
        self.reply = reply
        self.subject = subject
        self.client = client


@final
class AssignStream:
    """The stream of ``config`` (canonical) exists in ``account``, kept by ``peers`` as the group ``group``.

    ``reply`` is where the client that asked for it waits: the stream's first leader answers.  ``revision`` counts the
    configurations it has had; of two that create the same stream, the first one counts.  ``initial_members`` are the
    members with which the group began, as long as its log need not tell others; ``move`` is there until the group has
    exactly the members that ``peers`` names.  A stream with an ``upload`` is born when that has come (STR-RST-004).
    """

    __slots__ = (
        "account",
        "config",
        "group",
        "initial_members",
        "move",
        "name",
        "peers",
        "reply",
        "revision",
        "term",
        "timestamp",
        "upload",
    )

    def __init__(  # noqa: PLR0913, PLR0917 - the record's fields
        self,
        account: str,
        name: str,
        config: bytes,
        group: str,
        peers: list[str],
        reply: Subject,
        timestamp: Nanos,
        revision: int = 1,
        initial_members: list[str] | None = None,
        move: Move | None = None,
        upload: Upload | None = None,
    ) -> None:
        self.account = account
        self.name = name
        self.config = config
        self.group = group
        self.peers = peers
        self.reply = reply
        self.timestamp = timestamp
        self.revision = revision
        self.initial_members = peers if initial_members is None else initial_members
        self.move = move
        self.upload = upload
        self.term = 0
        """That in which the group was last said to have its members: who comes later believes no earlier leader."""

    @property
    def label(self) -> str:
        """What log lines call the stream."""
        return f"'{self.account} > {self.name}'"

    def succeeded_by(self, config: bytes, revision: int) -> AssignStream:
        """Return the assignment of the same stream in another revision, for which no request waits."""
        return self._with(config, revision, self.peers, self.initial_members, self.move)

    def moved_to(self, peers: list[str], config: bytes, began: Nanos) -> AssignStream:
        """Return the assignment to other ``peers``, in the next revision; who had it before keeps it for now."""
        before = Move(self.peers, self.config, began) if self.move is None else self.move
        origin = before.origin + [peer for peer in self.peers if peer not in before.origin]
        move = Move(origin, before.config, before.began)
        return self._with(config, self.revision + 1, peers, self.initial_members, move)

    def finalized(self, term: int) -> AssignStream:
        """Return the assignment when the group has its members: its log tells them, and who was left may forget."""
        final = self._with(self.config, self.revision, self.peers, [], None)
        final.term = max(term, self.term)
        return final

    def _with(
        self, config: bytes, revision: int, peers: list[str], initial_members: list[str], move: Move | None
    ) -> AssignStream:
        reply, timestamp = b"", self.timestamp
        changed = AssignStream(
            self.account,
            self.name,
            config,
            self.group,
            peers,
            reply,
            timestamp,
            revision,
            initial_members,
            move,
            self.upload,
        )
        changed.term = self.term
        return changed

    def holders(self) -> list[str]:
        """Return all servers that have a replica, or are to have one."""
        origin = [] if self.move is None else self.move.origin
        return self.peers + [peer for peer in origin if peer not in self.peers]


@final
class ReassignStream:
    """The stream that is kept by ``group`` has ``config`` now; without ``update`` it is the one it has already.

    ``reply`` is where the client that asked for it waits: the stream's leader answers.  ``peers`` are the servers that
    keep it from now on, none where they stay, and ``timestamp`` is when that was decided.
    """

    __slots__ = ("account", "basis", "config", "group", "kind", "name", "peers", "reply", "timestamp", "update")

    def __init__(  # noqa: PLR0913 - the record's fields
        self,
        account: str,
        name: str,
        config: bytes,
        group: str,
        reply: Subject,
        *,
        update: bool,
        peers: list[str] | None = None,
        timestamp: Nanos = 0,
        kind: str = "stream_update_response",
    ) -> None:
        self.account = account
        self.name = name
        self.config = config
        self.group = group
        self.reply = reply
        self.update = update
        self.kind = kind
        """That of the answer to an update."""
        self.peers = [] if peers is None else peers
        self.timestamp = timestamp
        self.basis = 0
        """The revision that this was decided on, and applies to alone; 0 for any."""

    def applied_to(self, known: AssignStream) -> AssignStream:
        """Return the assignment that this makes of the known one."""
        if self.peers and self.peers != known.peers:
            return known.moved_to(self.peers, self.config, self.timestamp)
        return known.succeeded_by(self.config, known.revision + 1 if self.update else known.revision)


@final
class FinalizeStream:
    """The group of the stream has the members that ``revision`` of its assignment names, as was said in ``term``."""

    __slots__ = ("account", "group", "name", "revision", "term")

    def __init__(self, account: str, name: str, group: str, revision: int, term: int = 0) -> None:
        self.account = account
        self.name = name
        self.group = group
        self.revision = revision
        self.term = term

    def finalizes(self, known: AssignStream) -> bool:
        """Tell whether this speaks of the present assignment, and brings news."""
        return known.move is not None and (known.group, known.revision) == (self.group, self.revision)


@final
class RemoveStream:
    """The stream ``name`` of ``account`` exists no more; one that another ``group`` keeps stays, where one is named."""

    __slots__ = ("account", "group", "name")

    def __init__(self, account: str, name: str, group: str = "") -> None:
        self.account = account
        self.name = name
        self.group = group

    def means(self, known: AssignStream) -> bool:
        """Tell whether this is about the stream that is ``known`` by the name."""
        return self.group in ("", known.group)


MetaEntry: TypeAlias = AssignStream | ReassignStream | FinalizeStream | RemoveStream

_ASSIGN: Final = 1
_REMOVE: Final = 2
_REASSIGN: Final = 3
_FINALIZE_STREAM: Final = 4
_ASSIGN_UPLOADED: Final = 5
_REMOVE_GROUP: Final = 6
_IN_TERM: Final = 8


@final
class MetadataCodec:
    """Meta entries as bytes."""

    def encode(self, entry: MetaEntry) -> bytes:
        """Return the canonical encoding of ``entry``."""
        writer = Writer()
        match entry:
            case AssignStream():
                _write_kind(writer, entry)
                writer.text(entry.account)
                writer.text(entry.name)
                writer.blob(entry.config)
                writer.text(entry.group)
                writer.texts(entry.peers)
                writer.blob(entry.reply)
                writer.i64(entry.timestamp)
                writer.u64(entry.revision)
                _write_move(writer, entry)
            case ReassignStream():
                writer.u64(_REASSIGN)
                writer.text(entry.account)
                writer.text(entry.name)
                writer.blob(entry.config)
                writer.text(entry.group)
                writer.blob(entry.reply)
                writer.flag(entry.update)
                if entry.peers or entry.basis:  # what a lone server wrote has none
                    _write_decision(writer, entry)
            case FinalizeStream():
                writer.u64(_FINALIZE_STREAM)
                writer.text(entry.account)
                writer.text(entry.name)
                writer.text(entry.group)
                writer.u64(entry.revision)
                writer.u64(entry.term)
            case RemoveStream():
                writer.u64(_REMOVE_GROUP if entry.group else _REMOVE)
                writer.text(entry.account)
                writer.text(entry.name)
                if entry.group:
                    writer.text(entry.group)
            case _:
                assert_never(entry)
        return writer.done()

    def decode(self, data: bytes) -> MetaEntry:
        """Return the entry that ``data`` encodes; raise ``CorruptData`` where it encodes none."""
        reader = Reader(data)
        entry = _read_entry(reader)
        reader.end()
        return entry


def write_assignments(assignments: list[AssignStream]) -> bytes:
    """Return the state of the metadata as canonical bytes; who waited for a stream has been answered long since."""
    codec, writer = MetadataCodec(), Writer()
    for each in assignments:
        writer.blob(codec.encode(each.succeeded_by(each.config, each.revision)))
    return writer.done()


def read_assignments(data: bytes) -> list[AssignStream]:
    """Return what ``write_assignments`` wrote; raise ``CorruptData`` where it is something else."""
    codec, reader = MetadataCodec(), Reader(data)
    assignments: list[AssignStream] = []
    while not reader.at_end():
        entry = codec.decode(reader.blob())
        if not isinstance(entry, AssignStream):
            raise CorruptData("a snapshot of the metadata holds assignments")
        assignments.append(entry)
    return assignments


def _write_kind(writer: Writer, entry: AssignStream) -> None:
    """Write that a stream is assigned, in which term it had its members last, and from what it is to be restored."""
    if entry.term:
        writer.u64(_IN_TERM)
        writer.u64(entry.term)
    if entry.upload is None:
        writer.u64(_ASSIGN)
        return
    writer.u64(_ASSIGN_UPLOADED)
    writer.blob(entry.upload.reply)
    writer.text(entry.upload.subject)
    writer.text(entry.upload.client)


def _write_move(writer: Writer, entry: AssignStream) -> None:
    """Write who founded the group and whence it moves; nothing for a group that is as it began."""
    if entry.initial_members == entry.peers and entry.move is None:
        return
    writer.texts(entry.initial_members)
    if entry.move is not None:
        writer.texts(entry.move.origin)
        writer.blob(entry.move.config)
        writer.i64(entry.move.began)


def _write_decision(writer: Writer, entry: ReassignStream) -> None:
    writer.texts(entry.peers)
    writer.i64(entry.timestamp)
    writer.text(entry.kind)
    writer.u64(entry.basis)


def _read_entry(reader: Reader) -> MetaEntry:
    kind = reader.u64()
    if kind == _ASSIGN:
        return _read_assignment(reader)
    if kind == _IN_TERM:
        return _read_in_term(reader)
    if kind == _ASSIGN_UPLOADED:
        upload = Upload(reader.blob(), reader.text(), reader.text())
        assignment = _read_assignment(reader)
        assignment.upload = upload
        return assignment
    if kind == _REASSIGN:
        account, name, config, group = reader.text(), reader.text(), reader.blob(), reader.text()
        entry = ReassignStream(account, name, config, group, reader.blob(), update=reader.flag())
        if not reader.at_end():
            entry.peers, entry.timestamp, entry.kind = reader.texts(), reader.i64(), reader.text()
            entry.basis = 0 if reader.at_end() else reader.u64()
        return entry
    if kind == _FINALIZE_STREAM:
        account, name, group, revision = reader.text(), reader.text(), reader.text(), reader.u64()
        return FinalizeStream(account, name, group, revision, 0 if reader.at_end() else reader.u64())
    if kind == _REMOVE:
        return RemoveStream(reader.text(), reader.text())
    if kind == _REMOVE_GROUP:
        return RemoveStream(reader.text(), reader.text(), reader.text())
    raise CorruptData(f"unknown kind of meta entry: {kind}")


def _read_in_term(reader: Reader) -> AssignStream:
    term, entry = reader.u64(), _read_entry(reader)
    if not isinstance(entry, AssignStream):
        raise CorruptData("only an assignment has a term")
    entry.term = term
    return entry


def _read_assignment(reader: Reader) -> AssignStream:
    account, name, config, group = reader.text(), reader.text(), reader.blob(), reader.text()
    peers, reply, timestamp, revision = reader.texts(), reader.blob(), reader.i64(), reader.u64()
    initial_members = peers if reader.at_end() else reader.texts()
    move = None if reader.at_end() else Move(reader.texts(), reader.blob(), reader.i64())
    return AssignStream(account, name, config, group, peers, reply, timestamp, revision, initial_members, move)
