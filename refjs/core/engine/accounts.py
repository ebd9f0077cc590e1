"""A server's accounts: the global account, the system account, and configured or JWT accounts (PRO-ACC-001).

Accounts can be added, changed and removed while the server runs. A component that keeps per-account state registers an
``AccountWatcher``.
"""

from dataclasses import replace
from typing import Final, Protocol, final

from refjs.core.account.account import Account
from refjs.core.account.config import GLOBAL, SYSTEM, AccountConfig, JetStreamLimits, SecurityConfig

_GLOBAL_WITH_JETSTREAM: Final = AccountConfig(GLOBAL, jetstream=JetStreamLimits())
_GLOBAL_WITHOUT: Final = AccountConfig(GLOBAL)
_SYSTEM: Final = AccountConfig(SYSTEM)


class AccountWatcher(Protocol):
    """An observer that is notified when accounts are added, changed or removed."""

    def on_account_added(self, account: Account) -> None:
        """Handle the addition of ``account``."""

    def on_account_changed(self, account: Account) -> None:
        """Handle a change to ``account.config``."""

    def on_account_removed(self, account: Account) -> None:
        """Handle the removal of ``account``, which no longer has any connections."""


@final
class Accounts:
    """The account registry. ``by_name`` holds all accounts in the order in which they were added."""

    def __init__(self, security: SecurityConfig) -> None:
        self.by_name: dict[str, Account] = {}
        self.watchers: list[AccountWatcher] = []
        self._retired: dict[str, Account] = {}
        for config in configured_accounts(security):
            self.by_name[config.name] = Account(config.name, config)
        self.default = self.by_name[GLOBAL]
        self.system = self.by_name[security.system_account]
        """The system account, which carries ``$SYS.>`` traffic and never has JetStream (PRO-ACC-007)."""

    def get(self, name: str) -> Account | None:
        """Return the account called ``name``, or None if it does not exist."""
        return self.by_name.get(name)

    def add_watcher(self, watcher: AccountWatcher) -> None:
        """Notify ``watcher`` of every existing account and of all future account changes."""
        self.watchers.append(watcher)
        for account in self.by_name.values():
            watcher.on_account_added(account)

    def remove_watcher(self, watcher: AccountWatcher) -> None:
        """Unregister ``watcher`` after reporting every account to it as removed."""
        for account in self.by_name.values():
            watcher.on_account_removed(account)
        self.watchers.remove(watcher)

    def add_or_update(self, config: AccountConfig) -> Account:
        """Add the account that ``config`` describes, or update the account if it exists. Return the account."""
        account = self.by_name.get(config.name)
        if account is None:
            account = self._retired.pop(config.name, None)
            if account is None:
                account = Account(config.name)
            account.config = config
            self.by_name[config.name] = account
            for watcher in self.watchers:
                watcher.on_account_added(account)
        elif account.config is not config and account.config != config:
            account.config = config
            for watcher in self.watchers:
                watcher.on_account_changed(account)
        return account

    def remove(self, name: str) -> None:
        """Remove the account ``name``, which must have no connections.

        If a removed account is added again later, its stored data becomes available again.
        """
        account = self.by_name.pop(name)
        self._retired[name] = account
        for watcher in reversed(self.watchers):
            watcher.on_account_removed(account)


def configured_accounts(security: SecurityConfig) -> list[AccountConfig]:
    """Return all accounts that a configuration defines, with their JetStream settings (PRO-ACC-008, CFG-JS-004).

    The global account ``$G`` has unlimited JetStream unless the configuration enables JetStream for a specific account
    or the server is in operator mode (PRO-AUT-010). The system account never has JetStream.
    """
    configs = {config.name: config for config in security.accounts}
    explicit = security.trust is not None or any(config.jetstream is not None for config in security.accounts)
    if GLOBAL not in configs:
        configs[GLOBAL] = _GLOBAL_WITHOUT if explicit else _GLOBAL_WITH_JETSTREAM
    if security.users:
        configs[GLOBAL] = replace(configs[GLOBAL], users=configs[GLOBAL].users + security.users)
    name = security.system_account
    if name not in configs:
        configs[name] = _SYSTEM if name == SYSTEM else AccountConfig(name)
    elif configs[name].jetstream is not None:
        configs[name] = replace(configs[name], jetstream=None)
    return [configs.pop(GLOBAL), *configs.values()]
