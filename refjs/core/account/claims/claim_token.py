"""Typed records for the claims in operator, account and user JWTs (PRO-AUT-004).

Timestamps are in seconds since the Unix epoch, as in the JWT. As in ``account.config``, durations are in nanoseconds
and sizes are in bytes. A limit of ``NO_LIMIT`` means unlimited.
"""

from dataclasses import field
from typing import Final, final

from refjs.core.account.claims.account_claims import (
    AccountLimitClaims,
    read_exports,
    read_imports,
    read_limits,
    read_mappings,
)
from refjs.core.account.claims.claim_fields import (
    ClaimsError,
    Fields,
    parse_json_object,
    require_integer,
    require_string,
)
from refjs.core.account.claims.jwt import Claims, Verify, decode_jwt, issuer_role
from refjs.core.account.claims.nkey import Role
from refjs.core.account.config import (
    NO_LIMIT,
    MappingConfig,
    Permissions,
    ResponseRule,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_syntax import Json
from refjs.core.types.units import MINUTE

ALL_USERS: Final = "*"
"""The key in an account's revocation list that revokes all users."""


@final
@dataclass(frozen=True, slots=True)
class TimeRange:
    """A time-of-day range in seconds since midnight. The range may span midnight."""

    start: int
    end: int


@final
@dataclass(frozen=True, slots=True)
class UserLimits:
    """A user's permissions and limits, taken from the user JWT or from the template of a scoped signing key."""

    permissions: Permissions = field(default_factory=Permissions)
    max_subscriptions: int = NO_LIMIT
    max_data: int = NO_LIMIT
    max_payload: int = NO_LIMIT
    sources: tuple[str, ...] = ()
    """The CIDR networks from which the user may connect. If no networks are listed, any address is allowed."""
    times: tuple[TimeRange, ...] = ()
    """The times of day at which the user may be connected. If no time ranges are listed, any time is allowed."""
    times_location: str = ""
    """The IANA time zone of the user's allowed connection times, or an empty string for UTC."""
    bearer: bool = False
    """Whether the JWT is a bearer token, which does not require the client to sign the nonce."""
    connection_types: tuple[str, ...] = ()
    proxy_required: bool = False


@final
@dataclass(frozen=True, slots=True)
class OperatorClaims:
    """The claims of an operator, including its identity key and its signing keys."""

    claims: Claims
    signing_keys: tuple[str, ...]
    system_account: str
    account_server_url: str
    strict_signing_keys: bool
    """Whether the server rejects accounts that are signed with the operator's identity key."""
    assert_server_version: str


@final
@dataclass(frozen=True, slots=True)
class CalloutClaims:
    """The auth callout settings of an account (PRO-AUT-006)."""

    auth_users: tuple[str, ...]
    allowed_accounts: tuple[str, ...]
    xkey: str


@final
@dataclass(frozen=True, slots=True)
class AccountClaims:
    """The claims of an account: its imports, exports and limits, and the keys that may sign its users."""

    claims: Claims
    signing_keys: dict[str, UserLimits | None]
    """The keys that may sign user JWTs. A scoped signing key also sets the limits of its users."""
    revocations: dict[str, int]
    """The revocation time for each user's public key, where the key ``*`` stands for all users.

    A user JWT is revoked if it was issued at or before the user's revocation time.
    """
    limits: AccountLimitClaims
    stream_exports: tuple[StreamExport, ...]
    service_exports: tuple[ServiceExport, ...]
    export_revocations: dict[str, dict[str, int]]
    stream_imports: tuple[StreamImport, ...]
    service_imports: tuple[ServiceImport, ...]
    mappings: tuple[MappingConfig, ...]
    default_permissions: Permissions
    callout: CalloutClaims
    trace_dest: str
    trace_sampling: int
    cluster_traffic: str

    def is_authorized_signer(self, key: str) -> bool:
        """Return whether ``key`` may sign user JWTs for this account."""
        return key == self.claims.subject or key in self.signing_keys

    def is_user_revoked(self, user: str, issued_at: int) -> bool:
        """Return whether a JWT issued to ``user`` at ``issued_at`` has been revoked."""
        return max(self.revocations.get(user, -1), self.revocations.get(ALL_USERS, -1)) >= issued_at


@final
@dataclass(frozen=True, slots=True)
class UserClaims:
    """The claims of a user JWT."""

    claims: Claims
    issuer_account: str
    """The public key of the user's account, if the user JWT was issued with one of that account's signing keys."""
    limits: UserLimits

    @property
    def account(self) -> str:
        """The account to which the user belongs."""
        return self.issuer_account or self.claims.issuer


@final
@dataclass(frozen=True, slots=True)
class ActivationClaims:
    """The claims of an activation token, which allows one account to import another account's export."""

    claims: Claims
    issuer_account: str
    subject: str
    is_service: bool


# -- parsing -----------------------------------------------------------------------------------------------------------


def read_operator_jwt(token: str, verify: Verify) -> OperatorClaims:
    """Parse an operator JWT. Raise ``ClaimsError`` if the JWT is invalid."""
    claims = _decode_and_verify_claims(token, verify, "operator", (Role.OPERATOR,))
    body = claims.body
    return OperatorClaims(
        claims=claims,
        signing_keys=body.get_strings("signing_keys"),
        system_account=body.get_string("system_account"),
        account_server_url=body.get_string("account_server_url"),
        strict_signing_keys=body.get_bool("strict_signing_key_usage"),
        assert_server_version=body.get_string("assert_server_version"),
    )


def read_account_jwt(token: str, verify: Verify) -> AccountClaims:
    """Parse an account JWT. Raise ``ClaimsError`` if the JWT is invalid."""
    return _read_account_claims(_decode_and_verify_claims(token, verify, "account", (Role.ACCOUNT, Role.OPERATOR)))


def unlimited_placeholder_claims(name: str) -> AccountClaims:
    """Return placeholder claims with no limits for an account whose JWT has not been received.

    The account's own key is the only key that may sign user JWTs for the placeholder account.
    """
    limits = ",".join([f'"{limit}":-1' for limit in ("subs", "data", "payload", "imports", "exports", "conn", "leaf")])
    body = f'{{"type":"account","limits":{{{limits},"wildcards":true}}}}'
    fields = parse_json_object(f'{{"sub":"{name}","nats":{body}}}'.encode())
    return _read_account_claims(Claims(fields, fields.get_object("nats")))


def _read_account_claims(claims: Claims) -> AccountClaims:
    body = claims.body
    exports, imports = read_exports(body.get_objects("exports")), read_imports(body.get_objects("imports"))
    authorization, trace = body.get_object("authorization"), body.get_object("trace")
    return AccountClaims(
        claims=claims,
        signing_keys=dict([_read_signing_key(item) for item in body.get_array_items("signing_keys")]),
        revocations={name: require_integer(value) for name, value in body.get_object_items("revocations")},
        limits=read_limits(body.get_object("limits")),
        stream_exports=exports.streams,
        service_exports=exports.services,
        export_revocations=exports.revocations,
        stream_imports=imports.streams,
        service_imports=imports.services,
        mappings=read_mappings(body.get_object_items("mappings")),
        default_permissions=read_permissions(body.get_object("default_permissions")),
        callout=CalloutClaims(
            authorization.get_strings("auth_users"),
            authorization.get_strings("allowed_accounts"),
            authorization.get_string("xkey"),
        ),
        trace_dest=trace.get_string("dest"),
        trace_sampling=trace.get_integer("sampling"),
        cluster_traffic=body.get_string("cluster_traffic"),
    )


def read_user_jwt(token: str, verify: Verify) -> UserClaims:
    """Parse a user JWT. Raise ``ClaimsError`` if the JWT is invalid."""
    claims = _decode_and_verify_claims(token, verify, "user", (Role.ACCOUNT,))
    return UserClaims(claims, claims.body.get_string("issuer_account"), read_user_limits(claims.body))


def read_activation_jwt(token: str, verify: Verify) -> ActivationClaims:
    """Parse an activation token. Raise ``ClaimsError`` if the token is invalid."""
    claims = _decode_and_verify_claims(token, verify, "activation", (Role.ACCOUNT, Role.OPERATOR))
    body = claims.body
    kind = body.get_string("kind")
    return ActivationClaims(
        claims, body.get_string("issuer_account"), body.get_string("subject"), is_service=kind == "service"
    )


def _decode_and_verify_claims(token: str, verify: Verify, kind: str, issuers: tuple[Role, ...]) -> Claims:
    claims = decode_jwt(token, verify)
    if claims.kind != kind:
        raise ClaimsError(f"not {kind} claim")
    if issuer_role(claims) not in issuers:
        raise ClaimsError("unable to validate expected prefixes - wrong issuer")
    return claims


def read_user_limits(body: Fields) -> UserLimits:
    """Parse the limits in a user JWT or a signing key template. Raise ``ClaimsError`` if a field is invalid."""
    return UserLimits(
        permissions=read_permissions(body),
        max_subscriptions=body.get_integer("subs"),
        max_data=body.get_integer("data"),
        max_payload=body.get_integer("payload"),
        sources=_read_source_networks(body),
        times=tuple([_read_time_range(item) for item in body.get_objects("times")]),
        times_location=body.get_string("times_location"),
        bearer=body.get_bool("bearer_token"),
        connection_types=body.get_strings("allowed_connection_types"),
        proxy_required=body.get_bool("proxy_required"),
    )


def read_permissions(body: Fields) -> Permissions:
    """Parse the permissions in ``body``. Raise ``ClaimsError`` if a field is invalid."""
    responses = None
    if body.has_field("resp"):
        resp = body.get_object("resp")
        responses = ResponseRule(resp.get_integer("max") or 1, resp.get_integer("ttl") or 2 * MINUTE)
    publish = _read_allow_deny_lists(body.get_object("pub"))
    # An explicitly empty allow list forbids all publishing, but only beside a deny list (PRO-AUT-011).
    if (
        publish.deny
        and not publish.allow
        and responses is None
        and body.get_object("pub").json_type_of("allow") == "array"
    ):
        publish = SubjectRule(None, (*publish.deny, ">"))
    return Permissions(publish, _read_allow_deny_lists(body.get_object("sub")), responses)


def _read_allow_deny_lists(body: Fields) -> SubjectRule:
    return SubjectRule(body.get_strings("allow") or None, body.get_strings("deny"))


def _read_signing_key(item: Json) -> tuple[str, UserLimits | None]:
    """Parse a signing key, which is either a plain string or an object that includes a user template."""
    if item.kind == "string":
        return item.text, None
    scope = Fields(item)
    if scope.get_string("kind") != "user_scope":
        raise ClaimsError(f"unknown scope {scope.get_string('kind')}")
    return scope.get_string("key"), read_user_limits(scope.get_object("template"))


def _read_source_networks(body: Fields) -> tuple[str, ...]:
    """Return the networks in the ``src`` field, which is an array or, in older JWTs, a comma-separated string."""
    value = body.get_value("src")
    if value is None:
        return ()
    if value.kind == "string":
        return tuple([text.strip() for text in value.text.split(",") if text.strip()])
    return tuple([require_string(item) for item in body.get_array_items("src")])


def _read_time_range(item: Fields) -> TimeRange:
    return TimeRange(_parse_time_of_day(item.get_string("start")), _parse_time_of_day(item.get_string("end")))


def _parse_time_of_day(text: str) -> int:
    parts = text.split(":")
    if len(parts) != len(_CLOCK) or not all(len(part) == 2 and part.isdecimal() for part in parts):  # noqa: PLR2004
        raise ClaimsError(f"invalid time of day {text}")
    numbers = [int(part) for part in parts]
    if any(number >= bound for number, bound in zip(numbers, _CLOCK, strict=True)):
        raise ClaimsError(f"invalid time of day {text}")
    hours, minutes, seconds = numbers
    return (hours * 60 + minutes) * 60 + seconds


_CLOCK: Final = (24, 60, 60)
