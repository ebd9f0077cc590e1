"""Answers the messages that a client publishes by calling ``refjs.reference``.

This module does not depend on the server under test. The caller supplies the messages and the time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, Final, NamedTuple, TypeAlias

from refjs.reference import ApiError, ConsumerConfig, Delivery, JetStream, PullRequest, StreamConfig
from refjs.reference.message import Message
from refjs.reference.subjects import matches, overlap
from refjs.types.time_text import parse_duration
from tests.search.reference_expiry import PacedStream
from tests.search.reference_fields import (
    UnmodelledError,
    build_record,
    convert_fields,
    is_pattern,
    parse_object,
    require,
)

HEADERS: Final = (
    *("Nats-Msg-Id", "Nats-Expected-Stream", "Nats-Expected-Last-Sequence", "Nats-Expected-Last-Msg-Id"),
    *("Nats-Expected-Last-Subject-Sequence", "Nats-Expected-Last-Subject-Sequence-Subject", "Nats-Rollup", "Nats-TTL"),
)
"""The headers that the reference interprets."""
CONSUMER_ENVELOPE: Final = ("durable_name", "name", "priority_groups")
"""The fields of a consumer's configuration that ``Account`` handles in place of the reference."""
_GROUP: Final = "g"
"""The name of the reference's only priority group."""
_GROUP_LISTS: Final = ([_GROUP], [_GROUP, "h"])
"""The lists of groups that a consumer may have. Only the first group may be used."""
_READS: Final = (
    "INFO",
    "STREAM.NAMES",
    "STREAM.LIST",
    "STREAM.MSG.GET.>",
    "DIRECT.GET.>",
    "CONSUMER.NAMES.*",
    "CONSUMER.LIST.*",
)
_REQUEST: Final = re.compile(r"\$JS\.API\.((?:[A-Z]+\.)+)([\w-]+)(?:\.([\w-]+))?(?:\.(.+))?", re.ASCII)

Fields: TypeAlias = Mapping[str, Any]
Reply: TypeAlias = "Fields | PullRequest | None"
"""The fields that a response must have, a pull request that collects its messages, or None if a step is skipped."""


class Publish(NamedTuple):
    """A message from a client. ``inbox`` identifies its reply subject, and is empty if it has none."""

    subject: str
    payload: bytes = b""
    headers: Mapping[str, str] = {}
    inbox: str = ""


class _Request(NamedTuple):
    """An API request about an existing stream. ``rest`` is the part of its subject after the consumer's name."""

    js: JetStream
    consumer: str
    rest: str
    payload: bytes


def _respond(result: object, fields: Fields) -> Fields:
    return {"error": asdict(result)} if isinstance(result, ApiError) else {"error": None, **fields}


def describe_stream(js: JetStream) -> Fields:
    """Return the fields of a STREAM.INFO response."""
    subjects = {message.subject for message in js.stream.messages}
    counts = {"num_subjects": len(subjects), "consumer_count": len(js.queues)}
    return {"state": js.stream_state()._asdict() | counts}


def describe_consumer(js: JetStream, name: str) -> Fields:
    """Return the fields of a CONSUMER.INFO response."""
    info = js.consumer_info(name)
    if isinstance(info, ApiError):
        return _respond(info, {})
    positions = {"delivered": info.delivered._asdict(), "ack_floor": info.ack_floor._asdict()}
    return _respond(info, info._asdict() | positions | {"paused": js.queues[name].paused_until > js.now})


class Account:
    """The streams of one account. Each stream has its own ``JetStream``."""

    def __init__(self, now: int) -> None:
        self.now = now
        self.streams: dict[str, JetStream] = {}
        self.pins: dict[str, tuple[object, str]] = {}
        """For each pin ID of the server, the ``PullQueue`` that issued it and the reference's ID for the same pin."""
        self.messages: dict[tuple[JetStream, int], Message] = {}
        """Every accepted message, so that a delivery can be checked after the message has been removed."""
        self.pulls: dict[PullRequest, JetStream] = {}
        self._subjects: dict[str, list[str]] = {}

    def advance_to(self, now: int) -> None:
        """Fire the timers that are due by ``now``."""
        for js in self.streams.values():
            js.advance(now - self.now)
        self.now = now

    def next_deadline(self) -> int | None:
        """Return the time of the next timer."""
        return min(filter(None, (js.next_deadline() for js in self.streams.values())), default=None)

    def answer(self, message: Publish) -> Reply:
        """Apply ``message``. Raise ``UnmodelledError`` if the reference has no rule for it."""
        subject = message.subject
        if not subject.startswith(("$", "_")):
            return self._publish(message)
        if any(matches(f"$JS.API.{pattern}", subject) for pattern in _READS):
            return None
        require(not message.headers, "headers in a request")
        if subject.startswith("$JS.ACK."):
            return self._acknowledge(message)
        found = _REQUEST.fullmatch(subject)
        if found is None or not message.inbox:
            raise UnmodelledError("subject")
        endpoint, stream, consumer, rest = found[1][:-1], found[2], found[3] or "", found[4] or ""
        require(
            bool(consumer) == endpoint.startswith("CONSUMER") and (not rest or endpoint == "CONSUMER.CREATE"), "subject"
        )
        if endpoint == "STREAM.CREATE":
            return self._create_stream(stream, parse_object(message.payload))
        require(endpoint in _ENDPOINTS, endpoint)
        if stream not in self.streams:
            return None
        return _ENDPOINTS[endpoint](self, _Request(self.streams[stream], consumer, rest, message.payload))

    # -- streams ------------------------------------------------------------------------------------------------

    def _publish(self, message: Publish) -> Reply:
        names = [name for name, each in self._subjects.items() if any(matches(p, message.subject) for p in each)]
        require(is_pattern(message.subject) and not {"*", ">"} & set(message.subject), "subject syntax")
        if not names:
            return None
        require(not message.inbox.endswith(".$FI"), "fast batch")
        for name, value in message.headers.items():
            require(name in HEADERS or name.endswith("-X") or not name.startswith("Nats-"), name)
            require(value == value.strip(), "header syntax")
        require(is_pattern(message.headers.get("Nats-Expected-Last-Subject-Sequence-Subject", ">")), "subject syntax")
        require(not re.search(r"\d{10}", message.headers.get("Nats-TTL", "")), "the range of a TTL")
        js = self.streams[names[0]]
        ack = js.publish(message.subject, message.payload, message.headers)
        if isinstance(ack, ApiError):
            return _respond(ack, {})
        stored = Message(ack.seq, self.now, message.subject, message.payload, tuple(message.headers.items()))
        self.messages.setdefault((js, ack.seq), stored)
        return _respond(ack, asdict(ack) | {"stream": names[0]})

    def _read_stream_config(self, name: str, body: dict[str, Any]) -> tuple[StreamConfig, list[str]]:
        subjects = body.pop("subjects", None)
        require(isinstance(subjects, list) and subjects and all(map(is_pattern, subjects)), "subjects")
        taken = ["_INBOX.>", *(each for other, own in self._subjects.items() if other != name for each in own)]
        for position, subject in enumerate(subjects):
            require(not any(overlap(subject, other) for other in taken + subjects[:position]), "overlapping subjects")
        require(body.get("name") == name, "name")
        return build_record(StreamConfig, body), subjects

    def _create_stream(self, name: str, body: dict[str, Any]) -> Reply:
        if name in self.streams:
            return None
        config, subjects = self._read_stream_config(name, body)
        try:
            js = JetStream(config, self.now)
        except ValueError as error:
            return {"error": {"description": str(error)}}
        js.stream = PacedStream(config)
        self.streams[name], self._subjects[name] = js, subjects
        return _respond(None, describe_stream(js))

    def _update_stream(self, request: _Request) -> Reply:
        name = request.js.stream.config.name
        config, subjects = self._read_stream_config(name, parse_object(request.payload))
        error = request.js.update_stream(config)
        if error is None:
            self._subjects[name] = subjects
        return _respond(error, {})

    def _delete_stream(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        js = request.js
        for consumer in js.queues.values():
            for waiting in list(consumer.requests):
                consumer.end(waiting, "409 Consumer Deleted")
        del self.streams[js.stream.config.name], self._subjects[js.stream.config.name]
        return _respond(None, {"success": True})

    def _get_stream_info(self, request: _Request) -> Reply:
        types = {"deleted_details": bool, "subjects_filter": str, "offset": int}
        convert_fields(parse_object(request.payload), types)
        return _respond(None, describe_stream(request.js))

    def _purge_stream(self, request: _Request) -> Reply:
        fields = convert_fields(parse_object(request.payload), {"filter": str, "seq": int, "keep": int})
        result = request.js.purge(**fields)
        return _respond(result, {"purged": result})

    def _delete_message(self, request: _Request) -> Reply:
        fields = convert_fields(parse_object(request.payload), {"seq": int})
        require(fields, "no sequence")
        return _respond(request.js.delete_message(**fields), {"success": True})

    # -- consumers ----------------------------------------------------------------------------------------------

    def _add_consumer(self, request: _Request) -> Reply:
        js, name, body = request.js, request.consumer, parse_object(request.payload)
        fields, action = body.pop("config", None), body.pop("action", "")
        require(isinstance(fields, dict) and body == {"stream_name": js.stream.config.name}, "envelope")
        require(action in ("", "update" if name in js.queues else "create"), "action")
        durable, named, groups = (fields.pop(each, None) for each in CONSUMER_ENVELOPE)
        require(durable == name and named in (None, name), "ephemeral consumer")
        config = build_record(ConsumerConfig, {key: value for key, value in fields.items() if value is not None})
        require(groups in ((None,) if config.priority_policy == "none" else _GROUP_LISTS), "priority_groups")
        require("priority_timeout" not in fields or config.priority_policy != "none", "priority_timeout")
        if name in js.queues:
            require(js.queues[name].consumer.config.priority_policy == config.priority_policy, "new priority_policy")
        require(not request.rest or (request.rest == config.filter_subject and not config.filter_subjects), "subject")
        return _respond(js.add_consumer(name, config), {"name": name})

    def _delete_consumer(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        return _respond(request.js.delete_consumer(request.consumer), {"success": True})

    def _get_consumer_info(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        return describe_consumer(request.js, request.consumer)

    def _pause_consumer(self, request: _Request) -> Reply:
        until = convert_fields(parse_object(request.payload), {"pause_until": int | None}).get("pause_until", 0)
        return _respond(request.js.pause_consumer(request.consumer, until), {"paused": until > self.now})

    def _unpin_client(self, request: _Request) -> Reply:
        queue = request.js.queues.get(request.consumer)
        require(queue and queue.consumer.config.priority_policy != "none", "no priority group")
        require(parse_object(request.payload) == {"group": _GROUP}, "group")
        request.js.unpin(request.consumer)
        return _respond(None, {})

    def _reset_consumer(self, request: _Request) -> Reply:
        queue = request.js.queues.get(request.consumer)
        if queue is None:
            return None
        seq = convert_fields(parse_object(request.payload), {"seq": int}).get("seq", 0)
        require(not seq or queue.consumer.config.deliver_policy == "all", "the restrictions on a reset")
        request.js.reset_consumer(request.consumer, seq)
        return _respond(None, {})

    def _read_pull(self, request: _Request) -> PullRequest:
        queue, text = request.js.queues.get(request.consumer), request.payload.strip()
        policy = queue.consumer.config.priority_policy if queue else "none"
        if not text.startswith(b"{"):
            require(
                policy in ("none", "overflow") and re.fullmatch(rb"\d{0,9}|[a-z]+", text),
                "a pull request that is not JSON",
            )
            return PullRequest(int(text) if text.isdigit() else 1)
        body = parse_object(text)
        require(body.pop("group", None) == (None if policy == "none" else _GROUP), "group")
        require(not {"deadline", "messages", "status"} & set(body), "fields that only the reference has")
        pull = build_record(PullRequest, body)
        require(policy == "overflow" or not (pull.min_pending or pull.min_ack_pending), "thresholds")
        require(policy == "pinned_client" or not pull.id, "id")
        require(pull.priority <= (9 if policy == "prioritized" else 0), "priority")
        issuer, pin = self.pins.get(pull.id, (None, ""))
        pull.id = pin if issuer is queue and pin else pull.id
        return pull

    def _pull(self, request: _Request) -> Reply:
        pull = self._read_pull(request)
        self.pulls[pull] = request.js
        return request.js.send(request.consumer, pull)

    def _acknowledge(self, message: Publish) -> Reply:
        stream, delivery = read_ack_subject(message.subject)
        js = self.streams.get(stream)
        if js is None or delivery.consumer not in js.queues:
            return None
        verb, _, argument = message.payload.partition(b" ")
        if verb == b"+NXT":
            require(message.inbox, "a pull request without an inbox")
            request = _Request(js, delivery.consumer, "", argument)
            queue = js.queues[delivery.consumer]
            require(queue.consumer.config.ack_policy != "none", "+NXT for a consumer that does not listen for acks")
            # If the ack unblocks a waiting request, nats-server may queue the new request before or after the delivery.
            is_race = bool(queue.requests) and queue.consumer.is_full()
            js.ack(delivery)  # The ack counts even if the server refuses the pull request.
            require(not is_race, "a race between +NXT and a delivery")
            return self._pull(request)
        if verb == b"-NAK":
            js.nak(delivery, _read_delay(argument))
        elif verb == b"+TERM":
            js.term(delivery)
        elif message.payload == b"+WPI":
            js.in_progress(delivery)
        else:
            require(message.payload in (b"", b"+ACK"), "an unknown kind of ack")
            js.ack(delivery)
        # The reference does not say whether a server confirms an ack that it ignores (CON-ACK-003).
        delivered = js.queues[delivery.consumer].consumer.delivered
        is_known = delivery.stream_seq <= delivered.stream_seq and delivery.consumer_seq <= delivered.consumer_seq
        return {} if is_known else None


_ENDPOINTS: Final[Mapping[str, Callable[[Account, _Request], Reply]]] = {
    "STREAM.UPDATE": Account._update_stream,
    "STREAM.DELETE": Account._delete_stream,
    "STREAM.INFO": Account._get_stream_info,
    "STREAM.PURGE": Account._purge_stream,
    "STREAM.MSG.DELETE": Account._delete_message,
    "CONSUMER.CREATE": Account._add_consumer,
    "CONSUMER.DURABLE.CREATE": Account._add_consumer,
    "CONSUMER.DELETE": Account._delete_consumer,
    "CONSUMER.INFO": Account._get_consumer_info,
    "CONSUMER.PAUSE": Account._pause_consumer,
    "CONSUMER.UNPIN": Account._unpin_client,
    "CONSUMER.RESET": Account._reset_consumer,
    "CONSUMER.MSG.NEXT": Account._pull,
}


def read_ack_subject(subject: str) -> tuple[str, Delivery]:
    """Return the stream's name and the delivery that an ack subject describes."""
    found = re.fullmatch(r"\$JS\.ACK\.([\w-]+)\.([\w-]+)\.(\d+)\.(\d+)\.(\d+)\.\d+\.(\d+)", subject)
    if found is None:
        raise UnmodelledError("ack subject")
    return found[1], Delivery(found[2], int(found[4]), int(found[5]), int(found[3]), int(found[6]))


def _read_delay(text: bytes) -> int:
    if not text:
        return 0
    is_json = text.startswith(b"{")
    delay = parse_object(text).get("delay") if is_json else parse_duration(text.decode(errors="replace"))
    if type(delay) is not int or delay <= 0:
        raise UnmodelledError("delay")
    return delay
