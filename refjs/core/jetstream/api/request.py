"""A JetStream API request, with methods for sending its response (STR-API-001)."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.account.account import Account
from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.errors.table import STREAM_NOT_FOUND, ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.types.message import Message

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost


@final
class ApiRequest:
    """One API request, whose response has the type ``kind``."""

    __slots__ = ("_audit", "_router", "_streams", "account", "block", "body", "client", "kind", "reply", "tokens")

    def __init__(self, engine: Engine, streams: AccountStreams, kind: str, tokens: list[str], message: Message) -> None:
        self._router = engine.router
        self._audit = engine.audit
        self._streams = streams
        self.account: Account = streams.account
        self.kind = kind
        self.tokens = tokens
        """The subject tokens that follow the endpoint name, such as the stream and consumer names."""
        self.client = message.origin
        self.reply = message.reply
        self.block = message.headers()
        """The raw header block of the request."""
        self.body = message.payload()

    def answer(self, text: bytes, block: bytes = b"") -> None:
        """Send a response with optional headers, and count the request in the API statistics (STR-API-016)."""
        self._streams.api_total += 1
        self._send_reply_and_audit(text, block)

    def drop_without_reply(self) -> None:
        """Drop the request without a reply, because the stream or consumer that would reply does not exist."""
        self._audit.discard_request(self.account, self.reply)

    def reply_without_stats_or_audit(self, text: bytes) -> None:
        """Send a response without updating the API statistics or publishing an audit advisory.

        Only a successful STREAM.MSG.GET response is exempt from statistics and auditing (STR-API-016, EVT-ADV-001).
        """
        self._audit.discard_request(self.account, self.reply)
        self._send_reply_and_audit(text)

    def reply_with_error(self, error: ApiError) -> None:
        """Send an error response of the type that matches the request (ERR-GEN-001)."""
        self._streams.api_total += 1
        self._streams.api_errors += 1
        self._send_reply_and_audit(answers.encode_error_response(self.kind, error))

    def require_stream(self) -> StreamHost | None:
        """Return the stream named in the request subject, or reply with "stream not found" and return None."""
        host = self._streams.hosts.get(self.tokens[0])
        if host is None:
            self.reply_with_error(STREAM_NOT_FOUND)
        return host

    def _send_reply_and_audit(self, text: bytes, block: bytes = b"") -> None:
        if self.reply:
            self._router.post(self.account, self.reply, b"", len(block), block + text)
        self._audit.publish_advisory(self.account, self.reply, text)
