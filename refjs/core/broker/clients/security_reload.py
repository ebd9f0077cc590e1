"""Reloading of the security configuration while clients are connected (PRO-AUT-008, CFG-RLD-002).

A connection is closed silently if its user was removed or moved to another account. A connection is closed with an
authorization error if its user's password has changed. The connections that stay open after a reload get their new
permissions and limits immediately. Connections whose user and limits are unchanged add almost no cost to a reload.
"""

from dataclasses import replace
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.claims.jwt import is_algorithm_allowed
from refjs.core.account.config import SecurityConfig
from refjs.core.account.verdict import Admitted, LoginRefused, Undecided
from refjs.core.broker.clients.connection_limit import enforce_connection_limit
from refjs.core.broker.clients.login import Logins
from refjs.core.broker.clients.regrants import Regrants
from refjs.core.broker.clients.static_users import StaticUsers, finish_bcrypt_check_now
from refjs.core.broker.clients.subscription_review import SubscriptionReviews
from refjs.core.engine.accounts import configured_accounts
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine

_REVOKED: Final = "Credentials Revoked"


@final
class SecurityReload:
    """Replaces the active configuration of users and accounts with a new configuration."""

    def __init__(self, engine: Engine, logins: Logins, reviews: SubscriptionReviews, users: StaticUsers) -> None:
        self._engine = engine
        self._logins = logins
        self._regrants = Regrants(engine, logins, reviews)
        self._users = users
        self._kept: set[str] = set()
        """The names of the accounts that exist after the reload."""
        self._limited: dict[str, Account] = {}
        """The accounts whose limits have changed."""
        self._keeps_guests = True
        """Whether the server's tags, on which the auth callout service may base its decisions, are unchanged."""

    def apply(self, security: SecurityConfig) -> None:
        """Apply ``security``, and remove the accounts that the new configuration does not define."""
        engine = self._engine
        self._keeps_guests = engine.options.security.server_tags == security.server_tags
        self._update_accounts(security)
        self._users.reload_users(security)
        self._reload_websocket_users(security)
        stands, limited = self._users.is_user_config_unchanged, self._limited
        for connection in list(engine.router.connections.values()):
            admitted = connection.admitted
            if admitted is None or admitted.account in limited or not stands(admitted):
                self._recheck_connection_auth(connection)
            # Every reload revokes a client's temporary permissions to reply to requests that it has received.
            if connection.responder is not None:
                connection.responder.revoke_allowed_replies()
        self._refuse_outdated_logins()
        self._regrants.start_subscription_review()
        # Also enforce the connection limit of the default account, which holds the unauthenticated clients.
        for account in [engine.accounts.default, *limited.values()]:
            enforce_connection_limit(engine, account)
        for name in [name for name in engine.accounts.by_name if name not in self._kept]:
            engine.accounts.remove(name)

    def _reload_websocket_users(self, security: SecurityConfig) -> None:
        """Reload the WebSocket listener's users if the listener shares the server's user list.

        The WebSocket listener shares the server's user list when it overrides only ``no_auth_user``.
        """
        own, users = self._engine.options.websocket_security, self._logins.of_websockets
        if own is not None and users is not None and own.no_auth_user:
            users.reload_users(replace(security, no_auth_user=own.no_auth_user))

    def _update_accounts(self, security: SecurityConfig) -> None:
        accounts = self._engine.accounts
        self._engine.options.security = security
        for config in configured_accounts(security):
            self._kept.add(config.name)
            account = accounts.get(config.name)
            if account is None or account.config is not config:
                if account is not None and account.config.limits != config.limits:
                    self._limited[config.name] = account
                accounts.add_or_update(config)
        accounts.system = accounts.by_name[security.system_account]

    def _refuse_outdated_logins(self) -> None:
        """Reject each client whose user was changed by the reload while the client was re-authenticating."""
        router = self._engine.router
        for conn, granted in self._logins.pending_password_checks():
            connection = router.connections[conn]
            if (
                connection.admitted is not None
                and not connection.closing
                and not self._users.is_user_config_unchanged(granted)
            ):
                router.dirty.append(connection)
                self._logins.refuse_unauthenticated(connection)

    def _recheck_connection_auth(self, connection: Connection) -> None:
        self._engine.router.dirty.append(connection)
        admitted = connection.admitted
        if admitted is None:
            if self._users.required:
                self._logins.refuse_unauthenticated(connection)
            else:
                self._logins.cancel_auth_timeout(connection)
        elif admitted.by_callout:
            self._close_if_callout_login_invalid(connection, admitted)
        elif admitted.user and self._users.account_of(admitted.user) != admitted.account:
            connection.closing = _REVOKED
        else:
            verdict = self._users.login_result_after_reload(admitted.user) or self._reauthenticate(connection)
            if isinstance(verdict, Admitted) and verdict.account == admitted.account:
                self._regrants.apply_to_connection(connection, admitted, verdict)
            elif isinstance(verdict, Admitted):
                connection.closing = _REVOKED
            else:
                self._logins.refuse_unauthenticated(connection)

    def _close_if_callout_login_invalid(self, connection: Connection, admitted: Admitted) -> None:
        """Close a connection that was accepted by auth callout if the reload invalidates its login (CFG-RLD-005).

        The connection stays open only if its account still exists, its JWT's algorithm is still allowed, and
        the configured users' credentials and the server's tags are unchanged.
        """
        user, allowed = admitted.claims, self._engine.options.security.allowed_algorithms
        is_kept = admitted.account in self._kept and self._users.same_logins and self._keeps_guests
        if not is_kept or (user is not None and not is_algorithm_allowed(user.claims, allowed)):
            connection.closing = _REVOKED

    def _reauthenticate(self, connection: Connection) -> Admitted | LoginRefused | Undecided:
        return finish_bcrypt_check_now(self._users.decide(connection, connection.options), self._engine.crypto)
