"""Operator-mode accounts, which are loaded on demand from JWTs signed by a trusted operator (PRO-AUT-004).

This module contains the rules for accepting account JWTs, and closes the connections of an account that expires or is
deleted. ``claim_ledger`` decides which JWT the store keeps, ``claim_lookups`` fetches JWTs from other servers, and
``claim_updates`` applies a new JWT to open connections.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.claims.account_errors import find_account_errors
from refjs.core.account.claims.activation import activation_expiry_times, is_import_authorized
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, read_account_jwt, unlimited_placeholder_claims
from refjs.core.account.claims.claimed_config import config_from_claims
from refjs.core.account.claims.jwt import Claims, decode_jwt, is_algorithm_allowed, issued_at, require_allowed_algorithm
from refjs.core.account.claims.trust import Trust, validity_period_error
from refjs.core.account.config import AccountConfig, ServiceImport, StreamImport
from refjs.core.account.external_services import ClaimStore
from refjs.core.account.login_expiry import jwt_expiry_deadline
from refjs.core.account.verdict import VIOLATION
from refjs.core.broker.clients.claim_ledger import ClaimLedger, ClaimRecord, validated_accounts_to_delete
from refjs.core.broker.clients.connection_limit import account_connections
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.types.log_line import Level
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND, Nanos

EXPIRED: Final = "Account Authentication Expired"
MISSING: Final = "account missing"
INVALID: Final = "account validation failed"


@final
class ClaimedAccounts:
    """The claims of all accounts that have been loaded so far."""

    def __init__(self, engine: Engine, trust: Trust, store: ClaimStore) -> None:
        self.trust = trust
        self.store = store
        self.ledger = ClaimLedger(engine, store)
        self.fetch: Callable[[str], None] = lambda _name: None
        """A callback that asks other servers for the JWT of an account."""
        self.updated: Callable[[Account, AccountClaims, AccountClaims], None] = lambda _account, _before, _claims: None
        """A callback that receives an account with its previous and its new claims."""
        self._engine = engine
        self._claims: dict[str, AccountClaims] = {}
        self._wanted: dict[str, None] = {}
        """The accounts that are not loaded but must be loaded as soon as a valid JWT is stored."""
        self._timers: dict[str, Timer] = {}
        self._deadlines: dict[str, Nanos | None] = {}
        """The time for which each account's expiry timer was last set."""
        self._renewals: dict[str, Timer] = {}
        """Per-account timers that recheck the imports when an activation token expires."""
        self._temporary = ""
        """The name of the system account if the server is still waiting for that account's JWT, or else an empty
        string.
        """
        self._faults: dict[str, list[str]] = {}
        """The import errors that have already been logged for each account."""
        self._importers: dict[str, dict[str, None]] = {}
        """A map from each exporting account to the accounts that import from it.

        The map also has entries for exporting accounts that have not been loaded yet.
        """

    def get_loaded_claims(self, name: str) -> AccountClaims | None:
        """Return the claims of an account, or None if the account has not been loaded."""
        return self._claims.get(name)

    def is_expired(self, name: str) -> bool:
        """Return whether the loaded account ``name`` has expired, and so admits no more users."""
        # The JWT passes validation for up to a second after the expiry timer has fired. The timer fires only once, so
        # a client that was admitted during that time would never be disconnected.
        deadline, now = self._deadlines[name], self._engine.now
        return (deadline is not None and deadline <= now) or bool(validity_period_error(self._claims[name].claims, now))

    def find(self, name: str) -> AccountClaims | str:
        """Load and register the account ``name``, and return its JWT claims or an error message.

        If the account JWT has expired and no newer valid JWT is available, the expired claims are returned.
        """
        known = self._claims.get(name)
        if known is not None and name != self._temporary and not self.is_expired(name):
            return known
        token = self.store.load(name)
        if not token:
            return MISSING if known is None else known
        if known is not None and token == known.claims.token:
            return known  # Reapplying an expired JWT would recurse, because importing accounts call this method.
        found = self._read_valid_claims(name, token)
        if found is None:
            return INVALID if known is None else known
        self._apply_claims(name, found)
        return found

    def load_system_account(self, name: str) -> str:
        """Load the system account. Return an error message, or an empty string on success.

        A writable JWT store may still be empty at startup. Until the system account's JWT arrives, users signed by that
        account's key may connect in order to upload the JWT (CFG-TOP-013).
        """
        found = self.find(name)
        if found == MISSING and self.store.writable:
            self._temporary = name
            self._apply_claims(name, unlimited_placeholder_claims(name))
            return ""
        return found if isinstance(found, str) else ""

    def apply_updated_jwt(self, name: str, token: str) -> str:
        """Apply a new JWT to a loaded account. Return an error message, or an empty string on success."""
        found = self._read_valid_claims(name, token)
        if found is None:
            return INVALID
        self._apply_claims(name, found)
        return ""

    def load_when_available(self, name: str) -> None:
        """Load an account that another server uses or that has streams. If its JWT is missing, load it on arrival."""
        if name not in self._claims and name not in self._wanted:
            self._wanted[name] = None
            if self.find(name) == MISSING:
                self.fetch(name)

    def is_deleted_or_expired(self, name: str) -> bool:
        """Return whether the operator has deleted the account ``name``, or its stored JWT has expired."""
        token = self.store.load(name)
        if not token:
            return bool(self.store.load_deletion_record(name))
        try:
            return 0 < self.parse_and_verify_jwt(token).claims.expires < self._engine.now // SECOND
        except ClaimsError:
            return False

    def should_store_jwt(self, name: str) -> bool:
        """Return whether the store should hold the JWT of ``name``. A cache holds only the accounts that it needs."""
        return self.store.complete or name in self._claims or name in self._wanted or name in self._importers

    def account_and_exporters(self, name: str) -> list[str]:
        """Return ``name`` and all accounts from which that account imports, directly or indirectly."""
        names, seen = [name], {name}
        for each in names:
            claims = self._claims.get(each)
            for exporter in [] if claims is None else _exporting_accounts(claims):
                if exporter not in seen:
                    seen.add(exporter)
                    names.append(exporter)
        return names

    def apply_record_if_newer(self, record: ClaimRecord, *, is_wanted: bool = False) -> bool:
        """Apply another server's record if it is authentic and newer than this server's. Return whether it was."""
        name = record.account
        stored = self.store.load(name)
        if not record.token or record.token == stored or not (stored or is_wanted or self.should_store_jwt(name)):
            return False
        if record.is_deletion:
            return self._apply_remote_deletion(record)
        try:
            claims = self.parse_and_verify_jwt(record.token).claims
        except ClaimsError:
            return False
        if claims.subject != name or not self.trust.is_trusted_issuer(claims.issuer):
            return False
        is_new = self.ledger.store_if_newer(claims, record.received)
        if is_new:
            self.apply_saved_jwt(name, record.token)
        return is_new

    def _apply_remote_deletion(self, record: ClaimRecord) -> bool:
        name = record.account
        if record.token == self.store.load_deletion_record(name) and not self.store.load(name):
            return False
        try:
            request = decode_jwt(record.token, self._engine.crypto.signature_matches)
            is_listed = name in validated_accounts_to_delete(
                request, self.trust, self.store, self._engine.accounts.system.name
            )
        except ClaimsError:
            return False
        is_deleted = is_listed and self.ledger.apply_remote_deletion(name, request, record.received)
        if is_deleted:
            self.unload_account(name)
        return is_deleted

    def reload_from_store(self, trust: Trust) -> None:
        """Refresh the accounts from the store, and unload those that are gone or no longer trusted (PRO-AUT-020)."""
        self.trust = trust
        for name in list(self._claims):
            token, known = self.store.load(name), self._claims[name].claims
            if token and token != known.token:
                is_stale = self._engine.profile.strict_jwts and issued_at(token) < known.issued_at
                if is_stale and self._is_jwt_trusted(known):
                    text = f'Reloaded: keeping newer claims for account "{name}"; preload in config is stale'
                    self._engine.log(Level.INFO, text)
                else:
                    self.apply_updated_jwt(name, token)
            is_cache = self.store.writable and not self.store.complete  # A cache drops JWTs that are still in use.
            is_gone = not token and not is_cache and name != self._engine.accounts.system.name
            if is_gone or (name != self._temporary and not self._is_jwt_trusted(self._claims[name].claims)):
                self.unload_account(name, VIOLATION)
        for name in [*self._wanted, *self._importers]:
            if name not in self._claims:
                self.find(name)

    def _is_jwt_trusted(self, claims: Claims) -> bool:
        allowed = self._engine.options.security.allowed_algorithms
        return self.trust.is_trusted_issuer(claims.issuer) and is_algorithm_allowed(claims, allowed)

    def unload_account(self, name: str, text: str = EXPIRED) -> None:
        """Unload an account and close its connections with the error ``text`` (EVT-REQ-006).

        The account loses its imports, exports and JetStream. Its streams stay on disk, and are served again if the
        account gets a new JWT.
        """
        if self._claims.pop(name, None) is None:
            return
        self._set_timer(name, None)
        self._wanted[name] = None
        account = self._engine.accounts.get(name)
        if account is not None:
            self._close_account_connections(account, text)
            self._engine.accounts.add_or_update(AccountConfig(name, nkey=name, name_tag=account.config.name_tag))

    # -- applying claims ----------------------------------------------------------------------------------------

    def parse_and_verify_jwt(self, token: str) -> AccountClaims:
        """Parse an account JWT. Raise ``ClaimsError`` if it is malformed or forged, or uses a forbidden algorithm."""
        claims = read_account_jwt(token, self._engine.crypto.signature_matches)
        require_allowed_algorithm(claims.claims, self._engine.options.security.allowed_algorithms)
        return claims

    def _read_valid_claims(self, name: str, token: str) -> AccountClaims | None:
        try:
            claims = self.parse_and_verify_jwt(token)
        except ClaimsError:
            return None
        verify = self._engine.crypto.signature_matches
        return (
            claims
            if self.trust.accepts_account_claims(name, claims, self._engine.now)
            and not find_account_errors(claims, verify)
            else None
        )

    def _apply_claims(self, name: str, claims: AccountClaims) -> None:
        """Apply ``claims`` to the account and to its existing connections."""
        before = self._claims.get(name)
        self._claims[name] = claims
        self._wanted.pop(name, None)
        if name == self._temporary and claims.claims.token:
            self._temporary = ""
        self._engine.log(Level.DEBUG, f"Updating account claims: {name}/{claims.claims.name}")
        expires = claims.claims.expires
        self._set_timer(name, jwt_expiry_deadline(expires, self._engine.now) if expires else None)
        # Register the account first, because loading the accounts that it imports from may look it up again.
        if self._engine.accounts.get(name) is None:
            self._engine.accounts.add_or_update(AccountConfig(name, nkey=name))
        for exporter in _exporting_accounts(claims):
            self._importers.setdefault(exporter, {})[name] = None
        account = self.register_loaded_account(name)
        if before is not None:
            self.updated(account, before, claims)
        for importer in list(self._importers.get(name, {})):
            if importer != name and importer in self._claims:
                self.register_loaded_account(importer)

    def register_loaded_account(self, name: str) -> Account:
        """Register a loaded account with the server, omitting any invalid imports, and return the account."""
        claims, now = self._claims[name], self._engine.now
        config = config_from_claims(claims)
        if name == self._engine.accounts.system.name:
            config = replace(config, jetstream=None, jetstream_tiers=())
        ends = activation_expiry_times(claims, self._engine.crypto.signature_matches)
        future = [end for end in ends if end > now]
        timer = self._renewals.get(name)
        if timer is None and future:
            timer = self._renewals[name] = Timer(_Renewal(self, name).on_timeout)
        if timer is not None:
            self._engine.timers.set(timer, min(future, default=None))
        return self._engine.accounts.add_or_update(self._drop_unauthorized_imports(config))

    def apply_saved_jwt(self, name: str, token: str) -> None:
        """Apply an account JWT that has just been stored, if the account is in use.

        An invalid account JWT remains in the store but has no effect [observed 2.15.1].
        """
        if name in self._claims:
            self.apply_updated_jwt(name, token)
        elif name in self._importers or name in self._wanted:
            self.find(name)

    def _drop_unauthorized_imports(self, config: AccountConfig) -> AccountConfig:
        """Return a copy of an account configuration without the imports that are not authorized.

        An import is rejected if the exporting account is unknown or does not allow the import. Each rejected import is
        logged only once.
        """
        faults: dict[StreamImport | ServiceImport, str] = {}
        imports: list[StreamImport | ServiceImport] = [*config.service_imports, *config.stream_imports]
        for wanted in imports:
            fault = self._fetch_exporter_and_check_import(config, wanted)
            if fault:
                faults[wanted] = fault
        reported = self._faults.get(config.name, [])
        self._faults[config.name] = list(faults.values())
        for fault in faults.values():
            if fault not in reported:
                self._engine.log(Level.ERROR, fault)
        return replace(
            config,
            stream_imports=tuple([each for each in config.stream_imports if each not in faults]),
            service_imports=tuple([each for each in config.service_imports if each not in faults]),
        )

    def _fetch_exporter_and_check_import(self, importer: AccountConfig, wanted: StreamImport | ServiceImport) -> str:
        """Return the reason for rejecting an import, or an empty string if the import is valid (PRO-AUT-016)."""
        kind = "service" if isinstance(wanted, ServiceImport) else "stream"
        exporter = self.find(wanted.account)
        if isinstance(exporter, str):
            if exporter == MISSING:
                self.fetch(wanted.account)
            return f"Can't locate account [{wanted.account}] for import of [{wanted.subject}] {kind} (err={exporter})"
        if is_import_authorized(
            importer.name, exporter, wanted, self._engine.crypto.signature_matches, self._engine.now
        ):
            return ""
        source, target = f"{wanted.account}/{exporter.claims.name}", f"{importer.name}/{importer.name_tag}"
        start = f'Error adding {kind} import "{wanted.subject}" from account {source} to account {target}'
        return f"{start}: {kind} import not authorized"

    # -- connections --------------------------------------------------------------------------------------------

    def _set_timer(self, name: str, deadline: Nanos | None) -> None:
        timer = self._timers.get(name)
        if timer is None:
            timer = self._timers[name] = Timer(_Expiry(self, name).on_timeout)
        self._deadlines[name] = deadline
        self._engine.timers.set(timer, deadline)

    def expire_account(self, name: str) -> None:
        """Close all connections of an account whose JWT has expired."""
        account = self._engine.accounts.get(name)
        if account is not None:
            self._close_account_connections(account, EXPIRED)

    def _close_account_connections(self, account: Account, text: str) -> None:
        for connection in account_connections(self._engine, account):
            if not connection.closing:
                self._engine.router.dirty.append(connection)
                connection.close_with_error(text)


@final
class _Expiry:
    """The timer callback that runs when an account JWT expires."""

    def __init__(self, accounts: ClaimedAccounts, name: str) -> None:
        self._accounts = accounts
        self._name = name

    def on_timeout(self, now: Nanos) -> None:
        self._accounts.expire_account(self._name)


@final
class _Renewal:
    """The timer callback that rechecks an account's imports when an activation token expires."""

    def __init__(self, accounts: ClaimedAccounts, name: str) -> None:
        self._accounts = accounts
        self._name = name

    def on_timeout(self, now: Nanos) -> None:
        if self._accounts.get_loaded_claims(self._name) is not None:
            self._accounts.register_loaded_account(self._name)


def has_expired_operator(engine: Engine, accounts: ClaimedAccounts, account: AccountClaims) -> bool:
    """Return whether the JWT of the operator that signed an account has expired, and log an error if so."""
    operator = (
        accounts.trust.find_expired_operator(account.claims.issuer, engine.now) if engine.profile.strict_jwts else None
    )
    if operator is not None:
        when = format_time(operator.expires * SECOND)
        text = f'Trusted operator "{operator.subject}" JWT expired at {when}; reload a renewed operator JWT to recover'
        engine.log_rate_limited(Level.ERROR, text)
    return operator is not None


def _exporting_accounts(claims: AccountClaims) -> list[str]:
    """Return the names of the accounts from which this account imports."""
    return [each.account for each in claims.stream_imports] + [each.account for each in claims.service_imports]
