"""Stream identities, which let a mirror or source detect that its origin was deleted and recreated (CON-SRC-003).

An origin that has lost messages keeps its identity, and can use their sequences again. A copy therefore also names the
time of its last message, and the origin starts the copy's consumer at the first later one (STR-SRC-015). A mirror
relies on that time alone, so it does not copy the messages of a restored origin twice.
"""

from typing import Final

from refjs.core.errors.table import CONSUMER_STREAM_IDENTITY_MISMATCH, ApiError
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.stream.search import first_seq_since_time
from refjs.core.stream.store import MessageStore
from refjs.core.types.digits import parse_u64
from refjs.core.types.units import Seq
from refjs.core.wire import headers

_HEADER: Final = b"Nats-Stream-Identity"
COPIED_UNTIL: Final = b"Refjs-Copied-Until"
"""The header with that time."""


def identity_of(assignment: AssignStream) -> bytes:
    """Return the unique token that was assigned to a stream when the stream was created."""
    return assignment.group.rpartition("-")[2].encode()


def has_identity_header(block: bytes) -> bool:
    """Return whether a request has a ``Nats-Stream-Identity`` header."""
    return headers.has_header(block, _HEADER)


def identity_header_block(assignment: AssignStream) -> bytes:
    """Build a header block that contains the stream's identity."""
    return headers.build(b"", [(_HEADER, identity_of(assignment))])


def find_first_uncopied_seq(request: bytes, store: MessageStore, start: Seq) -> Seq:
    """Return ``start``, at which a copy wants to continue, or an earlier sequence that the stream has used again."""
    until = parse_u64((headers.get(request, COPIED_UNTIL) if request else None) or b"")
    if until is None or start <= 1:
        return start
    last = store.get(start - 1)
    return start if last is not None and last.ts == until else min(start, first_seq_since_time(store, until + 1))


def check_identity_header(request: bytes, assignment: AssignStream) -> ApiError | None:
    """Return an error if the request headers contain the identity of a different stream."""
    named = headers.get(request, _HEADER) if request else None
    if not named or named == identity_of(assignment):
        return None
    return CONSUMER_STREAM_IDENTITY_MISMATCH.filled(identity_of(assignment).decode())
