"""The accounts that receive a cluster's advisories."""

from typing import Final

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig

SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)
