"""Helpers that create operator, account and user keys and JWTs for tests of operator mode (PRO-AUT-004).

Each function that creates a JWT puts its keyword arguments into the JWT's ``nats`` claim, and adds only the standard
fields. To build a JWT with missing or invalid fields, a test can call the low-level function ``token``.
"""

import itertools
import json
import time
from typing import Final, final

from nacl.signing import SigningKey

from refjs.core.account.claims.jwt import encode_base64url, encode_jwt
from refjs.core.account.claims.nkey import Role, encode_public_key, encode_seed

UNLIMITED: Final[dict[str, object]] = {
    "subs": -1,
    "data": -1,
    "payload": -1,
    "imports": -1,
    "exports": -1,
    "wildcards": True,
    "conn": -1,
    "leaf": -1,
}
"""Account limits that set no maximum on any resource and leave JetStream disabled."""

JETSTREAM: Final[dict[str, object]] = {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}
"""Account limits that enable JetStream with no storage, stream or consumer limit.

Merge ``JETSTREAM`` with ``UNLIMITED`` to get a complete set of account limits.
"""

_COUNT: Final = itertools.count(1)


@final
class Key:
    """An Ed25519 key pair. The same 32-byte ``seed`` always produces the same pair."""

    def __init__(self, role: Role, seed: bytes | None = None) -> None:
        self._key = SigningKey.generate() if seed is None else SigningKey(seed)
        self.public: Final = encode_public_key(role, bytes(self._key.verify_key))
        """The public key, encoded as an nkey string."""
        self.seed: Final = encode_seed(role, bytes(self._key))
        """The seed, encoded as an nkey string."""

    def sign(self, message: bytes) -> bytes:
        """Return the signature of ``message``."""
        return self._key.sign(message).signature


def operator_key() -> Key:
    """Generate a new operator key."""
    return Key(Role.OPERATOR)


def account_key() -> Key:
    """Generate a new account key."""
    return Key(Role.ACCOUNT)


def user_key() -> Key:
    """Generate a new user key."""
    return Key(Role.USER)


def token(kind: str, subject: str, signer: Key, body: dict[str, object]) -> str:
    """Return a JWT of type ``kind`` for ``subject``, signed by ``signer``.

    ``body["name"]`` and the entries of ``body["claims"]`` (such as ``exp``, ``nbf``, ``iat`` and ``aud``) become
    top-level claims. Every entry of ``body`` except ``name`` and ``claims`` goes into the JWT's ``nats`` claim.
    """
    inner = dict(body)
    name, claims = inner.pop("name", ""), inner.pop("claims", {})
    assert isinstance(claims, dict), "claims must be a dict"
    payload: dict[str, object] = {
        "jti": f"T{next(_COUNT)}",
        "iat": int(time.time()),
        "iss": signer.public,
        "sub": subject,
        "name": name,
        **claims,
        "nats": {**inner, "type": kind, "version": 2},
    }
    return encode_jwt(json.dumps(payload).encode(), signer.sign)


def first_version_token(kind: str, subject: str, signer: Key, body: dict[str, object], **beside: object) -> str:
    """Return a JWT in the version 1 format, which NATS tools used until 2020.

    Pass top-level claims such as ``name``, ``tags`` and ``issuer_account`` as keyword arguments.
    """
    payload = {"iat": int(time.time()), "iss": signer.public, "sub": subject, "type": kind, **beside, "nats": body}
    signed = encode_base64url(json.dumps(payload).encode())
    header = encode_base64url(b'{"typ":"jwt","alg":"ed25519"}')
    return f"{header}.{signed}.{encode_base64url(signer.sign(signed.encode()))}"


def operator_token(operator: Key, **body: object) -> str:
    """Return a self-signed operator JWT."""
    return token("operator", operator.public, operator, {"name": "OP", **body})


def account_token(account: Key, operator: Key, **body: object) -> str:
    """Return an account JWT. The account is unlimited unless ``limits`` is given."""
    return token("account", account.public, operator, {"name": "ACC", "limits": UNLIMITED, **body})


def user_token(user: Key, account: Key, **body: object) -> str:
    """Return a user JWT, which is unlimited by default. Pass limits and ``issuer_account`` as keyword arguments."""
    limits: dict[str, object] = {"pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    return token("user", user.public, account, {"name": "user", **limits, **body})


def scoped_user_token(user: Key, signer: Key, account: str, **body: object) -> str:
    """Return a user JWT that takes its limits from ``signer``, a scoped signing key of ``account``."""
    return token("user", user.public, signer, {"name": "user", "issuer_account": account, **body})


def credentials(user: str, key: Key) -> str:
    """Return the contents of a credentials file for the user JWT ``user`` and its key."""
    return (
        f"-----BEGIN NATS USER JWT-----\n{user}\n------END NATS USER JWT------\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{key.seed}\n------END USER NKEY SEED------\n"
    )
