"""Authentication of clients by a token, password, nkey or default user from the server configuration (PRO-AUT-001)."""

import re
from typing import Final, final

from refjs.core.account.certificate import candidate_user_names, is_same_dn
from refjs.core.account.claims.nkey import NkeyError, decode_public_key
from refjs.core.account.claims.signature import decode_signature
from refjs.core.account.config import (
    CALLOUT_REQUESTS,
    GLOBAL,
    Permissions,
    SecurityConfig,
    UserConfig,
)
from refjs.core.account.connection_kind import TYPES, ConnectionKind, TlsState
from refjs.core.account.crypto import Crypto
from refjs.core.account.verdict import Admitted, Hashed, LoginRefused, Undecided, Verdict
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.engine.connection import Connection
from refjs.core.types.quoting import go_quote
from refjs.core.wire.connect import ConnectOptions

REDACTED: Final = "[REDACTED]"

_BCRYPT: Final = re.compile(r"\$2[abxy]\$\d{2}\$")

_ANYBODY: Final = "nats-anybody"
"""The user name that monitoring shows for clients that do not have to log in.

nats-server generates a random user name for clients that do not have to log in.
"""


def is_bcrypt_hash(password: str) -> bool:
    """Return whether a configured password or token is a bcrypt hash (PRO-AUT-002)."""
    return _BCRYPT.match(password) is not None


def check_password_or_token(configured: str, given: str, granted: Admitted) -> Verdict:
    """Check a password or token against the configured value, which may be plain text or hashed (PRO-AUT-002)."""
    wanted, offered = configured.encode("utf-8", "surrogateescape"), given.encode("utf-8", "surrogateescape")
    if is_bcrypt_hash(configured):
        return Hashed(wanted, offered, granted)
    import hmac  # noqa: PLC0415 - loads OpenSSL, which is unnecessary without passwords

    return granted if hmac.compare_digest(wanted, offered) else LoginRefused()


def finish_bcrypt_check_now(verdict: Verdict, crypto: Crypto) -> Admitted | LoginRefused | Undecided:
    """Return the final login result, running any pending bcrypt check synchronously."""
    if isinstance(verdict, Hashed):
        return verdict.granted if crypto.password_matches(verdict.digest, verdict.password) else LoginRefused()
    return verdict


def has_only_system_users(security: SecurityConfig) -> bool:
    """Return whether all configured users belong to the system account (PRO-ACC-015).

    If only the system account has users, clients may connect without credentials.
    """
    # The global account is listed if the configuration has top-level mappings.
    names = [account.name for account in security.accounts if account.name != GLOBAL or account.users]
    has_own_rules = security.users or security.token or security.callout or security.default_permissions
    is_closed = security.requires_login or has_own_rules or security.no_auth_user or security.trust
    return names == [security.system_account] and not is_closed


@final
class _User:
    """A configured user and the account to which it belongs."""

    __slots__ = ("_admitted", "account", "config", "default", "permissions")

    def __init__(self, account: str, config: UserConfig, default: Permissions | None) -> None:
        self.account = account
        self.config = config
        self.default = default
        self.permissions = config.permissions if config.permissions is not None else default
        """The user's own permissions, or the account's default permissions if the user has none (PRO-PRM-008)."""
        self._admitted: Admitted | None = None

    def matches_config(self, account: str, config: UserConfig, default: Permissions | None) -> bool:
        """Return whether the given account, configuration and default permissions describe this same user."""
        if self.account != account or (self.config is not config and self.config != config):
            return False
        return self.default is default or self.default == default

    def has_same_login_settings(self, other: _User | None) -> bool:
        """Return whether ``other`` has the same account, password and allowed connection types as this user."""
        if other is None or other.account != self.account or other.config.password != self.config.password:
            return False
        return other.config.connection_types == self.config.connection_types

    @property
    def name(self) -> str:
        return self.config.name or self.config.nkey

    def allows_connection_kind(self, kind: ConnectionKind) -> bool:
        """Return whether the user may use this connection type (PRO-AUT-009)."""
        allowed = self.config.connection_types
        return not allowed or TYPES[kind] in allowed

    def login_result(self) -> Admitted:
        """Return the user's login result, which is a single object shared by all of the user's connections."""
        if self._admitted is None:
            self._admitted = Admitted(self.account, self.name, permissions=self.permissions)
        return self._admitted


@final
class StaticUsers(Authenticator):
    """Authenticates clients against the users in the server configuration.

    If no users are configured, every client joins the global account ``$G`` (PRO-ACC-008).
    """

    def __init__(self, security: SecurityConfig, crypto: Crypto) -> None:
        self._security = security
        self._crypto = crypto
        self._users: dict[str, _User] = {}
        self._keys: dict[str, _User] = {}
        self._anonymous: _User | None = None
        self.required = self.announced = self.nonce = False
        self._new_passwords: set[str] = set()
        """The users whose password was added or changed by the last ``reload_users``."""
        self._same_token = True
        self._same_method = True
        """Whether the last ``reload_users`` left unchanged whether certificates determine the user."""
        self.same_logins = True
        """Whether the last ``reload_users`` left every user's password, account and connection types unchanged."""
        self.reload_users(security)

    def reload_users(self, security: SecurityConfig) -> None:
        """Replace all users with the users in ``security``, reusing the objects of unchanged users."""
        self._same_method = security.verify_and_map == self._security.verify_and_map
        users, keys = (self._users, self._keys) if self._same_method else ({}, {})
        self._same_token = security.token == self._security.token
        self._security, self._users, self._keys = security, {}, {}
        self._new_passwords, self.same_logins = set(), True
        self._add_users(GLOBAL, security.users, security.default_permissions, users, keys)
        for account in security.accounts:
            self._add_users(account.name, account.users, account.default_permissions, users, keys)
        if len(users) != len(self._users) or len(keys) != len(self._keys):
            self.same_logins = False
        anonymous = security.no_auth_user
        self._anonymous = self._users.get(anonymous) or self._keys.get(anonymous)
        self.required = bool(self._users or self._keys or security.token)
        self.announced = self.required and self._anonymous is None
        if self.announced and has_only_system_users(security):
            self._anonymous = _User(GLOBAL, UserConfig(_ANYBODY), None)
        self.nonce = bool(self._keys)

    def _add_users(
        self,
        account: str,
        configs: tuple[UserConfig, ...],
        default: Permissions | None,
        users: dict[str, _User],
        keys: dict[str, _User],
    ) -> None:
        """Add the configured users of one account.

        ``users`` and ``keys`` hold the users from before the reload, indexed by name and by nkey respectively.
        """
        for config in configs:
            user = keys.get(config.nkey) if config.nkey else users.get(config.name)
            if user is None or not user.matches_config(account, config, default):
                user = self._restrict_user_and_track_changes(user, _User(account, config, default))
            if config.nkey:
                self._keys[config.nkey] = user
            else:
                self._users[config.name] = user

    def _restrict_user_and_track_changes(self, before: _User | None, user: _User) -> _User:
        """Record whether a reload changed a user's credentials, and return the new user entry."""
        callout, config = self._security.callout, user.config
        if callout is not None and not callout.allowed_accounts and callout.account == user.account:
            user.permissions = (user.permissions or Permissions()).without(publish=(CALLOUT_REQUESTS,))
        if not user.has_same_login_settings(before):
            self.same_logins = False
            if not config.nkey and (before is None or before.config.password != config.password):
                self._new_passwords.add(config.name)
        return user

    def is_user_config_unchanged(self, admitted: Admitted) -> bool:
        """Return whether a logged-in user's configuration is unchanged since the login that produced ``admitted``."""
        user = self._users.get(admitted.user) or self._keys.get(admitted.user)
        return user is not None and user.login_result() is admitted

    def account_of(self, name: str) -> str:
        """Return the account for a user name or nkey, or an empty string if the user is unknown."""
        if (name == REDACTED and self._security.token) or (
            name == _ANYBODY and self.login_result_after_reload(name) is not None
        ):
            return GLOBAL
        user = self._users.get(name) or self._keys.get(name)
        return "" if user is None else user.account

    def login_result_after_reload(self, name: str) -> Admitted | None:
        """Return the login result that applies to an already connected user after a reload.

        Return None if the reload removed the user or changed the user's password or the way to log in.
        """
        if not self._same_method:
            return None
        if name == _ANYBODY and self._anonymous is not None and self._anonymous.name == name:
            return self._anonymous.login_result()
        if name == REDACTED:
            return Admitted(GLOBAL, REDACTED) if self._same_token else None
        if name in self._new_passwords:
            return None
        user = self._users.get(name) or self._keys.get(name)
        return None if user is None else user.login_result()

    def allows_login_without_connect(self) -> bool:
        return self._anonymous is not None

    def decide(self, connection: Connection, options: ConnectOptions) -> Verdict:
        if not self.required:
            return Admitted(GLOBAL)
        if self._security.token and not self._users:
            return self._authenticate_by_token(options)
        user = self._find_user(connection, options)
        if user is None or not user.allows_connection_kind(connection.kind):
            return LoginRefused()
        if self._security.verify_and_map and options.user:
            warning = f"User {go_quote(options.user)} found in connect proto, but user required from cert"
            return LoginRefused(reason=f"authentication error - User {go_quote(user.name)}", warning=warning)
        by_password = options.user and not user.config.nkey and not self._security.verify_and_map
        return (
            check_password_or_token(user.config.password, options.password, user.login_result())
            if by_password
            else user.login_result()
        )

    def _authenticate_by_token(self, options: ConnectOptions) -> Verdict:
        granted = Admitted(GLOBAL, REDACTED)
        return (
            check_password_or_token(self._security.token, options.auth_token, granted)
            if options.auth_token
            else LoginRefused()
        )

    def _find_user(self, connection: Connection, options: ConnectOptions) -> _User | None:
        """Look up the client's user by certificate, then by nkey, then by name, and finally use the default user."""
        if self._security.verify_and_map:
            return self._find_by_certificate(connection.tls)
        if options.nkey and self._keys:
            return self._authenticate_by_nkey(connection.nonce, options)
        if options.user:
            return self._users.get(options.user)
        return None if options.password or options.auth_token else self._apply_no_auth_user_credentials(options)

    def _apply_no_auth_user_credentials(self, options: ConnectOptions) -> _User | None:
        """Return the default user, and copy its credentials into the client's options [observed 2.15.1]."""
        nobody = self._anonymous
        if nobody is not None and nobody.config.name in self._users:
            options.user, options.password = nobody.config.name, nobody.config.password
        return nobody

    def _authenticate_by_nkey(self, nonce: str, options: ConnectOptions) -> _User | None:
        """Return the user whose nkey signed the nonce (PRO-AUT-003)."""
        user = self._keys.get(options.nkey)
        signature = decode_signature(options.sig)
        if user is None or signature is None:
            return None
        try:
            _, key = decode_public_key(options.nkey)
        except NkeyError:
            return None
        return user if self._crypto.signature_matches(key, nonce.encode(), signature) else None

    def _find_by_certificate(self, tls: TlsState | None) -> _User | None:
        """Return the user identified by the verified client certificate (PRO-AUT-005)."""
        if tls is None:
            return None
        for name in candidate_user_names(tls):
            if name in self._users:
                return self._users[name]
        for form in tls.subject_forms:
            for name, user in self._users.items():
                if is_same_dn(name, form):
                    return user
        return None
