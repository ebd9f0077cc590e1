"""Decoders for pull requests, delayed naks and direct get requests.

Pull requests, naks and direct get requests are decoded in the same way for every emulated nats-server version. Unknown
fields are ignored, the body must contain a single JSON value, and error messages do not include byte offsets
(CON-PUL-002, CON-PUL-014, STR-DIR-003).
"""

import re
from dataclasses import field
from typing import Final, final

from refjs.core.api_json.fields import DURATION, FLAG, INT, INT64, TEXT, Record, Struct, decode_leniently
from refjs.core.api_json.stream_requests import MESSAGE_GET
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import Nanos, Seq

PULL: Final = Struct(
    "",
    {
        "batch": INT,
        "expires": DURATION,
        "max_bytes": INT,
        "no_wait": FLAG,
        "idle_heartbeat": DURATION,
        "group": TEXT,
        "min_pending": INT64,
        "min_ack_pending": INT64,
        "id": TEXT,
        "priority": INT,
    },
)
NAK: Final = Struct("", {"delay": DURATION})

_BLANKS: Final = b" \t\r\n"
_INTEGER: Final = re.compile(rb"[+-]?[0-9]{1,18}")


@final
@dataclass(slots=True)
class PullDemand:
    """A decoded pull request, in which a value of 0 means that the field is unset (CON-PUL-002).

    If the pull request is invalid, ``error`` holds the description for the 400 status reply.
    """

    batch: int = 1
    expires: Nanos = 0
    max_bytes: int = 0
    no_wait: bool = False
    idle_heartbeat: Nanos = 0
    error: str = ""
    is_json: bool = False
    group: str = ""
    min_pending: int = 0
    min_ack_pending: int = 0
    id: str = ""
    priority: int = 0


@final
@dataclass(slots=True)
class DirectGetRequest:
    """A decoded direct get request (STR-DIR-003).

    ``refusal`` holds the error status line for an invalid request, and is empty for a valid request.
    """

    seq: Seq = 0
    last_by_subj: str = ""
    next_by_subj: str = ""
    start_time: Nanos | None = None
    no_hdr: bool = False
    batch: int = 0
    max_bytes: int = 0
    multi_last: list[str] = field(default_factory=list)
    up_to_seq: Seq = 0
    up_to_time: Nanos | None = None
    refusal: str = ""


def decode_pull_request(body: bytes) -> PullDemand:
    """Decode a pull request, whose body is empty, a batch size or a JSON object.

    A pull request body that is neither an integer nor a JSON object is treated as a request for one message.
    """
    text = body.strip(_BLANKS)
    if not text.startswith(b"{"):
        return PullDemand(int(text) if _INTEGER.fullmatch(text) else 1)
    record = decode_leniently(text, PULL)
    if isinstance(record, str):
        return PullDemand(error=record)
    return PullDemand(
        batch=record.get_integer("batch"),
        expires=record.get_integer("expires"),
        max_bytes=record.get_integer("max_bytes"),
        no_wait=record.get_bool("no_wait"),
        idle_heartbeat=record.get_integer("idle_heartbeat"),
        error=_find_pull_heartbeat_error(record),
        is_json=True,
        group=record.get_string("group"),
        min_pending=record.get_integer("min_pending"),
        min_ack_pending=record.get_integer("min_ack_pending"),
        id=record.get_string("id"),
        priority=record.get_integer("priority"),
    )


def decode_nak_delay(text: bytes) -> Nanos:
    """Return the redelivery delay that follows ``-NAK``, given as JSON or as a duration string (CON-ACK-005).

    Return 0 (no delay) if the text cannot be parsed. A zero or negative delay is rounded up to 1 ns, so that the
    consumer still treats the nak as a delayed nak.
    """
    text = text.strip(_BLANKS)
    if not text.startswith(b"{"):
        delay = parse_duration(text.decode(errors="replace"))
    else:
        record = decode_leniently(text, NAK)
        delay = None if isinstance(record, str) else record.get_integer("delay")
    return 0 if delay is None else max(delay, 1)


def decode_direct_get(body: bytes) -> DirectGetRequest:
    """Decode the body of a ``DIRECT.GET.<stream>`` request."""
    if not body:
        return DirectGetRequest(refusal="408 Empty Request")
    request = _decode_direct_get(body)
    if not request.refusal:
        request.refusal = _find_direct_get_selector_error(request)
    return request


def decode_direct_get_by_subject(body: bytes, subject: str) -> DirectGetRequest:
    """Decode the body of a ``DIRECT.GET.<stream>.<subject>`` request, in which no field may select messages."""
    if not body:
        return DirectGetRequest(last_by_subj=subject)
    request = _decode_direct_get(body)
    plain = DirectGetRequest(no_hdr=request.no_hdr, max_bytes=request.max_bytes, refusal=request.refusal)
    if request != plain:
        return DirectGetRequest(refusal="408 Bad Request")
    request.last_by_subj = subject
    return request


def _find_pull_heartbeat_error(record: Record) -> str:
    """Return an error message if a pull request's heartbeat interval exceeds half of its expiry (CON-PUL-010).

    Return an empty string if the heartbeat interval is valid.
    """
    too_large = record.get_integer("idle_heartbeat") * 2 > max(record.get_integer("expires"), 0)
    return "heartbeat value too large" if too_large else ""


def _decode_direct_get(body: bytes) -> DirectGetRequest:
    record = decode_leniently(body, MESSAGE_GET)
    if isinstance(record, str):
        return DirectGetRequest(refusal="408 Malformed Request")
    return DirectGetRequest(
        seq=record.get_integer("seq"),
        last_by_subj=record.get_string("last_by_subj"),
        next_by_subj=record.get_string("next_by_subj"),
        start_time=record.get_time("start_time"),
        no_hdr=record.get_bool("no_hdr"),
        batch=record.get_integer("batch"),
        max_bytes=record.get_integer("max_bytes"),
        multi_last=record.get_strings("multi_last"),
        up_to_seq=record.get_integer("up_to_seq"),
        up_to_time=record.get_time("up_to_time"),
    )


def _find_direct_get_selector_error(request: DirectGetRequest) -> str:
    """Return the error status for a direct get request with missing or conflicting selectors (STR-DIR-004).

    Return an empty string if the request is valid.
    """
    by_time, last, following = request.start_time is not None, request.last_by_subj, request.next_by_subj
    if not (request.seq or last or following or by_time or request.multi_last):
        return "408 Empty Request"
    contradictions = (
        request.seq and last,
        request.seq and by_time,
        by_time and last,
        last and (following or request.batch > 0 or request.multi_last),
        following and request.multi_last,
        request.up_to_seq and request.up_to_time is not None,
    )
    return "408 Bad Request" if any(contradictions) else ""
