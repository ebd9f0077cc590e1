"""The accounts of operator mode: known once they are asked for, by claims that operators signed (PRO-AUT-004).

Every rule about which claims count for an account, and what becomes of its connections when they change or run out,
lives in this file.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, final

from refjs.account.account import Account
from refjs.account.claims.account_errors import faults
from refjs.account.claims.activation import activated, activations_end
from refjs.account.claims.claim_fields import ClaimsError
from refjs.account.claims.claim_token import AccountClaims, read_account, unclaimed_account
from refjs.account.claims.claimed_config import account_config
from refjs.account.claims.trust import Trust, out_of_force
from refjs.account.config import AccountConfig, ServiceImport, StreamImport
from refjs.account.external_services import ClaimStore
from refjs.account.login_expiry import end_of_claims
from refjs.account.verdict import VIOLATION
from refjs.broker.clients.connection_limit import close_too_many
from refjs.engine.connection import Connection
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.types.log_line import Level
from refjs.types.units import Nanos

EXPIRED: Final = "Account Authentication Expired"
REVOKED: Final = "User Authentication Revoked"
MISSING: Final = "account missing"
INVALID: Final = "account validation failed"


@final
class ClaimedAccounts:
    """The claims of every account that was asked for."""

    def __init__(self, engine: Engine, trust: Trust, store: ClaimStore) -> None:
        self.trust = trust
        self.store = store
        self._engine = engine
        self._claims: dict[str, AccountClaims] = {}
        self._timers: dict[str, Timer] = {}
        self._renewals: dict[str, Timer] = {}
        """When an account must look again at its imports, since leave for one of them ends."""
        self._temporary = ""
        """The system account, as long as nothing but its name is known."""
        self._faults: dict[str, list[str]] = {}
        """What was told of the imports of each account that are left out."""
        self._importers: dict[str, dict[str, None]] = {}
        """Waits for an account, that one known or not."""

    def known(self, name: str) -> AccountClaims | None:
        """Return the claims of an account that is there already, None where it is not."""
        return self._claims.get(name)

    def find(self, name: str) -> AccountClaims | str:
        """Return the claims of the account ``name``, or why there are none; it is in the registry on return.

        Claims that have run out are returned as well, as long as there are no others.
        """
        known = self._claims.get(name)
        if known is not None and name != self._temporary and not out_of_force(known.claims, self._engine.now):
            return known
        token = self.store.load(name)
        if not token:
            return MISSING if known is None else known
        found = self._read(name, token)
        if found is None:
            return INVALID if known is None else known
        self._take(name, found)
        return found

    def find_system(self, name: str) -> str:
        """Make the system account known; return why that cannot be, empty where it is.

        A store that requests may fill can be empty yet: until claims come, users that the account's key signed may
        bring them (CFG-TOP-013).
        """
        found = self.find(name)
        if found == MISSING and self.store.writable:
            self._temporary = name
            self._take(name, unclaimed_account(name))
            return ""
        return found if isinstance(found, str) else ""

    def update(self, name: str, token: str) -> str:
        """Put new claims of a known account in force; return why they are refused, empty where they are not."""
        found = self._read(name, token)
        if found is None:
            return INVALID
        self._take(name, found)
        return ""

    def look_again(self) -> None:
        """Take what the store holds now of every account that is known; one that is gone loses its connections."""
        for name in list(self._claims):
            token = self.store.load(name)
            if token and token != self._claims[name].claims.token:
                self.update(name, token)
            elif not token and name != self._engine.accounts.system.name:
                self.forget(name, VIOLATION)

    def forget(self, name: str, text: str = EXPIRED) -> None:
        """Let an account go: its connections are closed with ``text``, and it can be asked for anew (EVT-REQ-006)."""
        if self._claims.pop(name, None) is None:
            return
        self._set_timer(name, None)
        account = self._engine.accounts.get(name)
        if account is not None:
            self._close_all(account, text)

    # -- what claims bring about --------------------------------------------------------------------------------

    def _read(self, name: str, token: str) -> AccountClaims | None:
        try:
            claims = read_account(token, self._engine.crypto.signature_matches)
        except ClaimsError:
            return None
        verify = self._engine.crypto.signature_matches
        return claims if self.trust.accepts(name, claims, self._engine.now) and not faults(claims, verify) else None

    def _take(self, name: str, claims: AccountClaims) -> None:
        """Put ``claims`` in force, for the account and for the connections to it."""
        before = self._claims.get(name)
        self._claims[name] = claims
        if name == self._temporary and claims.claims.token:
            self._temporary = ""
        self._engine.log(Level.DEBUG, f"Updating account claims: {name}/{claims.claims.name}")
        expires = claims.claims.expires
        self._set_timer(name, end_of_claims(expires, self._engine.now) if expires else None)
        if self._engine.accounts.get(name) is None:  # it must be there when those it imports from look for it
            self._engine.accounts.put(AccountConfig(name, nkey=name))
        for exporter in _exporters(claims):
            self._importers.setdefault(exporter, {})[name] = None
        account = self.put(name)
        if before is not None:
            for connection in self._everybody(account):
                self._look_again(connection, before, claims)
            close_too_many(self._engine, account)
        for importer in list(self._importers.get(name, {})):
            if importer != name and importer in self._claims:
                self.put(importer)

    def put(self, name: str) -> Account:
        """Put a known account into the registry as claimed, with the imports that are good now; return it."""
        claims, now = self._claims[name], self._engine.now
        config = account_config(claims)
        if name == self._engine.accounts.system.name:
            config = replace(config, jetstream=None, jetstream_tiers=())
        ends = activations_end(claims, self._engine.crypto.signature_matches)
        future = [end for end in ends if end > now]
        timer = self._renewals.get(name)
        if timer is None and future:
            timer = self._renewals[name] = Timer(_Renewal(self, name).on_timeout)
        if timer is not None:
            self._engine.timers.set(timer, min(future, default=None))
        return self._engine.accounts.put(self._with_imports(config))

    def saved(self, name: str, token: str) -> None:
        """Note that the store has a new token: it counts at once for an account in use.

        One that does not hold is kept all the same, and changes nothing [observed 2.15.1].
        """
        if name in self._claims:
            self.update(name, token)
        elif name in self._importers:
            self.find(name)

    def _look_again(self, connection: Connection, before: AccountClaims, claims: AccountClaims) -> None:
        """Close a connection of whose user the account does not want to know any more."""
        user = connection.admitted.claims if connection.admitted is not None else None
        if user is None:
            return
        signer = user.claims.issuer
        if claims.revokes(user.claims.subject, user.claims.issued_at):
            self._close(connection, REVOKED)
        elif not claims.may_sign(signer) or before.signing_keys.get(signer) != claims.signing_keys.get(signer):
            self._engine.router.dirty.append(connection)
            connection.closing = "Authentication Failure"

    def _with_imports(self, config: AccountConfig) -> AccountConfig:
        """Return ``config`` with those imports alone whose exporters are known, and allow them; tell of others once."""
        faults: dict[StreamImport | ServiceImport, str] = {}
        imports: list[StreamImport | ServiceImport] = [*config.service_imports, *config.stream_imports]
        for wanted in imports:
            fault = self._fault_of_import(config, wanted)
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

    def _fault_of_import(self, importer: AccountConfig, wanted: StreamImport | ServiceImport) -> str:
        """Say why an import is left out (PRO-AUT-016), nothing where it is not."""
        kind = "service" if isinstance(wanted, ServiceImport) else "stream"
        exporter = self.find(wanted.account)
        if isinstance(exporter, str):
            return f"Can't locate account [{wanted.account}] for import of [{wanted.subject}] {kind} (err={exporter})"
        if activated(importer.name, exporter, wanted, self._engine.crypto.signature_matches, self._engine.now):
            return ""
        source, target = f"{wanted.account}/{exporter.claims.name}", f"{importer.name}/{importer.name_tag}"
        start = f'Error adding {kind} import "{wanted.subject}" from account {source} to account {target}'
        return f"{start}: {kind} import not authorized"

    # -- connections --------------------------------------------------------------------------------------------

    def _set_timer(self, name: str, deadline: Nanos | None) -> None:
        timer = self._timers.get(name)
        if timer is None:
            timer = self._timers[name] = Timer(_Expiry(self, name).on_timeout)
        self._engine.timers.set(timer, deadline)

    def expire(self, name: str) -> None:
        """Close every connection of an account whose claims have run out."""
        account = self._engine.accounts.get(name)
        if account is not None:
            self._close_all(account, EXPIRED)

    def _connections(self, account: Account) -> list[Connection]:
        return [self._engine.router.connections[conn] for conn in account.connections]

    def _everybody(self, account: Account) -> list[Connection]:
        """Return clients and leafs."""
        leafnodes = [leaf for leaf in account.leafnodes.values() if isinstance(leaf, Connection)]
        return self._connections(account) + leafnodes

    def _close_all(self, account: Account, text: str) -> None:
        for connection in self._everybody(account):
            self._close(connection, text)

    def _close(self, connection: Connection, text: str) -> None:
        if not connection.closing:
            self._engine.router.dirty.append(connection)
            connection.fail(text)


@final
class _Expiry:
    """Binds an account to its alarm."""

    def __init__(self, accounts: ClaimedAccounts, name: str) -> None:
        self._accounts = accounts
        self._name = name

    def on_timeout(self, now: Nanos) -> None:
        self._accounts.expire(self._name)


@final
class _Renewal:
    """Binds an account to the end of the leave for one of its imports."""

    def __init__(self, accounts: ClaimedAccounts, name: str) -> None:
        self._accounts = accounts
        self._name = name

    def on_timeout(self, now: Nanos) -> None:
        if self._accounts.known(self._name) is not None:
            self._accounts.put(self._name)


def _exporters(claims: AccountClaims) -> list[str]:
    """Return the accounts that an account imports from."""
    return [each.account for each in claims.stream_imports] + [each.account for each in claims.service_imports]
