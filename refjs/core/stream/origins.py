"""The keys that identify the sources of a stream, and the ``Nats-Stream-Source`` header (STR-SRC-003, STR-SRC-004)."""

from typing import Final

from refjs.core.subject.account_hash import short_hash
from refjs.core.types.config import StreamSource
from refjs.core.types.digits import parse_u64
from refjs.core.types.units import Seq, Subject
from refjs.core.wire import headers

SOURCE_HEADER: Final = b"Nats-Stream-Source"
_BETWEEN: Final = "\f"
_ANY: Final = ">"
_PARTS_MIN: Final = 4
_IDENTITY: Final = 5
"""The index of the optional identity field in the ``Nats-Stream-Source`` header."""
_DROPPED: Final = (b"Nats-Expected-", b"Nats-Batch-")
"""Headers with these prefixes apply only to the origin stream, so mirrors and sources drop them (STR-MIR-004)."""


def source_key(source: StreamSource) -> str:
    """Return the unique key of a source, built from its stream name, API prefix, consumer, filters and transforms."""
    api = "" if source.external is None else source.external.api
    name = f"{source.name}:{short_hash(api)}" if api else source.name
    if source.consumer is not None:
        name += f":C={short_hash(source.consumer.name)}"
    if not source.subject_transforms:
        return f"{name} {source.filter_subject or _ANY} {_ANY}"
    filters = _BETWEEN.join([transform.src or _ANY for transform in source.subject_transforms])
    destinations = _BETWEEN.join([transform.dest or _ANY for transform in source.subject_transforms])
    return f"{name} {filters} {destinations}"


def source_filter_subjects(source: StreamSource) -> list[str]:
    """Return the subject filters of a source. An empty list means that all subjects are copied."""
    if source.subject_transforms:
        return [transform.src for transform in source.subject_transforms if transform.src]
    return [source.filter_subject] if source.filter_subject else []


def without_origin_headers(header_size: int, body: bytes) -> tuple[int, bytes]:
    """Return the header size and body of a message, without the headers that apply only to the origin stream."""
    if header_size == 0 or body.find(b"\r\nNats-", 0, header_size) < 0:
        return header_size, body
    block = body[:header_size]
    block = headers.without_headers(block, [name for name, _ in headers.parse(block) if name.startswith(_DROPPED)])
    return len(block), block + body[header_size:]


def with_source_header(
    key: str, seq: Seq, subject: Subject, identity: bytes, header_size: int, body: bytes
) -> tuple[int, bytes]:
    """Return the header size and body of a sourced message, with ``Nats-Stream-Source`` added (STR-SRC-003).

    If ``subject`` or ``identity`` is empty, the ``Nats-Stream-Source`` header omits that field.
    """
    name, _, taken = key.encode().partition(b" ")
    value = b" ".join([name, b"%d" % seq, taken, *([subject] if subject else []), *([identity] if identity else [])])
    header_size, body = without_origin_headers(header_size, body)
    block = headers.without_headers(body[:header_size], [SOURCE_HEADER]) if header_size else b""
    block = headers.with_headers(block, [(SOURCE_HEADER, value)])
    return len(block), block + body[header_size:]


def parse_source_header(block: bytes) -> tuple[str, Seq, bytes] | None:
    """Parse the ``Nats-Stream-Source`` header, or return None if the header is missing or invalid.

    The result holds the key of the source, the message's sequence in the origin stream, and the unique ID of the origin
    stream.
    """
    parts = (headers.get(block, SOURCE_HEADER) or b"").decode(errors="replace").split(" ")
    seq = parse_u64(parts[1].encode()) if len(parts) >= _PARTS_MIN else None
    if seq is None:
        return None
    identity = parts[_IDENTITY].encode() if len(parts) > _IDENTITY else b""
    return " ".join([parts[0], *parts[2:4]]), seq, identity
