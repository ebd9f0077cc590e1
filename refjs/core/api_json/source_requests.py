"""The request that a mirror or source sends to create a consumer on its origin stream, and the decoded response.

The format of the request is specified by STR-MIR-009 and STR-SRC-007.
"""

from base64 import b64decode
from dataclasses import field
from typing import Final, final

from refjs.core.api_json.fields import INT, TEXT, TIME, UINT64, Struct, decode_leniently
from refjs.core.errors.table import CLUSTER_NOT_AVAIL, ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members
from refjs.core.types.message import StoredMessage
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND, Nanos, Seq

HEARTBEAT_NS: Final[Nanos] = SECOND
"""The interval at which the consumer on the origin stream sends idle heartbeats."""

_ACK_WAIT_NS: Final[Nanos] = 22 * 3600 * SECOND
_INACTIVE_NS: Final[Nanos] = 10 * SECOND

_ERROR: Final = Struct("", {"code": INT, "err_code": INT, "description": TEXT})
_POSITION: Final = Struct("", {"consumer_seq": UINT64, "stream_seq": UINT64})
_CONFIG: Final = Struct("", {"ack_policy": TEXT})
_ANSWER: Final = Struct(
    "", {"name": TEXT, "error": _ERROR, "config": _CONFIG, "delivered": _POSITION, "num_pending": UINT64}
)
_MESSAGE: Final = Struct("", {"subject": TEXT, "seq": UINT64, "hdrs": TEXT, "data": TEXT, "time": TIME})
_GET_ANSWER: Final = Struct("", {"error": _ERROR, "message": _MESSAGE})


@final
@dataclass(slots=True)
class CopyRequest:
    """A request to create the consumer through which a mirror or source reads its origin stream.

    If ``start_seq`` is 0 and ``start_time`` is None, the consumer starts at the first available message.
    """

    stream: str
    name: str
    deliver_subject: str
    filters: list[str] = field(default_factory=list)
    start_seq: Seq = 0
    start_time: Nanos | None = None
    metadata: dict[str, str] = field(default_factory=dict)
    knows_sourcing: bool = True
    """Whether the origin server supports the ``sourcing`` consumer field, which older versions reject."""

    def subject(self) -> str:
        """Return the request subject without the JetStream API prefix (CON-API-006)."""
        plain = f"CONSUMER.CREATE.{self.stream}"
        return f"{plain}.{self.name}.{self.filters[0]}" if len(self.filters) == 1 else plain

    def encode_body(self) -> bytes:
        """Encode the JSON body of the consumer create request."""
        config = Members()
        config.text("name", self.name)
        if self.start_seq:
            config.text("deliver_policy", "by_start_sequence")
            config.number("opt_start_seq", self.start_seq)
        elif self.start_time is not None:
            config.text("deliver_policy", "by_start_time")
            config.text("opt_start_time", format_time(self.start_time))
        else:
            config.text("deliver_policy", "all")
        config.text("ack_policy", "none")
        config.number("ack_wait", _ACK_WAIT_NS)
        config.number("max_deliver", 1)
        if len(self.filters) == 1:
            config.text("filter_subject", self.filters[0])
        else:
            config.add_strings_if_set("filter_subjects", self.filters)
        config.text("replay_policy", "instant")
        config.add_bool("flow_control", value=True)
        config.text("deliver_subject", self.deliver_subject)
        config.number("idle_heartbeat", HEARTBEAT_NS)
        config.number("inactive_threshold", _INACTIVE_NS)
        config.number("num_replicas", 0)
        config.add_bool("direct", value=True)
        config.add_bool_if_true("sourcing", value=self.knows_sourcing)
        config.add_map_if_set("metadata", self.metadata)
        request = Members()
        request.text("stream_name", self.stream)
        request.add_raw_json("config", config.to_json())
        request.text("action", "")
        return request.to_json().encode()


@final
@dataclass(slots=True)
class CopyAnswer:
    """The response to the request with which a mirror or source creates a consumer on its origin stream.

    The response contains either an error, or the consumer's position and number of pending messages.
    """

    error: ApiError | None
    name: str = ""
    """The name of the consumer on the origin stream."""
    consumer_seq: Seq = 0
    stream_seq: Seq = 0
    """The sequence in the origin stream after which the consumer starts to deliver messages."""
    num_pending: int = 0
    flow_control: bool = False
    """Whether the consumer uses flow control replies to acknowledge delivered messages."""


def decode_original(body: bytes) -> StoredMessage | None:
    """Decode the response to a STREAM.MSG.GET request, or return None if the origin is temporarily unavailable.

    Any other error, and an invalid response, gives a message with the sequence 0.
    """
    record, missing = decode_leniently(body, _GET_ANSWER), StoredMessage(0, 0, b"", 0, b"")
    error = None if isinstance(record, str) else record.get_record("error")
    if not body or (error is not None and error.get_integer("err_code") == CLUSTER_NOT_AVAIL.code):
        return None
    message = None if isinstance(record, str) else record.get_record("message")
    if message is None:
        return missing
    try:
        block, payload = b64decode(message.get_string("hdrs")), b64decode(message.get_string("data"))
    except ValueError:
        return missing
    subject = message.get_string("subject").encode(errors="replace")
    return StoredMessage(
        message.get_integer("seq"), message.get_time("time") or 0, subject, len(block), block + payload
    )


def decode_copy_response(body: bytes) -> CopyAnswer:
    """Decode the response to a ``CopyRequest``; an unparsable response becomes an error with error code 0."""
    record = decode_leniently(body, _ANSWER)
    if isinstance(record, str):
        return CopyAnswer(ApiError(500, 0, record))
    error = record.get_record("error")
    if error is not None:
        return CopyAnswer(
            ApiError(error.get_integer("code"), error.get_integer("err_code"), error.get_string("description"))
        )
    if not record.get_string("name"):
        return CopyAnswer(ApiError(500, 0, "the answer names no consumer"))
    delivered = record.get_record("delivered")
    after = (
        (0, 0) if delivered is None else (delivered.get_integer("consumer_seq"), delivered.get_integer("stream_seq"))
    )
    config = record.get_record("config")
    flow_control = config is not None and config.get_string("ack_policy") == "flow_control"
    return CopyAnswer(None, record.get_string("name"), *after, record.get_integer("num_pending"), flow_control)
