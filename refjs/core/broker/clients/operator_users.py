"""Authentication in operator mode, where users are identified by signed JWTs (PRO-AUT-004).

This module defines all checks on a user JWT and the order of those checks. The ``claimed_accounts`` module manages the
account JWTs. If an account uses auth callout, logins to that account are passed on to the auth service (PRO-AUT-006).
"""

from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, UserClaims, UserLimits, read_user_jwt
from refjs.core.account.claims.claimed_config import NOTHING, effective_user_limits
from refjs.core.account.claims.jwt import require_allowed_algorithm
from refjs.core.account.claims.nkey import NkeyError, decode_public_key
from refjs.core.account.claims.signature import decode_signature
from refjs.core.account.claims.user_errors import find_user_errors
from refjs.core.account.config import TrustConfig
from refjs.core.account.connection_kind import is_kind_allowed_by_jwt
from refjs.core.account.login_expiry import is_outside_allowed_times, login_expiry_deadline
from refjs.core.account.networks import is_in_networks
from refjs.core.account.verdict import Admitted, LoginRefused, Undecided, Verdict
from refjs.core.broker.clients.auth_callout import Callout
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.callout_authority import ClaimedAuthority
from refjs.core.broker.clients.claim_lookups import ClaimLookups
from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts, has_expired_operator
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.types.log_line import Level
from refjs.core.wire.connect import ConnectOptions

_LOOPBACK: Final = ("127.0.0.0/8", "::1/128", "::ffff:127.0.0.0/104")
_NOT_SYNCHRONIZED: Final = LoginRefused(
    "Account JWTs Not Synchronized",
    "login refused: the account JWTs may be outdated until this server has reached a majority of its cluster",
)
"""Clients stop reconnecting after repeated authorization errors, so this refusal has its own text."""


@final
class OperatorUsers(Authenticator):
    """Authenticates clients by their user JWTs."""

    def __init__(self, engine: Engine, accounts: ClaimedAccounts, lookups: ClaimLookups, callout: Callout) -> None:
        self.required = self.announced = self.nonce = True
        self._engine = engine
        self._accounts = accounts
        self._callout = callout
        self._zones = callout.zones
        self._lookups = lookups

    @property
    def _trust_config(self) -> TrustConfig:
        config = self._engine.options.security.trust
        assert config is not None, "a server cannot leave operator mode while it runs"
        return config

    def allows_login_without_connect(self) -> bool:
        return False

    def decide(self, connection: Connection, options: ConnectOptions) -> Verdict:
        options.jwt = options.jwt or self._trust_config.default_sentinel
        try:
            user = read_user_jwt(options.jwt, self._engine.crypto.signature_matches)
        except ClaimsError:
            return self._log_and_build_refusal(connection, "Authentication requires a user JWT")
        fault = self._find_user_claims_error(user)
        if fault:
            return self._log_and_build_refusal(connection, fault)
        if self._lookups.load_account_for_login(user.account, lambda: self._resume_login(connection, options, user)):
            return self._authenticate_user(connection, options, user)
        return Undecided()

    def user_exclusion_reason(self, user: UserClaims) -> str:
        """Return why the server's configuration excludes a user, or an empty string if it does not."""
        try:
            require_allowed_algorithm(user.claims, self._engine.options.security.allowed_algorithms)
        except ClaimsError as error:
            return f"User JWT not valid: {error}"
        pinned = self._trust_config.pinned_accounts
        if pinned and user.account not in pinned and user.account != self._engine.accounts.system.name:
            return f"Account {user.account} not listed as operator pinned account"
        return ""

    def _resume_login(self, connection: Connection, options: ConnectOptions, user: UserClaims) -> None:
        """Decide a login that has waited for its account."""
        if connection.closing or connection.stopped:
            return
        fault = self._find_user_claims_error(user)  # A reload may have changed the result.
        verdict = (
            self._log_and_build_refusal(connection, fault)
            if fault
            else self._authenticate_user(connection, options, user)
        )
        if not isinstance(verdict, Undecided):
            self._engine.hooks.decide(connection.id, verdict)

    def _authenticate_user(
        self, connection: Connection, options: ConnectOptions, user: UserClaims
    ) -> Admitted | LoginRefused | Undecided:
        if not self._lookups.has_reached_majority() and not self._is_local_system_user(connection, user):
            return _NOT_SYNCHRONIZED
        account = self._accounts.find(user.account)
        if isinstance(account, str):
            return self._log_and_build_refusal(connection, f"Account JWT lookup error: {account}")
        if has_expired_operator(self._engine, self._accounts, account):
            return LoginRefused()
        try:
            limits = effective_user_limits(user, account)
        except ClaimsError as error:
            return self._log_and_build_refusal(connection, str(error))
        fault = self._find_account_claims_error(user, account, limits) or self._find_conn_type_or_signature_error(
            connection, options, user, limits
        )
        if fault:
            return self._log_and_build_refusal(connection, fault)
        if account.is_user_revoked(user.claims.subject, user.claims.issued_at):
            return self._log_and_build_refusal(connection, "User authentication revoked")
        fault = self._find_address_or_time_error(connection, limits)
        if fault:
            return self._log_and_build_refusal(connection, fault, Level.ERROR)
        if account.callout.auth_users and user.claims.subject not in account.callout.auth_users:
            callout_authority = ClaimedAuthority(account, self._accounts, self._lookups, self._engine)
            return self._callout.send_auth_request(connection, options, callout_authority, user.claims)
        return self._build_login_result(user, account, limits)

    def _is_local_system_user(self, connection: Connection, user: UserClaims) -> bool:
        """Return whether this is the login that an operator needs to rescue a cluster that has lost its majority."""
        return user.account == self._engine.accounts.system.name and is_in_networks(connection.host, _LOOPBACK)

    def _log_and_build_refusal(self, connection: Connection, reason: str, level: Level = Level.DEBUG) -> LoginRefused:
        self._engine.log(level, f"{connection.label} - {reason}")
        return LoginRefused()

    # -- checks, in order (each returns an error message or an empty string) --------------------------------------

    def _find_user_claims_error(self, user: UserClaims) -> str:
        faults = find_user_errors(user, self._zones, self._engine.now)
        if faults:
            return f"User JWT no longer valid: &{{Issues:[{' '.join(faults)}]}}"
        return self.user_exclusion_reason(user)

    def _find_account_claims_error(self, user: UserClaims, account: AccountClaims, limits: UserLimits) -> str:
        if self._accounts.is_expired(user.account):
            return "Account JWT has expired"
        if limits.bearer and account.limits.disallow_bearer:
            return "Account does not allow bearer tokens"
        return "proxy connection required" if limits.proxy_required else ""

    def _find_conn_type_or_signature_error(
        self, connection: Connection, options: ConnectOptions, user: UserClaims, limits: UserLimits
    ) -> str:
        """Check the connection type and the nonce signature, and return any error (PRO-AUT-003, PRO-AUT-009)."""
        if not is_kind_allowed_by_jwt(connection.kind, limits.connection_types):
            return "Connection type not allowed"
        if limits.bearer:
            return ""
        if not options.sig:
            return "Signature missing"
        signature = decode_signature(options.sig)
        if signature is None:
            return "Signature not valid base64"
        try:
            key = decode_public_key(user.claims.subject)[1]
        except NkeyError:
            return "User nkey not valid"
        made = self._engine.crypto.signature_matches(key, connection.nonce.encode(), signature)
        return "" if made else "Signature not verified"

    def _find_address_or_time_error(self, connection: Connection, limits: UserLimits) -> str:
        if limits.sources and not is_in_networks(connection.host, limits.sources):
            return f"Bad src Ip {connection.host}"
        return "Outside connect times" if is_outside_allowed_times(limits, self._zones, self._engine.now) else ""

    # -- granting the login -------------------------------------------------------------------------------------

    def _build_login_result(self, user: UserClaims, account: AccountClaims, limits: UserLimits) -> Admitted:
        permissions = limits.permissions
        return Admitted(
            user.account,
            user.claims.subject,
            account.default_permissions if permissions == NOTHING else permissions,
            max_payload=limits.max_payload,
            max_subscriptions=limits.max_subscriptions,
            expires=login_expiry_deadline(user, limits, self._zones, self._engine.now),
            claims=user,
            has_default_permissions=permissions == NOTHING,
            is_bearer=limits.bearer,
        )
