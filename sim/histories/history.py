"""The history of a run: client requests and responses, server faults, and the final state of each server.

A history is stored as one canonical JSON record per line, in chronological order. Repeating a simulation always
produces a byte-identical history, and ``fingerprint`` returns the hash of that history. Checkers use only the history,
so a history loaded from a file gets the same verdict as the original run. All times are in nanoseconds since the start
of the run.
"""

import json
from collections.abc import Iterable, Iterator
from hashlib import sha256
from pathlib import Path
from typing import Final, final

import msgspec

from refjs import __version__
from refjs.core.types.units import Nanos, Seq
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import RECORDS_MAX, read_text_file
from sim.histories.reader import BadRecordError, decode_record
from sim.histories.records import (
    AppRan,
    Began,
    Completed,
    Ended,
    Failed,
    Invoked,
    Mark,
    Marked,
    Outcome,
    Reading,
    Reanswered,
    Record,
    Requested,
)
from sim.histories.refusals import Refusals
from sim.world.capture import Capture
from sim.world.scheduler import Scheduler

_FIRST_LINE: Final = "a history must start with a `began` record"


class BadHistoryError(BadInputError):
    """Raised when a file is not a valid history. The error message is a single sentence."""


@final
class History:
    """The records of one run, in order. ``capture`` holds extra data for diagrams, if capturing was enabled."""

    __slots__ = ("_operations", "_refusals", "_world", "capture", "ran_on", "records", "written_by")

    def __init__(
        self, world: Scheduler | None = None, records: Iterable[Record] = (), capture: Capture | None = None
    ) -> None:
        self.records: list[Record] = list(records)
        self.capture = capture
        self.written_by: str = __version__
        """The version of refjs that made the run, or an empty string if a loaded file does not name one."""
        self.ran_on = ""
        """Describes the server if the plan alone may not, because a scenario or a command line has chosen it."""
        self._world = world
        self._operations = 0
        self._refusals = Refusals()

    def detached(self) -> History:
        """Move the records into a new history and return it, leaving this history empty.

        The objects of a finished simulation refer to its history, and they may not be garbage-collected for some time.
        Moving the records to a new history lets them be freed without waiting for the simulation's objects.
        """
        records, self.records = self.records, []
        history = History(records=records, capture=self.capture)
        history.ran_on = self.ran_on
        return history

    @property
    def now(self) -> Nanos:
        """The current simulated time, in nanoseconds."""
        return 0 if self._world is None else self._world.now

    def add(self, record: Record) -> None:
        """Append a record, whose time must not be earlier than that of the previous record."""
        self.records.append(record)

    def number(self) -> int:
        """Allocate and return the next operation number."""
        self._operations += 1
        return self._operations

    def invoke(self, client: str, stream: str, value: str, message_id: str = "", subject: str = "") -> int:
        """Record the start of a publish, and return its operation number."""
        operation = self.number()
        self.add(Invoked(self.now, client, operation, stream, value, message_id, subject))
        return operation

    def complete(
        self, client: str, operation: int, outcome: Outcome, *, seq: Seq = 0, error: str = "", attempts: int = 1
    ) -> None:
        """Record the outcome of an operation and the number of attempts that it took."""
        self.add(Completed(self.now, client, operation, outcome, seq, attempts=attempts, error=error))

    def mark(self, mark: Mark, server: str = "", *, group: str = "", term: int = 0, detail: str = "") -> None:
        """Record a server or network event, such as a fault or a leader change."""
        self.add(Marked(self.now, mark, server, group, term, detail))

    def note_received(self, client: str, request: bytes, inbox: bytes, response: bytes) -> None:
        """Note the first response that a client has received to a request."""
        self._record_contradicting_response(self._refusals.track_received_response(client, request, inbox, response))

    def note_sent(self, inbox: bytes, response: bytes) -> None:
        """Note a server's response to an API request, even if it cannot reach the client."""
        self._record_contradicting_response(self._refusals.track_sent_response(inbox, response))

    def _record_contradicting_response(self, found: tuple[str, str, str] | None) -> None:
        if found is not None:
            client, request, error = found
            self.add(Reanswered(self.now, client, "", request, error))

    def of[R: Record](self, kind: type[R]) -> Iterator[R]:
        """Yield the records of the given type, in order."""
        return (record for record in self.records if type(record) is kind)  # much faster than isinstance when compiled

    def lines(self) -> Iterator[bytes]:
        """Yield each record as a line of canonical JSON, without the newline."""
        encoder = msgspec.json.Encoder()
        return (encoder.encode(record) for record in self.records)

    def fingerprint(self) -> str:
        """Return the SHA-256 hash of the history. Identical runs have the same hash on every machine."""
        state, encoder = sha256(), msgspec.json.Encoder()
        for record in self.records:
            # A better timeline must not change the fingerprint that a stored plan expects.
            plain = msgspec.structs.replace(record, annotations=None) if type(record) is AppRan else record
            state.update(encoder.encode(plain))
            state.update(b"\n")
        return state.hexdigest()

    def save(self, path: Path) -> None:
        """Write the history to a file as JSON lines. Raise ``OSError`` if the file cannot be written.

        The first line gets the version as its field ``refjs``, and the field ``ran_on``. Neither is part of the record,
        so that the same run has the same fingerprint in two versions.
        """
        lines = list(self.lines())
        for name, value in ((b"ran_on", self.ran_on), (b"refjs", self.written_by)):
            if lines and value:
                lines[0] = lines[0][:-1] + b',"%b":%b}' % (name, msgspec.json.encode(value))
        path.write_bytes(b"".join(line + b"\n" for line in lines))


def load(path: Path, *, require_end: bool = False) -> History:
    """Read a history file. Raise ``BadHistoryError`` at the first line that is invalid or out of order.

    If ``require_end`` is true, a history that lacks its final record is also an error.
    """
    return parse_history(read_text_file(path, RECORDS_MAX).encode(), path, require_end=require_end)


def parse_history(data: bytes, path: Path, *, require_end: bool = False) -> History:
    """Do the same as ``load`` with the content of the file ``path`` in UTF-8."""
    records: list[Record] = []
    begun: dict[int, Invoked | Reading | Requested] = {}
    ended: set[int] = set()
    first: dict[str, object] = {}
    for number, line in enumerate(data.splitlines(), start=1):
        if not line.strip():
            continue  # text editors often add blank lines
        try:
            record = decode_record(line)
            _check_order_and_track_operation(record, records, begun, ended)
            if isinstance(record, Completed) and b'"seq"' not in line and not _is_simulated(records[0]):
                _check_seq_may_be_omitted(record, begun[record.operation])
        except BadRecordError as error:
            raise BadHistoryError(f"{path}, line {number}: {error}") from error
        if not records:
            first = json.loads(line)
        records.append(record)
    if not records:
        raise BadHistoryError(f"{path} is empty: {_FIRST_LINE}")
    if require_end and not any(map(_can_end_history, reversed(records))):
        raise BadHistoryError(f"{path} is cut off: it has no `ended` record (use --partial to check it anyway)")
    history = History(records=records)
    history.written_by = version if isinstance(version := first.get("refjs"), str) else ""
    history.ran_on = server if isinstance(server := first.get("ran_on"), str) else ""
    return history


def _can_end_history(record: Record) -> bool:
    """Return whether a history can end with this record. An aborted simulation ends with ``Failed``."""
    return isinstance(record, Ended) or (isinstance(record, Failed) and record.what != "clients")


def _check_order_and_track_operation(
    record: Record, before: list[Record], begun: dict[int, Invoked | Reading | Requested], ended: set[int]
) -> None:
    """Raise ``BadRecordError`` if ``record`` cannot follow the records in ``before``.

    This function also updates ``begun`` and ``ended``, which track the started and completed operations.
    """
    if not before and not isinstance(record, Began):
        raise BadRecordError(_FIRST_LINE)
    match record:
        case Began() if before:
            raise BadRecordError("only the first line can be a `began` record")
        case Invoked() | Reading() | Requested():
            if record.operation in begun:
                raise BadRecordError(f"the operation number {record.operation} is already in use")
            begun[record.operation] = record
        case Completed():
            if record.operation in ended:
                raise BadRecordError(f"operation {record.operation} is already completed")
            _check_completion_record(record, begun.get(record.operation))
            ended.add(record.operation)
        case _:
            pass


def _check_completion_record(record: Completed, start: Invoked | Reading | Requested | None) -> None:
    if start is None:
        raise BadRecordError(f"operation {record.operation} is completed before it began")
    if record.at < start.at:
        raise BadRecordError(f"operation {record.operation} is completed at {record.at}, before it began")


def _is_simulated(first: Record) -> bool:
    return isinstance(first, Began) and bool(first.plan)


def _check_seq_may_be_omitted(record: Completed, start: Invoked | Reading | Requested) -> None:
    if isinstance(start, Invoked) and record.outcome is Outcome.OK:
        raise BadRecordError("missing field `seq`: an acknowledged publish needs the sequence of its acknowledgement")
