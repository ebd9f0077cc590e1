"""The configuration of one simulated server, and its translation into broker options."""

from dataclasses import replace
from typing import Final, final

from refjs.configuration.core_options import build_broker_options
from refjs.configuration.options import ClusterConfig, JetStreamConfig, ServerOptions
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
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MILLISECOND
from refjs.support.release_names import build_api_profile
from sim.deployments.keys import Keys
from sim.deployments.leaf_port import PORT
from sim.deployments.small_sizes import build_sizes, build_turn_limits
from sim.world.settings import AccountSettings, NewKey, ServerSettings, Settings, TraceSettings
from sim.world.setup import Setup

OPERATOR: Final = UserConfig("operator", "secret")
"""The system account user that the simulated operator logs in as."""
_CLIENT: Final = UserConfig("client", "secret")
"""The default user for connections that provide no credentials."""
_DEFAULT_SYNC_INTERVAL: Final = JetStreamConfig().sync_interval


@final
class Configuration:
    """The configuration that a server reads at startup."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self.release = setup.release
        self.has_api_of_release = False
        """Whether the server lacks the features of newer releases. The plans of most scenarios need all features."""
        self.plays_traces = False
        """Whether a client expects the results of nats-server, including those that refjs corrects."""
        self.defers_fsync = False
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

    def build_server_options(self, name: str, cluster: str = "") -> ServerOptions:
        """Return what the configuration file of the server ``name`` would say."""
        server, setup = self.server, self._setup
        js = JetStreamConfig(
            max_memory=server.max_memory or NO_LIMIT,
            max_storage=server.max_storage or NO_LIMIT,
            sync_interval=server.sync_interval_ms * MILLISECOND or setup.sync_interval_ns or _DEFAULT_SYNC_INTERVAL,
            defers_fsync=self.defers_fsync,
            unique_tag=setup.unique_tag,
            domain=setup.find_domain(name),
        )
        return ServerOptions(
            name=name,
            jetstream=name not in setup.names_without_jetstream,
            tags=(*setup.tags.get(name, ()), *server.tags),
            security=SecurityConfig() if self.account is None else _build_security_config(self.account),
            cluster=ClusterConfig(cluster) if cluster else None,
            js=js,
            release=self.release if self.has_api_of_release else "",
        )

    def build_broker_options(self, configured: ServerOptions) -> BrokerOptions:
        """Return the options that ``refjs serve`` would give its broker, with the sizes of the run."""
        options, small = build_broker_options(configured), self._setup.small_sizes
        options.turn, options.sizes = build_turn_limits(small), build_sizes(small)
        if self._setup.leaf_nodes:
            options.leaf = LeafOptions(port=PORT)
        # The API level decides whether a mirror or source can copy from a work queue without losses (CON-SRC-001).
        options.profile = replace(options.profile, api_level=build_api_profile(self.release).api_level)
        if self.plays_traces:
            options.profile = replace(options.profile, corrects_faults=False)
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
