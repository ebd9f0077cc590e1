"""How the subscriptions of clients are held to other permissions: some at a time, for there may be very many.

The permissions count at once all the same.  Until its turn has come, a subscription is asked whether it is allowed
whenever a route to it is looked for (``Subscription.receives``); only its end, and the word of it, come later.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, final

from refjs.account.permissions import CompiledPermissions
from refjs.account.subscription import Subscription
from refjs.engine.connection import Connection
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.subject.grammar import has_wildcards
from refjs.types.log_line import Level
from refjs.types.quoting import go_quote
from refjs.types.units import ConnId, Nanos

_PART: Final = 96
"""How many subscriptions are looked at before others have their turn."""
_CONNECTION: Final = 4
"""To compile the permissions of a connection, and to free those before, costs as much as so many subscriptions."""
_ALL: Final = 1 << 60


@final
class _Review:
    """The subscriptions that a connection had when it got its rights; those before ``next`` were looked at."""

    __slots__ = ("before", "connection", "next", "rights", "subscriptions", "user")

    def __init__(self, connection: Connection, user: str, before: CompiledPermissions | None) -> None:
        self.connection = connection
        self.user = user
        self.rights = connection.rights
        self.before = before
        """Kept so that it is freed in a part, too."""
        self.subscriptions = list(connection.subs.values())
        self.next = 0


@final
class SubscriptionReviews:
    """Ends the subscriptions that a reload has forbidden (PRO-AUT-008), in turns a nanosecond apart."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._timer = Timer(self._on_timeout)
        self.waiting: OrderedDict[ConnId, _Review] = OrderedDict()

    def begin(self, connection: Connection, user: str, before: CompiledPermissions | None) -> None:
        """Let ``connection`` receive by the rights that it has in the place of ``before``, once routes are forgotten.

        ``go_on`` is to be called in the same turn.
        """
        self.finish(connection.id)
        review, rights = _Review(connection, user, before), connection.rights
        self.waiting[connection.id] = review
        if rights is not None:
            rights.is_new = True
        for subscription in review.subscriptions:
            subscription.rights = rights

    def go_on(self) -> None:
        """Look at a part of what waits, and leave the rest for later; at all of it where nothing is done in parts."""
        left = _PART if self._engine.incremental else _ALL
        while self.waiting and left > 0:
            left -= self._look(next(iter(self.waiting)), left) + _CONNECTION
        if self.waiting:
            self._engine.timers.set(self._timer, self._engine.now + 1)

    def _on_timeout(self, _now: Nanos) -> None:
        self.go_on()

    def go_on_with(self, conn: ConnId) -> None:
        """Look at a part of what waits of one connection, before its turn has come."""
        self._look(conn, _PART)

    def finish(self, conn: ConnId) -> None:
        """Look at all that waits of one connection."""
        self._look(conn, _ALL)

    def _look(self, conn: ConnId, most: int) -> int:
        """Look at ``most`` subscriptions of a connection, or fewer; return how many they were."""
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
                self._end(connection, subscription, review.user)
            elif not (rights.filters and has_wildcards(subscription.subject)):
                subscription.rights = None
        if review.next == len(review.subscriptions):
            del self.waiting[conn]
            if rights is not None:
                rights.is_new = False
        return len(part)

    def _end(self, connection: Connection, subscription: Subscription, user: str) -> None:
        subject, sid = _text(subscription.subject), _text(subscription.sid)
        self._engine.router.end(connection, subscription)
        if not connection.out:
            self._engine.router.dirty.append(connection)
        using = f" using queue {go_quote(_text(subscription.queue))}" if subscription.queue else ""
        connection.error(f"Permissions Violation for Subscription to {go_quote(subject)}{using} (sid {go_quote(sid)})")
        self._engine.log(
            Level.INFO,
            f"Removed sub {go_quote(subject)} (sid {go_quote(sid)}) for User {go_quote(user)} - not authorized",
        )


def _text(subject: bytes) -> str:
    return subject.decode("utf-8", "surrogateescape")
