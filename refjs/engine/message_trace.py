"""Message tracing, which reports a message's path to a subject named in its headers (PRO-TRC-001, ADR-41).

While a traced message is being routed, the router holds its trace. Each component that handles the message adds an
event to the trace. A trace-only message follows the normal path but is not delivered.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from refjs.account.subscription import Subscription
from refjs.types.json_members import Members, array
from refjs.types.json_text import quote, string_array
from refjs.types.units import Nanos, Subject
from refjs.wire import headers

if TYPE_CHECKING:
    from refjs.replica.outcomes import GroupOutcome

DEST: Final = b"Nats-Trace-Dest"
ONLY: Final = b"Nats-Trace-Only"
PARENT: Final = b"traceparent"
_DISABLED: Final = b"trace disabled"
_YES: Final = (b"1", b"true", b"on")
_PARENT_PARTS: Final = 4
_SAMPLED: Final = 1
ALWAYS: Final = 100
"""The sampling percentage that traces every message."""


def may_be_traced(block: bytes) -> bool:
    """Return whether a header block might request a trace. This fast check allows false positives."""
    return block.find(b"race") >= 0  # both header names contain "race", and ``find`` is much faster than ``in``


def destination(block: bytes, of_account: str) -> Subject:
    """Return the subject to which a message's trace is sent, or empty bytes if the headers request no trace.

    If a message has a sampled ``traceparent`` header, its trace goes to the account's trace destination,
    ``of_account``.
    """
    found = (headers.get(block, DEST) or b"").strip()
    if found:
        return b"" if found == _DISABLED else found
    return of_account.encode() if of_account and _is_sampled(headers.get(block, PARENT)) else b""


def _is_sampled(parent: bytes | None) -> bool:
    """Return whether a W3C ``traceparent`` header has the sampled flag set."""
    parts = (parent or b"").split(b"-")
    if len(parts) != _PARENT_PARTS:
        return False
    try:
        return bool(int(parts[-1], 16) & _SAMPLED)
    except ValueError:
        return False


def without_trace(block: bytes) -> bytes:
    """Return the headers with tracing disabled, so that a stored message is not traced again on delivery."""
    if not headers.has(block, DEST):
        return block
    return headers.replaced(block, DEST, _DISABLED)


@final
class MessageTrace:
    """The trace of one message."""

    def __init__(self, target: Subject, block: bytes, size: int, now: Nanos) -> None:
        self.target = target
        self.only = (headers.get(block, ONLY) or b"").lower() in _YES
        self.hidden = 0
        """The number of account boundaries that the traced message has crossed into accounts hidden from the trace.

        No trace events are recorded while the message is in a hidden account.
        """
        self._account = ""
        self._block = block
        self._size = size
        self._now = now
        self._events: list[tuple[int, str]] = []

    # -- events -------------------------------------------------------------------------------------------------

    def ingress(self, cid: int, name: str, account: str, subject: Subject, error: str = "") -> None:
        """Record the publishing client, and the error if the publish was rejected."""
        self._account = account
        members = self._event("in")
        self._client(members, cid, name)
        members.text("acc", account)
        members.text("subj", _text(subject))
        members.some_text("error", error)
        self._add(0, members)

    def mapped(self, subject: Subject) -> None:
        """Record that a subject mapping changed the message's subject."""
        members = self._event("sm")
        members.text("to", _text(subject))
        self._add(1, members)

    def imported(self, account: str, subject: Subject, there: Subject) -> None:
        """Record that a service import forwarded the message to ``account``."""
        members = self._event("si")
        members.text("acc", account)
        members.text("from", _text(subject))
        members.text("to", _text(there))
        self._add(2, members)

    def exported(self, account: str, there: Subject) -> None:
        """Record that a stream export forwarded the message to ``account``."""
        members = self._event("se")
        members.text("acc", account)
        members.text("to", _text(there))
        self._add(2, members)

    def egress(self, cid: int, name: str, account: str, subscription: Subscription) -> None:
        """Record in the trace that the message was delivered to a client.

        The trace event names the subscriber's account only if it differs from the publisher's account.
        """
        pattern, queue = subscription.subject, subscription.queue
        members = self._event("eg")
        self._client(members, cid, name)
        if account != self._account:
            members.text("acc", account)
        members.text("sub", _text(pattern))
        members.some_text("queue", _text(queue))
        self._add(3, members)

    def note_outcome(self, stream: str, subject: Subject, outcome: GroupOutcome) -> None:
        """Record in the trace whether a stream stored the message, if the result is known during routing."""
        from refjs.stream.entries import Refused, Skipped  # noqa: PLC0415 - needed only with JetStream

        error = outcome.error.text if isinstance(outcome, Refused) else ""
        self.stored(stream, subject, interest=not isinstance(outcome, Skipped), error=error)

    def stored(self, stream: str, subject: Subject, *, interest: bool = True, error: str = "") -> None:
        """Record whether a stream stored, skipped or rejected the message."""
        members = self._event("js")
        members.text("stream", stream)
        if error:
            members.text("error", error)
        else:
            members.text("subject", _text(subject))
            members.some_flag("nointerest", value=not interest)
        self._add(4, members)

    def _event(self, kind: str) -> Members:
        members = Members()
        members.text("type", kind)
        members.time("ts", self._now)
        return members

    def _client(self, members: Members, cid: int, name: str) -> None:
        members.number("kind", 0)
        members.number("cid", cid)
        members.some_text("name", name)

    def _add(self, rank: int, members: Members) -> None:
        if not self.hidden:
            self._events.append((rank, members.done()))

    # -- output -------------------------------------------------------------------------------------------------

    def message(self, server: str) -> bytes:
        """Return the trace as JSON. ``server`` is the JSON object that describes the tracing server."""
        request = Members()
        request.raw("header", self._headers())
        request.number("msgsize", self._size)
        members = Members()
        members.raw("server", server)
        members.raw("request", request.done())
        members.raw("events", array([text for _, text in sorted(self._events, key=_rank)]))
        return members.done().encode()

    def _headers(self) -> str:
        values: dict[str, list[str]] = {}
        for name, value in headers.parse(self._block):
            values.setdefault(_text(name), []).append(_text(value))
        shown = [f"{quote(name)}:{string_array(values[name])}" for name in sorted(values)]
        return "{" + ",".join(shown) + "}"


def _rank(event: tuple[int, str]) -> int:
    return event[0]


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace")
