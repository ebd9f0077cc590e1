"""The configuration of one simulated server, and its translation into broker options."""

from __future__ import annotations

from typing import Final, final

from refjs.core.account.config import (
    GLOBAL,
    NO_LIMIT,
    SYSTEM,
    AccountConfig,
    JetStreamLimits,
    SecurityConfig,
    UserConfig,
)
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.types.units import MILLISECOND
from sim.deployments.keys import Keys
from sim.world.settings import AccountSettings, NewKey, ServerSettings, Settings, TraceSettings

OPERATOR: Final = UserConfig("operator", "secret")
"""The system account user that the simulated operator logs in as."""
_CLIENT: Final = UserConfig("client", "secret")
"""The default user for connections that provide no credentials."""


@final
class Configuration:
    """The configuration that a server reads at startup."""

    def __init__(self) -> None:
        self.server = ServerSettings()
        self.keys = Keys()
        self.account: AccountSettings | None = None
        """The account settings, or ``None`` if the server has no users or accounts configured."""
        self.trace_settings: TraceSettings | None = None
        """The settings of a trace's set-up, which replace the accounts and the limits."""

    def apply_settings(self, settings: Settings) -> SecurityChanged | None:
        """Apply new settings, and return the reload event to deliver to a running server, if any."""
        if isinstance(settings, NewKey):
            self.keys.rotate_key()
            return None
        if isinstance(settings, ServerSettings):
            self.server = settings
            return None
        self.account = settings
        return SecurityChanged(_build_security_config(settings))

    def broker_options(self, name: str) -> BrokerOptions:
        """Return the broker options for the server ``name``."""
        server = self.server
        bounds = JetStreamBounds(max_memory=server.max_memory or NO_LIMIT, max_storage=server.max_storage or NO_LIMIT)
        options = BrokerOptions(server_name=name, server_id=name, bounds=bounds)
        options.sync_interval = server.sync_interval_ms * MILLISECOND or options.sync_interval
        if self.account is not None:
            options.security = _build_security_config(self.account)
        if self.trace_settings is not None:
            options.security, options.bounds = self.trace_settings.security, self.trace_settings.bounds
        return options


def _build_security_config(account: AccountSettings) -> SecurityConfig:
    size = account.max_bytes or NO_LIMIT
    limits = JetStreamLimits(size, size, account.max_streams or NO_LIMIT, account.max_consumers or NO_LIMIT)
    accounts = (
        AccountConfig(GLOBAL, jetstream=limits if account.has_jetstream else None),
        AccountConfig(SYSTEM, users=(OPERATOR,)),
    )
    return SecurityConfig(accounts, users=(_CLIENT,), no_auth_user=_CLIENT.name)
