"""Configuration reload rules, which define the settings that may change and how changes are logged (CFG-RLD)."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from hashlib import sha256
from typing import Final, NamedTuple

from refjs.configuration.options import (
    CIPHER_NAMES,
    ClusterConfig,
    JetStreamConfig,
    ServerOptions,
    TlsConfig,
    WebSocketConfig,
)
from refjs.configuration.values import ConfigError
from refjs.core.account.config import SYSTEM, AccountConfig, CalloutConfig, UserConfig
from refjs.core.types.sizes import format_size
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos
from refjs.server.greeting import FEATURE_FLAGS
from refjs.server.links import leafnode_reload
from refjs.server.log.go_text import go_bool, go_seconds
from refjs.server.operators import why_not_reloadable
from refjs.server.settings.unsupported import format_warning

_UNSUPPORTED: Final = "config reload not supported for"


class _Fixed(NamedTuple):
    """A setting that cannot be reloaded, with its name in nats-server and a function that formats its value."""

    name: str
    value: Callable[[ServerOptions], str]


class _Reloadable(NamedTuple):
    """A setting that can be reloaded, with its name in the log and a function that formats its value."""

    name: str
    value: Callable[[ServerOptions], str]


def _key_fingerprint(key: str) -> str:
    """Return a short fingerprint of a secret key, which the log shows in place of the key.

    nats-server logs the secret key itself in the equivalent log line.
    """
    return f"[{sha256(key.encode()).hexdigest()[:6]}]" if key else ""


def _format_auth_callout(config: CalloutConfig | None) -> str:
    if config is None:
        return "<nil>"
    lists = [f"[{' '.join(names)}]" for names in (config.auth_users, config.allowed_accounts)]
    return f"&{{{config.issuer} {config.account} {lists[0]} {config.xkey} {lists[1]}}}"


_FIXED: Final = (
    _Fixed("Host", lambda o: o.host),
    _Fixed("ServerName", lambda o: o.name),
    _Fixed("HTTPHost", lambda o: o.monitor.host),
    _Fixed("HTTPHost", lambda o: o.monitor.tls_host),
    _Fixed("HTTPPort", lambda o: str(o.monitor.port)),
    _Fixed("HTTPSPort", lambda o: str(o.monitor.tls_port)),
    _Fixed("HTTPBasePath", lambda o: o.monitor.base_path),
    _Fixed("MaxSubs", lambda o: str(o.limits.max_subscriptions)),
    _Fixed("MaxSubTokens", lambda o: str(o.limits.max_subject_tokens)),
    _Fixed("MaxPending", lambda o: str(o.limits.max_pending)),
    _Fixed("MaxClosedClients", lambda o: str(o.limits.max_closed_clients)),
    _Fixed("LameDuckDuration", lambda o: format_duration(o.limits.lame_duck_duration)),
    _Fixed("LameDuckGracePeriod", lambda o: format_duration(o.limits.lame_duck_grace_period)),
    _Fixed("LogSizeLimit", lambda o: str(o.log_size_limit)),
    _Fixed("LogMaxFiles", lambda o: str(o.log_max_num)),
    _Fixed("NoHeaderSupport", lambda o: go_bool(o.no_header_support)),
    _Fixed("AllowNonTLS", lambda o: go_bool(o.allow_non_tls)),
    _Fixed("NoAuthUser", lambda o: o.security.no_auth_user),
    _Fixed("SystemAccount", lambda o: "" if o.security.system_account == SYSTEM else o.security.system_account),
    _Fixed("AuthCallout", lambda o: _format_auth_callout(o.security.callout)),
    _Fixed("JetStreamCipher", lambda o: CIPHER_NAMES[o.js.cipher]),
    _Fixed("JetStreamKey", lambda o: _key_fingerprint(o.js.key)),
    _Fixed("JetStreamOldKey", lambda o: _key_fingerprint(o.js.prev_key)),
    _Fixed("JetStreamDomain", lambda o: o.js.domain),
    _Fixed("JetStreamUniqueTag", lambda o: o.js.unique_tag),
    _Fixed("NoJetStreamStrict", lambda o: go_bool(not o.js.strict)),
    _Fixed("SyncInterval", lambda o: format_duration(o.js.sync_interval)),
    _Fixed("SyncAlways", lambda o: go_bool(o.js.sync_always)),
    # An explicit ``sync_interval: 2m`` equals the default interval, but acknowledges before the fsync.
    _Fixed("SyncInterval", lambda o: format_duration(o.js.sync_interval) if o.js.defers_fsync else "unset"),
    _Fixed("JsAccDefaultDomain", lambda o: f"map[{' '.join(map(':'.join, sorted(o.default_js_domains)))}]"),
)
_LOGGED_FIRST: Final = (
    _Reloadable("trace", lambda o: go_bool(o.trace)),
    _Reloadable("trace_verbose", lambda o: go_bool(o.trace_system)),
    _Reloadable("trace_headers", lambda o: go_bool(o.trace_headers)),
    _Reloadable("debug", lambda o: go_bool(o.debug)),
    _Reloadable("logtime", lambda o: go_bool(o.log_time)),
    _Reloadable("logtime_utc", lambda o: go_bool(o.log_time_utc)),
    _Reloadable("max_connections", lambda o: str(o.limits.max_connections)),
)
_LOGGED_NEXT: Final = (
    _Reloadable("ping_interval", lambda o: format_duration(o.limits.ping_interval)),
    _Reloadable("ping_max", lambda o: str(o.limits.ping_max)),
    _Reloadable("authorization timeout", lambda o: go_seconds(o.security.timeout)),
    _Reloadable("max_control_line", lambda o: str(o.limits.max_control_line)),
    _Reloadable("max_connect_line", lambda o: str(o.limits.max_connect_line or o.limits.max_control_line)),
    _Reloadable("max_payload", lambda o: str(o.limits.max_payload)),
)
_LOGGED_FILES: Final = (
    _Reloadable("pid_file", lambda o: o.pid_file),
    _Reloadable("ports_file_dir", lambda o: o.ports_file_dir),
    _Reloadable("log_file", lambda o: o.log_file),
)
_LOGGED_LAST: Final = (
    _Reloadable("write_deadline", lambda o: format_duration(o.limits.write_deadline)),
    _Reloadable("max_traced_msg_len", lambda o: str(o.max_traced_size)),
)


_NO_PID_FILE: Final = "Reloaded: pid_file = "
"""The log line that a reload would produce if ``pid_file`` were removed, which refjs leaves out of the log."""


def check_and_describe_changes(old: ServerOptions, new: ServerOptions) -> list[str]:
    """Return the log lines for a reload. Raise ``ConfigError`` for the first change that cannot be applied."""
    for wrong in _find_unsupported_changes(old, new):
        raise ConfigError(wrong)
    lines: list[str] = []
    if old.client_advertise != new.client_advertise:
        lines.append(f"Reload: client_advertise = {new.client_advertise}")
    lines += _describe_field_changes(_LOGGED_FIRST, old, new)
    lines += ["Reloaded: authorization users", "Reloaded: accounts", *_describe_auth_changes(old, new)]
    lines += _describe_field_changes(_LOGGED_NEXT, old, new)
    if old.no_fast_producer_stall != new.no_fast_producer_stall:
        will = "will not" if new.no_fast_producer_stall else "will"
        lines.append(f"Reloaded: fast producers {will} be stalled")
    lines += _describe_cluster_leaf_changes(old, new)
    lines += (
        ["Reloaded: JetStream"] if old.jetstream != new.jetstream else _describe_jetstream_limit_changes(old.js, new.js)
    )
    lines += [line for line in _describe_field_changes(_LOGGED_FILES, old, new) if line != _NO_PID_FILE]
    if _route_urls(old.cluster) != _route_urls(new.cluster):
        lines.append("Reloaded: cluster routes")
    lines += _describe_field_changes(_LOGGED_LAST, old, new)
    before, after = old.tls or TlsConfig(), new.tls or TlsConfig()
    if before.timeout != after.timeout:
        lines.append(f"Reloaded: tls timeout = {go_seconds(after.timeout)}")
    if _tls_without_timeout(old.tls) != _tls_without_timeout(new.tls):
        lines.append(f"Reloaded: tls = {'enabled' if new.tls is not None else 'disabled'}")
    lines += _describe_trust_changes(old, new)
    if old.tags != new.tags:
        lines.append("Reloaded: tags")
    if old.metadata != new.metadata:
        lines.append("Reloaded: metadata")
    return lines + _describe_feature_flag_changes(old, new) + _describe_unsupported_settings(old, new)


def _describe_feature_flag_changes(old: ServerOptions, new: ServerOptions) -> list[str]:
    """Return the log lines for changed feature flags (CFG-RLD-008)."""
    if dict(old.feature_flags) == dict(new.feature_flags):
        return []
    before, after = FEATURE_FLAGS | dict(old.feature_flags), FEATURE_FLAGS | dict(new.feature_flags)
    changed = [name for name in FEATURE_FLAGS if before[name] != after[name]]
    lines = [f"Reloaded: feature_flags {name} = {go_bool(after[name])}" for name in changed]
    if unknown := sorted(after.keys() - FEATURE_FLAGS.keys()):
        lines.append(f"Reloaded: feature_flags, unsupported: {', '.join(unknown)}")
    return lines or ["Reloaded: feature_flags"]


def reuse_unchanged_auth_entries(old: ServerOptions, new: ServerOptions) -> ServerOptions:
    """Return the options ``new``, reusing the objects from ``old`` for unchanged accounts and users.

    The slow comparison of old and new accounts runs in the worker thread that parses the configuration file. Because
    unchanged objects are reused, the event loop can recognize an unchanged account or user with a fast ``is`` check.
    """
    known = {account.name: account for account in old.security.accounts}
    accounts = tuple(_reuse_unchanged_account(known.get(account.name), account) for account in new.security.accounts)
    users = _reuse_unchanged_users(old.security.users, new.security.users)
    default = _reuse_if_equal(old.security.default_permissions, new.security.default_permissions)
    return replace(new, security=replace(new.security, accounts=accounts, users=users, default_permissions=default))


def _reuse_unchanged_account(old: AccountConfig | None, new: AccountConfig) -> AccountConfig:
    if old is None:
        return new
    default = _reuse_if_equal(old.default_permissions, new.default_permissions)
    return _reuse_if_equal(
        old, replace(new, users=_reuse_unchanged_users(old.users, new.users), default_permissions=default)
    )


def _reuse_unchanged_users(old: tuple[UserConfig, ...], new: tuple[UserConfig, ...]) -> tuple[UserConfig, ...]:
    known = {user: user for user in old}
    return tuple(known.get(user, user) for user in new)


def _reuse_if_equal[T](old: T, new: T) -> T:
    return old if old == new else new


def _describe_trust_changes(old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    """Yield the log lines for changes to the settings that decide which JWTs are accepted."""
    if old.security.allowed_algorithms != new.security.allowed_algorithms:
        yield f"Reloaded: allowed_algorithms = [{' '.join(new.security.allowed_algorithms)}]"
    if old.resolver.default_sentinel != new.resolver.default_sentinel:
        yield f"Reloaded: default_sentinel = {_key_fingerprint(new.resolver.default_sentinel)}"
    if old.resolver.operators != new.resolver.operators:
        yield "Reloaded: trusted operators"


def _describe_unsupported_settings(old: ServerOptions, new: ServerOptions) -> list[str]:
    return [format_warning(new.not_served)] if new.not_served and new.not_served != old.not_served else []


def _describe_cluster_leaf_changes(old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    """Yield the log lines for changes to the cluster and leaf node settings, excluding the route list."""
    before, after = old.cluster, new.cluster
    if before is not None and after is not None and after.name not in ("", before.name):
        yield f"Cluster name updated to {after.name}"
    has_remotes = old.leafnodes is not None and bool(old.leafnodes.remotes)
    # If any leaf node remote is configured, every reload logs "Reloaded: cluster".
    if has_remotes or _strip_route_list(before) != _strip_route_list(after):
        yield "Reloaded: cluster"
    if has_remotes:
        yield from leafnode_reload.describe_remote_changes(old.leafnodes, new.leafnodes)


def _route_urls(cluster: ClusterConfig | None) -> tuple[str, ...]:
    return () if cluster is None else cluster.routes


def _strip_route_list(cluster: ClusterConfig | None) -> ClusterConfig | None:
    return None if cluster is None else replace(cluster, routes=())


def _cluster_address(cluster: ClusterConfig | None) -> tuple[str, int]:
    """Return the host and port of the route listener, or ``("", 0)`` for a standalone server."""
    return ("", 0) if cluster is None else (cluster.host, cluster.port)


def _tls_without_timeout(tls: TlsConfig | None) -> TlsConfig | None:
    return None if tls is None else replace(tls, timeout=0)


def _describe_jetstream_limit_changes(old: JetStreamConfig, new: JetStreamConfig) -> Iterator[str]:
    if old.max_memory != new.max_memory:
        yield f"Reloaded: JetStream max_mem_store = {format_size(new.max_memory)}"
    if old.max_storage != new.max_storage:
        yield f"Reloaded: JetStream max_file_store = {format_size(new.max_storage)}"
    if _request_limits(old) != _request_limits(new):
        yield "Reloaded: JetStream limits"


def _request_limits(js: JetStreamConfig) -> tuple[int, int, int, Nanos]:
    return js.max_ack_pending, js.max_ha_assets, js.max_request_batch, js.duplicate_window


def _describe_field_changes(fields: tuple[_Reloadable, ...], old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    for field in fields:
        if field.value(old) != field.value(new):
            yield f"Reloaded: {field.name} = {field.value(new)}"


def _describe_auth_changes(old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    """Yield the log lines for changes to the single user's credentials or to the token."""
    before, after = _single_user_credentials(old), _single_user_credentials(new)
    if before[0] != after[0]:
        yield "Reloaded: authorization username"
    if before[1] != after[1]:
        yield "Reloaded: authorization password"
    if old.security.token != new.security.token:
        yield "Reloaded: authorization token"


def _single_user_credentials(options: ServerOptions) -> tuple[str, str]:
    if not options.single_user:
        return "", ""
    user = options.security.users[0]
    return user.name, user.password


# -- changes that require a restart --------------------------------------------------------------------------------


def _find_unsupported_changes(old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    if old.port != new.port:
        yield f"{_UNSUPPORTED} Port: old={old.port}, new={new.port}"
    for field in _FIXED:
        before, after = field.value(old), field.value(new)
        if before != after:
            yield f"{_UNSUPPORTED} {field.name}: old={before}, new={after}"
    yield from _find_unsupported_js_changes(old, new)
    if _unreloadable_websocket_config(old.websocket) != _unreloadable_websocket_config(new.websocket):
        yield f"{_UNSUPPORTED} Websocket"
    for name, was, now in zip(
        ("host", "port"), _cluster_address(old.cluster), _cluster_address(new.cluster), strict=True
    ):
        if was != now:
            yield f"{_UNSUPPORTED} cluster {name}: old={was}, new={now}"
    yield from leafnode_reload.unsupported_changes(old.leafnodes, new.leafnodes)
    if (old.resolver.kind, old.resolver.url, old.resolver.directory) != (
        new.resolver.kind,
        new.resolver.url,
        new.resolver.directory,
    ):
        yield "config reload not supported for moving to or from an account resolver"
    if reason := why_not_reloadable(old.resolver, new.resolver):
        yield f"{_UNSUPPORTED} {reason}"


def _unreloadable_websocket_config(config: WebSocketConfig | None) -> WebSocketConfig | None:
    """Return the WebSocket settings without the TLS settings that a reload can change, such as the certificate."""
    if config is None or config.tls is None:
        return config
    return replace(
        config, tls=TlsConfig(verify_and_map=config.tls.verify_and_map, pinned_certs=config.tls.pinned_certs)
    )


def _find_unsupported_js_changes(old: ServerOptions, new: ServerOptions) -> Iterator[str]:
    if old.jetstream != new.jetstream and new.cluster is not None:
        yield "enabling or disabling JetStream by config reload in a cluster is not supported by refjs"
    if not (old.jetstream and new.jetstream):
        return
    if old.store_dir != new.store_dir:
        yield f"{_UNSUPPORTED} jetstream storage directory"
    before, after = (old.js.max_memory, old.js.max_storage), (new.js.max_memory, new.js.max_storage)
    if before == after:
        return
    if any((was < 0) != (size < 0) for was, size in zip(before, after, strict=True)):
        yield f"{_UNSUPPORTED} jetstream dynamic max memory and store"
    if any(size < was for was, size in zip(before, after, strict=True)):
        yield f"{_UNSUPPORTED} decreasing jetstream max memory and store"
