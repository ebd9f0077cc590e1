"""The accounts of a server: the global one, the system's, and those that are configured or claimed (PRO-ACC-001).

Accounts can come, change and go while the server runs; a part that keeps something for each of them watches.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, Protocol, final

from refjs.account.account import Account
from refjs.account.config import GLOBAL, SYSTEM, AccountConfig, JetStreamLimits, SecurityConfig

_GLOBAL_WITH_JETSTREAM: Final = AccountConfig(GLOBAL, jetstream=JetStreamLimits())
_GLOBAL_WITHOUT: Final = AccountConfig(GLOBAL)
_SYSTEM: Final = AccountConfig(SYSTEM)


class AccountWatcher(Protocol):
    """Is told which accounts there are."""

    def account_added(self, account: Account) -> None:
        """Note that ``account`` exists now."""

    def account_changed(self, account: Account) -> None:
        """Note that ``account.config`` is another one."""

    def account_removed(self, account: Account) -> None:
        """Note that ``account`` exists no more; it has no connections."""


@final
class Accounts:
    """The registry; ``by_name`` holds every account in order of its coming."""

    def __init__(self, security: SecurityConfig) -> None:
        self.by_name: dict[str, Account] = {}
        self.watchers: list[AccountWatcher] = []
        self._retired: dict[str, Account] = {}
        for config in configured_accounts(security):
            self.by_name[config.name] = Account(config.name, config)
        self.default = self.by_name[GLOBAL]
        self.system = self.by_name[security.system_account]
        """Carries ``$SYS.>`` and no JetStream (PRO-ACC-007)."""

    def get(self, name: str) -> Account | None:
        """Return the account ``name``, None where there is none."""
        return self.by_name.get(name)

    def watch(self, watcher: AccountWatcher) -> None:
        """Tell ``watcher`` of every account that exists, and of all that happens to accounts from now on."""
        self.watchers.append(watcher)
        for account in self.by_name.values():
            watcher.account_added(account)

    def unwatch(self, watcher: AccountWatcher) -> None:
        """Tell ``watcher`` of nothing any more; for it, every account goes."""
        for account in self.by_name.values():
            watcher.account_removed(account)
        self.watchers.remove(watcher)

    def put(self, config: AccountConfig) -> Account:
        """Add the account of ``config``, or put the new configuration of one that exists in force; return it."""
        account = self.by_name.get(config.name)
        if account is None:
            account = self._retired.pop(config.name, None)
            if account is None:
                account = Account(config.name)
            account.config = config
            self.by_name[config.name] = account
            for watcher in self.watchers:
                watcher.account_added(account)
        elif account.config is not config and account.config != config:
            account.config = config
            for watcher in self.watchers:
                watcher.account_changed(account)
        return account

    def remove(self, name: str) -> None:
        """Remove the account ``name``, which has no connections any more; what it stored returns when it does."""
        account = self.by_name.pop(name)
        self._retired[name] = account
        for watcher in reversed(self.watchers):
            watcher.account_removed(account)


def configured_accounts(security: SecurityConfig) -> list[AccountConfig]:
    """Return every account that a configuration makes, with JetStream where it belongs (PRO-ACC-008, CFG-JS-004).

    ``$G`` has JetStream without limits unless some account is configured to have it, or claims tell who has it
    (PRO-AUT-010); the system account never has it.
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
