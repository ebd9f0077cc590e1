"""Reports a message that cannot cross a route or a leaf node connection (docs/decisions/0037)."""

from refjs.core.account.account import Account
from refjs.core.engine.engine import Engine
from refjs.core.engine.outputs import list_receivers
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.units import Subject
from refjs.core.wire import headers


def refuse_for_full_link(engine: Engine, account: Account, message: Message, remote: str) -> None:
    """Drop a message for the server ``remote``. A request gets an error, unless somebody else can answer it."""
    engine.log_rate_limited(Level.WARN, f"Slow Consumer Detected: dropping messages for the server {remote!r}")
    if _is_request(message) and engine.outputs.is_behind_full_links(account, message.target):
        _post_error(engine, account, message.reply, b"429 Too Many Requests", table.STREAM_TOO_MANY_REQUESTS)


def refuse_for_size(engine: Engine, account: Account, message: Message, remote: str) -> None:
    """Drop a message for which the hub ``remote`` would close the connection. A waiting requester gets an error."""
    engine.log_rate_limited(Level.ERROR, f"Dropping a message that exceeds the max_payload of the server {remote!r}")
    if len(list_receivers(account, message.target)) > 1:
        return
    is_own_reply = message.origin is None and not message.reply
    if is_own_reply or _is_request(message):
        inbox = message.reply or message.target
        _post_error(engine, account, inbox, b"413 Message Too Large", table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)


def _is_request(message: Message) -> bool:
    """Return whether somebody waits for a reply. The reply subject of a delivery would take the error for an ack."""
    return message.reply != b"" and not message.reply.startswith(b"$JS.")


def _post_error(engine: Engine, account: Account, inbox: Subject, status: bytes, error: ApiError) -> None:
    block = headers.build(status, [])
    engine.router.post_unheld(account, inbox, b"", len(block), block + b'{"error":%b}' % error.to_json().encode())
