"""Authentication through an auth callout service that is defined in the configuration (PRO-AUT-006)."""

from typing import final

from refjs.core.account.config import CalloutConfig
from refjs.core.account.verdict import Verdict
from refjs.core.broker.clients.auth_callout import Callout
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.callout_authority import ConfiguredAuthority
from refjs.core.broker.clients.static_users import StaticUsers
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.wire.connect import ConnectOptions


@final
class CalloutUsers(Authenticator):
    """Sends each login to the auth callout service, unless the user is exempt from auth callout.

    Users who are exempt from auth callout are authenticated against the server configuration. The users listed in
    ``auth_users`` are always exempt. If ``allowed_accounts`` is set, configured users also bypass auth callout when
    their account is not in that list [observed 2.15.1].
    """

    def __init__(self, known: StaticUsers, config: CalloutConfig, callout: Callout, engine: Engine) -> None:
        self.required = self.announced = True
        self.nonce = known.nonce
        self._known = known
        self._exempt = frozenset(config.auth_users)
        self._delegated = config.allowed_accounts
        self._callout = callout
        self._callout_authority = ConfiguredAuthority(config, engine)

    def allows_login_without_connect(self) -> bool:
        return False

    def decide(self, connection: Connection, options: ConnectOptions) -> Verdict:
        name = options.nkey or options.user
        if name in self._exempt or self._is_in_exempt_account(name):
            return self._known.decide(connection, options)
        return self._callout.send_auth_request(connection, options, self._callout_authority)

    def _is_in_exempt_account(self, name: str) -> bool:
        """Return whether the user is configured in an account that does not use the auth service."""
        account = self._known.account_of(name)
        return bool(self._delegated and account) and account not in self._delegated
