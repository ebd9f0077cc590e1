"""The effect of a new account JWT or of new trust settings on the connections that are already open (PRO-AUT-015)."""

from dataclasses import replace
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.claims.claim_token import AccountClaims
from refjs.core.account.connection_kind import LEAF_KINDS
from refjs.core.account.verdict import VIOLATION, Admitted
from refjs.core.broker.clients.auth_callout import deny_callout_subjects
from refjs.core.broker.clients.clients import Clients
from refjs.core.broker.clients.connection_limit import account_connections, enforce_connection_limit
from refjs.core.broker.clients.operator_users import OperatorUsers
from refjs.core.broker.clients.regrants import Regrants
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine

_REVOKED: Final = "User Authentication Revoked"


@final
class ClaimUpdates:
    """Closes the connections that are no longer authorized, and gives the others their new permissions and limits."""

    def __init__(self, engine: Engine, clients: Clients, users: OperatorUsers) -> None:
        self._engine = engine
        self._clients = clients
        self._users = users

    def recheck_account_connections(self, account: Account, before: AccountClaims, claims: AccountClaims) -> None:
        """Recheck the connections of an account whose claims have changed from ``before`` to ``claims``."""
        regrants = Regrants(self._engine, self._clients.logins, self._clients.reviews)
        has_new_defaults = before.default_permissions != claims.default_permissions
        for connection in account_connections(self._engine, account):
            admitted = connection.admitted
            if admitted is None or connection.closing:
                continue
            self._engine.router.dirty.append(connection)
            if _close_if_user_jwt_invalidated(connection, admitted, before, claims):
                continue
            is_changed = has_new_defaults and admitted.has_default_permissions
            if connection.kind not in LEAF_KINDS:
                regrants.apply_to_connection(
                    connection, admitted, _apply_default_permissions(admitted, claims) if is_changed else admitted
                )
            elif is_changed:  # A leaf node learns its permissions only in the handshake, so it must reconnect.
                connection.closing = "Credentials Revoked"
        regrants.start_subscription_review()
        enforce_connection_limit(self._engine, account, with_leafnodes=True)

    def close_untrusted_connections(self) -> None:
        """Close the connections that the reloaded trust settings exclude, and those that an auth callout admitted."""
        for account in self._engine.accounts.by_name.values():
            for connection in account_connections(self._engine, account):
                admitted = connection.admitted
                user = None if admitted is None else admitted.claims
                if admitted is None or user is None or connection.closing:
                    continue
                if admitted.by_callout or self._users.user_exclusion_reason(user):
                    self._engine.router.dirty.append(connection)
                    self._engine.log_client_error(connection, "authentication error")
                    connection.close_with_error(VIOLATION)


def _close_if_user_jwt_invalidated(
    connection: Connection, admitted: Admitted, before: AccountClaims, claims: AccountClaims
) -> bool:
    """Close a connection if the new claims no longer accept its user JWT. Return whether it was closed."""
    user = admitted.claims
    if user is None:
        return False
    signer = user.claims.issuer
    if claims.is_user_revoked(user.claims.subject, user.claims.issued_at):
        connection.close_with_error(_REVOKED)
    elif not claims.is_authorized_signer(signer) or before.signing_keys.get(signer) != claims.signing_keys.get(signer):
        connection.closing = "Authentication Failure"
    elif claims.limits.disallow_bearer and admitted.is_bearer:
        connection.close_with_error(VIOLATION)
    return bool(connection.closing)


def _apply_default_permissions(admitted: Admitted, claims: AccountClaims) -> Admitted:
    permissions = claims.default_permissions
    if admitted.by_callout and claims.callout.auth_users:
        permissions = deny_callout_subjects(permissions)
    return replace(admitted, permissions=permissions)
