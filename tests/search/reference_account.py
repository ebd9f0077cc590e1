"""Answers the messages that a client publishes by calling ``refjs.reference``.

This module does not depend on the server under test. The caller supplies the messages and the time.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple, get_args

from refjs.core.types.time_text import parse_duration
from refjs.reference import (
    ApiError,
    ConsumerConfig,
    Delivery,
    FastStep,
    GetRequest,
    JetStream,
    PullRequest,
    SequencePair,
    Server,
    StreamConfig,
)
from refjs.reference.fast_batch import Operation
from refjs.reference.pubsub import FlowRequest
from refjs.reference.subjects import matches, overlap
from tests.search.reference_fields import (
    UnmodelledError,
    build_record,
    convert_fields,
    is_pattern,
    parse_object,
    require,
)
from tests.search.reference_replies import (
    Fields,
    describe_ack,
    describe_consumer,
    describe_direct,
    describe_status,
    describe_stored,
    describe_stream,
    respond,
)

CONSUMER_ENVELOPE: Final = ("durable_name", "name")
"""The fields of a consumer's configuration that ``Account`` handles in place of the reference."""
_READS: Final = ("INFO", "STREAM.LIST", "CONSUMER.LIST.*")
_REQUEST: Final = re.compile(r"\$JS\.API\.((?:[A-Z]+\.)+)([\w-]+)(?:\.([\w-]+))?(?:\.(.+))?", re.ASCII)
_FAST: Final = re.compile(r".+\.([^.]+)\.(?:(-?\d+)|[a-z]+)\.(fail|ok)\.(\d+)\.([0-4])\.\$FI")
_ONLY_IN_REFERENCE: Final = {"deadline", "messages", "status", "contents", "received_bytes", "heartbeats"}

type Reply = "Sequence[Fields] | PullRequest | None"
"""The fields that each reply must have, a pull request that collects its messages, or None if a step is skipped."""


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


class Account:
    """Translates the requests of one account for a ``Server`` of the reference."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.pins: dict[str, tuple[object, str]] = {}
        """For each pin ID of the server, the ``PullQueue`` that issued it and the reference's ID for the same pin."""
        self.flow_requests: dict[str, FlowRequest] = {}
        """The reference's flow control request for each reply subject of the server."""
        self.pulls: dict[PullRequest, JetStream] = {}
        self._ignored: dict[str, Fields] = {}
        """The settings of each stream and consumer that the reference does not have."""

    def advance_to(self, now: int) -> None:
        """Fire the timers that are due by ``now``."""
        self.server.advance(now - self.server.now)

    def answer(self, message: Publish) -> Reply:
        """Apply ``message``. Raise ``UnmodelledError`` if the reference has no rule for it."""
        subject = message.subject
        if not subject.startswith(("$", "_")):
            # The core differs from nats-server here on purpose (``counter-sources-empty`` in known_differences.jsonl).
            require(bool(message.headers.get("Nats-Counter-Sources", "{}").strip()), "empty counter sources")
            return self._publish(message)
        if subject.startswith("$JS.FC."):
            return self._answer_flow_control(message)
        if any(matches(f"$JS.API.{pattern}", subject) for pattern in _READS):
            return None
        require(message.headers.get("Nats-Required-Api-Level", "") in ("", "1"), "the API level of a request")
        if subject.startswith("$JS.ACK."):
            return self._acknowledge(message)
        if subject == "$JS.API.STREAM.NAMES":
            return self._list_streams(message.payload)
        found = _REQUEST.fullmatch(subject)
        if found is None or not message.inbox:
            raise UnmodelledError("subject")
        endpoint, stream, consumer, rest = found[1][:-1], found[2], found[3] or "", found[4] or ""
        if endpoint in ("STREAM.CREATE", "STREAM.UPDATE") and not consumer:
            return self._put_stream(stream, parse_object(message.payload), is_new=endpoint == "STREAM.CREATE")
        require(endpoint in _ENDPOINTS, endpoint)
        names_consumer = endpoint.startswith("CONSUMER") and endpoint != "CONSUMER.NAMES"
        is_plain = bool(consumer) == names_consumer and not rest
        require(is_plain or endpoint == "DIRECT.GET" or (consumer and endpoint == "CONSUMER.CREATE"), "subject")
        js = self.server.streams.get(stream)
        return js and _ENDPOINTS[endpoint](self, _Request(js, consumer, rest, message.payload))

    # -- streams ------------------------------------------------------------------------------------------------

    def _publish(self, message: Publish) -> Reply:
        subject, payload, headers = message.subject, message.payload, message.headers
        require(is_pattern(subject) and not {"*", ">"} & set(subject.split(".")), "subject syntax")
        [name, *_] = self.server.stream_names(subject) or [""]
        if name and message.inbox.endswith(".$FI"):
            replies = self.server.streams[name].publish_fast(_read_step(message.inbox), subject, payload, headers)
            return [describe_ack(name, each) for each in replies]
        ack = self.server.publish(subject, payload, headers)
        if not name:
            return None
        if ack is None:
            return [] if self.server.streams[name].stream.config.no_ack else [{"$payload": b""}]
        return [describe_ack(name, ack)]

    def _put_stream(self, name: str, body: dict[str, Any], *, is_new: bool) -> Reply:
        require(body.get("name") == name, "name")
        config = build_record(StreamConfig, body)
        require(not any(overlap(subject, "_INBOX.>") for subject in config.subjects), "a stream that captures inboxes")
        if is_new and name in self.server.streams:
            require(self._ignored[name] == body.get("metadata", {}), "a repeated request with other metadata")
        result = self.server.add_stream(config) if is_new else self.server.update_stream(config)
        if isinstance(result, ApiError):
            return [respond(result, {})]
        self._ignored[name] = body.get("metadata", {})
        configs = [js.stream.config for js in self.server.streams.values()]
        targets = [each.republish.dest for each in configs if each.republish and each.republish.dest]
        require(not any(map(self.server.stream_names, targets)), "a stream that captures republished messages")
        return [respond(None, {"config": describe_stream(self.server.streams[name])["config"]})]

    def _delete_stream(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        return [respond(self.server.delete_stream(request.js.stream.config.name), {"success": True})]

    def _get_stream_info(self, request: _Request) -> Reply:
        types = {"deleted_details": bool, "subjects_filter": str, "offset": int}
        convert_fields(parse_object(request.payload), types)
        return [respond(None, describe_stream(request.js))]

    def _list_streams(self, payload: bytes) -> Reply:
        fields = convert_fields(parse_object(payload), {"subject": str, "offset": int})
        names = self.server.stream_names(fields.get("subject", ""))
        return [respond(None, {"streams": names[max(fields.get("offset", 0), 0) :]})]

    def _purge_stream(self, request: _Request) -> Reply:
        fields = convert_fields(parse_object(request.payload), {"filter": str, "seq": int, "keep": int})
        require(fields.get("keep", 0) >= 0, "keep")
        is_mirror = request.js.stream.config.mirror is not None
        require(not is_mirror or fields.get("seq", 0) <= request.js.stream.last_seq + 1, "a mirror ahead of its origin")
        result = request.js.purge(**fields)
        return [respond(result, {"purged": result})]

    def _delete_message(self, request: _Request) -> Reply:
        fields = convert_fields(parse_object(request.payload), {"seq": int})
        require(fields, "no sequence")
        return [respond(request.js.delete_message(**fields), {"success": True})]

    def _get_message(self, request: _Request) -> Reply:
        return [describe_stored(request.js.get_message(build_record(GetRequest, parse_object(request.payload))))]

    def _get_directly(self, request: _Request) -> Reply:
        mirrors = [js.stream.config for js in self.server.streams.values() if js.stream.config.mirror_direct]
        name = request.js.stream.config.name
        require(all(each.mirror is None or each.mirror.name != name for each in mirrors), "mirror_direct")
        body = parse_object(request.payload)
        # The rest of the request's subject selects the last message on that subject.
        if subject := ".".join(filter(None, (request.consumer, request.rest))):
            require(set(body) <= {"no_hdr", "max_bytes"}, "a selection in the subject and in the body")
            body["last_by_subj"] = subject
        reply = request.js.get_directly(build_record(GetRequest, body))
        return [describe_status("503")] if reply.status == "503" else describe_direct(reply)

    # -- consumers ----------------------------------------------------------------------------------------------

    def _add_consumer(self, request: _Request) -> Reply:
        js, name, body = request.js, request.consumer, parse_object(request.payload)
        fields, action, stream = body.pop("config", None), body.pop("action", ""), body.pop("stream_name", "")
        require(
            isinstance(fields, dict) and stream == js.stream.config.name and not convert_fields(body, {}), "envelope"
        )
        require(action in ("", "create", "update"), "action")
        durable, named = (fields.pop(each, None) for each in CONSUMER_ENVELOPE)
        require({durable, named} - {None} == {name}, "name")
        config = build_record(ConsumerConfig, {"priority_groups": [], **fields, "durable": durable is not None})
        config = replace(config, priority_groups=config.priority_groups or ())
        require(config.priority_timeout > 0, "priority_timeout")
        require("priority_timeout" not in fields or config.priority_policy != "none", "priority_timeout")
        require(not request.rest or (request.rest == config.filter_subject and not config.filter_subjects), "subject")
        streams = self.server.stream_names(config.deliver_subject) if config.deliver_subject else []
        require(set(streams) <= {stream}, "a stream that captures deliveries")
        ignored = {each: fields.get(each) for each in ("metadata", "sample_freq", "priority_timeout")}
        if name in js.queues:
            require(js.queues[name].consumer.config.priority_policy == config.priority_policy, "new priority_policy")
            require(action != "create" or self._ignored[f"{stream}.{name}"] == ignored, "a repeated request")
        if error := js.add_consumer(name, config, action):
            return [respond(error, {})]
        self._ignored[f"{stream}.{name}"] = ignored
        return [respond(None, {"name": name})]

    def _add_durable_consumer(self, request: _Request) -> Reply:
        fields = parse_object(request.payload).get("config")
        require(isinstance(fields, dict) and fields.get("durable_name"), "name")
        return self._add_consumer(request)

    def _delete_consumer(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        return [respond(request.js.delete_consumer(request.consumer), {"success": True})]

    def _get_consumer_info(self, request: _Request) -> Reply:
        require(not request.payload, "a body")
        return [describe_consumer(request.js, request.consumer)]

    def _list_consumers(self, request: _Request) -> Reply:
        offset = convert_fields(parse_object(request.payload), {"offset": int}).get("offset", 0)
        return (
            None if request.js.readers else [respond(None, {"consumers": sorted(request.js.queues)[max(offset, 0) :]})]
        )

    def _pause_consumer(self, request: _Request) -> Reply:
        until = convert_fields(parse_object(request.payload), {"pause_until": int | None}).get("pause_until", 0)
        return [respond(request.js.pause_consumer(request.consumer, until), {"paused": until > self.server.now})]

    def _unpin_client(self, request: _Request) -> Reply:
        group = convert_fields(parse_object(request.payload), {"group": str}).get("group")
        require(group, "group")
        return [respond(request.js.unpin(request.consumer, group), {})]

    def _reset_consumer(self, request: _Request) -> Reply:
        if request.consumer not in request.js.queues:
            return None
        seq = convert_fields(parse_object(request.payload), {"seq": int}).get("seq", 0)
        if error := request.js.queues[request.consumer].consumer.check_reset(seq):
            return [respond(error, {})]
        request.js.reset_consumer(request.consumer, seq)
        return [respond(None, {})]

    def _read_pull(self, request: _Request) -> PullRequest:
        queue, text = request.js.queues.get(request.consumer), request.payload.strip()
        if text.startswith(b"{"):
            body = parse_object(text)
            require(not _ONLY_IN_REFERENCE & set(body), "fields that only the reference has")
            pull = build_record(PullRequest, {"batch": 0, **body})
            require(min(pull.min_pending, pull.min_ack_pending, pull.idle_heartbeat) >= 0, "a negative threshold")
        else:
            require(re.fullmatch(rb"\d{0,9}|[a-z]+", text), "a pull request that is not JSON")
            pull = PullRequest(int(text) if text.isdigit() else 1, group=None)
        issuer, pin = self.pins.get(pull.id, (None, ""))
        pull.id = pin if issuer is queue and pin else pull.id
        self.pulls[pull] = request.js
        return pull

    def _pull(self, request: _Request) -> Reply:
        queue, pull = request.js.queues.get(request.consumer), self._read_pull(request)
        before = queue and queue.consumer.delivered
        request.js.send(request.consumer, pull)
        # Whether such a request moves a new consumer depends on the requests before it, and no rule says how.
        has_skipped = queue and not queue.consumer.delivered.consumer_seq and queue.consumer.delivered != before
        require(not (has_skipped and pull.no_wait and not pull.expires), "a skip without a waiting request")
        return pull

    def _acknowledge(self, message: Publish) -> Reply:
        stream, delivery = read_ack_subject(message.subject)
        js = self.server.streams.get(stream)
        queue = js.queues.get(delivery.consumer) if js else None
        if js is None or queue is None or queue.consumer.config.ack_policy not in ("explicit", "all"):
            return [describe_status("503")]
        verb, _, argument = message.payload.partition(b" ")
        if verb == b"+NXT":
            require(message.inbox, "a pull request without an inbox")
            # If the ack unblocks a waiting request, nats-server may queue the new request before or after the delivery.
            is_race = bool(queue.requests) and queue.consumer.is_full()
            try:
                require(not is_race, "a race between +NXT and a delivery")
                pull = self._read_pull(_Request(js, delivery.consumer, "", argument))
            except UnmodelledError:
                js.ack(delivery)  # If the server refuses the pull request, the ack still counts and judging continues.
                raise
            return js.ack_next(delivery, pull)
        if verb == b"-NAK":
            js.nak(delivery, _read_delay(argument))
        elif verb == b"+TERM":
            js.term(delivery)
        elif message.payload == b"+WPI":
            js.in_progress(delivery)
        else:
            require(message.payload in (b"", b"+ACK", b"+OK"), "an unknown kind of ack")
            js.ack(delivery)
        # The reference does not say whether a server confirms an ack that it ignores (CON-ACK-003).
        delivered = queue.consumer.delivered
        is_known = delivery.stream_seq <= delivered.stream_seq and delivery.consumer_seq <= delivered.consumer_seq
        return [{"$payload": b""}] if is_known else None

    def _answer_flow_control(self, message: Publish) -> Reply:
        js, request = self.server.streams.get(message.subject.split(".")[2]), self.flow_requests.get(message.subject)
        if js and request:
            last = [message.headers.get(f"Nats-Last-{each}", "") for each in ("Consumer", "Stream")]
            js.answer_flow_control(request, SequencePair(*map(int, last)) if all(last) else None)
        return []


_ENDPOINTS: Final[Mapping[str, Callable[[Account, _Request], Reply]]] = {
    "STREAM.DELETE": Account._delete_stream,
    "STREAM.INFO": Account._get_stream_info,
    "STREAM.PURGE": Account._purge_stream,
    "STREAM.MSG.DELETE": Account._delete_message,
    "STREAM.MSG.GET": Account._get_message,
    "DIRECT.GET": Account._get_directly,
    "CONSUMER.CREATE": Account._add_consumer,
    "CONSUMER.DURABLE.CREATE": Account._add_durable_consumer,
    "CONSUMER.DELETE": Account._delete_consumer,
    "CONSUMER.INFO": Account._get_consumer_info,
    "CONSUMER.NAMES": Account._list_consumers,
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


def _read_step(inbox: str) -> FastStep:
    found = _FAST.fullmatch(inbox)
    if found is None:
        raise UnmodelledError("the reply subject of a fast batch")
    flow = int(found[2] or 0)  # A flow that is not a number selects the default, as 0 does.
    return FastStep(found[1], int(found[4]), get_args(Operation)[int(found[5])], flow, found[3])


def _read_delay(text: bytes) -> int:
    if not text:
        return 0
    is_json = text.startswith(b"{")
    delay = parse_object(text).get("delay") if is_json else parse_duration(text.decode(errors="replace"))
    if type(delay) is not int or delay <= 0:
        raise UnmodelledError("delay")
    return delay
