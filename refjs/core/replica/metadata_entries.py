"""The entries of the metadata log, which records the streams and the servers that host them (docs/decisions/0003)."""

from typing import Final, assert_never, final

from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.rule_set import REQUIRED_RULES, RuleSet
from refjs.core.types.units import Nanos, Subject


@final
class Move:
    """A stream move that is in progress.

    ``began`` is the time at which the move started. ``config`` and ``origin`` are the stream's configuration and
    servers from before the move.
    """

    __slots__ = ("began", "config", "origin")

    def __init__(self, origin: list[str], config: bytes, began: Nanos) -> None:
        self.origin = origin
        self.config = config
        self.began = began


@final
class Upload:
    """The pending upload of a backup from which a stream will be restored.

    ``reply`` is the subject on which the client waits for the response to its restore request. ``subject`` is the
    subject to which the client sends the backup. ``client`` is the JSON description of the client that appears in
    advisories.
    """

    __slots__ = ("client", "reply", "subject")

    def __init__(self, reply: Subject, subject: str, client: str) -> None:
        self.reply = reply
        self.subject = subject
        self.client = client


@final
class AssignStream:
    """Assign a stream in ``account`` to the servers ``peers``, which host it as the replication group ``group``.

    - ``config`` is the stream's configuration in canonical encoding.
    - ``reply`` is the reply subject of the create request. The stream's first leader responds to the create request.
    - ``revision`` increases whenever the stream's configuration or placement changes.
    - ``initial_members`` lists the Raft group's founding members, and is emptied after the first completed move.
    - ``move`` is set while the stream is moving to the servers in ``peers``.
    - ``upload`` is set for a restored stream, which is created only after its backup has arrived (STR-RST-004).

    If two entries create the same stream, the first entry wins.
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
        """The Raft term in which the stream's last membership change completed.

        A server that joins the stream's Raft group ignores leaders from before the last completed membership change.
        """

    @property
    def log_label(self) -> str:
        """The account and stream name, formatted for log messages."""
        return f"'{self.account} > {self.name}'"

    def succeeded_by(self, config: bytes, revision: int) -> AssignStream:
        """Return a copy of the assignment with the given configuration and revision, and no reply subject."""
        return self._copy_with_config_and_peers(config, revision, self.peers, self.initial_members, self.move)

    def with_move_started(self, peers: list[str], config: bytes, began: Nanos) -> AssignStream:
        """Return the next revision of the assignment, which moves the stream to the servers ``peers``.

        The stream's old servers keep their replicas until the move is complete.
        """
        before = Move(self.peers, self.config, began) if self.move is None else self.move
        origin = before.origin + [peer for peer in self.peers if peer not in before.origin]
        move = Move(origin, before.config, before.began)
        return self._copy_with_config_and_peers(config, self.revision + 1, peers, self.initial_members, move)

    def with_move_completed(self, term: int) -> AssignStream:
        """Return the stream's assignment as it is once the move to the new servers is complete.

        After a move, the stream's own Raft log defines its members, and the old servers may delete their replicas.
        """
        final = self._copy_with_config_and_peers(self.config, self.revision, self.peers, [], None)
        final.term = max(term, self.term)
        return final

    def _copy_with_config_and_peers(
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

    def replica_servers(self) -> list[str]:
        """Return all servers that have a replica of the stream or are assigned one."""
        origin = [] if self.move is None else self.move.origin
        return self.peers + [peer for peer in origin if peer not in self.peers]

    def is_moving_to(self, server: str) -> bool:
        """Return whether a move is in progress, and the server had no replica before it."""
        return self.move is not None and server not in self.move.origin

    def should_server_keep_replica(self, server: str, newest: int) -> bool:
        """Return whether a server keeps its replica. ``newest`` is the latest revision that the replica has seen.

        A restarted server replays old assignments, which must not remove a replica that a later one has placed.
        """
        return server in self.replica_servers() or newest > self.revision

    def is_founding_member(self, server: str, placed_in: int, *, has_left: bool) -> bool:
        """Return whether a server is a founding member of the stream's Raft group, rather than joining later.

        ``placed_in`` is the revision that placed the server's replica. After a restart, a server may replay old
        metadata that lists it as a founding member of a group that it has since left. It must rejoin as a new member,
        because the other members may have voted and stored entries in the meantime.
        """
        joins = placed_in > self.revision or has_left or self.is_moving_to(server)
        return server in self.initial_members and not joins


@final
class ReassignStream:
    """Change the configuration or the servers of the stream that the Raft group ``group`` hosts.

    If ``update`` is false, ``config`` is the configuration that the stream already has. ``reply`` is the reply subject
    of the client's request, and the stream's leader sends the response. ``peers`` lists the servers that host the
    stream from now on, and is empty if the servers do not change. ``timestamp`` is the time at which the new servers
    were chosen.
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
        """The type of the API response that the client receives for an update."""
        self.peers = [] if peers is None else peers
        self.timestamp = timestamp
        self.basis = 0
        """The revision of the stream's assignment on which this change is based, or 0 for an unconditional change.

        A conditional change is ignored if the stream's assignment has a different revision by the time it is applied.
        """

    def is_for_same_stream(self, known: AssignStream) -> bool:
        """Return whether this entry is about ``known``, and not about a deleted stream with the same name."""
        return self.group == known.group

    def is_stale(self, known: AssignStream) -> bool:
        """Return whether this entry would undo a newer change to the assignment ``known``."""
        return self.basis not in (0, known.revision)

    def resulting_assignment(self, known: AssignStream) -> AssignStream:
        """Return the stream assignment that results from applying this entry to the assignment ``known``."""
        if self.peers and self.peers != known.peers:
            return known.with_move_started(self.peers, self.config, self.timestamp)
        return known.succeeded_by(self.config, known.revision + 1 if self.update else known.revision)


@final
class FinalizeStream:
    """Record that a stream's Raft group now has exactly the members that assignment ``revision`` lists.

    ``term`` is the Raft term of the stream leader that reported the completed membership change.
    """

    __slots__ = ("account", "group", "name", "revision", "term")

    def __init__(self, account: str, name: str, group: str, revision: int, term: int = 0) -> None:
        self.account = account
        self.name = name
        self.group = group
        self.revision = revision
        self.term = term

    def completes_move_of(self, known: AssignStream) -> bool:
        """Return whether this entry refers to the current assignment and completes a move that is in progress."""
        return known.move is not None and (known.group, known.revision) == (self.group, self.revision)


@final
class RemoveStream:
    """Delete the stream ``name`` in ``account``.

    If ``group`` is set, the stream is deleted only if it belongs to that Raft group.
    """

    __slots__ = ("account", "group", "name")

    def __init__(self, account: str, name: str, group: str = "") -> None:
        self.account = account
        self.name = name
        self.group = group

    def is_for_same_stream(self, known: AssignStream) -> bool:
        """Return whether this entry applies to ``known``, the current assignment with the same stream name."""
        return self.group in ("", known.group)


@final
class RaiseRules:
    """Record that every server of the cluster can follow the rule set ``rules`` (``cluster.groups.rules_in_force``).

    The entry concerns no stream, so its account, name and group are empty.
    """

    __slots__ = ("account", "group", "name", "rules")

    def __init__(self, rules: RuleSet) -> None:
        self.rules = rules
        self.account = self.name = self.group = ""


type StreamMetaEntry = AssignStream | ReassignStream | FinalizeStream | RemoveStream
MetaEntry = AssignStream | ReassignStream | FinalizeStream | RemoveStream | RaiseRules

_ASSIGN: Final = 1
_REMOVE: Final = 2
_REASSIGN: Final = 3
_FINALIZE_STREAM: Final = 4
_ASSIGN_UPLOADED: Final = 5
_REMOVE_GROUP: Final = 6
_IN_TERM: Final = 8
_RAISE_RULES: Final = 9
_LEGIBLE_MAX: Final = 100


@final
class MetadataCodec:
    """Encodes and decodes the entries of the metadata log."""

    def encode(self, entry: MetaEntry) -> bytes:
        """Return the canonical encoding of ``entry``."""
        writer = Writer()
        match entry:
            case AssignStream():
                _write_assignment(writer, entry)
            case ReassignStream():
                writer.u64(_REASSIGN)
                writer.text(entry.account)
                writer.text(entry.name)
                writer.blob(entry.config)
                writer.text(entry.group)
                writer.blob(entry.reply)
                writer.write_bool(entry.update)
                if entry.peers or entry.basis:  # Entries from a standalone server have neither field.
                    _write_reassignment_fields(writer, entry)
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
            case RaiseRules():
                writer.u64(_RAISE_RULES)
                writer.u64(entry.rules)
            case _:
                assert_never(entry)
        return writer.to_bytes()

    def decode(self, data: bytes) -> MetaEntry:
        """Decode the entry in ``data``. Raise ``CorruptData`` if the bytes are not a valid entry."""
        reader = Reader(data)
        entry = _read_entry(reader)
        reader.end()
        return entry


def sanitize_file_name(name: str) -> str:
    """Sanitize a client-chosen name so that it is safe to use in a file name (STR-CFG-001)."""
    return "".join(
        char if char.isascii() and (char.isalnum() or char in "$_-") else "_" for char in name[:_LEGIBLE_MAX]
    )


def write_assignments(assignments: list[AssignStream], rules: RuleSet = REQUIRED_RULES) -> bytes:
    """Encode all stream assignments canonically, after the recorded rule set ``rules``, for a snapshot of the metadata.

    Reply subjects are omitted from the snapshot, because the create requests have already been answered.
    """
    codec, writer = MetadataCodec(), Writer()
    if rules > REQUIRED_RULES:
        writer.blob(codec.encode(RaiseRules(rules)))
    for each in assignments:
        writer.blob(codec.encode(each.succeeded_by(each.config, each.revision)))
    return writer.to_bytes()


def read_assignments(data: bytes) -> list[AssignStream]:
    """Return the assignments in the output of ``write_assignments``. Raise ``CorruptData`` if it is invalid."""
    codec, reader = MetadataCodec(), Reader(data)
    assignments: list[AssignStream] = []
    while not reader.at_end():
        entry = codec.decode(reader.blob())
        if isinstance(entry, AssignStream):
            assignments.append(entry)
        elif not isinstance(entry, RaiseRules):
            raise CorruptData("a metadata snapshot contains an entry that is not a stream assignment")
    return assignments


def read_snapshot_rules(data: bytes) -> RuleSet:
    """Return the rule set in the output of ``write_assignments``."""
    return read_recorded_rules(Reader(data).blob()) if data else REQUIRED_RULES


def read_recorded_rules(entry: bytes) -> RuleSet:
    """Return the rule set that an encoded entry records, or the required one. No other kind of entry is decoded."""
    reader = Reader(entry)
    return reader.u64() if reader.u64() == _RAISE_RULES else REQUIRED_RULES


def _write_assignment(writer: Writer, entry: AssignStream) -> None:
    _write_assignment_type_tag(writer, entry)
    writer.text(entry.account)
    writer.text(entry.name)
    writer.blob(entry.config)
    writer.text(entry.group)
    writer.texts(entry.peers)
    writer.blob(entry.reply)
    writer.i64(entry.timestamp)
    writer.u64(entry.revision)
    _write_initial_members_and_move(writer, entry)


def _write_assignment_type_tag(writer: Writer, entry: AssignStream) -> None:
    """Write the type tag of an assignment, with its term and its upload if they are set."""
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


def _write_initial_members_and_move(writer: Writer, entry: AssignStream) -> None:
    """Encode a stream's founding members and any move in progress, unless its servers have never changed."""
    if entry.initial_members == entry.peers and entry.move is None:
        return
    writer.texts(entry.initial_members)
    if entry.move is not None:
        writer.texts(entry.move.origin)
        writer.blob(entry.move.config)
        writer.i64(entry.move.began)


def _write_reassignment_fields(writer: Writer, entry: ReassignStream) -> None:
    writer.texts(entry.peers)
    writer.i64(entry.timestamp)
    writer.text(entry.kind)
    writer.u64(entry.basis)


def _read_entry(reader: Reader) -> MetaEntry:
    kind = reader.u64()
    if kind == _ASSIGN:
        return _read_assignment(reader)
    if kind == _IN_TERM:
        return _read_assignment_with_term(reader)
    if kind == _ASSIGN_UPLOADED:
        upload = Upload(reader.blob(), reader.text(), reader.text())
        assignment = _read_assignment(reader)
        assignment.upload = upload
        return assignment
    if kind == _REASSIGN:
        account, name, config, group = reader.text(), reader.text(), reader.blob(), reader.text()
        entry = ReassignStream(account, name, config, group, reader.blob(), update=reader.read_bool())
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
    if kind == _RAISE_RULES:
        return RaiseRules(reader.u64())
    raise CorruptData(f"unknown kind of metadata entry: {kind}")


def _read_assignment_with_term(reader: Reader) -> AssignStream:
    term, entry = reader.u64(), _read_entry(reader)
    if not isinstance(entry, AssignStream):
        raise CorruptData("a metadata entry has a term but is not a stream assignment")
    entry.term = term
    return entry


def _read_assignment(reader: Reader) -> AssignStream:
    account, name, config, group = reader.text(), reader.text(), reader.blob(), reader.text()
    peers, reply, timestamp, revision = reader.texts(), reader.blob(), reader.i64(), reader.u64()
    initial_members = peers if reader.at_end() else reader.texts()
    move = None if reader.at_end() else Move(reader.texts(), reader.blob(), reader.i64())
    return AssignStream(account, name, config, group, peers, reply, timestamp, revision, initial_members, move)
