"""Pairs a server's responses with the requests that it has received, and reads requests in the reference's terms.

The server's own decoders are not used, so that a request that they misread is a difference too.
"""

from typing import Any, Final, NamedTuple, final

import msgspec

from refjs.core.engine.request_info import FAST_BATCH
from refjs.core.types.message import Message
from refjs.core.types.time_text import parse_time
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import headers
from sim.checkers.reference.model import UnmodelledError

API: Final = b"$JS.API."
_PULL: Final = b"$JS.API.CONSUMER.MSG.NEXT."
_BATCH_ID: Final = b"Nats-Batch-Id"
_OPEN_MAX: Final = 2_000
"""Every server receives an API request, and most of them never respond to it."""
_TIMES: Final = ("opt_start_time", "start_time", "up_to_time", "pause_until")
_UNSIGNED: Final = ("seq", "keep", "first_seq", "opt_start_seq", "up_to_seq", "rate_limit_bps")


class Request(NamedTuple):
    """A copy of a request that has no reference to its connection, which would look like a leak."""

    at: Nanos
    message: Message


@final
class OpenRequests:
    """The requests to which one server has not responded yet."""

    def __init__(self) -> None:
        self._open: dict[Subject, tuple[Request | None, int]] = {}
        """The number of requests with each reply subject. If there are several, no response can be paired."""
        self._latest: Message | None = None
        self._batches: dict[bytes, list[Request]] = {}
        """The messages of the atomic batches, by their ID."""
        self._doubtful: set[bytes] = set()

    def add(self, message: Message, now: Nanos) -> None:
        """Remember a publish or an API request."""
        subject, reply = message.subject, message.reply
        is_other = subject.startswith(b"$") and (not subject.startswith((API, b"$KV.")) or subject.startswith(_PULL))
        if message is self._latest or is_other or reply.startswith(b"$JS.") or reply.endswith(FAST_BATCH):
            return
        self._latest, request = message, Request(now, Message(subject, reply, message.header_size, message.body))
        if message.header_size and (batch_id := headers.get(message.headers(), _BATCH_ID)):
            self._batches.setdefault(batch_id, []).append(request)
        if reply:
            self._open[reply] = (None, self._open[reply][1] + 1) if reply in self._open else (request, 1)
            if len(self._open) > _OPEN_MAX:
                del self._open[next(iter(self._open))]

    def pop(self, reply: Subject) -> Request | None:
        """Return the request that a response answers, if it is known."""
        request, count = self._open.pop(reply, (None, 0))
        if count > 1:
            self._open[reply] = None, count - 1
        return request

    def doubt_batches(self) -> None:
        """Stop judging the batches so far, because a new leader or an update may have abandoned any of them."""
        self._doubtful.update(self._batches)
        self._batches.clear()

    def list_batch_up_to(self, request: Request) -> list[Request]:
        """Return ``request`` and the earlier messages of its atomic batch."""
        batch_id = headers.get(request.message.headers(), _BATCH_ID) or b""
        if batch_id in self._doubtful:
            raise UnmodelledError("a batch that may have been abandoned")
        batch = self._batches.get(batch_id, [])
        return next((batch[: at + 1] for at, each in enumerate(batch) if each is request), [request])


def read_fields(body: bytes) -> dict[str, Any]:
    """Return the members of a JSON object. An empty body has none."""
    try:
        return msgspec.json.decode(body or b"{}", type=dict[str, Any])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise UnmodelledError("a request that is no JSON object") from error


def convert_fields[T](fields: object, kind: type[T]) -> T:
    """Return the members of a request as a ``kind``, which must have all of them."""
    try:
        given = _convert_numbers("", fields)
        converted = msgspec.convert(given, kind)
    except ValueError as error:
        raise UnmodelledError("a field with a wrong value") from error
    if not _has_all_fields(converted, given):
        raise UnmodelledError("a field that the reference lacks")
    return converted


def _convert_numbers(name: str, value: object) -> object:
    """Turn times into numbers, and reject the numbers that the API's types cannot hold."""
    if isinstance(value, dict):
        return {key: _convert_numbers(key, each) for key, each in value.items()}
    if isinstance(value, list):
        return [_convert_numbers(name, each) for each in value]
    bound = 2**31 if name == "max_msg_size" else 2**63
    if isinstance(value, int) and (name in _TIMES or not (0 if name in _UNSIGNED else -bound) <= value < bound):
        raise ValueError(name)
    return parse_time(value) if name in _TIMES and isinstance(value, str) else value


def _has_all_fields(converted: Any, given: object) -> bool:  # noqa: ANN401 - of any depth
    if isinstance(given, dict):
        return all(hasattr(converted, key) and _has_all_fields(getattr(converted, key), given[key]) for key in given)
    return not isinstance(given, list) or all(map(_has_all_fields, converted, given, strict=True))
