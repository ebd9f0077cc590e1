"""The protocol trace (``-V``), which logs each operation in nats-server's format."""

import json
import re
from functools import partial
from typing import Final, assert_never, final

from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.quoting import go_quote
from refjs.core.wire import leaf
from refjs.core.wire.leaf import ErrorGiven, InfoGiven, InterestBegan, InterestEnded, LeafMessage, LeafOperation
from refjs.core.wire.operations import (
    Connect,
    Ignored,
    Operation,
    Ping,
    Pong,
    Subscribe,
    Unsubscribe,
    Violation,
)
from refjs.server.log.logs import Log

_CRLF: Final = b"\r\n"
_MORE: Final = b"..."
_SECRETS: Final = frozenset(("pass", "auth_token", "sig", "proxy_sig", "jwt"))
_REDACTED: Final = b"[REDACTED]"
_CONTROL: Final = b"$REFJS."
"""The prefix of the control requests of a test server, whose headers carry a token."""
_STRING: Final = rb'"(?:[^"\\]|\\.)*"'
_FIELD: Final = re.compile(rb"(%b)(?:(\s*:\s*)(%b))?" % (_STRING, _STRING))
"""A regular expression that matches a JSON string, or a whole ``"name": "value"`` pair of strings."""


@final
class Tracer:
    """Logs received operations as ``<<-`` lines and sent operations as ``->>`` lines.

    Payloads are truncated to ``shown_max`` bytes (0 means no limit). With ``headers_only``, only the headers of a
    message are logged.
    """

    def __init__(self, log: Log, *, shown_max: int = 0, headers_only: bool = False) -> None:
        self._log = log
        self._shown_max = shown_max
        self._headers_only = headers_only

    def trace_incoming(self, name: str, operations: list[Operation]) -> None:
        """Trace the operations received from a client, with secrets redacted."""
        for operation in operations:
            line = _rebuild_client_control_line(operation)
            if line:
                self._write_line(name, f"<<- [{_decode_utf8(line)}]")
            if isinstance(operation, Message) and operation.header_size and operation.subject.startswith(_CONTROL):
                self._trace_payload(name, "<<-", _REDACTED + operation.payload(), len(_REDACTED))
            elif isinstance(operation, Message):
                self._trace_payload(name, "<<-", operation.body, operation.header_size)

    def trace_outgoing(self, name: str, data: bytes) -> None:
        """Trace the outgoing operations in ``data``, which must contain only complete operations."""
        position = 0
        while position < len(data):
            end = data.index(_CRLF, position)
            line = data[position:end]
            position = end + len(_CRLF)
            verb = line.split(b" ", 1)[0]
            if verb == b"INFO":  # Like nats-server, omit INFO from the protocol trace.
                continue
            if verb == b"CONNECT":
                line = _redacted_connect_line(line.removeprefix(b"CONNECT "))
            shown = _decode_utf8(line).removeprefix("+").replace("'", "")
            self._write_line(name, f"->> [{shown}]")
            if verb in (b"MSG", b"HMSG", b"LMSG"):
                words = line.rsplit(b" ", 2)
                size, header_size = int(words[2]), int(words[1]) if verb == b"HMSG" else 0
                self._trace_payload(name, "->>", data[position : position + size], header_size)
                position += size + len(_CRLF)

    def trace_leaf_incoming(self, name: str, operations: list[LeafOperation]) -> None:
        """Trace the operations received on a leaf node connection."""
        for operation in operations:
            self._write_line(name, f"<<- [{_decode_utf8(_rebuild_leaf_control_line(operation))}]")
            if isinstance(operation, LeafMessage):
                self._trace_payload(name, "<<-", operation.body, operation.header_size)

    def _trace_payload(self, name: str, arrow: str, body: bytes, header_size: int) -> None:
        if self._headers_only:
            if not header_size:
                return
            body = body[:header_size].removesuffix(_CRLF + _CRLF)
        if 0 < self._shown_max < len(body):
            body = body[: self._shown_max] + _MORE
        self._write_line(name, f"{arrow} MSG_PAYLOAD: [{go_quote(_decode_utf8(body))}]")

    def _write_line(self, name: str, text: str) -> None:
        self._log.write(Level.TRACE, f"{name} - {text}")


def _rebuild_client_control_line(operation: Operation) -> bytes:
    """Reconstruct the control line of a client operation. Return empty bytes if the operation is not traced."""
    match operation:
        case Connect():
            return _redacted_connect_line(operation.options)
        case Message():
            size = len(operation.body)
            if operation.header_size:
                return _join_words(
                    b"HPUB", operation.subject, operation.reply, b"%d %d" % (operation.header_size, size)
                )
            return _join_words(b"PUB", operation.subject, operation.reply, b"%d" % size)
        case Subscribe():
            return _join_words(b"SUB", operation.subject, operation.queue, operation.sid)
        case Unsubscribe():
            return _join_words(b"UNSUB", operation.sid, b"%d" % operation.max_msgs if operation.max_msgs else b"")
        case Ping():
            return b"PING"
        case Pong():
            return b"PONG"
        case Ignored() | Violation():
            return b""
        case _:
            assert_never(operation)


def _rebuild_leaf_control_line(operation: LeafOperation) -> bytes:
    """Reconstruct the control line of a leaf node operation."""
    match operation:
        case LeafMessage():
            return leaf.message_control_line(operation)
        case InterestBegan():
            return leaf.encode_subscribe(operation.subject, operation.queue, operation.weight).rstrip()
        case InterestEnded():
            return leaf.encode_unsubscribe(operation.subject, operation.queue).rstrip()
        case Connect():
            return _redacted_connect_line(operation.options)
        case InfoGiven():
            return b"INFO " + operation.record
        case ErrorGiven():
            return b"-ERR " + operation.text.encode()
        case Ping():
            return b"PING"
        case Pong():
            return b"PONG"
        case Ignored() | Violation():
            return b"?"
        case _:
            assert_never(operation)


def _redacted_connect_line(options: bytes) -> bytes:
    """Return a CONNECT line with its secrets redacted.

    Secret fields are recognized regardless of letter case and JSON escapes, because the server's CONNECT parser accepts
    those spellings too. If the CONNECT options are malformed, the secrets cannot be located, so all options are
    redacted.
    """
    tokens: set[object] = set()
    try:
        json.loads(_decode_utf8(options), object_pairs_hook=partial(_collect_tokens, tokens))
    except ValueError, TypeError, RecursionError:
        return b"CONNECT " + _REDACTED
    return b"CONNECT " + _FIELD.sub(partial(_redact_field_if_secret, tokens), options)


def _collect_tokens(tokens: set[object], fields: list[tuple[str, object]]) -> None:
    """Add the auth tokens to ``tokens``, because a leaf node repeats its token as the user name."""
    if any(name.casefold() in _SECRETS and not isinstance(value, str | None) for name, value in fields):
        raise TypeError("a secret is not a string")
    tokens.update(value for name, value in fields if name.casefold() == "auth_token" and value)


def _redact_field_if_secret(tokens: set[object], field: re.Match[bytes]) -> bytes:
    if field[3] is None:
        return field[0]
    name, value = json.loads(_decode_utf8(field[1])).casefold(), json.loads(_decode_utf8(field[3]))
    if name not in _SECRETS and not (name == "user" and value in tokens):
        return field[0]
    return b'%b%b"%b"' % (field[1], field[2], _REDACTED)


def _join_words(*words: bytes) -> bytes:
    return b" ".join(word for word in words if word)


def _decode_utf8(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")
