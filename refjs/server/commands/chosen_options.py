"""Builds the server options from the configuration file and the flags, which override the file (CFG-CLI-007)."""

import re
from dataclasses import replace
from typing import Final

from refjs.configuration.options import ClusterConfig, NotServed, ServerOptions, TlsConfig
from refjs.configuration.ports import ANY_HOST, DEFAULT_ROUTE_PORT, RANDOM_PORT
from refjs.configuration.values import ConfigError
from refjs.core.account.config import SecurityConfig, UserConfig
from refjs.core.types.quoting import go_quote
from refjs.server.commands.flags import Values
from refjs.server.settings.unsupported import Tolerance, check_support
from refjs.server.settings.urls import parse_url, redact_url
from refjs.support.release_names import parse_release
lazy from refjs.server import hosts
lazy from refjs.server.layers import tls
lazy from refjs.server.settings import top

_NO_CERTIFICATE: Final = "TLS Server certificate must be present and valid"
_NO_KEY: Final = "TLS Server private key must be present and valid"


def options_from_file_and_flags(flags: Values, path: str = "") -> ServerOptions:
    """Read the configuration file, then override its settings with the command-line flags.

    ``path`` defaults to the configuration file that was given with ``-c``. Raise ``ConfigError`` if the
    configuration is invalid.
    """
    path = path or flags.texts.get("config", "")
    base = top.parse_config(path, flags.texts.get("store_dir", "")) if path else ServerOptions()
    return check_support(apply_flags(flags, base), _choose_tolerance(flags))


def _choose_tolerance(flags: Values) -> Tolerance:
    if not flags.is_any_enabled("ignore_unsupported"):
        return Tolerance.NONE if flags.is_any_enabled("strict") else Tolerance.HARMLESS
    if flags.is_any_enabled("strict"):
        raise ConfigError("--strict and --ignore_unsupported contradict each other: pass only one of them")
    return Tolerance.ALL


def apply_flags(flags: Values, base: ServerOptions) -> ServerOptions:
    """Return ``base`` with the flags applied (CFG-CLI-007). Raise ``ConfigError`` if a flag is invalid."""
    texts, numbers = flags.texts, flags.numbers
    if " " in texts.get("server_name", ""):
        raise ConfigError("server name cannot contain spaces")
    if flags.default_host:
        base = hosts.with_default_host(base, flags.default_host)
    try:
        release = parse_release(texts["release"]) if "release" in texts else base.release
    except ValueError as error:
        raise ConfigError(str(error)) from None
    monitor = replace(
        base.monitor,
        port=numbers.get("http_port", base.monitor.port),
        tls_port=numbers.get("https_port", base.monitor.tls_port),
    )
    return replace(
        base,
        host=texts.get("addr") or base.host,
        port=numbers.get("port", 0) or base.port,
        monitor=monitor,
        release=release,
        name=texts.get("server_name") or base.name,
        jetstream=flags.switches.get("jetstream", base.jetstream),
        store_dir=texts.get("store_dir") or base.store_dir,
        debug=_resolve_bool_flag(flags, base.debug, "debug", "DV", "DVV"),
        trace=_resolve_bool_flag(flags, base.trace, "trace", "VV", "DV", "DVV"),
        trace_system=_resolve_bool_flag(flags, base.trace_system, "VV", "DVV"),
        log_file=texts.get("log", base.log_file),
        log_time=flags.switches.get("logtime", base.log_time),
        log_json=flags.is_any_enabled("log_json"),
        log_time_utc=flags.switches.get("logtime_utc", base.log_time_utc),
        log_size_limit=numbers.get("log_size_limit", base.log_size_limit),
        max_traced_size=numbers.get("max_traced_msg_len", base.max_traced_size),
        pid_file=texts.get("pid", base.pid_file),
        ports_file_dir=texts.get("ports_file_dir", base.ports_file_dir),
        client_advertise=texts.get("client_advertise", base.client_advertise),
        security=_apply_security_flags(flags, base.security),
        single_user=base.single_user or bool(flags.texts.get("user")),
        tls=_apply_tls_flags(flags, base.tls),
        cluster=_apply_cluster_flags(flags, base.cluster),
        not_served=base.not_served + tuple(NotServed(f"-{spelling}") for spelling in flags.not_served),
    )


def _resolve_bool_flag(flags: Values, base: bool, *names: str) -> bool:  # noqa: FBT001 - base is a value, not a mode
    said = [flags.switches[name] for name in names if name in flags.switches]
    return any(said) if said else base


def _apply_security_flags(flags: Values, base: SecurityConfig) -> SecurityConfig:
    """Return the security configuration with its users or token overridden by the flags."""
    token, user, password = (flags.texts.get(name, "") for name in ("auth", "user", "pass"))
    if user or password:
        base = replace(base, users=(UserConfig(user, password),), token="")
    return replace(base, token=token) if token else base


def _apply_cluster_flags(flags: Values, base: ClusterConfig | None) -> ClusterConfig | None:
    """Return the cluster configuration with the cluster flags applied."""
    texts, numbers = flags.texts, flags.numbers
    listen, routes = texts.get("cluster_listen", ""), texts.get("routes", "")
    if not listen and not routes and not texts.get("cluster_name") and base is None:
        return None
    old = base or ClusterConfig()
    config = replace(
        old,
        name=texts.get("cluster_name") or old.name,
        routes=tuple(url.strip() for url in routes.split(",")) if routes else old.routes,
        advertise=texts.get("cluster_advertise") or old.advertise,
        no_advertise=flags.switches.get("no_advertise", old.no_advertise),
        connect_retries=numbers.get("connect_retries", old.connect_retries),
    )
    if routes and not listen and not config.port:
        raise ConfigError("solicited routes require cluster capabilities, e.g. --cluster")
    return _apply_listen_url(config, listen) if listen else config


def _apply_listen_url(config: ClusterConfig, url: str) -> ClusterConfig:
    """Return ``config`` with the listen address and the credentials taken from ``url``."""
    if "://" not in url:
        why = "missing protocol scheme" if url.startswith(":") else "first path segment in URL cannot contain colon"
        raise ConfigError(f"parse {go_quote(redact_url(url).replace(f':{RANDOM_PORT}', ':0'))}: {why}")
    # An unescaped ``/``, ``?`` or ``#`` in a password ends the host part of the URL early. Reject the URL here, so that
    # an "invalid port" error cannot reveal part of the password.
    if re.search("[/?#].*@", url.partition("://")[2]):
        raise ConfigError(f"parse {go_quote(redact_url(url))}: invalid URL")
    host, _, port = re.split("[/?#]", url.partition("://")[2], maxsplit=1)[0].rpartition("@")[2].rpartition(":")
    if not port or not host:
        raise ConfigError(f"address {port}: missing port in address" if port else "missing port in address")
    if port != str(RANDOM_PORT) and re.fullmatch("[0-9]+", port) is None:
        raise ConfigError(f"parse {go_quote(redact_url(url))}: invalid port {go_quote(':' + port)} after host")
    parsed = parse_url(url.replace(f":{RANDOM_PORT}", ":0"))
    if parsed is None:
        raise ConfigError(f"parse {go_quote(redact_url(url))}: invalid URL")
    return replace(
        config,
        host=parsed.host or ANY_HOST,
        port=RANDOM_PORT if port == str(RANDOM_PORT) else parsed.port or DEFAULT_ROUTE_PORT,
        user=parsed.user or config.user,
        password=parsed.password or config.password,
    )


def _apply_tls_flags(flags: Values, base: TlsConfig | None) -> TlsConfig | None:
    files = {name: flags.texts[name] for name in ("tlscert", "tlskey", "tlscacert") if name in flags.texts}
    if not flags.is_any_enabled("tls", "tlsverify") and not files:
        return base
    old = base or TlsConfig()
    config = replace(
        old,
        cert_file=files.get("tlscert", old.cert_file),
        key_file=files.get("tlskey", old.key_file),
        ca_file=files.get("tlscacert", old.ca_file),
        verify=(old.verify or flags.is_any_enabled("tlsverify")) and not flags.tls_optional,
        verify_optional=flags.tls_optional or (old.verify_optional and not flags.is_any_enabled("tlsverify")),
    )
    if not config.pairs():
        raise ConfigError(_NO_CERTIFICATE)
    if not config.key_file and not config.certificates:
        raise ConfigError(_NO_KEY)
    try:
        tls.server_context(config)
    except tls.TlsConfigError as error:
        raise ConfigError(str(error)) from None
    return config
