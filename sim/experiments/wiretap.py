"""Records the publishes, deliveries and acks of a user's program in the history, by reading its connection."""

from contextlib import suppress
from typing import Final, Literal, final

import msgspec

from refjs.core.subject.grammar import matches
from refjs.core.types.message import Message
from refjs.core.types.units import Subject
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.core.wire.parser import Parser
from refjs.explain_rules.ack_mistakes import parse_ack_subject
from sim.clients.session import Caller, no_responders
from sim.deployments.deployment import Served
from sim.deployments.real.cluster import RealCluster
from sim.histories.history import History
from sim.histories.payloads import read_value
from sim.histories.records import Acked, Completed, Delivered, Invoked, Outcome, Requested
from sim.histories.refusals import INDEFINITE_ERRORS
from sim.histories.requests import history_record_for_request
from sim.histories.response import read_response
from sim.world.scheduler import Line

_ACKS: Final[dict[bytes, Literal["ack", "nak", "term", "progress"]]] = {
    b"": "ack",
    b"+ACK": "ack",
    b"+NXT": "ack",
    b"-NAK": "nak",
    b"+TER": "term",
    b"+WPI": "progress",
}
_PARTS_OF_CREATE: Final = 6
"""The tokens of ``$JS.API.CONSUMER.CREATE.STREAM.NAME``, which a filter subject may follow."""


@final
class StreamDirectory:
    """Knows the subjects of each stream from the requests in a history, whoever has sent them."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._read = 0
        self._subjects: dict[str, tuple[str, ...]] = {}

    def find_stream(self, subject: Subject) -> str:
        """Return the stream that stores a subject, or an empty string."""
        for record in self._history.records[self._read :]:
            if isinstance(record, Requested) and record.stream is not None:
                self._subjects[record.target] = record.stream.subjects or (record.target,)
        self._read = len(self._history.records)
        found = (name for name, own in self._subjects.items() if any(matches(each.encode(), subject) for each in own))
        return next(found, "")


@final
class Wiretap:
    """A connection of the program ``name``. It is the ``Line`` of ``caller``, and the ``Caller`` for the server."""

    def __init__(
        self, cluster: Served | RealCluster, streams: StreamDirectory, caller: Caller, name: str, server: str
    ) -> None:
        self.name = name
        self.server = server
        self._history = cluster.history
        self._streams = streams
        self._caller = caller
        self._up, self._down = Parser(), ClientParser()
        self._operations: dict[Subject, int] = {}
        self._line = cluster.connect(self, name, server)

    def send(self, data: bytes) -> None:
        """Record and send the program's data."""
        for message in self._up.feed(data):
            if isinstance(message, Message):
                self._record_sent(message)
        self._line.send(data)

    def close_without_callback(self) -> None:
        """Close the connection. The outcomes of its open requests stay unknown."""
        self._line.close_without_callback()

    def on_connected(self, _connection: Line) -> None:
        """Tell the program that the connection is open."""
        self._caller.on_connected(self)

    def on_data_received(self, _connection: Line, data: bytes) -> None:
        """Record the server's data, and pass it to the program."""
        for message in self._down.feed(data):
            if isinstance(message, MsgReceived):
                self._record_received(message)
        self._caller.on_data_received(self, data)

    def on_disconnected(self, _connection: Line) -> None:
        """Tell the program that the connection has ended."""
        self._caller.on_disconnected(self)

    def _record_sent(self, message: Message) -> None:
        history, subject = self._history, message.subject
        if (ack := parse_ack_subject(subject)) is not None:
            if kind := _ACKS.get(message.payload()[:4]):
                history.add(Acked(history.now, self.name, f"{ack.stream}/{ack.consumer}", ack.seq, kind))
        elif not message.reply:
            return
        elif subject.startswith(b"$JS.") and b".API." in subject:
            self._record_api_request(message)
        elif stream := self._streams.find_stream(subject):
            identity = _decode(headers.get(message.headers(), b"Nats-Msg-Id") or b"")
            operation = self._operations[message.reply] = history.number()
            details = stream, read_value(message.payload()), identity, _decode(subject)
            rolls_up = headers.has_header(message.headers(), b"Nats-Rollup")
            history.add(Invoked(history.now, self.name, operation, *details, rolls_up=rolls_up))

    def _record_api_request(self, message: Message) -> None:
        """Record a request that changes what a stream or a consumer should hold. The server rejects a malformed one."""
        parts = ["$JS", "API", *_decode(message.subject).partition(".API.")[2].split(".")]
        if parts[2:4] == ["CONSUMER", "CREATE"]:
            del parts[_PARTS_OF_CREATE:]
        history, operation = self._history, self._history.number()
        with suppress(ValueError, IndexError, msgspec.MsgspecError):
            record = history_record_for_request(history.now, self.name, operation, ".".join(parts), message.payload())
            if record is not None:
                history.add(record)
                self._operations[message.reply] = operation

    def _record_received(self, message: MsgReceived) -> None:
        history = self._history
        if (ack := parse_ack_subject(message.reply)) is not None:
            consumer, value = f"{ack.stream}/{ack.consumer}", read_value(message.payload)
            history.add(Delivered(history.now, self.name, consumer, ack.seq, ack.delivery, value))
        elif (operation := self._operations.pop(message.subject, None)) is not None:
            history.add(self._read_outcome(operation, message))

    def _read_outcome(self, operation: int, message: MsgReceived) -> Completed:
        who = self._history.now, self.name, operation
        if no_responders(message):
            return Completed(*who, Outcome.FAIL, error="no responders")
        try:
            response = read_response(message.payload)
        except msgspec.MsgspecError:  # A core subscriber has answered before the stream.
            return Completed(*who, Outcome.UNKNOWN, error="the response is not from JetStream")
        if response.error is None:
            return Completed(*who, Outcome.OK, response.seq, response.duplicate)
        outcome = Outcome.UNKNOWN if response.error.err_code in INDEFINITE_ERRORS else Outcome.FAIL
        return Completed(*who, outcome, error=response.error.description)


def _decode(data: bytes) -> str:
    return data.decode(errors="backslashreplace")
