"""Another security configuration comes into force while clients are connected (PRO-AUT-008, CFG-RLD-002).

A connection whose user exists no more, or belongs to another account now, is closed without a word; one whose password
is another is refused; the others have the new permissions and limits at once.  One whose user and limits are as before
costs next to nothing.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, final

from refjs.account.account import Account
from refjs.account.config import NO_LIMIT, SecurityConfig
from refjs.account.permissions import SubjectLists
from refjs.account.verdict import Admitted, LoginRefused, Undecided
from refjs.broker.clients.connection_limit import close_too_many
from refjs.broker.clients.login import Logins
from refjs.broker.clients.static_users import StaticUsers, resolved
from refjs.broker.clients.subscription_review import SubscriptionReviews
from refjs.engine.accounts import configured_accounts
from refjs.engine.connection import Connection
from refjs.engine.engine import Engine

_MAX_SUBSCRIPTIONS: Final = "maximum subscriptions exceeded"
_REVOKED: Final = "Credentials Revoked"


@final
class SecurityReload:
    """Puts a configuration of users and accounts into the place of the one that is in force."""

    def __init__(self, engine: Engine, logins: Logins, reviews: SubscriptionReviews, users: StaticUsers) -> None:
        self._engine = engine
        self._logins = logins
        self._reviews = reviews
        self._users = users
        self._kept: set[str] = set()
        """The accounts that are there after the reload."""
        self._limited: dict[str, Account] = {}
        """The accounts whose limits are others."""
        self._regranted: dict[str, Account] = {}
        """The accounts in which a client has other permissions."""
        self._lists: dict[str, SubjectLists] = {}
        """By user, for all of its connections."""

    def apply(self, security: SecurityConfig) -> None:
        """Let ``security`` decide from now on; accounts that it does not know are gone on return."""
        engine = self._engine
        self._put_accounts(security)
        self._users.reload(security)
        self._reload_websockets(security)
        stands, limited = self._users.is_still_valid, self._limited
        for connection in list(engine.router.connections.values()):
            admitted = connection.admitted
            if admitted is None or admitted.account in limited or not stands(admitted):
                self._look_again(connection)
            if connection.responder is not None:  # whether its permissions are others or not
                connection.responder.forget_replies()
        self._refuse_outdated_logins()
        for account in self._regranted.values():
            self._forget_routes_to(account)
        self._reviews.go_on()
        for account in [engine.accounts.default, *limited.values()]:  # who has not logged in counts in the first
            close_too_many(engine, account)
        for name in [name for name in engine.accounts.by_name if name not in self._kept]:
            engine.accounts.remove(name)

    def _reload_websockets(self, security: SecurityConfig) -> None:
        """Let WebSocket know the new users, too, where it has no more of its own than a ``no_auth_user``."""
        own, users = self._engine.options.websocket_security, self._logins.of_websockets
        if own is not None and users is not None and own.no_auth_user:
            users.reload(replace(security, no_auth_user=own.no_auth_user))

    def _put_accounts(self, security: SecurityConfig) -> None:
        accounts = self._engine.accounts
        self._engine.options.security = security
        for config in configured_accounts(security):
            self._kept.add(config.name)
            account = accounts.get(config.name)
            if account is None or account.config is not config:
                if account is not None and account.config.limits != config.limits:
                    self._limited[config.name] = account
                accounts.put(config)
        accounts.system = accounts.by_name[security.system_account]

    def _refuse_outdated_logins(self) -> None:
        """Refuse a client that logs in a second time, where its password is being checked for what a user was."""
        router = self._engine.router
        for conn, granted in self._logins.being_checked():
            connection = router.connections[conn]
            if connection.admitted is not None and not connection.closing and not self._users.is_still_valid(granted):
                router.dirty.append(connection)
                self._logins.refuse_unauthenticated(connection)

    def _forget_routes_to(self, account: Account) -> None:
        """Forget the routes that have subscriptions of ``account``: its own, and those of accounts it imports from."""
        account.forget_routes()
        for item in account.config.stream_imports:
            exporter = self._engine.accounts.get(item.account)
            if exporter is not None:
                exporter.forget_routes()

    def _look_again(self, connection: Connection) -> None:
        self._engine.router.dirty.append(connection)
        admitted = connection.admitted
        if admitted is None:
            if self._users.required:
                self._logins.refuse_unauthenticated(connection)
            else:
                self._logins.cancel_auth_timeout(connection)
        elif admitted.by_callout:
            self._keep_guest(connection, admitted.account)
        elif admitted.user and self._users.account_of(admitted.user) != admitted.account:
            connection.closing = _REVOKED
        else:
            verdict = self._users.still(admitted.user) or self._decide(connection)
            if isinstance(verdict, Admitted) and verdict.account == admitted.account:
                self._follow(connection, admitted, verdict)
            elif isinstance(verdict, Admitted):
                connection.closing = _REVOKED
            else:
                self._logins.refuse_unauthenticated(connection)

    def _follow(self, connection: Connection, before: Admitted, now: Admitted) -> None:
        """Grant what a user may do now."""
        permissions, rights = now.permissions, connection.rights
        if permissions is before.permissions:
            connection.admitted = now
            self._logins.limit_again(connection)
        else:
            if permissions is not None and now.user not in self._lists:
                self._lists[now.user] = SubjectLists(permissions)
            self._logins.grant(connection, now, self._lists.get(now.user))
            self._reviews.begin(connection, now.user, rights)
            self._regranted[now.account] = connection.account
        if NO_LIMIT < connection.max_subscriptions < len(connection.subs):
            self._reviews.finish(connection.id)  # those that are forbidden do not count
        if NO_LIMIT < connection.max_subscriptions < len(connection.subs):
            self._engine.log_client_error(connection, _MAX_SUBSCRIPTIONS)
            connection.fail(_MAX_SUBSCRIPTIONS)

    def _keep_guest(self, connection: Connection, account: str) -> None:
        """Leave a client that a service has let in as it is, unless configured logins have changed (CFG-RLD-005)."""
        is_kept = account in self._kept and self._users.same_logins
        if not is_kept:
            connection.closing = _REVOKED

    def _decide(self, connection: Connection) -> Admitted | LoginRefused | Undecided:
        return resolved(self._users.decide(connection, connection.options), self._engine.crypto)
