"""Auth callout, which delegates authentication to a service that is itself a NATS client (PRO-AUT-006).

This module contains all rules for sending callout requests and validating the responses. A login stays pending until
the auth service responds. The server rejects the login if the request times out.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.claims.callout_claims import Request, read_callout_response, tls_session_json
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import UserClaims, UserLimits, read_user_jwt
from refjs.core.account.claims.claimed_config import NOTHING
from refjs.core.account.claims.jwt import Claims, require_allowed_algorithm
from refjs.core.account.claims.nkey import KEY_SIZE, Role, encode_public_key
from refjs.core.account.claims.user_errors import find_user_errors
from refjs.core.account.config import CALLOUT_ANSWERS, CALLOUT_REQUESTS, Permissions
from refjs.core.account.connection_kind import LEAF_KINDS, ConnectionKind, is_kind_allowed_by_jwt
from refjs.core.account.external_services import Identity, TimeZones
from refjs.core.account.login_expiry import is_outside_allowed_times, login_expiry_deadline
from refjs.core.account.networks import is_in_networks
from refjs.core.account.subscription import Subscription
from refjs.core.account.verdict import Admitted, LoginRefused, Undecided
from refjs.core.broker.clients.callout_authority import CalloutAuthority
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.secrets import TOKEN_SIZE
from refjs.core.engine.timers import Timer
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire.connect import ConnectOptions
from refjs.core.wire.headers import build

SUBJECT: Final = CALLOUT_REQUESTS.encode()
_XKEY: Final = b"Nats-Server-Xkey"
_BOX_MIN: Final = 28
"""The size of an encrypted message's header, which consists of a four-byte version marker and a nonce."""


@final
@dataclass(slots=True)
class _Question:
    """An outstanding auth callout request for one connection."""

    connection: Connection
    callout_authority: CalloutAuthority
    user_nkey: str
    reply: Subject
    timer: Timer


@final
class Callout(Worker):
    """Sends auth callout requests and reports each result through ``Hooks.decide``."""

    def __init__(self, engine: Engine, identity: Identity, zones: TimeZones, token: bytes) -> None:
        """Set up the inbox subject for auth callout responses. ``token`` must be unique to this server."""
        self.zones = zones
        self._engine = engine
        self._identity = identity
        self._inbox = b"$SYS._INBOX." + token + b"."
        self._open: dict[Subject, _Question] = {}
        self._answers: list[tuple[_Question, bytes]] = []
        self._heard: dict[str, Subscription] = {}

    # -- requests -----------------------------------------------------------------------------------------------

    def send_auth_request(
        self,
        connection: Connection,
        options: ConnectOptions,
        callout_authority: CalloutAuthority,
        shown: Claims | None = None,
    ) -> Undecided:
        """Send an auth callout request for a client. ``shown`` holds the claims of the client's JWT, if any."""
        self._subscribe_to_responses(callout_authority.account)
        user_nkey = encode_public_key(Role.USER, self._engine.secrets.key(KEY_SIZE))
        reply = self._inbox + self._engine.secrets.token(TOKEN_SIZE)
        question = _Question(
            connection, callout_authority, user_nkey, reply, Timer(_ResponseTimeout(self, reply).on_timeout)
        )
        self._open[reply] = question
        timeout = self._engine.options.security.timeout
        self._engine.timers.set(question.timer, self._engine.now + timeout)
        body = self._build_request(question, options, timeout, shown)
        header = b""
        if callout_authority.xkey:
            body = self._identity.encrypt_for_xkey(body, callout_authority.xkey)
            header = build(b"", [(_XKEY, self._identity.xkey.encode())])
        self._engine.router.post_unheld(callout_authority.account, SUBJECT, reply, len(header), header + body)
        return Undecided()

    def _subscribe_to_responses(self, account: Account) -> None:
        """Subscribe to callout responses in ``account``, unless the subscription already exists.

        The subscription is advertised, because the service may be connected to another server.
        """
        known = self._heard.get(account.name)
        if known is None:
            self._heard[account.name] = Subscription(self._inbox + b"*", sink=self._queue_response)
            account.subscribe(self._heard[account.name])

    def _build_request(
        self, question: _Question, options: ConnectOptions, timeout: Nanos, shown: Claims | None
    ) -> bytes:
        server, connection = self._engine.options, question.connection
        now = self._engine.now // SECOND
        request = Request(
            server_name=server.server_name,
            server_host=server.host,
            server_id=self._identity.public,
            release=server.profile.release,
            cluster=server.cluster_name,
            tags=server.security.server_tags,
            xkey=self._identity.xkey if question.callout_authority.xkey else "",
            account=question.callout_authority.issuer,
            user_nkey=question.user_nkey,
            issued_at=now,
            expires=now + timeout // SECOND,
            client=_client_info_json(connection, options, shown),
            options=_connect_options_json(options, is_shown=shown is not None),
            tls="" if connection.tls is None else tls_session_json(connection.tls),
        )
        return request.to_signed_jwt(self._identity.sign).encode()

    # -- responses ----------------------------------------------------------------------------------------------

    def _queue_response(self, message: Message) -> bool:
        question = self._open.pop(message.subject, None)
        if question is not None:
            self._engine.timers.set(question.timer, None)
            self._answers.append((question, message.payload()))
            self._engine.wake(self)
        return True

    def work(self) -> None:
        answers, self._answers = self._answers, []
        for question, body in answers:
            self._decide_login_from_response(question, body, has_waited=False)

    def _decide_login_from_response(self, question: _Question, body: bytes, *, has_waited: bool) -> None:
        """Apply a response, after waiting once for the assigned account to be loaded."""
        verdict: Admitted | LoginRefused = LoginRefused()
        try:
            user = self._validate_and_get_user_jwt(question, body)
            authority = question.callout_authority
            if not has_waited and not authority.load_user_account(
                user, lambda: self._decide_login_from_response(question, body, has_waited=True)
            ):
                return
            verdict = self._validate_user_and_build_grant(question, user)
        except ClaimsError as error:
            self._engine.log(Level.WARN, str(error))
        self._engine.hooks.decide(question.connection.id, verdict)

    def reject_on_timeout(self, reply: Subject) -> None:
        """Reject a client whose auth callout request has timed out."""
        question = self._open.pop(reply)
        name = question.callout_authority.account.name
        self._engine.log(Level.DEBUG, f'Authorization callout response not received in time on account "{name}"')
        self._engine.hooks.decide(question.connection.id, LoginRefused())

    def _validate_and_get_user_jwt(self, question: _Question, body: bytes) -> UserClaims:
        """Validate a callout response and return its user JWT. Raise ``ClaimsError`` to reject the client."""
        callout_authority = question.callout_authority
        name = callout_authority.account.name
        if not body:
            raise ClaimsError(f'Auth callout violation: "no reason supplied" on account "{name}"')
        opened = self._decrypt_response(body, callout_authority)
        if opened is None:
            reason = "nkeys: could not decrypt input" if len(body) > _BOX_MIN else "nkeys: encrypted input is not valid"
            raise ClaimsError(f'Error decrypting auth callout response on account "{name}": {reason}')
        verify = self._engine.crypto.signature_matches
        response = read_callout_response(
            opened.decode("utf-8", "replace"), verify, is_strict=self._engine.profile.strict_jwts
        )
        allowed = self._engine.options.security.allowed_algorithms
        require_allowed_algorithm(response.claims, allowed)
        if response.claims.subject != question.user_nkey:
            raise ClaimsError("Auth callout violation: auth callout response is not for expected user")
        if response.claims.audience != self._identity.public:
            raise ClaimsError("Auth callout violation: auth callout response is not for server")
        if not callout_authority.is_authorized_signer(response.claims.issuer):
            raise ClaimsError("Auth callout signing key is unknown")
        if response.error:
            raise ClaimsError(f"Auth callout service returned an error: {response.error}")
        user = read_user_jwt(response.token, verify)
        require_allowed_algorithm(user.claims, allowed)
        return user

    def _validate_user_and_build_grant(self, question: _Question, user: UserClaims) -> Admitted:
        """Return a successful login result that is built from the user JWT issued by the auth service.

        The user JWT supplies the user's name, permissions and limits.
        """
        name, now = question.callout_authority.account.name, self._engine.now
        expected, got = question.user_nkey, user.claims.subject
        if got != expected:
            raise ClaimsError(f'Expected authorized user of "{expected}" but got "{got}" on account "{name}"')
        faults = find_user_errors(user, self.zones, now)
        if faults:
            raise ClaimsError(f"Error validating user JWT: {faults[0]}")
        assignment = question.callout_authority.resolve_account_and_limits(user)
        self._check_login_restrictions(question.connection, assignment.limits, name)
        permissions = assignment.default if assignment.limits.permissions == NOTHING else assignment.limits.permissions
        if assignment.account == name:
            permissions = deny_callout_subjects(permissions)
        return Admitted(
            assignment.account,
            user.claims.name or user.claims.subject,
            permissions=permissions,
            max_payload=assignment.limits.max_payload,
            max_subscriptions=assignment.limits.max_subscriptions,
            expires=login_expiry_deadline(user, assignment.limits, self.zones, now),
            claims=user,
            by_callout=True,
            has_default_permissions=assignment.limits.permissions == NOTHING,
        )

    def _check_login_restrictions(self, connection: Connection, limits: UserLimits, name: str) -> None:
        """Raise ``ClaimsError`` if the user JWT forbids the client's IP address, login time or connection type."""
        if limits.sources and not is_in_networks(connection.host, limits.sources):
            self._engine.log_client_error(connection, f"Bad src Ip {connection.host}")
            raise ClaimsError(f'Authorized user on account "{name}" not allowed from source "{connection.host}"')
        if is_outside_allowed_times(limits, self.zones, self._engine.now):
            self._engine.log_client_error(connection, "Outside connect times")
            raise ClaimsError(f'Authorized user on account "{name}" outside of valid connect times')
        if not is_kind_allowed_by_jwt(connection.kind, limits.connection_types):
            raise ClaimsError(f'Authorized user on account "{name}" not allowed to use connection type')

    def _decrypt_response(self, body: bytes, callout_authority: CalloutAuthority) -> bytes | None:
        """Decrypt a callout response. An unencrypted response is accepted unchanged [observed 2.15.1]."""
        if not callout_authority.xkey or not body.startswith(b"xkv1"):
            return body
        return self._identity.decrypt_from_xkey(body, callout_authority.xkey)


@final
class _ResponseTimeout:
    """The timer callback that times out one auth callout request."""

    def __init__(self, callout: Callout, reply: Subject) -> None:
        self._callout = callout
        self._reply = reply

    def on_timeout(self, now: Nanos) -> None:
        self._callout.reject_on_timeout(self._reply)


def deny_callout_subjects(permissions: Permissions | None) -> Permissions:
    """Deny access to the auth callout subjects, because callout requests contain other clients' passwords."""
    secret = (CALLOUT_REQUESTS, CALLOUT_ANSWERS)
    return (permissions or NOTHING).without(publish=secret, subscribe=secret)


def _client_info_json(connection: Connection, options: ConnectOptions, shown: Claims | None) -> str:
    members = Members()
    members.add_string_if_set("host", connection.host)
    members.add_int_if_nonzero("id", connection.id)
    members.add_string_if_set("user", _redacted_user_name(options, shown))
    members.add_string_if_set("name", options.name)
    if shown is not None:
        members.add_strings_if_set("tags", list(shown.tags))
        members.add_string_if_set("name_tag", shown.name)
    is_leaf = connection.kind in LEAF_KINDS
    members.text("kind", "Leafnode" if is_leaf else "Client")
    if not is_leaf:
        members.text("type", "websocket" if connection.kind is ConnectionKind.WEBSOCKET else "nats")
    members.add_string_if_set("nonce", connection.nonce if options.sig else "")
    return members.to_json()


def _redacted_user_name(options: ConnectOptions, shown: Claims | None) -> str:
    """Return the user name that the client presented, with any auth token redacted."""
    if options.user or options.nkey:
        return options.user or options.nkey
    if shown is not None:
        return shown.subject
    return "[REDACTED]" if options.auth_token else ""


def _connect_options_json(options: ConnectOptions, *, is_shown: bool) -> str:
    members = Members()
    members.add_string_if_set("jwt", options.jwt if is_shown else "")
    members.add_string_if_set("nkey", options.nkey)
    members.add_string_if_set("sig", options.sig)
    members.add_string_if_set("auth_token", options.auth_token)
    members.add_string_if_set("user", options.user)
    members.add_string_if_set("pass", options.password)
    members.add_string_if_set("name", options.name)
    members.add_string_if_set("lang", options.lang)
    members.add_string_if_set("version", options.version)
    members.number("protocol", options.protocol)
    return members.to_json()
