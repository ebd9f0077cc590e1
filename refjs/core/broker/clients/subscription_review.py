"""Incremental rechecking of client subscriptions after a reload changes permissions.

A client can have a very large number of subscriptions, so the server rechecks them in batches. New permissions
nevertheless take effect immediately. Until a subscription has been rechecked, ``Subscription.permits_delivery`` checks
the new permissions whenever a message's recipients are looked up. Batching delays only the removal of a forbidden
subscription and the error that is sent to the client.
"""

from collections import OrderedDict
from typing import Final, final

from refjs.core.account.permissions import CompiledPermissions
from refjs.core.account.subscription import Subscription
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.subject.grammar import has_wildcards
from refjs.core.types.log_line import Level
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import ConnId, Nanos

_PART: Final = 96
"""The number of subscriptions that are rechecked in one batch."""
_CONNECTION: Final = 4
"""The fixed cost of switching one connection to new permissions, as an equivalent number of subscription checks.

The fixed cost covers compiling the new permissions and freeing the old permissions.
"""
_ALL: Final = 1 << 60


@final
class _Review:
    """A snapshot of a connection's subscriptions, taken when the connection's permissions changed.

    ``next`` is the index of the first subscription that has not been rechecked yet.
    """

    __slots__ = ("before", "connection", "next", "rights", "subscriptions", "user")

    def __init__(self, connection: Connection, user: str, before: CompiledPermissions | None) -> None:
        self.connection = connection
        self.user = user
        self.rights = connection.rights
        self.before = before
        """The connection's previous permissions.

        Keeping a reference to the old permissions avoids freeing those of every connection at once.
        """
        self.subscriptions = list(connection.subs.values())
        self.next = 0


@final
class SubscriptionReviews:
    """Removes the subscriptions that are no longer permitted after a reload (PRO-AUT-008).

    The subscriptions are rechecked in batches, with a 1 ns timer between batches.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._timer = Timer(self._on_recheck_timer)
        self.waiting: OrderedDict[ConnId, _Review] = OrderedDict()

    def begin(self, connection: Connection, user: str, before: CompiledPermissions | None) -> None:
        """Schedule a recheck of a connection's subscriptions against the connection's new permissions.

        ``before`` holds the connection's old permissions. Before the broker handles another event, the caller must
        clear the route caches and call ``recheck_next_batch``.
        """
        self.finish(connection.id)
        review, rights = _Review(connection, user, before), connection.rights
        self.waiting[connection.id] = review
        if rights is not None:
            rights.is_new = True
        for subscription in review.subscriptions:
            subscription.rights = rights

    def recheck_next_batch(self) -> None:
        """Recheck one batch of subscriptions against their new permissions."""
        left = _PART
        while self.waiting and left > 0:
            left -= self._recheck_subscriptions(next(iter(self.waiting)), left) + _CONNECTION
        if self.waiting:
            self._engine.timers.set_for_next_turn(self._timer)

    def _on_recheck_timer(self, _now: Nanos) -> None:
        self.recheck_next_batch()

    def recheck_connection_batch(self, conn: ConnId) -> None:
        """Recheck the next batch of one connection's subscriptions now, without waiting for the timer."""
        self._recheck_subscriptions(conn, _PART)

    def finish(self, conn: ConnId) -> None:
        """Recheck all remaining subscriptions of one connection against its new permissions."""
        self._recheck_subscriptions(conn, _ALL)

    def _recheck_subscriptions(self, conn: ConnId, most: int) -> int:
        """Recheck up to ``most`` subscriptions of a connection, and return the number checked."""
        review = self.waiting.get(conn)
        if review is None:
            return 0
        connection, rights = review.connection, review.rights
        part = review.subscriptions[review.next : review.next + most]
        review.next += len(part)
        for subscription in part:
            if rights is None or connection.subs.get(subscription.sid) is not subscription:
                continue
            if not rights.may_subscribe(subscription.subject, subscription.queue):
                self._revoke_subscription(connection, subscription, review.user)
            elif not (rights.filters and has_wildcards(subscription.subject)):
                subscription.rights = None
        if review.next == len(review.subscriptions):
            del self.waiting[conn]
            if rights is not None:
                rights.is_new = False
        return len(part)

    def _revoke_subscription(self, connection: Connection, subscription: Subscription, user: str) -> None:
        subject, sid = _decode_subject(subscription.subject), _decode_subject(subscription.sid)
        self._engine.router.end(connection, subscription)
        if not connection.out:
            self._engine.router.dirty.append(connection)
        using = f" using queue {go_quote(_decode_subject(subscription.queue))}" if subscription.queue else ""
        connection.error(f"Permissions Violation for Subscription to {go_quote(subject)}{using} (sid {go_quote(sid)})")
        self._engine.log(
            Level.INFO,
            f"Removed sub {go_quote(subject)} (sid {go_quote(sid)}) for User {go_quote(user)} - not authorized",
        )


def _decode_subject(subject: bytes) -> str:
    return subject.decode("utf-8", "surrogateescape")
