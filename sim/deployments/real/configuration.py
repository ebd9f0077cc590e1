"""Writes the configuration of each real server from a plan's settings, the faults' changes and the addresses."""

import json
from collections.abc import Iterable, Mapping
from typing import Final, final

from refjs.core.account.config import GLOBAL, SYSTEM
from sim.faults import Quota
from sim.plans.plan import BadPlanError, Plan
from sim.plans.server_config import TEST_KEY, Config, select_settings
from sim.world.settings import AccountSettings, NewKey, ServerSettings, Settings
from sim.world.setup import Setup

_CLIENT_USER: Final = "simulated"
"""The user of the clients that do not log in, if the servers have accounts."""
OPERATOR_USER: Final = "simulated-operator"
_LIMITED_ACCOUNT: Final = "APP"
"""The account of the clients if a fault limits it, because the global account cannot have limits."""


@final
class Configuration:
    """The settings of all servers of a run."""

    def __init__(self, plan: Plan) -> None:
        self._setup = plan.setup or Setup()
        self._given = select_settings(self._setup.config).config
        self._has_operator = any(fault.needs_accounts() for fault in plan.faults)
        self._servers: dict[str, ServerSettings] = {}
        self._limits: dict[str, AccountSettings] = {}
        self._keys: dict[str, int] = {}
        self._accounts = _get_block(self._given, "accounts")
        system_account = self._given.get("system_account", SYSTEM)
        self.account = _choose_account(self._accounts, self._given.get("no_auth_user"), system_account)
        """The account that has the plan's streams."""
        if self.account == GLOBAL and any(isinstance(fault, Quota) for fault in plan.faults):
            self.account, self._accounts = _LIMITED_ACCOUNT, self._accounts | {_LIMITED_ACCOUNT: {"jetstream": True}}

    @property
    def has_users(self) -> bool:
        """Whether the plan has users of its own. They have no passwords."""
        return "accounts" in self._given

    def change(self, server: str, settings: Settings) -> None:
        """Change what ``render`` returns for a server."""
        match settings:
            case ServerSettings():
                self._servers[server] = settings
            case AccountSettings():
                self._limits[server] = settings
            case NewKey():
                self._keys[server] = self._keys.get(server, 0) + 1

    def render(self, server: str, addresses: Config) -> str:
        """Return a server's configuration as JSON, which is a subset of the configuration syntax.

        ``addresses`` has the listeners, the peers and the store. Without its block in there, a kind of link is off.
        """
        links = ("cluster", "leafnodes", "gateway")
        config = {name: value for name, value in self._given.items() if name not in links or name in addresses}
        settings = self._servers.get(server, ServerSettings())
        own: Config = {"server_name": server, "server_tags": [*self._setup.tags.get(server, ()), *settings.tags]}
        own |= {"jetstream": self._build_jetstream_block(server, settings)}
        for part in ({name: value for name, value in own.items() if value}, self._build_accounts(server), addresses):
            config = _merge_blocks(config, part)
        return json.dumps(config, indent=2, ensure_ascii=False) + "\n"

    def build_remote(self, addresses: Iterable[str]) -> Config:
        """Return the block that connects a leaf node to the hub's ``addresses``, in the account of the clients."""
        if self.account == GLOBAL:
            return {"leafnodes": {"remotes": [{"urls": [f"nats://{each}" for each in addresses]}]}}
        urls = [f"nats://{_CLIENT_USER}@{each}" for each in addresses]
        return {"leafnodes": {"remotes": [{"urls": urls, "account": self.account}]}}

    def _build_jetstream_block(self, server: str, settings: ServerSettings) -> Config:
        keys = [TEST_KEY if "key" in _get_block(self._given, "jetstream") else ""]
        keys += [f"{TEST_KEY} {number}" for number in range(self._keys.get(server, 0))]
        interval = f"{settings.sync_interval_ms}ms" if settings.sync_interval_ms else self._setup.sync_interval
        block: Config = {
            "max_file_store": settings.max_storage,
            "max_memory_store": settings.max_memory,
            "sync_interval": interval,
            "domain": self._setup.find_domain(server),
            "unique_tag": self._setup.unique_tag,
            "key": keys[-1],
            "prev_key": "".join(keys[-2:-1]),
        }
        return {name: value for name, value in block.items() if value}

    def _build_accounts(self, server: str) -> Config:
        accounts, config = dict(self._accounts), dict[str, object]()

        def add_user(name: str, user: Config, **more: object) -> None:
            account = _get_block(accounts, name)
            users = account.get("users")
            accounts[name] = account | more | {"users": [*(users if isinstance(users, list) else ()), user]}

        if self.account != GLOBAL:
            limits = self._limits.get(server, AccountSettings())
            changed = {} if limits == AccountSettings() else {"jetstream": _build_account_limits(limits)}
            add_user(self.account, {"user": _CLIENT_USER}, **changed)
            config["no_auth_user"] = _CLIENT_USER
        if self._has_operator:
            add_user(str(self._given.get("system_account", SYSTEM)), {"user": OPERATOR_USER})
        return config | {"accounts": accounts} if accounts else config


def _build_account_limits(limits: AccountSettings) -> object:
    sizes = {"max_file": limits.max_bytes, "max_mem": limits.max_bytes}
    counts = {"max_streams": limits.max_streams, "max_consumers": limits.max_consumers}
    return limits.has_jetstream and {name: value or -1 for name, value in (sizes | counts).items()}


def has_jetstream_account(config: Config) -> bool:
    """Return whether a configuration defines an account with JetStream."""
    return bool(_list_jetstream_accounts(_get_block(config, "accounts")))


def _list_jetstream_accounts(accounts: Config) -> list[str]:
    switches = {name: str(_get_block(accounts, name).get("jetstream", "disabled")).lower() for name in accounts}
    return [name for name, switch in switches.items() if switch not in ("disabled", "disable", "false")]


def _choose_account(accounts: Config, default_user: object, system_account: object) -> str:
    """Return the account with JetStream that has the ``no_auth_user``, or else the first one with JetStream."""
    blocks = {name: _get_block(accounts, name) for name in accounts}
    enabled = _list_jetstream_accounts(accounts)
    if accounts.keys() - {str(system_account)} and not enabled:
        raise BadPlanError("no account of the configuration has JetStream; add `jetstream: enabled` to one")
    for name in enabled:
        users = blocks[name].get("users")
        if isinstance(users, list) and default_user and any(each.get("user") == default_user for each in users):
            return name
    return enabled[0] if enabled else GLOBAL


def _get_block(config: Mapping[str, object], name: str) -> Config:
    return block if isinstance(block := config.get(name), dict) else {}


def _merge_blocks(config: Config, changes: Mapping[str, object]) -> Config:
    """Return ``config`` with ``changes``. A changed block keeps its other fields."""
    return config | {
        name: _get_block(config, name) | value if isinstance(value, dict) else value for name, value in changes.items()
    }
