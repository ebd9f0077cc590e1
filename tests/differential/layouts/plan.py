"""Derives the configuration file of each server in a layout from the configuration of a standalone server."""

import json
import os
import re
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, final

from refjs.configuration.parser import parse_file
from refjs.configuration.values import Value
from refjs.core.account.config import GLOBAL, AccountConfig, UserConfig
from refjs.server.settings.top import read_config
from tests.differential.layouts import claims
from tests.differential.layouts.catalogue import Auth, Layout
from tests.differential.layouts.relay import HOST
from tests.differential.layouts.service_client import CALLOUT, ISSUER

Settings = dict[str, Any]

_CONNECT: Final = re.compile(rb"^CONNECT (\{.*\})(?=\r\n)", re.MULTILINE)
_API_REQUEST: Final = re.compile(rb"^(H?PUB \$JS\.)(?=API\.(?!META\.))", re.MULTILINE)
_STREAM_CONFIG: Final = re.compile(
    rb'^(PUB \$JS\.API\.STREAM\.(?:CREATE|UPDATE)\.\S+ \S+) (\d+)\r\n\{(?=")', re.MULTILINE
)
_REPLICAS: Final = b'"num_replicas":3,'
_SECURITY: Final = ("accounts", "authorization", "no_auth_user", "system_account", "mappings")


class UnsuitableError(Exception):
    """The layout cannot express the test's configuration."""


@dataclass(frozen=True, slots=True)
class Position:
    """The name and the ports of one server. Hub servers are named ``n1`` to ``n3``, and leaves ``l1`` to ``l3``."""

    name: str
    client_port: int
    monitor_port: int
    route_port: int
    leaf_port: int

    @property
    def is_leaf(self) -> bool:
        """Whether the server is on the leaf side."""
        return self.name.startswith("l")


@final
class Plan:
    """A test's configuration, adapted to a layout. Raises ``UnsuitableError`` if that is impossible."""

    def __init__(self, layout: Layout, config: str, *, jetstream: bool) -> None:
        self._layout = layout
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "test.conf"
            path.write_text(config, encoding="utf-8")
            self._settings: Settings = _plain(Value(parse_file(str(path), os.environ)))
            options = read_config(str(path))
        self.security = options.security
        self.jetstream = jetstream or options.jetstream
        self.uploads: dict[str, str] = {}
        """The account JWTs that must be sent to a full resolver after the first start."""
        self.system_user = ""
        self._translates_logins = False
        self._check_suitable()
        if layout.auth is Auth.CALLOUT:
            self._add_callout()
        elif layout.auth is not Auth.CONFIGURED:
            self._add_operator()

    @property
    def linked_accounts(self) -> list[str]:
        """The accounts that have a leaf node connection: all but the system account."""
        security = self.security
        names = [account.name for account in security.accounts if account.name != security.system_account]
        has_global = security.users or not any(account.users for account in security.accounts if account.name in names)
        return names + [GLOBAL] * bool(has_global and GLOBAL not in names)

    def has_jetstream(self, position: Position) -> bool:
        """Return whether a server runs JetStream. Without domains, the leaf side uses the hub's JetStream."""
        return self.jetstream and (self._layout.domains or not position.is_leaf)

    def config(self, position: Position, positions: list[Position]) -> str:
        """Return the configuration file of the server at ``position``."""
        settings = {**self._settings, "server_name": position.name, "http": f"{HOST}:{position.monitor_port}"}
        settings.setdefault("server_tags", [position.name])  # A test can place a stream by this tag.
        block = settings.pop("jetstream", None)
        if self.has_jetstream(position):
            domain = {"domain": "leaf" if position.is_leaf else "hub"} if self._layout.domains else {}
            settings["jetstream"] = {**(block if isinstance(block, dict) else {}), **domain, "store_dir": "store"}
        if position.is_leaf and "accounts" in settings:  # Imports on both sides would deliver each message twice.
            settings["accounts"] = {name: _without_sharing(each) for name, each in settings["accounts"].items()}
        side = [each for each in positions if each.is_leaf == position.is_leaf]
        if len(side) > 1:
            settings["cluster"] = {
                "name": "leaves" if position.is_leaf else "hubs",
                "listen": f"{HOST}:{position.route_port}",
                "routes": [f"nats://{HOST}:{each.route_port}" for each in side],
                "pool_size": -1,  # One route per pair of servers, as in refjs.
                "no_advertise": True,  # Clients must connect through the relay.
            }
        if self._layout.leaves:
            settings |= self._leaf_settings(position, [each for each in positions if not each.is_leaf])
        return "".join(
            f"{json.dumps(name)}: {json.dumps(value, ensure_ascii=False)}\n" for name, value in settings.items()
        )

    def rewrite(self, position: Position, data: bytes) -> bytes:
        """Adapt what a client sends: add replicas to a stream, a JWT to a login, or the hub's domain to a request."""
        if self._layout.replicated:
            return _STREAM_CONFIG.sub(_with_replicas, data)
        if self._translates_logins:
            return _CONNECT.sub(self._with_jwt, data)
        return _API_REQUEST.sub(rb"\1hub.", data) if position.is_leaf and self._layout.domains else data

    def _check_suitable(self) -> None:
        security, layout = self.security, self._layout
        if {"cluster", "leafnodes", "tls", "websocket"} & set(self._settings):
            raise UnsuitableError("the configuration has its own listeners")
        if layout.auth is Auth.CALLOUT and "max_sub_tokens" in self._settings:
            raise UnsuitableError("max_sub_tokens can refuse the subscription of the callout service")
        if security.trust is not None or security.callout is not None:
            if layout.family != "cluster":
                raise UnsuitableError("the configuration has its own operator or auth callout")
        elif layout.auth is not Auth.CONFIGURED:
            users = [user for account in claims.accounts_of(security) for user in account.users]
            if security.token or any(user.nkey or user.password.startswith("$2") for user in users):
                raise UnsuitableError("only users with plain passwords can be translated into JWTs")

    def _add_operator(self) -> None:
        system = self.security.system_account
        accounts = claims.accounts_of(self.security)
        if all(account.name != system for account in accounts):
            accounts.append(AccountConfig(system))
        tokens = dict(claims.account_tokens(tuple(accounts), jetstream=self.jetstream))
        settings = {name: value for name, value in self._settings.items() if name not in _SECURITY}
        settings |= {"operator": claims.OPERATOR_TOKEN, "system_account": claims.public(system)}
        settings |= {"resolver": "MEMORY", "resolver_preload": tokens}
        if self._layout.auth is Auth.FULL:
            settings["resolver"] = {"type": "full", "dir": "jwt"}
            settings["resolver_preload"] = {claims.public(system): tokens.pop(claims.public(system))}
            self.uploads, self.system_user = tokens, claims.bearer_token(system, UserConfig("uploader"))
        self._settings, self._translates_logins = settings, True

    def _add_callout(self) -> None:
        accounts = {**self._settings.get("accounts", {}), CALLOUT: {"users": [{"user": CALLOUT, "password": CALLOUT}]}}
        if any(account.name == claims.DEFAULT_ACCOUNT for account in claims.accounts_of(self.security)):
            accounts.setdefault(claims.DEFAULT_ACCOUNT, {"jetstream": "enabled"})
        callout = {"issuer": ISSUER.public, "account": CALLOUT, "auth_users": [CALLOUT]}
        self._settings.pop("no_auth_user", None)
        self._settings |= {"accounts": accounts, "authorization": {"timeout": 10, "auth_callout": callout}}

    def _leaf_settings(self, position: Position, hubs: list[Position]) -> Settings:
        accounts = self.linked_accounts
        # Without domains, $JS.API requests cross a leaf node connection only for accounts with an empty default domain.
        shared = (
            {"default_js_domain": dict.fromkeys(accounts, "")} if self.jetstream and not self._layout.domains else {}
        )
        if not position.is_leaf:
            users = [{"user": f"leaf{n}", "password": "leaf", "account": name} for n, name in enumerate(accounts)]
            return {
                **shared,
                "leafnodes": {"listen": f"{HOST}:{position.leaf_port}", "authorization": {"users": users}},
            }
        first = int(position.name[1:]) % len(hubs)
        ports = [hub.leaf_port for hub in hubs[first:] + hubs[:first]]
        remotes = [
            {"urls": [f"nats://leaf{n}:leaf@{HOST}:{port}" for port in ports], "account": name, "no_randomize": True}
            for n, name in enumerate(accounts)
        ]
        return {**shared, "leafnodes": {"remotes": remotes, "reconnect": "100ms"}}

    def _with_jwt(self, connect: re.Match[bytes]) -> bytes:
        try:
            options = json.loads(connect[1])
        except ValueError:
            return connect[0]
        found = claims.find_user(self.security, options.pop("user", ""), options.pop("pass", ""))
        if found is not None:
            options["jwt"] = claims.bearer_token(*found)
        return b"CONNECT " + json.dumps(options).encode()


def _without_sharing(account: Settings) -> Settings:
    return {name: value for name, value in account.items() if name not in ("imports", "exports")}


def _with_replicas(request: re.Match[bytes]) -> bytes:
    """Insert the number of replicas as the first field, so that a number that the test sets overrides it."""
    return b"%b %d\r\n{%b" % (request[1], int(request[2]) + len(_REPLICAS), _REPLICAS)


def _plain(value: Value) -> Any:  # noqa: ANN401 - any value of a configuration file
    """Return a parsed value as JSON data, without the definitions of variables."""
    if isinstance(value.content, dict):
        return {name: _plain(inner) for name, inner in value.content.items() if not inner.used}
    return [_plain(inner) for inner in value.content] if isinstance(value.content, list) else value.content
