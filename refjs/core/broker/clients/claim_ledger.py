"""The rules that decide whether an account JWT or a deletion replaces what the resolver has stored (PRO-AUT-019).

An operator's request and a copy from another server can arrive in any order. The issue time (``iat``) of the signed
JWTs orders them, so all servers end up with the same result.
"""

from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.jwt import Claims, issued_at
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.claims.trust import Trust
from refjs.core.account.external_services import ClaimStore
from refjs.core.engine.engine import Engine
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos

OLDER: Final = "jwt is older than the stored jwt, it must be re-issued"
_DELETED: Final = "jwt was deleted, it must be re-issued"
_REISSUED: Final = "jwt was re-issued after the delete"


@final
@dataclass(frozen=True, slots=True)
class ClaimRecord:
    """An account's JWT, or the operator's signed request that deleted the account."""

    account: str
    token: str
    is_deletion: bool = False
    received: Nanos = 0
    """The time at which a server got ``token`` from the operator, or 0 if the time is unknown.

    This time is kept only in memory. It orders records that the issue times cannot order: two JWTs from the same
    second, and a JWT that is uploaded again after a hard deletion.
    """


@final
class ClaimLedger:
    """Writes account JWTs and deletions to a ``ClaimStore``. The caller verifies the signatures."""

    def __init__(self, engine: Engine, store: ClaimStore) -> None:
        self._engine = engine
        self._store = store
        self._received: dict[str, Nanos] = {}
        self._erased: dict[str, ClaimRecord] = {}
        """The deletions that left no record in the store. Without them, a peer would restore the deleted JWT."""

    def list_jwts_and_deletions(self) -> list[ClaimRecord]:
        """Return all stored JWTs and all known deletions."""
        store = self._store
        tokens = [
            ClaimRecord(name, store.load(name), received=self._received.get(name, 0)) for name in store.accounts()
        ]
        return tokens + self.stored_deletions() + list(self._erased.values())

    def stored_deletions(self) -> list[ClaimRecord]:
        """Return the deletions that the store has recorded."""
        if not self._engine.profile.strict_jwts:
            return []
        return [
            ClaimRecord(name, self._store.load_deletion_record(name), is_deletion=True)
            for name in self._store.deleted()
        ]

    # -- requests from the operator -----------------------------------------------------------------------------

    def store_jwt(self, claims: Claims) -> str:
        """Store an uploaded account JWT. Return an error message, or an empty string on success."""
        fault = self._find_outdated_jwt_error(claims) if self._engine.profile.strict_jwts else ""
        return fault or self._save_jwt(claims, self._engine.now)

    def delete_account_jwt(self, account: str, request: Claims) -> str:
        """Delete an account's JWT. Return an error message, or an empty string on success."""
        if self._engine.profile.strict_jwts and issued_at(self._store.load(account)) > request.issued_at:
            return _REISSUED
        return self._delete_jwt(account, request, self._engine.now)

    # -- copies from other servers ------------------------------------------------------------------------------

    def store_if_newer(self, claims: Claims, received: Nanos) -> bool:
        """Store another server's JWT if it is newer than this server's record. Return whether it was stored."""
        account = claims.subject
        erased = self._erased.get(account)
        if erased is not None and claims.issued_at <= issued_at(erased.token) and received <= erased.received:
            return False
        stored = self._store.load(account)
        ours = (issued_at(stored), self._received.get(account, 0))
        theirs = (claims.issued_at, received)
        # If nothing else orders the two JWTs, their text does, so that all servers choose the same one.
        is_newer = theirs > ours or (theirs == ours and claims.token > stored)
        if stored == claims.token or not is_newer or self._find_outdated_jwt_error(claims):
            return False
        return not self._save_jwt(claims, received)

    def apply_remote_deletion(self, account: str, request: Claims, received: Nanos) -> bool:
        """Apply a deletion from another server unless it is outdated. Return whether the account was deleted."""
        if issued_at(self._store.load(account)) > request.issued_at or 0 < received < self._received.get(account, 0):
            return False
        erased = self._erased.get(account)
        known = self._store.load_deletion_record(account) if erased is None else erased.token
        if not self._store.load(account) and issued_at(known) > request.issued_at:
            return False
        return not self._delete_jwt(account, request, max(received, 0 if erased is None else erased.received))

    # -- the store ----------------------------------------------------------------------------------------------

    def _find_outdated_jwt_error(self, claims: Claims) -> str:
        if issued_at(self._store.load(claims.subject)) > claims.issued_at:
            return OLDER
        is_deleted = issued_at(self._store.load_deletion_record(claims.subject)) >= claims.issued_at
        return _DELETED if is_deleted and self._engine.profile.strict_jwts else ""

    def _save_jwt(self, claims: Claims, received: Nanos) -> str:
        fault = self._store.save(claims.subject, claims.token)
        if not fault:
            self._received[claims.subject] = received
            self._erased.pop(claims.subject, None)
        return fault

    def _delete_jwt(self, account: str, request: Claims, received: Nanos) -> str:
        is_strict = self._engine.profile.strict_jwts
        known = self._store.load_deletion_record(account)
        record = known if issued_at(known) >= request.issued_at else request.token
        fault = self._store.delete(account, record if is_strict else "")
        if not fault:
            self._received.pop(account, None)
            if not (is_strict and self._store.load_deletion_record(account)):
                self._erased[account] = ClaimRecord(account, request.token, is_deletion=True, received=received)
        return fault


def validated_accounts_to_delete(request: Claims, trust: Trust, store: ClaimStore, system: str) -> tuple[str, ...]:
    """Return the accounts that a delete request lists. Raise ``ClaimsError`` if the request is not allowed."""
    if request.subject != request.issuer:
        raise ClaimsError("not self signed")
    if not trust.is_trusted_issuer(request.issuer):
        raise ClaimsError("not trusted")
    if not store.deletes:
        raise ClaimsError("delete must be enabled in server config")
    accounts = request.body.get_strings("accounts") if request.body.json_type_of("accounts") == "array" else None
    if accounts is None or not all(is_public_key(account, Role.ACCOUNT) for account in accounts):
        raise ClaimsError("malformed request")
    if system in accounts:
        raise ClaimsError("not allowed to delete system account")
    return accounts
