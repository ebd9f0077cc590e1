"""Draws pairs of configurations that differ in settings which a reload can change."""

import json
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, Final, final

from refjs.configuration.options import ServerOptions
from refjs.configuration.values import ConfigError
from refjs.core.account.claims.nkey import Role
from refjs.server.commands.chosen_options import options_from_file_and_flags
from refjs.server.commands.flags import Values
from refjs.server.reload import check_and_describe_changes
from refjs.server.settings.check import check
from refjs.support.processes.ports import reserve_port
from refjs.testing.identities import JETSTREAM, UNLIMITED, Key, account_token, credentials, operator_token, user_token
from tests.support.certificates import Authority, Pair

type Choices = dict[str, list[Any]]
"""The values of each setting, by its dotted path. None omits the setting. ``block.+name`` merges a map into a block."""
Settings = dict[str, Any]

HOST: Final = "127.0.0.1"
_PORTS: Final = ("client", "monitor", "websocket", "leaf", "route", "hub", "peer")
_CHANGED_IN_PERCENT: Final = (5, 25, 60)
_MAYBE: Final = [None, True]
_DENIES: Final = {"publish": {"deny": ["a"]}, "subscribe": {"deny": ["b"]}}
_ALLOWS: Final = {"publish": {"allow": [">"], "deny": ["b"]}, "allow_responses": True}


@final
class Site:
    """The files, ports and keys that all pairs share. Only one server under test runs at a time."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self._reservations = {name: reserve_port() for name in _PORTS}  # The ports are unused between two servers.
        self.ports: dict[str, int] = {name: each.getsockname()[1] for name, each in self._reservations.items()}
        ours, other = Authority(home, "ours"), Authority(home, "other")
        self.ca, self.both_cas = str(ours.ca_file), str(home / "both.pem")
        Path(self.both_cas).write_bytes(ours.ca_file.read_bytes() + other.ca_file.read_bytes())
        self.certificates = [ours.member(f"server{number}") for number in range(3)]
        self.regular, self.stranger = ours.member("regular"), other.member("stranger")
        self.renewed = Pair(home / "renewed-cert.pem", home / "renewed-key.pem", "")
        """A certificate that is replaced in place, so that the configuration's text does not change."""
        self.operator = Key(Role.OPERATOR, bytes([1]) * 32)
        self.user = Key(Role.USER, bytes([2]) * 32)
        self.accounts = {name: Key(Role.ACCOUNT, bytes([3 + n]) * 32) for n, name in enumerate(("SYS", "A", "B"))}
        self.spare_account = Key(Role.ACCOUNT, bytes([9]) * 32)
        self.credentials = home / "user.creds"
        self.credentials.write_text(credentials(user_token(self.user, self.accounts["A"]), self.user))
        self.config_file = home / "server.conf"

    def close(self) -> None:
        """Release the ports."""
        for reservation in self._reservations.values():
            reservation.close()

    def address(self, port: str) -> str:
        """Return ``host:port``."""
        return f"{HOST}:{self.ports[port]}"

    def install(self, settings: Settings) -> ServerOptions:
        """Write the configuration and the renewed certificate, and return the options. May raise ``ConfigError``."""
        source = self.certificates[settings["renewed"]]
        self.renewed.cert_file.write_bytes(source.cert_file.read_bytes())
        self.renewed.key_file.write_bytes(source.key_file.read_bytes())
        self.config_file.write_text(json.dumps(_nest(settings), indent=1))
        options = options_from_file_and_flags(self.flags())
        check(options)
        return options

    def flags(self) -> Values:
        """Return the command line of the server under test."""
        flags = Values()
        flags.texts["config"] = str(self.config_file)
        return flags


def _nest(settings: Settings) -> dict[str, Any]:
    """Convert dotted paths to blocks. A block that has a value of its own loses its settings, and False omits it."""
    top: dict[str, Any] = {}
    omitted = tuple(f"{path}." for path, value in settings.items() if value is not None)
    for path, value in settings.items():
        if path == "renewed" or value is None or value is False or path.startswith(omitted):
            continue
        *blocks, name = path.split(".")
        block = top
        for each in blocks:
            block = block.setdefault(each, {})
        block.update(json.loads(json.dumps(value if name.startswith("+") else {name: value})))
    if "remote" in top.get("leafnodes", {}):
        top["leafnodes"]["remotes"] = [top["leafnodes"].pop("remote")]
    return top


def name_files(pair: Pair) -> dict[str, str]:
    """Return the settings that name a certificate and its key."""
    return {"cert_file": str(pair.cert_file), "key_file": str(pair.key_file)}


def _list_tls_choices(site: Site, block: str, *, is_fixed: bool = False) -> Choices:
    """Return the choices for a ``tls`` block. With ``is_fixed``, omit what only some blocks can reload."""
    first, second = name_files(site.certificates[0]), name_files(site.certificates[1])
    choices: Choices = {
        "+certificate": [name_files(site.renewed), name_files(site.renewed), first, second, {"certs": [second]}],
        "ca_file": [site.ca, site.both_cas],
        "verify": [None, True, "optional"],
        "insecure": _MAYBE,
        "min_version": [None, "1.3"],
        "cipher_suites": [None, ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]],
        "curve_preferences": [None, ["CurveP256"]],
        "handshake_first": [None, None, True, "20ms"],
        "connection_rate_limit": [None, 5000],
    }
    if not is_fixed:
        regular, stranger = site.regular.pin, site.stranger.pin
        pins = [[regular], [regular, stranger], *([[stranger]] if block == "tls" else [])]
        # Without ``verify``, a server asks for no certificate, and so its pins admit nobody.
        choices["+pins"] = [None, None, *[{"pinned_certs": each, "verify": True} for each in pins]]
        choices["timeout"] = [20, 30]
        if block == "tls":  # The other blocks refuse the setting.
            choices["verify_and_map"] = [None] * 7 + [True]
    return {f"{block}.{name}": values for name, values in choices.items()}


def _list_server_choices(site: Site) -> Choices:
    home = site.home
    return {
        "renewed": [0, 1, 2],
        "listen": [site.address("client")],
        "server_name": ["tested"],
        "client_advertise": [None, "localhost:4111"],
        "server_tags": [None, ["az:1"], ["az:2", "ssd"]],
        "server_metadata": [None, {"rack": "7"}],
        "feature_flags": [None, {"js_ack_fc_v2": True}],
        **dict.fromkeys(("debug", "trace", "trace_verbose", "trace_headers", "logtime_utc"), _MAYBE),
        "+logtime": [None, {"logtime": False}],
        "max_traced_msg_len": [None, 4],
        "logfile": [str(home / "run" / "a.log"), str(home / "run" / "b.log")],
        "pidfile": [None, str(home / "run" / "a.pid"), str(home / "run" / "b.pid")],
        "ports_file_dir": [None, str(home / "run")],
        "no_fast_producer_stall": _MAYBE,
        "max_connections": [None, 50],
        "max_payload": [None, 5_000, 20_000],
        "max_control_line": [None, 2_000],
        "max_connect_line": [None, 3_000],
        "ping_interval": [None, "5m"],
        "ping_max": [None, 5],
        "write_deadline": [None, "30s"],
        "syslog": _MAYBE,
    }


def _list_jetstream_choices(site: Site, rng: Random) -> Choices:
    limits: Choices = {
        "max_ack_pending": [None, 10],
        "max_ha_assets": [None, 4],
        "max_request_batch": [None, 7],
        "duplicate_window": [None, "30s"],
        "default_max_consumers": [None, 1, 2],
        "batch": [None, {"max_msgs": 1}, {"max_inflight_per_stream": 3, "max_inflight_total": 4, "timeout": "9s"}],
    }
    sizes: list[Any] = rng.choice([[None], [16 << 20, 32 << 20]])
    return {
        "jetstream.+enabled": rng.choice([[None], [None], [None, {"enabled": False}]]),
        "jetstream": [None] if sizes[0] else [None, None, None, "enabled"],
        "store_dir": [str(site.home / "run" / "store")],
        "jetstream.max_mem_store": sizes,
        "jetstream.max_file_store": sizes,
        "jetstream.request_queue_limit": [None, 500],
        "jetstream.info_queue_limit": [None, 600],
        "jetstream.extension_hint": [None, "no_extend"],
        **{f"jetstream.limits.{name}": values for name, values in limits.items()},
    }


def _list_account_choices(site: Site) -> Choices:
    """The user ``keep`` is in every configuration, so that its connections may stay open."""
    keep, other = {"user": "keep", "password": "keep"}, {"user": "other", "password": "other"}
    return {
        "authorization.timeout": [20, 30],
        "system_account": ["SYS"],
        "accounts.SYS.users": [[{"user": "sys", "password": "sys"}]],
        "accounts.A.users": [
            [keep],
            [{**keep, "permissions": _DENIES}, other],
            [{**keep, "permissions": _ALLOWS}, {**other, "password": "changed"}],
            [keep, {**other, "allowed_connection_types": ["WEBSOCKET"]}, {"nkey": site.user.public}],
        ],
        "accounts.A.nkey": [None, site.accounts["A"].public],
        "accounts.A.default_permissions": [None, _DENIES],
        "accounts.A.mappings": [None, {"c": "a"}, {"c": "b"}],
        "accounts.A.msg_trace": [None, {"dest": "traces"}, {"dest": "traces", "sampling": 50}],
        "accounts.A.limits": [
            None,
            {"max_payload": 3_000},
            {"max_connections": 30, "max_leafnodes": 9},
            {"max_subs": 4},
        ],
        "accounts.A.jetstream": [
            "enabled",
            "enabled",
            None,
            {"max_streams": 1},
            {"max_consumers": 1, "max_mem": 1 << 20},
        ],
        "accounts.A.exports": [[{"stream": "a"}, {"service": "b"}], [{"stream": ">"}, {"service": ">"}]],
        "accounts.B.users": [[{"user": "b", "password": "b"}], [{"user": "b", "password": "b"}, {"user": "new"}]],
        "accounts.C": [None, {"users": [{"user": "c", "password": "c"}]}],
        "accounts.B.imports": [
            None,
            [{"stream": {"account": "A", "subject": "a"}, "prefix": "from"}],
            [{"service": {"account": "A", "subject": "b"}, "to": "c"}],
        ],
    }


def _list_simple_login_choices() -> Choices:
    """Without accounts. A reload may switch between the ways to log in, and ``keep`` fits them all."""
    keep = {"user": "keep", "password": "keep"}
    return {
        "authorization.timeout": [20, 30],
        "authorization.+logins": [
            None,
            keep,
            {"token": "keep"},
            {"users": [keep, {"user": "other", "password": "other", "allowed_connection_types": ["STANDARD"]}]},
            {"users": [{**keep, "permissions": _ALLOWS}, {"user": "other", "password": "changed"}]},
            {"users": [keep], "default_permissions": _DENIES},
        ],
        "mappings": [None, {"c": "a"}],
    }


def _list_operator_choices(site: Site, rng: Random) -> Choices:
    keys, operator = site.accounts, site.operator
    names = {name: key.public for name, key in keys.items()}

    def sign(name: str, **limits: object) -> str:
        return account_token(keys[name], operator, name=name, limits={**UNLIMITED, **limits}, claims={"iat": 1})

    base = {names["SYS"]: sign("SYS"), names["A"]: sign("A", **JETSTREAM)}
    preloads = [base, {**base, names["B"]: sign("B")}, {**base, names["A"]: sign("A", payload=3_000)}]
    choices: Choices = {
        "operator": [operator_token(operator), operator_token(operator, name="renamed")],
        "system_account": [names["SYS"]],
        "resolver_pinned_accounts": [None, [names["A"]], [names["A"], names["B"]]],
        "default_sentinel": [None, user_token(site.user, keys["A"], bearer_token=True)],
        "allowed_algorithms": [None, ["ed25519-nkey"]],
        "authorization.timeout": [20, 30],
    }
    if rng.random() < 0.5:
        return choices | {"resolver": ["MEMORY"], "resolver_preload": preloads}
    deletions = [None, {"allow_delete": True}, {"allow_delete": True, "hard_delete": True}]
    return choices | {
        "resolver_preload": [preloads[1]],  # A directory keeps the JWTs of earlier configurations.
        "resolver.type": [kind := rng.choice(["full", "full", "cache"])],
        "resolver.dir": [str(site.home / "run" / "jwt")],
        "resolver.+deletion": deletions if kind == "full" else [None],
        "resolver.interval" if kind == "full" else "resolver.ttl": [None, "5m"],
        "resolver.limit": [None, 3],
        "resolver.timeout": [None, "3s"],
    }


def _list_cluster_choices(site: Site, rng: Random) -> Choices:
    choices: Choices = {
        "name": ["east", "east", "west"],
        "listen": [site.address("route")],
        "routes": [None, [f"nats://{site.address('peer')}"]],
        "authorization": [None, {"user": "r", "password": "r", "timeout": 30}],
        "advertise": [None, site.address("route")],
        "no_advertise": _MAYBE,
        "connect_retries": [None, 3],
        "connect_backoff": _MAYBE,
        "pool_size": [None, 5],
        "accounts": [None, ["$G"]],
        "compression": [None, "off"],
        "ping_interval": [None, "20s"],
        "ping_max": [None, 9],
        "write_deadline": [None, "20s"],
    }
    tls = {"cluster.tls": [None, None, False], **_list_tls_choices(site, "cluster.tls")} if rng.random() < 0.6 else {}
    return {f"cluster.{name}": values for name, values in choices.items()} | tls


def _list_leafnode_choices(site: Site, rng: Random, account: str | None) -> Choices:
    choices: Choices = {
        "leafnodes.listen": [site.address("leaf")],
        "leafnodes.compression": [None, "off"],
        "leafnodes.remote": [None, None, False],
        "leafnodes.remote.url": [f"nats://{site.address('hub')}", f"nats://localhost:{site.ports['hub']}"],
        "leafnodes.remote.account": [account, "B"] if account == "A" else [account],
        "leafnodes.remote.credentials": [None, None, str(site.credentials)],
        "leafnodes.remote.disabled": [None, None, True],
        "leafnodes.remote.compression": [None, "off"],
    }
    if rng.random() < 0.6:
        choices |= _list_tls_choices(site, "leafnodes.tls", is_fixed=True) | {"leafnodes.tls.timeout": [20]}
    return choices | _list_tls_choices(site, "leafnodes.remote.tls", is_fixed=True)


def _list_choices(site: Site, rng: Random) -> Choices:
    """Draw what a reload cannot change, such as the listeners, and return the choices that fit it."""
    mode = rng.choice(["accounts", "accounts", "simple", "operator"])
    choices = _list_server_choices(site)
    if mode == "operator":
        choices |= _list_operator_choices(site, rng)
    else:
        choices |= _list_account_choices(site) if mode == "accounts" else _list_simple_login_choices()
    is_https = rng.random() < 0.5
    choices["https" if is_https else "http"] = [site.address("monitor")]
    if is_https or rng.random() < 0.5:
        choices |= {"tls": [None] if is_https else [None, False], **_list_tls_choices(site, "tls")}
    role = rng.random()
    if 0.6 <= role < 0.8:
        choices |= _list_cluster_choices(site, rng) | _list_jetstream_choices(site, rng)
        # A member of a JetStream cluster needs a route, and a reload cannot turn its JetStream off.
        choices |= {"cluster.routes": choices["cluster.routes"][1:], "jetstream.+enabled": [None]}
    else:
        choices |= _list_cluster_choices(site, rng) if role < 0.35 else _list_jetstream_choices(site, rng)
    if rng.random() < 0.5:
        account = {"accounts": "A", "operator": site.accounts["A"].public}.get(mode)
        choices |= _list_leafnode_choices(site, rng, account)
    if rng.random() < 0.4:
        choices["websocket.listen"] = [site.address("websocket")]
        choices["websocket.no_tls"] = _MAYBE
        choices |= _list_tls_choices(site, "websocket.tls", is_fixed=True) | {"websocket.tls.timeout": [20, 30]}
    return choices


@final
@dataclass(frozen=True, slots=True)
class ConfigPair:
    """Two configurations, of which a reload accepts the second after the first."""

    first: Settings
    second: Settings
    options: tuple[ServerOptions, ServerOptions]

    def describe_changes(self) -> str:
        """Return one line for each setting that differs."""
        changed = [path for path in self.first if self.first[path] != self.second[path]]
        return "\n".join(f"  {path}: {self.first[path]!s:.200} -> {self.second[path]!s:.200}" for path in changed)


def draw_pair(site: Site, seed: int) -> ConfigPair:
    """Return the pair for ``seed``. Raise ``ConfigError`` if the choices keep giving pairs that the server refuses."""
    rng = Random(seed)
    choices, percent = _list_choices(site, rng), rng.choice(_CHANGED_IN_PERCENT)
    for _ in range(60):
        first = {path: rng.choice(values) for path, values in choices.items()}
        second = dict(first)
        for path, values in choices.items():
            others = [each for each in values if each != first[path]]
            if others and (path == "renewed" or rng.randrange(100) < percent):
                second[path] = rng.choice(others)
        try:
            options = site.install(first), site.install(second)
            check_and_describe_changes(*options)
        except ConfigError as error:
            refusal = error
        else:
            return ConfigPair(first, second, options)
    raise refusal
