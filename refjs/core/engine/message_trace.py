"""Message tracing, which reports a message's path to a subject named in its headers (PRO-TRC-001, ADR-41).

While a traced message is being routed, the router holds its trace. Each component that handles the message adds an
event to the trace. A trace-only message follows the normal path but is not delivered. Each server that the
message passes publishes its own trace (``engine.tracing``).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import encode_string_array, quote
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import headers

if TYPE_CHECKING:
    from refjs.core.replica.outcomes import GroupOutcome

DEST: Final = b"Nats-Trace-Dest"
ONLY: Final = b"Nats-Trace-Only"
HOP: Final = b"Nats-Trace-Hop"
PARENT: Final = b"traceparent"
DISABLED: Final = b"trace disabled"
_YES: Final = (b"1", b"true", b"on")
_PARENT_PARTS: Final = 4
_SAMPLED: Final = 1
ALWAYS: Final = 100
"""The sampling percentage that traces every message."""
CLIENT: Final = 0
ROUTE: Final = 1
LEAF: Final = 4
"""The numbers by which a trace identifies the kind of a connection."""
NOT_SUPPORTED: Final = "Not delivered because remote does not support message tracing"
NOT_FOLLOWED: Final = (
    "Message delivered but remote does not support message tracing so no trace event generated from there"
)
SUBSCRIBE_DENIED: Final = "Not delivered because subscription denies this subject"
PUBLISH_DENIED: Final = "Not delivered because publish denied for this subject"


def may_be_traced(block: bytes) -> bool:
    """Return whether a header block might request a trace. This fast check allows false positives."""
    return len(block.partition(b"race")[1]) > 0  # Both header names contain "race".


def destination_from_headers(block: bytes, of_account: str) -> Subject:
    """Return the subject to which a message's trace is sent, or empty bytes if the headers request no trace.

    If a message has a sampled ``traceparent`` header, its trace goes to the account's trace destination,
    ``of_account``.
    """
    found = (headers.get(block, DEST) or b"").strip()
    if found:
        return b"" if found == DISABLED else found
    return of_account.encode() if of_account and _is_traceparent_sampled(headers.get(block, PARENT)) else b""


def _is_traceparent_sampled(parent: bytes | None) -> bool:
    """Return whether a W3C ``traceparent`` header has the sampled flag set."""
    parts = (parent or b"").split(b"-")
    if len(parts) != _PARENT_PARTS:
        return False
    try:
        return bool(int(parts[-1], 16) & _SAMPLED)
    except ValueError:
        return False


def with_tracing_disabled(block: bytes) -> bytes:
    """Return the headers with tracing disabled, so that a stored message is not traced again on delivery."""
    return _set_header_in_block(block, DEST, DISABLED)


def is_tracing_disabled(message: Message) -> bool:
    """Return whether tracing was disabled for ``message``, because it entered an account that does not allow it."""
    return headers.get(message.headers(), DEST) == DISABLED


def with_hop_header(message: Message, hop: bytes) -> Message:
    """Return a copy of ``message`` for the next server, which continues the trace at ``hop``."""
    return message.with_headers(_set_header_in_block(message.headers(), HOP, hop))


def _set_header_in_block(block: bytes, name: bytes, value: bytes) -> bytes:
    """Return ``block`` with the header ``name`` replaced or appended."""
    if headers.has_header(block, name):
        return headers.replace_value(block, name, value)
    return headers.with_headers(block, [(name, value)])


@final
@dataclass(frozen=True, slots=True)
class Party:
    """The connection from which a traced message came, or to which it went."""

    kind: int
    cid: int
    name: str


@final
class MessageTrace:
    """The trace of one message on one server."""

    def __init__(
        self, target: Subject, block: bytes, size: int, now: Nanos, publish: Callable[[MessageTrace], None]
    ) -> None:
        """Begin a trace for the destination ``target``. ``publish`` is called when the trace is complete."""
        self.target = target
        self.only = (headers.get(block, ONLY) or b"").lower() in _YES
        self.hidden = 0
        """The number of account boundaries that the traced message has crossed into accounts hidden from the trace.

        While the message is in a hidden account, only its forwarding to another server is recorded.
        """
        self._shown_as: Callable[[Subject], Subject] | None = None
        """Translates a subscription's subject to the exporting account while a stream import is being traced."""
        self._publish = publish
        self._hop = b""
        self._hops = 0
        self._unfinished = 1
        """The number of streams whose outcome is still unknown, plus one until the routing has ended."""
        self._account = ""
        self._block = block
        self._size = size
        self._now = now
        self._events: list[tuple[int, str]] = []

    # -- events -------------------------------------------------------------------------------------------------

    def record_client_ingress(self, cid: int, name: str, account: str, subject: Subject, error: str = "") -> None:
        """Record the publishing client, and the error if the publish was rejected."""
        self._record_ingress(Party(CLIENT, cid, name), account, subject, error)

    def record_server_ingress(self, sender: Party, account: str, subject: Subject) -> None:
        """Record that the message came from another server, and continue that server's numbering of hops."""
        self._hop = headers.get(self._block, HOP) or b""
        self._record_ingress(sender, account, subject, "")

    def _record_ingress(self, sender: Party, account: str, subject: Subject, error: str) -> None:
        self._account = account
        members = self._new_event("in")
        self._add_connection_fields(members, sender)
        members.text("acc", account)
        members.text("subj", _decode_utf8(subject))
        members.add_string_if_set("error", error)
        self._add_event_unless_hidden(0, members)

    def record_subject_mapping(self, subject: Subject) -> None:
        """Record that a subject mapping changed the message's subject."""
        members = self._new_event("sm")
        members.text("to", _decode_utf8(subject))
        self._add_event_unless_hidden(1, members)

    def record_service_import(self, account: str, subject: Subject, there: Subject) -> None:
        """Record that a service import forwarded the message to ``account``."""
        members = self._new_event("si")
        members.text("acc", account)
        members.text("from", _decode_utf8(subject))
        members.text("to", _decode_utf8(there))
        self._add_event_unless_hidden(2, members)

    def begin_stream_import(self, exporter: Account, subject: Subject, importer: str, there: Subject) -> None:
        """Record that a stream export forwarded the message on ``subject`` to the account ``importer``.

        Until ``end_stream_import``, the receivers are recorded only if the import allows tracing.
        """
        members = self._new_event("se")
        members.text("acc", importer)
        members.text("to", _decode_utf8(there))
        self._add_event_unless_hidden(2, members)
        links = () if exporter.links is None else exporter.links.match(subject)
        allowed = [link for link in links if link.importer.name == importer and link.allow_trace]
        if allowed:
            self._shown_as = allowed[0].subject_in_exporter
        else:
            self.hidden += 1

    def end_stream_import(self) -> None:
        """End the delivery that ``begin_stream_import`` began."""
        if self._shown_as is None:
            self.hidden -= 1
        self._shown_as = None

    def record_client_egress(self, cid: int, name: str, account: str, subscription: Subscription) -> None:
        """Record in the trace that the message was delivered to a client.

        The trace event names the subscriber's account only if it differs from the publisher's account.
        """
        pattern, queue = subscription.subject, subscription.queue
        if self._shown_as is not None:
            pattern = self._shown_as(pattern)
        members = self._new_event("eg")
        self._add_connection_fields(members, Party(CLIENT, cid, name))
        if account != self._account:
            members.text("acc", account)
        members.text("sub", _decode_utf8(pattern))
        members.add_string_if_set("queue", _decode_utf8(queue))
        self._add_event_unless_hidden(3, members)

    def record_server_egress(self, receiver: Party, account: str = "", error: str = "") -> bytes:
        """Record that the message was passed to another server, or why it was not. Return the ID of the hop."""
        self._hops += 1
        hop = b"%b.%d" % (self._hop, self._hops) if self._hop else b"%d" % self._hops
        members = self._new_event("eg")
        self._add_connection_fields(members, receiver)
        members.text("hop", _decode_utf8(hop))
        if account not in ("", self._account):
            members.text("acc", account)
        members.add_string_if_set("error", error)
        self._events.append((3, members.to_json()))
        return hop

    def defer_until_stored(self, stream: str, subject: Subject) -> Callable[[GroupOutcome], None]:
        """Delay the trace until the returned callback has received the outcome of storing the message.

        A replicated stream knows the outcome only after its log entry is committed.
        """
        if self.hidden:
            return lambda _: None
        self._unfinished += 1
        return partial(self._record_store_outcome_and_finish, stream, subject)

    def _record_store_outcome_and_finish(self, stream: str, subject: Subject, outcome: GroupOutcome) -> None:
        from refjs.core.stream.entries import Refused, Skipped  # noqa: PLC0415 - needed only with JetStream

        error = outcome.error.text if isinstance(outcome, Refused) else ""
        self.stored(stream, subject, interest=not isinstance(outcome, Skipped), error=error)
        self.finish()

    def stored(self, stream: str, subject: Subject, *, interest: bool = True, error: str = "") -> None:
        """Record whether a stream stored, skipped or rejected the message."""
        members = self._new_event("js")
        members.text("stream", stream)
        if error:
            members.text("error", error)
        else:
            members.text("subject", _decode_utf8(subject))
            members.add_bool_if_true("nointerest", value=not interest)
        self._add_event_unless_hidden(4, members)

    def _new_event(self, kind: str) -> Members:
        members = Members()
        members.text("type", kind)
        members.add_timestamp("ts", self._now)
        return members

    def _add_connection_fields(self, members: Members, party: Party) -> None:
        members.number("kind", party.kind)
        members.number("cid", party.cid)
        members.add_string_if_set("name", party.name)

    def _add_event_unless_hidden(self, rank: int, members: Members) -> None:
        if not self.hidden:
            self._events.append((rank, members.to_json()))

    # -- output -------------------------------------------------------------------------------------------------

    def finish(self) -> None:
        """Note that the routing has ended or a stream has reported its outcome. Publish the trace after the last."""
        self._unfinished -= 1
        if not self._unfinished:
            self._publish(self)

    def message(self, server: str) -> bytes:
        """Return the trace as JSON. ``server`` is the JSON object that describes the tracing server."""
        request = Members()
        request.add_raw_json("header", self._encode_headers_as_json())
        request.number("msgsize", self._size)
        members = Members()
        members.add_raw_json("server", server)
        members.add_raw_json("request", request.to_json())
        members.add_int_if_nonzero("hops", self._hops)
        members.add_raw_json("events", json_array([text for _, text in sorted(self._events, key=_event_rank)]))
        return members.to_json().encode()

    def _encode_headers_as_json(self) -> str:
        values: dict[str, list[str]] = {}
        for name, value in headers.parse(self._block):
            values.setdefault(_decode_utf8(name), []).append(_decode_utf8(value))
        shown = [f"{quote(name)}:{encode_string_array(values[name])}" for name in sorted(values)]
        return "{" + ",".join(shown) + "}"


def _event_rank(event: tuple[int, str]) -> int:
    return event[0]


def _decode_utf8(data: bytes) -> str:
    return data.decode("utf-8", "replace")
