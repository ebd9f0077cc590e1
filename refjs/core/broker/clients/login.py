"""Client logins, covering the CONNECT timeout, authentication and account assignment (catalogue PRO-CON).

This module contains every rule that changes the user or account of a connection.
"""

from typing import Final, assert_never, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT, Permissions
from refjs.core.account.connection_kind import ConnectionKind, Cookies
from refjs.core.account.permissions import CompiledPermissions, SubjectLists
from refjs.core.account.verdict import Admitted, Hashed, LoginRefused, Undecided, Verdict
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.connection_limit import TOO_MANY
from refjs.core.broker.clients.static_users import StaticUsers, finish_bcrypt_check_now
from refjs.core.engine.client_info import redact_user_name
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.events import CheckPassword
from refjs.core.engine.timers import Timer
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import ConnId, Nanos
from refjs.core.wire.connect import ConnectOptions, parse_connect
from refjs.core.wire.operations import Connect, Operation, Violation

_TIMEOUT: Final = "Authentication Timeout"
_EXPIRED: Final = "User Authentication Expired"
_PROTOCOLS: Final = (0, 1)
_HELD_MAX: Final = 1 << 16
"""The maximum number of operations that the server buffers for a client whose login is pending."""
_SHARED_LISTS_MAX: Final = 64


@final
class Logins:
    """The login state of all client connections."""

    def __init__(self, engine: Engine, authenticator: Authenticator) -> None:
        self._engine = engine
        self._timers: dict[ConnId, Timer] = {}
        self._pending_grants: dict[ConnId, Admitted] = {}
        """The login result that each connection will receive if its pending password check succeeds."""
        self._lists: dict[Permissions, SubjectLists] = {}
        """The compiled permissions of recent logins. A long list would otherwise be indexed for each connection."""
        self.authenticator = authenticator
        self.of_websockets: StaticUsers | None = None
        """The authenticator for WebSocket clients, if the WebSocket listener has its own users (CFG-WS-005)."""

    def authenticator_of(self, connection: Connection) -> Authenticator:
        """Return the authenticator that is responsible for ``connection``."""
        if connection.kind is ConnectionKind.WEBSOCKET and self.of_websockets is not None:
            return self.of_websockets
        return self.authenticator

    def begin_login(self, connection: Connection) -> None:
        """Prepare a new connection for CONNECT, and start the authentication timeout if required (PRO-CON-010)."""
        self._apply_limits(connection, None)
        authenticator = self.authenticator_of(connection)
        if authenticator.nonce:
            connection.nonce = self._engine.secrets.new_nonce()
        if authenticator.required:
            connection.barred = True
            timer = Timer(_Timeout(connection, self._engine).on_timeout)
            self._timers[connection.id] = timer
            self._engine.timers.set(timer, self._engine.now + self._engine.options.security.timeout)

    def forget(self, connection: Connection) -> None:
        """Discard the login state of a closed connection."""
        self._pending_grants.pop(connection.id, None)
        self._cancel_login_timer(connection)
        connection.account.connections.pop(connection.id, None)

    def _cancel_login_timer(self, connection: Connection) -> None:
        timer = self._timers.pop(connection.id, None)
        if timer is not None:
            self._engine.timers.cancel_and_release(timer)

    def must_wait_for_login(self, connection: Connection, operations: list[Operation]) -> bool:
        """Return whether the server must hold back or reject ``operations`` because the client is not logged in.

        While a client's login is pending, its operations are buffered. If the server requires CONNECT, any operation
        that a client sends before CONNECT is rejected.
        """
        if connection.held is not None:
            connection.held += operations
            connection.held_size += sum(len(each.body) for each in operations if isinstance(each, Message))
            if connection.held_size > self._engine.options.flow.held_during_login or len(connection.held) > _HELD_MAX:
                connection.held = []
                connection.close_with_error(_TIMEOUT)
            return True
        first = operations[0]
        if isinstance(first, Connect) or (isinstance(first, Violation) and first.connecting):
            return False
        authenticator = self.authenticator_of(connection)
        if authenticator.allows_login_without_connect():
            self._apply_auth_result(
                connection, connection.options, authenticator.decide(connection, connection.options)
            )
        else:
            self._refuse_login(connection, connection.options, LoginRefused())
        return connection.barred

    def connect(self, connection: Connection, operation: Connect) -> None:
        """Handle a client's CONNECT operation.

        When this method returns, the connection is logged in, is waiting for a login result, or is being closed.
        """
        options = parse_connect(operation.options, connection.options if connection.connected else None)
        if options is not None and connection.cookies is not None:
            _fill_credentials_from_cookies(options, connection.cookies)
        if options is not None and not self._engine.options.headers:
            options.headers = False
        if options is None:
            connection.close_with_error("")
        else:
            self._apply_auth_result(connection, options, self.authenticator_of(connection).decide(connection, options))
            self._acknowledge_connect(connection)

    def decide(self, connection: Connection, verdict: Admitted | LoginRefused) -> list[Operation]:
        """Complete a pending login, and return the operations that the client sent while the login was pending."""
        held, options = connection.held, connection.asked
        if held is None or options is None or connection.closing:
            return []
        connection.held = connection.asked = None
        self._engine.router.dirty.append(connection)
        self._apply_auth_result(connection, options, verdict)
        self._acknowledge_connect(connection)
        return [] if connection.barred else held

    def refuse_unauthenticated(self, connection: Connection) -> None:
        """Close a connection that is not authorized or is no longer authorized (PRO-AUT-008)."""
        self._refuse_login(connection, connection.options, LoginRefused())

    def cancel_auth_timeout(self, connection: Connection) -> None:
        """Stop waiting for CONNECT on a connection, because authentication is no longer required."""
        connection.barred = False
        timer = self._timers.pop(connection.id, None)
        if timer is not None:
            self._engine.timers.set(timer, None)

    def apply_permissions_and_limits(
        self, connection: Connection, admitted: Admitted, lists: SubjectLists | None = None
    ) -> None:
        """Apply the permissions and limits from a successful login to a connection.

        ``lists`` holds the user's precompiled allow and deny lists, which several connections may share.
        """
        connection.admitted = admitted
        permissions = admitted.permissions
        if permissions is not None and lists is None:
            if len(self._lists) >= _SHARED_LISTS_MAX:
                self._lists.clear()
            lists = self._lists.setdefault(permissions, SubjectLists(permissions))
        clock, profile = self._engine.time, self._engine.profile
        connection.rights = None if permissions is None else CompiledPermissions(permissions, clock, lists, profile)
        connection.responder = connection.rights if permissions and permissions.responses else None
        self._apply_limits(connection, admitted)

    def reapply_limits(self, connection: Connection) -> None:
        """Apply the server's current limits to a connection (CFG-RLD-003)."""
        self._apply_limits(connection, connection.admitted)

    def _acknowledge_connect(self, connection: Connection) -> None:
        if not connection.barred and not connection.closing:
            connection.send_ok_if_verbose()

    def _apply_auth_result(self, connection: Connection, options: ConnectOptions, verdict: Verdict) -> None:
        match verdict:
            case Admitted():
                self._admit_or_refuse_client(connection, options, verdict)
            case LoginRefused():
                self._refuse_login(connection, options, verdict)
            case Undecided():
                self._cancel_login_timer(connection)  # The auth callout and account lookups have their own timeouts.
                self._start_buffering_operations(connection, options)
            case Hashed():
                self._start_bcrypt_password_check(connection, options, verdict)
            case _:
                assert_never(verdict)

    def _start_buffering_operations(self, connection: Connection, options: ConnectOptions) -> None:
        connection.barred = True
        connection.held = []
        connection.held_size = 0
        connection.asked = options

    def _start_bcrypt_password_check(self, connection: Connection, options: ConnectOptions, hashed: Hashed) -> None:
        """Check a client's password against a bcrypt hash (PRO-AUT-002).

        If ``passwords_outside`` is set, the application that embeds the broker performs the password check.
        """
        engine = self._engine
        if engine.options.passwords_outside:
            self._start_buffering_operations(connection, options)
            self._pending_grants[connection.id] = hashed.granted
            engine.checks.append(CheckPassword(connection.id, hashed.digest, hashed.password))
        else:
            self._apply_auth_result(connection, options, finish_bcrypt_check_now(hashed, engine.crypto))

    def pending_password_checks(self) -> list[tuple[ConnId, Admitted]]:
        """Return the connections with a password check in progress, each with the login result to apply on success."""
        return list(self._pending_grants.items())

    def pop_pending_login_result(self, conn: ConnId) -> Admitted | None:
        """Remove and return the login result that a connection will receive if its password is correct."""
        return self._pending_grants.pop(conn, None)

    def _admit_or_refuse_client(self, connection: Connection, options: ConnectOptions, admitted: Admitted) -> None:
        account = self._engine.accounts.get(admitted.account)
        if account is None:
            self._refuse_login(connection, options, LoginRefused(), admitted)
            return
        others = len(account.connections) - (connection.id in account.connections) + account.remote.clients
        if NO_LIMIT < account.config.limits.max_connections <= others:
            self._close_with_error(connection, TOO_MANY)
            return
        if options.account or options.new_account:
            self._refuse_login(connection, options, LoginRefused(), admitted)
            return
        if not connection.named and options is not connection.options:
            connection.named = True
            connection.label += _format_log_label_suffix(account, options, admitted)
        if options.protocol not in _PROTOCOLS:
            self._close_with_error(connection, "invalid client protocol")
        elif options.no_responders and not options.headers:
            self._close_with_error(connection, "no responders requires headers support")
        else:
            self._complete_login(connection, options, account, admitted)

    def _complete_login(
        self, connection: Connection, options: ConnectOptions, account: Account, admitted: Admitted
    ) -> None:
        """Move the connection into ``account`` and complete its login."""
        if connection.connected or account is not connection.account:  # Drop all subscriptions (PRO-CON-009).
            for subscription in list(connection.subs.values()):
                self._engine.router.end(connection, subscription)
        connection.account.connections.pop(connection.id, None)
        account.connections[connection.id] = None
        connection.account = account
        self.apply_permissions_and_limits(connection, admitted)
        connection.options = options
        again = connection.connected
        connection.connected = True
        connection.barred = False
        self._set_timer(connection, admitted)
        if not again:
            self._engine.hooks.connected(connection)

    def _set_timer(self, connection: Connection, admitted: Admitted) -> None:
        """Cancel the authentication timeout, and schedule a disconnect if the login has an expiry time."""
        self._cancel_login_timer(connection)
        if admitted.expires is not None:
            self._timers[connection.id] = Timer(_AuthExpiry(connection, self._engine).on_timeout)
            self._engine.timers.set(self._timers[connection.id], admitted.expires)

    def _apply_limits(self, connection: Connection, admitted: Admitted | None) -> None:
        """Apply the lowest of the server, account and user limits to a connection (PRO-ACC-006, PRO-LIV-005)."""
        options = self._engine.options
        payload, subscriptions = max(options.max_payload, NO_LIMIT), options.max_subscriptions or NO_LIMIT
        if admitted is not None:
            account = connection.account.config.limits
            payload = _min_optional_limit(_min_optional_limit(payload, account.max_payload), admitted.max_payload)
            subscriptions = _min_optional_limit(
                _min_optional_limit(subscriptions, account.max_subscriptions), admitted.max_subscriptions
            )
        connection.max_payload = payload
        connection.max_subscriptions = max(subscriptions, NO_LIMIT)

    def _refuse_login(
        self, connection: Connection, options: ConnectOptions, refused: LoginRefused, verified: Admitted | None = None
    ) -> None:
        if refused.warning:
            self._engine.log(Level.WARN, refused.warning)
        connection.options = options  # Keep the options so that monitoring can show the rejected user.
        user = rejected_user_log_suffix(options, verified, reads_jwts=self._engine.options.security.trust is not None)
        self._engine.log_client_error(connection, refused.reason or f"authentication error{user}")
        connection.close_with_error(refused.text)

    def _close_with_error(self, connection: Connection, text: str) -> None:
        """Log the error ``text``, send it to the client and close the connection."""
        self._engine.log_client_error(connection, text)
        connection.close_with_error(text)


def _min_optional_limit(limit: int, other: int) -> int:
    """Return the lower of two limits, either of which may be unset."""
    return other if other > NO_LIMIT and (other < limit or limit <= NO_LIMIT) else limit


def _fill_credentials_from_cookies(options: ConnectOptions, cookies: Cookies) -> None:
    """Use the WebSocket cookies to fill in any credentials that are missing from CONNECT (CFG-WS-004)."""
    options.user = options.user or cookies.user
    options.password = options.password or cookies.password
    options.auth_token = options.auth_token or cookies.token
    options.jwt = options.jwt or cookies.jwt


def rejected_user_log_suffix(
    options: ConnectOptions, verified: Admitted | None = None, *, reads_jwts: bool = True
) -> str:
    """Return the log suffix that identifies a rejected user, with any auth token redacted.

    The user of a JWT is named only if the JWT was ``verified`` and the login failed for another reason. A
    server without an operator ignores the JWT (``reads_jwts``).
    """
    if options.nkey:
        return f" - Nkey {go_quote(options.nkey)}"
    if options.user:
        return f" - User {go_quote(redact_user_name(options.user, options))}"
    if options.jwt and reads_jwts:
        return f" - JWT User {go_quote(verified.user)}" if verified is not None and verified.claims is not None else ""
    return ' - Token "[REDACTED]"' if options.auth_token else ""


def _format_log_label_suffix(account: Account, options: ConnectOptions, admitted: Admitted) -> str:
    """Return the client and user details that are appended to a connection's log label after CONNECT."""
    version = f"v{options.version}" if options.version else ""
    client = ":".join(part for part in (version, options.lang, options.name) if part)
    name = redact_user_name(options.user, options)
    user = f"nkey:{options.nkey}" if options.nkey else f"user:{name}" if name else ""
    user = user or ("token" if options.auth_token else f"user:{admitted.user}" if admitted.user else "")
    is_named = bool(options.nkey or (admitted.by_callout and options.user))
    user = f"jwt:{admitted.user}" if admitted.claims is not None and not is_named else user
    parts = (client, f"{account.log_label}/{user}" if user else "")
    return "".join([f" - {go_quote(part)}" for part in parts if part])


@final
class _Timeout:
    """The timer callback that closes a connection that has not logged in within the timeout."""

    def __init__(self, connection: Connection, engine: Engine) -> None:
        self._connection = connection
        self._engine = engine

    def on_timeout(self, now: Nanos) -> None:
        if not self._connection.closing:
            self._engine.router.dirty.append(self._connection)
            self._connection.close_with_error(_TIMEOUT)


@final
class _AuthExpiry:
    """The timer callback that closes a connection when its login expires (PRO-AUT-004)."""

    def __init__(self, connection: Connection, engine: Engine) -> None:
        self._connection = connection
        self._engine = engine

    def on_timeout(self, now: Nanos) -> None:
        if not self._connection.closing:
            self._engine.router.dirty.append(self._connection)
            self._engine.log(Level.DEBUG, f"{self._connection.label} - {_EXPIRED}")
            self._connection.close_with_error(_EXPIRED)
