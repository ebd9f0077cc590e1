"""Selection of the authentication method, which uses either configured users or signed JWTs (PRO-AUT-001)."""

# ruff: noqa: PLC0415 - the JWT and auth callout modules are imported only when needed

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.account.config import SYSTEM, TrustConfig
from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.static_users import StaticUsers
from refjs.core.engine.engine import Engine
from refjs.core.engine.secrets import TOKEN_SIZE

if TYPE_CHECKING:
    from refjs.core.broker.clients.claim_lookups import ClaimLookups
    from refjs.core.broker.clients.claim_updates import ClaimUpdates
    from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
    from refjs.core.broker.clients.clients import Clients
    from refjs.core.broker.clients.operator_users import OperatorUsers
    from refjs.core.jetstream.api.jetstream import JetStream


@final
class Identities:
    """Holds the server's authenticator and, in operator mode, the accounts that were loaded from JWTs."""

    def __init__(self, engine: Engine, outside: ExternalServices, jetstream: JetStream | None) -> None:
        """Set up the configured authentication method. Raise ``ClaimsError`` if the configuration is unusable."""
        security = engine.options.security
        self.claimed: ClaimedAccounts | None = None
        self.lookups: ClaimLookups | None = None
        self._engine = engine
        self._users: OperatorUsers | None = None
        self._updates: ClaimUpdates | None = None
        self.authenticator: Authenticator
        self.known: StaticUsers | None = None
        """The configured users, or None in operator mode."""
        # Generate the callout inbox token even if it is unused, so that the sequence of random numbers does not depend
        # on the authentication method.
        token = engine.secrets.token(TOKEN_SIZE)
        if security.trust is None:
            self.authenticator = self.known = StaticUsers(security, engine.crypto)
            if security.callout is not None:
                from refjs.core.broker.clients.auth_callout import Callout
                from refjs.core.broker.clients.callout_users import CalloutUsers

                callout = Callout(engine, outside.identity, outside.zones, token)
                self.authenticator = CalloutUsers(self.known, security.callout, callout, engine)
            return
        from refjs.core.account.claims.trust import Trust
        from refjs.core.broker.clients.auth_callout import Callout
        from refjs.core.broker.clients.claim_lookups import ClaimLookups
        from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
        from refjs.core.broker.clients.operator_users import OperatorUsers

        trust = Trust(security.trust, engine.crypto.signature_matches)
        trust.check_server_version(engine.profile.release)
        self.claimed = ClaimedAccounts(engine, trust, outside.claims)
        callout = Callout(engine, outside.identity, outside.zones, token)
        self.lookups = ClaimLookups(engine, self.claimed)
        self.authenticator = self._users = OperatorUsers(engine, self.claimed, self.lookups, callout)
        _load_system_account(self.claimed, security.system_account)
        for account in [
            *security.trust.leaf_accounts,
            *([] if jetstream is None else jetstream.disabled_accounts_with_streams()),
        ]:
            self.claimed.load_when_available(account)

    def watch_jwt_updates(self, clients: Clients) -> None:
        """In operator mode, start to apply updated account JWTs to the connections of ``clients``."""
        if self.claimed is not None and self._users is not None:
            from refjs.core.broker.clients.claim_updates import ClaimUpdates

            self._updates = ClaimUpdates(self._engine, clients, self._users)
            self.claimed.updated = self._updates.recheck_account_connections

    def reload_operator_settings(self, config: TrustConfig) -> None:
        """Apply reloaded operator settings to all accounts and connections (PRO-AUT-020)."""
        from refjs.core.account.claims.trust import Trust

        assert self.claimed is not None, "the server must be in operator mode"
        assert self._updates is not None, "``watch_jwt_updates`` must be called first"
        self.claimed.reload_from_store(Trust(config, self._engine.crypto.signature_matches))
        self._updates.close_untrusted_connections()
        for account in config.leaf_accounts:
            self.claimed.load_when_available(account)


def _load_system_account(accounts: ClaimedAccounts, name: str) -> None:
    from refjs.core.account.claims.claim_fields import ClaimsError

    fault = accounts.load_system_account(name) if name != SYSTEM else ""
    if fault:
        raise ClaimsError(f"error resolving system account: {fault}")
