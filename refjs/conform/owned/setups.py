"""Converts the set-up of a trace to nats-server's settings and logins, and restarts an ``OwnedServer`` with them."""

from __future__ import annotations

import json
from base64 import b32encode, urlsafe_b64encode
from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha256
from typing import TYPE_CHECKING, Final

import msgspec

from refjs.conform.connections.link import SocketLink, TargetError
from refjs.conform.language.matching import Json
from refjs.conform.owned.configuration import UnsupportedError
from refjs.conform.owned.server import OwnedServer
from refjs.conform.traces.play import play
from refjs.conform.traces.setup import PASSWORD, Account, Limits, Setup, User, password_connect_fields
from refjs.conform.traces.trace import Restart, Trace
from refjs.core.account.claims.nkey import Role, encode_public_key

if TYPE_CHECKING:
    from nacl.signing import SigningKey

_CONFIG_NAMES: Final = {"max_storage": "max_store", "storage_max_stream_bytes": "disk_max_stream_bytes"}
_CLAIM_NAMES: Final = {
    "max_memory": "mem_storage",
    "max_storage": "disk_storage",
    "max_streams": "streams",
    "max_consumers": "consumer",
    "memory_max_stream_bytes": "mem_max_stream_bytes",
    "storage_max_stream_bytes": "disk_max_stream_bytes",
}
"""The names of the limits in a configuration file and in an account JWT, if they differ from the account info's."""
_UNLIMITED: Final = {"subs": -1, "data": -1, "payload": -1}
_OPERATOR: Final = "operator"
SYSTEM: Final = "system"


def perform_restart(server: OwnedServer, step: Restart) -> None:
    """Restart ``server`` as a step of a trace says. Raise ``UnsupportedError`` if it cannot have the step's set-up."""
    setup = step.setup
    if setup is None:
        server.restart(kill=step.kill)
        return
    settings = settings_for_setup(setup)
    if settings and not server.configurable:
        raise UnsupportedError("The start command has no {config}.")
    if setup.earlier and not server.has_earlier:
        raise UnsupportedError("The start command has no {earlier:PROGRAM}.")
    server.stop(kill=step.kill)
    server.is_earlier = setup.earlier
    server.start(settings)


def unsupported_setup_reason(server: OwnedServer, setup: Setup) -> str:
    """Try a set-up on an empty store. Return why ``server`` cannot have it, or an empty string if it can."""
    link = SocketLink(server.target)
    try:
        if setup.accounts and link.login:
            return "The server has its own login."
        trace = Trace(steps=[Restart(at=0, kill=True, setup=setup)], end=0)
        (recording,) = play(
            link, [trace], ["probe"], restart=lambda step: perform_restart(server, step), login=connect_credentials
        )
        if recording.errors:
            return "The server refused the login of an account."
        if setup.accounts and not recording.needs_login:
            return "The server ignores the accounts in its configuration."
    except TargetError as error:
        return str(error)
    finally:
        link.close_all()
        server.reset()
    return ""


def settings_for_setup(setup: Setup) -> dict[str, Json]:
    """Return the settings of a set-up, with nats-server's names."""
    limits = {"max_ack_pending": setup.max_ack_pending, "max_request_batch": setup.max_request_batch}
    storage = {name: getattr(setup, name) for name in ("key", "prev_key", "cipher", "sync_interval")}
    jetstream = _drop_empty_fields({**storage, "limits": _drop_empty_fields(limits)})
    if not setup.needs_operator_mode:
        accounts = {account.name: _build_account_settings(setup, account) for account in setup.accounts}
        return _drop_empty_fields({"jetstream": jetstream, "accounts": accounts})
    accounts = {_derive_public_key(Role.ACCOUNT, each.name): _build_account_jwt(each) for each in setup.accounts}
    system = _derive_public_key(Role.ACCOUNT, SYSTEM)
    return {
        **_drop_empty_fields({"jetstream": jetstream}),
        "operator": _sign_jwt(Role.OPERATOR, _OPERATOR, {"type": "operator"}),
        "system_account": system,
        "resolver": "MEMORY",
        "resolver_preload": {system: _build_account_jwt(Account(name=SYSTEM, limits=None)), **accounts},
    }


def connect_credentials(setup: Setup, account: str) -> Mapping[str, str]:
    """Return the CONNECT fields that log in to an account of a started server."""
    if not setup.needs_operator_mode:
        return password_connect_fields(setup, account)
    return {"jwt": _sign_jwt(Role.USER, account, {"type": "user", "bearer_token": True, **_UNLIMITED})}


def account_name_or_public_key(setup: Setup, account: str) -> str:
    """Return the name by which a started server knows an account, which in operator mode is a public key."""
    return _derive_public_key(Role.ACCOUNT, account) if setup.needs_operator_mode else account


def _drop_empty_fields(fields: Mapping[str, Json]) -> dict[str, Json]:
    return {name: value for name, value in fields.items() if value}


def _build_account_settings(setup: Setup, account: Account) -> Json:
    streams, services = (setup.importers_by_export(account.name, kind).items() for kind in ("stream", "service"))
    exports: list[Json] = [{"stream": subject, "accounts": users} for subject, users in streams]
    exports += [{"service": subject, "accounts": users, "response_type": "stream"} for subject, users in services]
    imports = [
        _drop_empty_fields({each.kind: {"account": each.account, "subject": each.subject}, "to": each.to})
        for each in account.imports
    ]
    limits = {_CONFIG_NAMES.get(name, name): value for name, value in msgspec.to_builtins(account.limits or {}).items()}
    jetstream = account.limits is not None and (limits or "enabled")
    users = [
        {"user": account.name, "password": PASSWORD},
        *(_build_user_settings(account, user) for user in account.users),
    ]
    given = {"users": users, "jetstream": jetstream, "exports": exports, "imports": imports}
    return _drop_empty_fields({**given, "limits": account.client_limits()})


def _build_user_settings(account: Account, user: User) -> Json:
    permissions = {
        "publish": _drop_empty_fields({"allow": [*user.allow_publish], "deny": [*user.deny_publish]}),
        "subscribe": _drop_empty_fields({"allow": [*user.allow_subscribe], "deny": [*user.deny_subscribe]}),
    }
    return _drop_empty_fields(
        {"user": account.login_name_of(user), "password": PASSWORD, "permissions": _drop_empty_fields(permissions)}
    )


def _build_account_jwt(account: Account) -> str:
    limits: dict[str, Json] = {"conn": -1, **_UNLIMITED}
    if isinstance(account.limits, Limits):
        claims = {_CLAIM_NAMES.get(name, name): value for name, value in msgspec.structs.asdict(account.limits).items()}
        limits |= {"tiered_limits": dict.fromkeys(account.tier.split(","), claims)} if account.tier else claims
    return _sign_jwt(Role.ACCOUNT, account.name, {"type": "account", "limits": limits})


def _sign_jwt(role: Role, name: str, claims: Mapping[str, Json]) -> str:
    """Return a JWT. The account of the same name signs a user's JWT, and the operator signs all others."""
    issuer = (Role.ACCOUNT, name) if role is Role.USER else (Role.OPERATOR, _OPERATOR)
    body = {
        "iat": 1,
        "iss": _derive_public_key(*issuer),
        "name": name,
        "sub": _derive_public_key(role, name),
        "nats": {**claims, "version": 2},
    }
    identity = b32encode(sha256(json.dumps(body).encode()).digest()).decode().rstrip("=")
    parts = ({"typ": "JWT", "alg": "ed25519-nkey"}, {"jti": identity, **body})
    signed = ".".join(_encode_base64url(json.dumps(part).encode()) for part in parts)
    return f"{signed}.{_encode_base64url(_derive_signing_key(*issuer).sign(signed.encode()).signature)}"


def _encode_base64url(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def _derive_public_key(role: Role, name: str) -> str:
    return encode_public_key(role, bytes(_derive_signing_key(role, name).verify_key))


@lru_cache(1024)
def _derive_signing_key(role: Role, name: str) -> SigningKey:
    try:
        from nacl.signing import SigningKey  # noqa: PLC0415 (only operator mode needs this library)
    except ImportError:
        raise UnsupportedError("Tiered limits need PyNaCl. Install it with: pip install pynacl") from None
    return SigningKey(sha256(f"{role} {name}".encode()).digest())
