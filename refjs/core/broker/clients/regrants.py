"""Applying new permissions and limits to clients that are already connected (PRO-AUT-008, PRO-AUT-015)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT
from refjs.core.account.permissions import SubjectLists
from refjs.core.account.verdict import Admitted
from refjs.core.broker.clients.login import Logins
from refjs.core.broker.clients.subscription_review import SubscriptionReviews
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine

_MAX_SUBSCRIPTIONS: Final = "maximum subscriptions exceeded"


@final
class Regrants:
    """One batch of changes to connected clients.

    Call ``apply_to_connection`` for each client, and then ``start_subscription_review`` once.
    """

    def __init__(self, engine: Engine, logins: Logins, reviews: SubscriptionReviews) -> None:
        self._engine = engine
        self._logins = logins
        self._reviews = reviews
        self._accounts: dict[str, Account] = {}
        """The accounts in which at least one client's permissions have changed."""
        self._lists: dict[str, SubjectLists] = {}
        """The compiled permission lists of each user, shared by all of that user's connections."""

    def apply_to_connection(self, connection: Connection, before: Admitted, now: Admitted) -> None:
        """Apply a user's new permissions and limits to a connection."""
        permissions, rights = now.permissions, connection.rights
        if permissions is before.permissions:
            connection.admitted = now
            self._logins.reapply_limits(connection)
        else:
            if permissions is not None and now.user not in self._lists:
                self._lists[now.user] = SubjectLists(permissions)
            self._logins.apply_permissions_and_limits(connection, now, self._lists.get(now.user))
            self._reviews.begin(connection, now.user, rights)
            self._accounts[now.account] = connection.account
        if NO_LIMIT < connection.max_subscriptions < len(connection.subs):
            # Remove the forbidden subscriptions first, so that they do not count toward the subscription limit.
            self._reviews.finish(connection.id)
        if NO_LIMIT < connection.max_subscriptions < len(connection.subs):
            self._engine.log_client_error(connection, _MAX_SUBSCRIPTIONS)
            connection.close_with_error(_MAX_SUBSCRIPTIONS)

    def start_subscription_review(self) -> None:
        """Clear the affected route caches, and start to remove the subscriptions that are no longer allowed."""
        for account in self._accounts.values():
            account.clear_route_cache()
            for item in account.config.stream_imports:
                exporter = self._engine.accounts.get(item.account)
                if exporter is not None:
                    exporter.clear_route_cache()
        self._reviews.recheck_next_batch()
