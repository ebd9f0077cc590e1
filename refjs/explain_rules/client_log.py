"""Records what the clients of one server send and receive, and the mistakes that they make."""

import json
from collections import OrderedDict
from difflib import get_close_matches
from itertools import islice
from typing import Final, NamedTuple, final

from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.subject.grammar import has_wildcards
from refjs.core.types.message import Message
from refjs.core.wire import headers
from refjs.core.wire.operations import Connect, Operation, Subscribe
from refjs.explain_rules import ack_mistakes, advice
from refjs.explain_rules.consumer_log import get_or_create_delivery
from refjs.explain_rules.phrases import backtick, client_label, printable
from refjs.explain_rules.record import SUBJECTS_MAX, Decision, Publication, Record, put_and_evict_oldest
from refjs.explain_rules.servers import Servers
from refjs.explain_rules.stream_log import rejection_decision

_CONTROL: Final = b"$REFJS."
_API: Final = b"$JS.API."
_PULL: Final = b"$JS.API.CONSUMER.MSG.NEXT."
_REQUESTS_MAX: Final = 4096
_RECEIVERS_MAX: Final = 16
PROBES: Final = (10014, 10037, 10059)
"""The "not found" errors, which clients provoke on purpose to see whether a consumer, message or stream exists."""
_CONNECT_OPTIONS: Final = (
    *("verbose", "pedantic", "tls_required", "auth_token", "user", "pass", "name", "lang", "version", "protocol"),
    *(
        "echo",
        "headers",
        "no_responders",
        "sig",
        "jwt",
        "nkey",
        "proxy_sig",
        "account",
        "new_account",
        "remote_account",
    ),
)
_HEADERS: Final = {
    name.lower(): name
    for name in (
        *(b"Nats-Msg-Id", b"Nats-TTL", b"Nats-Rollup", b"Nats-Expected-Stream", b"Nats-Expected-Last-Sequence"),
        *(b"Nats-Expected-Last-Subject-Sequence", b"Nats-Expected-Last-Msg-Id", b"Nats-Batch-Id", b"Nats-Schedule"),
    )
}


class _Request(NamedTuple):
    """A request that awaits its response."""

    subject: bytes
    msg_id: str


@final
class ClientLog:
    """Turns the traffic of one server's clients into decisions and warnings."""

    def __init__(self, record: Record, servers: Servers, engine: Engine, start: int) -> None:
        self._record = record
        self._servers = servers
        self._engine = engine
        self._start = start
        self._requests: OrderedDict[tuple[int, bytes], _Request] = OrderedDict()
        """The recent requests, by connection ID and reply subject."""
        self._subject = b""
        """The subject of the current operation. Keeping a message itself would create a reference cycle."""
        self._speaker: Connection | None = None
        self._publication: Publication | None = None

    def _add_connection_to_decision(self, connection: Connection, decision: Decision) -> Decision:
        decision.at, decision.account = self._engine.now, connection.account.name
        decision.client = decision.client or client_label(connection)
        decision.connection = self._start, connection.id
        return decision

    def _record_mistake(self, connection: Connection, mistake: Decision) -> None:
        self._record.warn(self._add_connection_to_decision(connection, mistake))

    # -- from clients -------------------------------------------------------------------------------------------

    def on_client_operation(self, connection: Connection, operation: Operation) -> None:
        """Record an operation that the server is about to handle."""
        self._speaker, self._publication = connection, None
        self._subject = operation.subject if isinstance(operation, Message | Subscribe) else b""
        if isinstance(operation, Message):
            if not operation.subject.startswith(_CONTROL):
                self._record_publish_and_mistakes(connection, operation)
        elif isinstance(operation, Connect):
            self._record_unknown_connect_options(connection, operation)
        elif isinstance(operation, Subscribe) and (known := connection.subs.get(operation.sid)) is not None:
            said = (
                f"The subscription to {backtick(operation.subject)} was ignored, because its ID "
                f"{backtick(operation.sid)} "
                f"is already in use for {backtick(known.subject)}."
            )
            change = "Give each subscription its own ID."
            self._record_mistake(
                connection, Decision("reused_sid", said, "PRO-OPS-014", change, subject=printable(operation.subject))
            )

    def _record_unknown_connect_options(self, connection: Connection, operation: Connect) -> None:
        options = _parse_json_object(operation.options)
        name = options.get("name")
        for key in islice((key for key in options if key.lower() not in _CONNECT_OPTIONS), _RECEIVERS_MAX):
            similar = get_close_matches(printable(key).lower(), _CONNECT_OPTIONS, n=1)
            change = f"The option is probably `{similar[0]}`." if similar else "Remove the option."
            said = f"The unknown CONNECT option {backtick(key)} was ignored."
            client = printable(name) if isinstance(name, str) else ""
            self._record_mistake(
                connection, Decision("unknown_connect_option", said, "PRO-CON-001", change, client=client)
            )

    def _record_publish_and_mistakes(self, connection: Connection, message: Message) -> None:
        subject, account = message.subject, connection.account
        if subject.startswith(b"$JS.ACK."):
            for mistake in ack_mistakes.find_ack_mistakes(
                self._record, self._servers, account.name, message, self._engine.now
            ):
                self._record_mistake(connection, mistake)
            return
        block = message.headers()
        if message.reply:
            request = _Request(subject, printable(headers.get(block, b"Nats-Msg-Id") or b"") if block else "")
            put_and_evict_oldest(self._requests, (connection.id, message.reply), request, _REQUESTS_MAX)
            self._record.publications.pop(
                (account.name, printable(message.reply)), None
            )  # It answered an earlier request.
        hid_echo = not connection.options.echo and any(
            each.client is connection for each in account.matching_subscriptions(subject)
        )
        self._publication = Publication(
            self._engine.now, self._record.serial, client_label(connection), printable(message.reply), hid_echo
        )
        put_and_evict_oldest(
            self._record.publications, (account.name, printable(subject)), self._publication, SUBJECTS_MAX
        )
        for mistake in _find_publish_mistakes(message):
            self._record_subject_mistake(connection, subject, mistake)

    def _record_subject_mistake(self, connection: Connection, subject: bytes, mistake: Decision) -> None:
        mistake.subject = printable(subject)
        mistake.stream, mistake.consumer = parse_stream_and_consumer(subject)
        self._record_mistake(connection, mistake)

    def on_message_without_receiver(self, connection: Connection, message: Message) -> None:
        """Record that the message which a client has just published reached nobody."""
        if self._publication is not None:
            self._publication.had_receiver = False
        subject = message.subject
        if subject.startswith(_PULL):
            said = "A pull request had no responder: the consumer does not exist, or its stream has no leader."
            change = "Explain the consumer to see why."
            self._record_subject_mistake(
                connection, subject, Decision("pull_without_consumer", said, "PRO-DLV-008", change)
            )
        elif subject.startswith(_API):
            said = f"The request {backtick(subject)} had no responder."
            change = "Check the subject, and check that JetStream is enabled. Direct gets need `allow_direct`."
            self._record_subject_mistake(
                connection, subject, Decision("api_without_responder", said, "PRO-DLV-008", change)
            )

    # -- to clients ---------------------------------------------------------------------------------------------

    def record_delivery(self, connection: Connection, message: Message) -> None:
        """Record that a client receives a message."""
        publication = self._publication
        if publication is not None and message.origin is self._speaker and len(publication.receivers) < _RECEIVERS_MAX:
            publication.receivers.append(client_label(connection))
        if message.header_size and not connection.options.headers:
            said = "A message was delivered without its headers, because the client did not enable headers."
            self._record_mistake(
                connection, Decision("headers_stripped", said, "PRO-DLV-006", "Set `headers` in CONNECT.")
            )
        ack = ack_mistakes.parse_ack_subject(message.reply) if message.reply.startswith(b"$JS.ACK.") else None
        if ack is not None:
            key = (connection.account.name, ack.stream, ack.consumer, ack.seq)
            decision = get_or_create_delivery(self._record, key, ack.delivery, self._engine.now).decision
            decision.client, decision.connection = client_label(connection), (self._start, connection.id)
            decision.subject = printable(message.subject)
            decision.text += f" It went to `{decision.client}`."
        elif message.origin is None and (request := self._requests.get((connection.id, message.target))) is not None:
            self._record_response_outcome(connection, request, message)

    def _record_response_outcome(self, connection: Connection, request: _Request, message: Message) -> None:
        stream, consumer = parse_stream_and_consumer(request.subject)
        if request.subject.startswith(_PULL):
            status = printable(headers.status_text(message.headers()).removeprefix(b"NATS/1.0").strip())
            if (found := advice.advice_for_pull_status(status)) is not None:
                said = f"A pull request to consumer {backtick(consumer)} was rejected: {status}."
                self._record_mistake(
                    connection, Decision("pull_rejected", said, *found, stream=stream, consumer=consumer)
                )
            return
        payload = message.payload()
        if b'"error":{' not in payload[:200]:
            if request.subject.startswith(b"$JS.API.STREAM.DELETE."):
                said = (
                    f"Stream {backtick(stream)} and its consumers were deleted at the request of "
                    f"`{client_label(connection)}`."
                )
                self._record.add(
                    self._add_connection_to_decision(
                        connection, Decision("stream_deleted", said, "STR-DEL-001", stream=stream)
                    )
                )
            return
        response = _parse_json_object(payload)
        error = response.get("error")
        if not isinstance(error, dict) or not isinstance(err_code := error.get("err_code"), int):
            return
        subject, description = printable(request.subject), str(error.get("description"))
        if request.subject.startswith(_API):
            said = f"The request `{subject}` failed: {printable(description)} ({err_code})."
            failure = Decision("request_failed", said, *advice.advice_for_api_error(err_code), subject=subject)
            failure.stream, failure.consumer = stream, consumer
            if err_code in PROBES:
                failure.cause = "not_found"
                self._record.add(self._add_connection_to_decision(connection, failure), is_routine=True)
            else:
                self._record_mistake(connection, failure)
        elif isinstance(name := response.get("stream"), str):
            self._record_publish_rejection(
                connection, rejection_decision(name, subject, err_code, description), request.msg_id
            )

    def _record_publish_rejection(self, connection: Connection, decision: Decision, msg_id: str) -> None:
        """Record a rejected publish, unless the stream has already recorded it. Storage limits bypass the log."""
        recent = islice(reversed(self._record.rare), _REQUESTS_MAX)
        known = next((each for each in recent if each.text == decision.text and not each.client), None)
        decision.msg_id = msg_id
        self._add_connection_to_decision(connection, known or self._record.add(decision))

    def error(self, connection: Connection, error: str) -> None:
        """Record an ``-ERR``."""
        mistake = Decision(
            "protocol_error",
            f"The server sent the error '{printable(error)}'.",
            *advice.advice_for_protocol_error(error),
        )
        if connection is self._speaker:
            mistake.subject = printable(self._subject)
        self._record_mistake(connection, mistake)

    def on_connection_closed(self, connection: Connection, reason: str) -> None:
        """Record that a connection has closed."""
        rule, change = advice.advice_for_protocol_error(reason)
        said = f"The connection of `{client_label(connection)}` closed: {printable(reason) or 'Client Closed'}."
        decision = Decision("closed", said, rule if change else "EVT-MON-010", change)
        self._record.add(self._add_connection_to_decision(connection, decision))


def _find_publish_mistakes(message: Message) -> list[Decision]:
    subject, found = message.subject, []
    if subject.startswith(_API):
        if not message.reply:
            said = f"The request {backtick(subject)} had no reply subject, so the client gets no response."
            found.append(Decision("no_reply_subject", said, "CON-PUL-001", "Send it as a request."))
    elif has_wildcards(subject) and not subject.startswith(b"$"):
        said = (
            f"A message was published on {backtick(subject)}. A wildcard in a published subject is an ordinary token."
        )
        found.append(Decision("wildcard_publish", said, "PRO-DLV-001", "Publish on a subject without wildcards."))
    return found + find_misspelled_headers(message.headers())


def find_misspelled_headers(block: bytes) -> list[Decision]:
    """Return the headers that the server ignores because of their spelling."""
    found = []
    for name, _ in headers.parse(block) if block else ():
        if (proper := _HEADERS.get(name.lower(), name)) != name:
            said = f"The header {backtick(name)} had no effect, because header names are case-sensitive."
            found.append(Decision("header_case", said, "STR-PUB-005", f"Write it as {backtick(proper)}."))
    return found


def parse_stream_and_consumer(subject: bytes) -> tuple[str, str]:
    """Return the stream and the consumer that a JetStream API subject names. A missing name is an empty string."""
    if not subject.startswith(_API):
        return "", ""
    tokens = subject[len(_API) :].decode(errors="replace").split(".") + [""] * 4
    names = tokens[3:] if tokens[1] in ("MSG", "DURABLE", "LEADER", "PEER") else tokens[2:]
    return names[0], names[1] if tokens[0] == "CONSUMER" else ""


def _parse_json_object(data: bytes) -> dict[str, object]:
    try:
        value = json.loads(data)
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}
