"""Describes an application's NATS traffic in plain words, for the timeline of a run."""

import json
import re
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any, Final, final

from refjs.control.traffic import classify_inbound
from refjs.core.types.message import Message
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.core.wire.connect import parse_connect
from refjs.core.wire.operations import Connect, Subscribe, Unsubscribe
from refjs.core.wire.parser import Parser
from refjs.explain_rules.ack_mistakes import parse_ack_subject
from refjs.explain_rules.phrases import printable
from refjs.sim_app.observation.expiries import Expiries
from refjs.sim_app.observation.readers import Readers, name_key_removal
from refjs.sim_app.observation.records import Annotations, AppEvent

EVENTS_MAX: Final = 200_000
"""The number of events that a run keeps. Later traffic still changes the run's fingerprint."""
_PAYLOAD_MAX: Final = 60
_PULL_ERROR: Final = re.compile(rb"NATS/1\.0 ((?!100|404|408|409 Batch Completed)\d{3}[^\r]*)")
"""Matches a status other than a heartbeat or the normal end of a pull request."""
_ACKS: Final = {
    b"+ACK": "acknowledges",
    b"": "acknowledges",
    b"-NAK": "naks",
    b"+TER": "terminates",
    b"+WPI": "extends",
}


@final
@dataclass(slots=True)
class Event:
    """Something that the application did or saw. A request's event is completed when its response arrives."""

    at: Nanos
    who: str
    text: str
    is_unusual: bool = False
    connection: Traffic | None = None


@final
class Journal:
    """The events of one run, and a digest of every byte that the application sent and received."""

    def __init__(self, clock: Callable[[], Nanos], on_stream: Callable[[str], None]) -> None:
        self.events: list[Event] = []
        self.digest = blake2b(digest_size=8)
        self.on_stream = on_stream
        """Receives the name of each stream that the application uses."""
        self.delivered: dict[tuple[str, int], str] = {}
        """The payload of each delivered message, by stream and sequence."""
        self.clock = clock
        self.readers = Readers()
        self.expiries = Expiries()

    def add_event(self, who: str, what: str, *, is_unusual: bool = False) -> Event:
        """Append an event at the current time, and return it."""
        event = Event(self.clock(), who, what, is_unusual)
        if len(self.events) < EVENTS_MAX:
            self.events.append(event)
        return event

    def list_events(self) -> tuple[AppEvent, ...]:
        """Return the events as history records."""
        return tuple(AppEvent(each.at, each.who, each.text, each.is_unusual) for each in self.events)

    def annotate(self, ended_at: Nanos) -> Annotations | None:
        """Return the names of the connections and the expired keys, or None if there are none."""
        connections = ((index, each.connection) for index, each in enumerate(self.events) if each.at <= ended_at)
        names = {index: each.name for index, each in connections if each is not None and each.name}
        expiries = self.expiries.list_events(ended_at)
        return Annotations(names, expiries) if names or expiries else None


@final
class Traffic:
    """Reads both directions of one connection."""

    def __init__(self, journal: Journal, who: str, server: str) -> None:
        self.server = server
        self._journal = journal
        self.who = who
        self.name = ""
        """The name that the client has given to the connection."""
        self.subscriptions: dict[bytes, bytes] = {}
        """The subject of each subscription by its ID, without those that are to end after some messages."""
        self._up = Parser()
        self._down = ClientParser()
        self._requests: dict[bytes, tuple[Event, str, Message]] = {}

    @property
    def has_unanswered_request(self) -> bool:
        """Whether the application may still wait for a response. No official client waits longer than ten seconds."""
        last = next(reversed(self._requests.values()), None)
        return last is not None and self._journal.clock() - last[0].at < 10 * SECOND

    def _add_event(self, what: str, *, is_unusual: bool = False) -> Event:
        event = self._journal.add_event(self.who, what, is_unusual=is_unusual)
        event.connection = self
        return event

    def _update_digest(self, data: bytes) -> None:
        self._journal.digest.update(b"%d %b" % (self._journal.clock(), data))

    def record_connection_opened(self) -> None:
        """Record which server the connection has reached."""
        self._add_event(f"connects to {self.server}")

    def record_connection_lost(self) -> None:
        """Record that the server's side of the connection has closed."""
        self._add_event(f"loses its connection to {self.server}", is_unusual=True)

    def sent(self, data: bytes) -> None:
        """Record the publishes, requests and acks in ``data``. CONNECT can hold secrets, so only its name is kept."""
        self._update_digest(data)
        for message in self._up.feed(data):
            if isinstance(message, Message):
                self.record_message(message)
            elif isinstance(message, Subscribe):
                self.subscriptions[message.sid] = message.subject
            elif isinstance(message, Unsubscribe):
                self.subscriptions.pop(message.sid, None)
            elif isinstance(message, Connect) and (options := parse_connect(message.options)) is not None:
                self.name = printable(options.name)

    def record_message(self, message: Message) -> None:
        """Record a message from the application. A pull request gets no event."""
        seen = classify_inbound(message.subject)
        body = _decode_object(message.payload()) if seen.kind == "api" else None
        self._journal.readers.record_request(self._journal.clock(), seen, message, body or {})
        if seen.kind == "api" and seen.stream:
            self._journal.on_stream(seen.stream)
        if seen.kind != "pull":
            what = self._describe_message(message)
            event = self._add_event(what)
            if message.reply:
                event.text, event.is_unusual = f"{what}: no response", True
                self._requests[message.reply] = event, what, message
                self._journal.expiries.record_request(event.at, message)

    def _describe_message(self, message: Message) -> str:
        subject, payload = message.subject, message.payload()
        if subject.startswith(b"$JS.ACK.") and (ack := parse_ack_subject(subject)) is not None:
            shown = self._journal.delivered.get((ack.stream, ack.seq), "")
            return f"{_ACKS.get(payload[:4], 'answers')} message {ack.seq}{shown}"
        if subject.startswith(b"$JS.API."):
            return f"requests {printable(subject.removeprefix(b'$JS.API.'))}"
        msg_id = headers.get(message.headers(), b"Nats-Msg-Id")
        return f"publishes{_format_content(subject, message.headers(), payload)} on {printable(subject)}" + (
            f" with the ID {printable(msg_id)}" if msg_id else ""
        )

    def record_received_data(self, data: bytes) -> None:
        """Record the deliveries and responses in ``data``."""
        self._update_digest(data)
        for message in self._down.feed(data):
            if not isinstance(message, MsgReceived):
                continue
            block, payload, now = message.headers, message.payload, self._journal.clock()
            ack = parse_ack_subject(message.reply) if message.reply.startswith(b"$JS.ACK.") else None
            if ack is not None:
                self._journal.on_stream(ack.stream)
                self._journal.readers.record_delivery(now, ack, message.subject, block)
                self._journal.expiries.record_delivery(ack.stream, message.subject, ack.seq)
                shown = self._journal.delivered[ack.stream, ack.seq] = _format_delivery(message.subject, block, payload)
                again = f" again (delivery {ack.delivery})" if ack.delivery > 1 else ""
                self._add_event(f"receives message {ack.seq}{shown}{again}", is_unusual=bool(again))
            elif (request := self._requests.pop(message.subject, None)) is not None:
                (event, what, sent), response = request, _decode_object(payload)
                self._journal.readers.record_response(now, sent, response or {})
                self._journal.expiries.record_response(now, sent, response or {})
                outcome, event.is_unusual = self._describe_response(block, payload, response)
                waited = (now - event.at) / SECOND
                event.text = f"{what}: {outcome}"
                if waited >= 1:
                    event.text += f" (after {waited:.1f} s)"
            elif payload:
                self._add_event(f"receives{_format_payload(payload)} on {printable(message.subject)}")
            elif status := _PULL_ERROR.match(message.body):
                self._add_event(f"receives the status {printable(status[1])}", is_unusual=True)

    def _describe_response(self, block: bytes, payload: bytes, response: dict[str, Any] | None) -> tuple[str, bool]:
        """Describe a response, and say whether it is unusual."""
        if status := headers.status_text(block).removeprefix(b"NATS/1.0").strip():
            return "no responders" if status == b"503" else printable(status), True
        if (seq := headers.get(block, b"Nats-Sequence")) is not None:
            shown = _format_delivery(headers.get(block, b"Nats-Subject") or b"", block, payload)
            return f"it is message {printable(seq)}{shown}", False
        if response is None:
            return f"the response is{_format_payload(payload)}" if payload else "confirmed", False
        if isinstance(error := response.get("error"), dict):
            return f"failed, {printable(str(error.get('description')))}", True
        if isinstance(response.get("stream"), str) and "seq" in response:
            self._journal.on_stream(response["stream"])
            is_duplicate = response.get("duplicate") is True
            return (
                f"{'a duplicate of' if is_duplicate else 'stored as'} message {printable(str(response['seq']))}",
                is_duplicate,
            )
        if not isinstance(message := response.get("message"), dict):
            return "ok", False
        with suppress(ValueError):
            block = b64decode(str(message.get("hdrs", "")))
        shown = _format_delivery(str(message.get("subject")).encode(errors="replace"), block, b"")
        return f"it is message {printable(str(message.get('seq')))}{shown}", False


def _decode_object(payload: bytes) -> dict[str, Any] | None:
    try:
        decoded = json.loads(payload)
    except ValueError, RecursionError:
        return None
    return decoded if isinstance(decoded, dict) else None


def _format_content(subject: bytes, block: bytes, payload: bytes) -> str:
    removal = name_key_removal(subject, block)
    return f" a {removal} marker" if removal else _format_payload(payload)


def _format_delivery(subject: bytes, block: bytes, payload: bytes) -> str:
    removal = name_key_removal(subject, block)
    return f" (the {removal} of {printable(subject)})" if removal else _format_payload(payload)


def _format_payload(payload: bytes) -> str:
    """Return a space and the beginning of a payload in quotes, or an empty string for an empty payload."""
    return f' "{printable(payload, _PAYLOAD_MAX)}"' if payload else ""
