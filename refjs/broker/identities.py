"""Selection of the authentication method, which uses either configured users or signed JWTs (PRO-AUT-001)."""

# ruff: noqa: PLC0415 - the JWT and auth callout modules are imported only when needed

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.account.config import SYSTEM
from refjs.account.external_services import ExternalServices
from refjs.broker.clients.authenticator import Authenticator
from refjs.broker.clients.static_users import StaticUsers
from refjs.engine.engine import Engine
from refjs.engine.secrets import TOKEN_SIZE

if TYPE_CHECKING:
    from refjs.broker.clients.claimed_accounts import ClaimedAccounts
    from refjs.jetstream.api.jetstream import JetStream


@final
class Identities:
    """Holds the server's authenticator and, in operator mode, the accounts that were loaded from JWTs."""

    def __init__(self, engine: Engine, outside: ExternalServices, jetstream: JetStream | None) -> None:
        """Set up the configured authentication method. Raise ``ClaimsError`` if the configuration is unusable."""
        security = engine.options.security
        self.claimed: ClaimedAccounts | None = None
        self.authenticator: Authenticator
        self.known: StaticUsers | None = None
        """The configured users, or None in operator mode."""
        # Generate the callout inbox token even if it is unused, so that the sequence of random numbers does not depend
        # on the authentication method.
        token = engine.secrets.token(TOKEN_SIZE)
        if security.trust is None:
            self.authenticator = self.known = StaticUsers(security, engine.crypto)
            if security.callout is not None:
                from refjs.broker.clients.auth_callout import Callout
                from refjs.broker.clients.callout_users import CalloutUsers

                callout = Callout(engine, outside.identity, outside.zones, token)
                self.authenticator = CalloutUsers(self.known, security.callout, callout, engine.accounts)
            return
        from refjs.account.claims.trust import Trust
        from refjs.broker.clients.auth_callout import Callout
        from refjs.broker.clients.claimed_accounts import ClaimedAccounts
        from refjs.broker.clients.operator_users import OperatorUsers

        trust = Trust(security.trust, engine.crypto.signature_matches)
        trust.demands(engine.profile.release)
        self.claimed = ClaimedAccounts(engine, trust, outside.claims)
        callout = Callout(engine, outside.identity, outside.zones, token)
        self.authenticator = OperatorUsers(engine, self.claimed, security.trust, callout)
        _find_system_account(self.claimed, security.system_account)
        for account in jetstream.sleeping_accounts() if jetstream is not None else []:
            self.claimed.find(account)


def _find_system_account(accounts: ClaimedAccounts, name: str) -> None:
    from refjs.account.claims.claim_fields import ClaimsError

    fault = accounts.find_system(name) if name != SYSTEM else ""
    if fault:
        raise ClaimsError(f"error resolving system account: {fault}")
