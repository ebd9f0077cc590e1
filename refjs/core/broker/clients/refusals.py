"""Enforcement of client permissions and limits, with nats-server's error messages (PRO-PRM, PRO-LIV-004).

The permission and limit checks run in the same order as in nats-server [observed 2.15.1]. For a SUB operation, the
server first checks that the queue name is not reserved. The server then checks the client's permissions, the limit on
subject tokens and the limit on subscriptions, in that order. The syntax of the subscription's subject is validated
last.
"""

from typing import Final, final

from refjs.core.account.config import NO_LIMIT
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.types.message import Message
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire.operations import Subscribe

_RESERVED_QUEUE: Final = b"_sys_"
_MAX_SUBSCRIPTIONS: Final = "maximum subscriptions exceeded"
_SAID_AGAIN: Final[Nanos] = 2 * SECOND
"""The minimum interval between log lines reporting that an account's clients exceeded the subscription limit."""


@final
class Refusals:
    """Rejects forbidden operations, and reports each rejection to the client and in the server log."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._said: dict[str, Nanos] = {}

    # -- publishing -----------------------------------------------------------------------------------------------

    def enforce_max_payload(self, connection: Connection, message: Message) -> bool:
        """Return whether a message is within the payload limit, and disconnect the client if not (PRO-LIV-005)."""
        size = len(message.body)
        if size <= connection.max_payload or connection.max_payload <= NO_LIMIT:
            return True
        self._engine.log_client_error(connection, f"maximum payload exceeded: {size} vs {connection.max_payload}")
        connection.close_with_error("Maximum Payload Violation")
        return False

    def refuse_publish(self, connection: Connection, subject: Subject) -> None:
        """Report a permissions violation for a publish on ``subject`` (PRO-PRM-002)."""
        connection.error(f"Permissions Violation for Publish to {_quote_subject(subject)}")
        self._engine.log_client_error(connection, f"Publish Violation - Subject {_quote_subject(subject)}")

    def refuse_reserved_reply(self, connection: Connection, reply: Subject) -> None:
        """Report a permissions violation for a publish with a reserved reply subject (PRO-SUB-007)."""
        connection.error(f"Permissions Violation for Publish with Reply of {_quote_subject(reply)}")
        self._engine.log_client_error(connection, f"Publish Violation - Reply {_quote_subject(reply)}")

    # -- subscribing ----------------------------------------------------------------------------------------------

    def authorize_subscribe(self, connection: Connection, operation: Subscribe) -> bool:
        """Return whether a subscription is allowed, and send the client an error if it is not."""
        subject, queue = operation.subject, operation.queue
        rights = connection.rights
        if queue == _RESERVED_QUEUE or (rights is not None and not rights.may_subscribe(subject, queue)):
            self._refuse_subscribe(connection, operation)
            return False
        if self._exceeds_subject_token_limit(subject):
            connection.error(f"Permissions Violation for Subscription to {_quote_subject(subject)}, too many tokens")
            sid = _decode_subject(operation.sid)
            text = f"Subscription Violation Too Many Tokens - Subject {_quote_subject(subject)}, SID {sid}"
            self._engine.log_client_error(connection, text)
            return False
        if NO_LIMIT < connection.max_subscriptions <= len(connection.subs):
            connection.error(_MAX_SUBSCRIPTIONS)
            self._log_subscription_limit(connection)
            return False
        return True

    def _exceeds_subject_token_limit(self, subject: Subject) -> bool:
        limit = self._engine.options.max_sub_tokens
        return 0 < limit <= subject.count(b".")

    def _refuse_subscribe(self, connection: Connection, operation: Subscribe) -> None:
        subject, queue, sid = (
            _decode_subject(operation.subject),
            _decode_subject(operation.queue),
            _decode_subject(operation.sid),
        )
        using = f" using queue {go_quote(queue)}" if queue else ""
        connection.error(f"Permissions Violation for Subscription to {go_quote(subject)}{using}")
        named = f", Queue: {go_quote(queue)}" if queue else ""
        self._engine.log_client_error(
            connection, f"Subscription Violation - Subject {go_quote(subject)}{named}, SID {sid}"
        )

    def _log_subscription_limit(self, connection: Connection) -> None:
        """Log that the subscription limit was exceeded, with rate limiting per account."""
        account, now = connection.account.name, self._engine.now
        last = self._said.get(account)
        if last is None or now - last >= _SAID_AGAIN:
            self._said[account] = now
            self._engine.log_client_error(connection, _MAX_SUBSCRIPTIONS)


def _decode_subject(subject: bytes) -> str:
    return subject.decode("utf-8", "surrogateescape")


def _quote_subject(subject: bytes) -> str:
    return go_quote(_decode_subject(subject))
