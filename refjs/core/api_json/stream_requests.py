"""Field definitions and decoders for API requests that operate on existing streams."""

from typing import Final, final

from refjs.core.api_json.fields import (
    FLAG,
    INT,
    TEXT,
    TEXTS,
    TIME,
    UINT64,
    Struct,
    decode_optional_body,
    decode_request_body,
    is_empty_request,
)
from refjs.core.errors.table import BAD_REQUEST, ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import Nanos, Seq

PURGE: Final = Struct("server.JSApiStreamPurgeRequest", {"filter": TEXT, "seq": UINT64, "keep": UINT64})
MESSAGE_GET: Final = Struct(
    "server.JSApiMsgGetRequest",
    {
        "seq": UINT64,
        "last_by_subj": TEXT,
        "next_by_subj": TEXT,
        "start_time": TIME,
        "batch": INT,
        "max_bytes": INT,
        "multi_last": TEXTS,
        "up_to_seq": UINT64,
        "up_to_time": TIME,
        "no_hdr": FLAG,
    },
)
MESSAGE_DELETE: Final = Struct("server.JSApiMsgDeleteRequest", {"seq": UINT64, "no_erase": FLAG})
STREAM_INFO: Final = Struct(
    "server.JSApiStreamInfoRequest", {"deleted_details": FLAG, "subjects_filter": TEXT, "offset": INT}
)
STREAM_NAMES: Final = Struct("server.JSApiStreamNamesRequest", {"offset": INT, "subject": TEXT})
STREAM_LIST: Final = Struct("server.JSApiStreamListRequest", {"offset": INT, "subject": TEXT})


@final
@dataclass(slots=True)
class PurgeRequest:
    """A STREAM.PURGE request, in which an empty string or 0 means that the field is unset (STR-PRG-001)."""

    filter: str = ""
    seq: Seq = 0
    keep: int = 0


@final
@dataclass(slots=True)
class MessageGetRequest:
    """A STREAM.MSG.GET request, which selects one message by sequence, subject or time (STR-MGET-001)."""

    seq: Seq = 0
    last_by_subj: str = ""
    next_by_subj: str = ""
    start_time: Nanos | None = None
    no_hdr: bool = False


@final
@dataclass(slots=True)
class MessageDeleteRequest:
    """A STREAM.MSG.DELETE request; ``no_erase`` allows the message data to remain on disk (STR-MDEL-001)."""

    seq: Seq = 0
    no_erase: bool = False


@final
@dataclass(slots=True)
class StreamInfoRequest:
    """A STREAM.INFO request, which can ask for deleted sequences and per-subject counts (STR-INF-003, STR-INF-004)."""

    deleted_details: bool = False
    subjects_filter: str = ""
    offset: int = 0


@final
@dataclass(slots=True)
class StreamPageRequest:
    """A STREAM.NAMES or STREAM.LIST request, with a page offset and an optional subject filter (STR-INF-012)."""

    offset: int = 0
    subject: str = ""


def decode_purge(body: bytes, profile: ReleaseBehaviour) -> PurgeRequest | ApiError:
    """Decode a STREAM.PURGE request, in which ``seq`` and ``keep`` are mutually exclusive (STR-PRG-001)."""
    record = decode_optional_body(body, PURGE, profile)
    if isinstance(record, ApiError):
        return record
    request = PurgeRequest(record.get_string("filter"), record.get_integer("seq"), record.get_integer("keep"))
    return BAD_REQUEST if request.seq and request.keep else request


def decode_message_get(body: bytes, profile: ReleaseBehaviour) -> MessageGetRequest | ApiError:
    """Decode a STREAM.MSG.GET request (STR-MGET-002).

    Return a "bad request" error if the message selectors are missing or conflicting, or if the client requests a batch.
    """
    if is_empty_request(body):
        return BAD_REQUEST
    record = decode_request_body(body, MESSAGE_GET, profile)
    if isinstance(record, ApiError):
        return record
    request = MessageGetRequest(
        seq=record.get_integer("seq"),
        last_by_subj=record.get_string("last_by_subj"),
        next_by_subj=record.get_string("next_by_subj"),
        start_time=record.get_time("start_time"),
        no_hdr=record.get_bool("no_hdr"),
    )
    batched = record.get_integer("batch") > 0 or record.get_integer("max_bytes") > 0
    return BAD_REQUEST if batched or not _has_valid_selectors(request) else request


def decode_message_delete(body: bytes, profile: ReleaseBehaviour) -> MessageDeleteRequest | ApiError:
    """Decode a STREAM.MSG.DELETE request, returning a "bad request" error for an empty body (STR-MDEL-003)."""
    if is_empty_request(body):
        return BAD_REQUEST
    record = decode_request_body(body, MESSAGE_DELETE, profile)
    if isinstance(record, ApiError):
        return record
    return MessageDeleteRequest(record.get_integer("seq"), record.get_bool("no_erase"))


def decode_stream_info(body: bytes, profile: ReleaseBehaviour) -> StreamInfoRequest | ApiError:
    """Decode the body of a STREAM.INFO request."""
    record = decode_optional_body(body, STREAM_INFO, profile)
    if isinstance(record, ApiError):
        return record
    return StreamInfoRequest(
        record.get_bool("deleted_details"), record.get_string("subjects_filter"), max(record.get_integer("offset"), 0)
    )


def decode_stream_names(body: bytes, profile: ReleaseBehaviour) -> StreamPageRequest | ApiError:
    """Decode the body of a STREAM.NAMES request."""
    return _decode_page_request(body, STREAM_NAMES, profile)


def decode_stream_list(body: bytes, profile: ReleaseBehaviour) -> StreamPageRequest | ApiError:
    """Decode the body of a STREAM.LIST request."""
    return _decode_page_request(body, STREAM_LIST, profile)


def _decode_page_request(body: bytes, request: Struct, profile: ReleaseBehaviour) -> StreamPageRequest | ApiError:
    record = decode_optional_body(body, request, profile)
    if isinstance(record, ApiError):
        return record
    return StreamPageRequest(max(record.get_integer("offset"), 0), record.get_string("subject"))


def _has_valid_selectors(request: MessageGetRequest) -> bool:
    """Return whether a STREAM.MSG.GET request has a valid combination of message selectors.

    The selector ``last_by_subj`` must be used alone, and the selector ``seq`` can be combined only with
    ``next_by_subj``.
    """
    by_time = request.start_time is not None
    if request.last_by_subj:
        return not (request.seq or request.next_by_subj or by_time)
    if by_time:
        return not request.seq
    return bool(request.seq or request.next_by_subj)
