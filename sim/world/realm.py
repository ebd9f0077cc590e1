"""Operator mode for simulated servers: an operator, its accounts and users, and each server's resolver directory.

Signatures are hashes of the public key and the message. They are fast and need no library, but anyone can forge them.
"""

import json
from hashlib import sha256, sha512
from typing import Final, final

from refjs.core.account.claims.jwt import encode_jwt
from refjs.core.account.claims.nkey import Role, decode_public_key, encode_public_key
from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import LOOKUP_TIMEOUT
from refjs.core.types.units import MINUTE, SECOND, Nanos
from sim.world.world import EPOCH_NS

UNLIMITED: Final[dict[str, object]] = dict.fromkeys(
    ("subs", "data", "payload", "imports", "exports", "conn", "leaf"), -1
)
_BEARER: Final[dict[str, object]] = {"subs": -1, "data": -1, "payload": -1, "bearer_token": True}
_JETSTREAM: Final = dict.fromkeys(("mem_storage", "disk_storage", "streams", "consumer"), -1)


def _derive_public_key(role: Role, name: str) -> str:
    return encode_public_key(role, sha256(name.encode()).digest())


def _issue_jwt(kind: str, subject: str, issuer: str, at: Nanos, body: dict[str, object], *, name: str = "") -> str:
    claims = {"name": name, "iat": (EPOCH_NS + at) // SECOND, "iss": issuer, "sub": subject}
    payload = json.dumps({**claims, "nats": {**body, "type": kind, "version": 2}}).encode()
    return encode_jwt(payload, lambda message: sha512(decode_public_key(issuer)[1] + message).digest())


_OPERATOR: Final = _derive_public_key(Role.OPERATOR, "operator")
SYSTEM: Final = "system"
_APPLICATION: Final = "application"
"""The account of the workload's clients. They present no JWT, so the server uses its default sentinel."""


SCOPED_USER: Final = "ann"
"""The name of each account's user whose permissions come from a signing key."""


def account_key(account: str) -> str:
    """Return the public key of an account."""
    return _derive_public_key(Role.ACCOUNT, account)


def account_jwt(
    account: str, at: Nanos, *, connections: int = -1, revokes: bool = False, claims: dict[str, object] | None = None
) -> str:
    """Return the JWT of an account, issued at the simulated time ``at``. With ``revokes``, all users are revoked."""
    limits = {**UNLIMITED, **_JETSTREAM, "conn": connections, "wildcards": True}
    revocations = {"*": (EPOCH_NS + at) // SECOND} if revokes else {}
    return _issue_jwt(
        "account",
        account_key(account),
        _OPERATOR,
        at,
        {"limits": limits, "revocations": revocations, **(claims or {})},
    )


def account_deletion_jwt(account: str, at: Nanos) -> str:
    """Return the operator's request to delete an account, issued at the simulated time ``at``."""
    return _issue_jwt("generic", _OPERATOR, _OPERATOR, at, {"accounts": [account_key(account)]})


def user_jwt(account: str) -> str:
    """Return the bearer token of a user who may do anything."""
    return _issue_jwt("user", _derive_public_key(Role.USER, account), account_key(account), 0, _BEARER)


def build_user_scope(account: str, permissions: dict[str, object]) -> dict[str, object]:
    """Return the entry of ``signing_keys`` that gives ``permissions`` to the user of ``scoped_user_jwt``."""
    return {"kind": "user_scope", "key": account_key(f"{account} signer"), "template": _BEARER | permissions}


def scoped_user_jwt(account: str) -> str:
    """Return the bearer token of the user that the account's signing key has issued."""
    user, signer = _derive_public_key(Role.USER, SCOPED_USER), account_key(f"{account} signer")
    return _issue_jwt("user", user, signer, 0, {"issuer_account": account_key(account)}, name=SCOPED_USER)


def activation_jwt(exporter: str, importer: str, kind: str, subject: str) -> str:
    """Return the token that lets ``importer`` import a private stream or service."""
    return _issue_jwt("activation", account_key(importer), account_key(exporter), 0, {"kind": kind, "subject": subject})


def operator_security_config() -> SecurityConfig:
    """Return the security configuration of a server that trusts the operator."""
    trust = TrustConfig(trusted_keys=(_OPERATOR,), default_sentinel=user_jwt(_APPLICATION))
    return SecurityConfig(trust=trust, system_account=_derive_public_key(Role.ACCOUNT, SYSTEM))


@final
class HashSignatures:
    """A ``Crypto`` that verifies the signatures of this module's JWTs."""

    def password_matches(self, digest: bytes, password: bytes) -> bool:
        """Return False, because operator mode has no passwords."""
        return False

    def signature_matches(self, key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether ``signature`` is the hash of the key and the message."""
        return signature == sha512(key + message).digest()

    def random(self, size: int) -> bytes:
        """Return no bytes, so that the server uses its seeded generator."""
        return b""


@final
class ResolverDirectory:
    """The ``ClaimStore`` of a full resolver with soft deletion. Writes are durable, as a real server's are."""

    def __init__(self) -> None:
        self.writable = self.complete = self.deletes = True
        self.interval = MINUTE
        self.timeout = LOOKUP_TIMEOUT
        self._tokens = {_derive_public_key(Role.ACCOUNT, name): account_jwt(name, 0) for name in (SYSTEM, _APPLICATION)}
        self._deletions: dict[str, str] = {}

    def load(self, account: str) -> str:
        """Return an account's JWT, or an empty string."""
        return self._tokens.get(account, "")

    def save(self, account: str, token: str) -> str:
        """Store an account's JWT."""
        self._tokens[account] = token
        return ""

    def delete(self, account: str, request: str = "") -> str:
        """Replace an account's JWT with the record of its deletion."""
        token = self._tokens.pop(account, "")
        if request or token:
            self._deletions[account] = request or token
        return ""

    def load_deletion_record(self, account: str) -> str:
        """Return the record of an account's deletion, or an empty string."""
        return self._deletions.get(account, "")

    def deleted(self) -> list[str]:
        """Return the accounts that have a record of a deletion."""
        return sorted(self._deletions)

    def accounts(self) -> list[str]:
        """Return the accounts that have a JWT."""
        return sorted(self._tokens)
