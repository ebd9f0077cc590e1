"""Stream identities, which let a mirror or source detect that its origin was deleted and recreated (CON-SRC-003)."""

from __future__ import annotations

from typing import Final

from refjs.core.errors.table import CONSUMER_STREAM_IDENTITY_MISMATCH, ApiError
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.wire import headers

_HEADER: Final = b"Nats-Stream-Identity"


def identity_of(assignment: AssignStream) -> bytes:
    """Return the unique token that was assigned to a stream when the stream was created."""
    return assignment.group.rpartition("-")[2].encode()


def has_identity_header(block: bytes) -> bool:
    """Return whether a request has a ``Nats-Stream-Identity`` header."""
    return headers.has_header(block, _HEADER)


def identity_header_block(assignment: AssignStream) -> bytes:
    """Build a header block that contains the stream's identity."""
    return headers.build(b"", [(_HEADER, identity_of(assignment))])


def check_identity_header(request: bytes, assignment: AssignStream) -> ApiError | None:
    """Return an error if the request headers contain the identity of a different stream."""
    named = headers.get(request, _HEADER) if request else None
    if not named or named == identity_of(assignment):
        return None
    return CONSUMER_STREAM_IDENTITY_MISMATCH.filled(identity_of(assignment).decode())
