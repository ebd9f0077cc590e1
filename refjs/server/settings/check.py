"""Startup checks for settings that are valid individually but conflict with each other (CFG-CLI-003)."""

from collections.abc import Iterator
from typing import Final

from refjs.configuration.options import (
    ClusterConfig,
    LeafConfig,
    LeafRemote,
    ResolverKind,
    ServerOptions,
    WebSocketConfig,
)
from refjs.configuration.values import ConfigError
from refjs.core.account.config import GLOBAL, SYSTEM, SecurityConfig
from refjs.core.subject.account_hash import OWN, REMOTE, AccountHashError, expand_hash_placeholders
from refjs.core.subject.grammar import is_valid_config_subject
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import format_duration
from refjs.server.settings.extension import NO_EXTEND, WILL_EXTEND
from refjs.server.settings.urls import parse_url, redact_url

_MODES: Final = ("off", "none", "auto", "accept", "uncompressed", "fast", "better", "best")
_COMPRESSIONS: Final = frozenset(
    ("", "on", "false", "disabled", "enabled", "true", "default", *_MODES, *(f"s2_{mode}" for mode in _MODES))
)
_WEBSOCKET: Final = ("ws", "wss")
_RESERVED: Final = ("ACK", "FC", "SNAPSHOT", "EVENT")
"""The subject tokens that are reserved after the ``$JS.`` prefix and so cannot be JetStream domain names."""


def check(options: ServerOptions) -> None:
    """Raise ``ConfigError`` for the first invalid or conflicting setting."""
    for wrong in _find_option_errors(options):
        raise ConfigError(wrong)


def _find_option_errors(options: ServerOptions) -> Iterator[str]:
    limits = options.limits
    if limits.max_payload > limits.max_pending:
        yield f"max_payload ({limits.max_payload}) cannot be higher than max_pending ({limits.max_pending})"
    if limits.lame_duck_grace_period >= limits.lame_duck_duration:
        grace, duration = format_duration(limits.lame_duck_grace_period), format_duration(limits.lame_duck_duration)
        yield f"lame duck grace period ({grace}) should be strictly lower than lame duck duration ({duration})"
    if options.cluster is not None:
        yield from _find_cluster_errors(options, options.cluster)
    yield from _find_no_auth_user_errors(options.security.no_auth_user, options.security)
    operated = bool(options.resolver.operators or options.resolver.trusted_keys)
    if options.resolver.default_sentinel and not operated:
        yield "default sentinel requires operators and accounts"
    if options.leafnodes is not None:
        yield from _find_leafnode_errors(options.leafnodes, options.security, operated=operated)
    if options.websocket is not None and options.websocket.port:
        yield from _find_websocket_errors(options, options.websocket, operated=operated)
    hint = options.js.extension_hint
    if options.jetstream and options.cluster is not None and hint.lower() not in ("", WILL_EXTEND, NO_EXTEND):
        yield f"expected 'no_extend' for string value, got '{hint}'"
    yield from _find_domain_errors(options.js.domain)
    yield from _find_account_errors(options, operated=operated)
    yield from _find_default_domain_errors(options, operated=operated)


def _find_cluster_errors(options: ServerOptions, config: ClusterConfig) -> Iterator[str]:
    if options.jetstream and config.port:
        for name, value in (("server_name", options.name), ("cluster.name", config.name)):
            if not value:
                yield f"jetstream cluster requires `{name}` to be set"
    if " " in config.name:
        yield "cluster name cannot contain spaces"
    if config.compression not in _COMPRESSIONS:
        yield f"unsupported compression mode {go_quote(config.compression)}"


def _find_domain_errors(domain: str) -> Iterator[str]:
    if any(character in domain for character in ".*>"):
        yield "invalid domain name: may not contain ., * or >"
    if domain in _RESERVED:
        yield f"invalid domain name: {go_quote(domain)} is reserved"
    subject = f"$JS.{domain}.API.>"
    if domain and not is_valid_config_subject(subject.encode()):
        yield f"invalid domain name: derived {go_quote(subject)} is not a valid subject"


def _find_no_auth_user_errors(name: str, security: SecurityConfig) -> Iterator[str]:
    if not name:
        return
    users = [*security.users, *(user for account in security.accounts for user in account.users)]
    if not users:
        yield f'no_auth_user: "{name}" present, but users/nkeys are not defined'
    elif not any(name in (user.name, user.nkey) for user in users):
        yield f'no_auth_user: "{name}" not present as user or nkey in authorization block or account configuration'


def _find_account_errors(options: ServerOptions, *, operated: bool) -> Iterator[str]:
    system = options.security.system_account
    known = {account.name: account for account in options.security.accounts}
    if not operated and system not in (SYSTEM, GLOBAL) and system not in known:
        yield "error resolving system account: account missing"
    for name, _ in options.default_js_domains:
        if not operated and name not in known and name not in (GLOBAL, SYSTEM):
            yield f'in non operator mode, `default_js_domain` references non existing account "{name}"'
    if options.jetstream and system in known and known[system].jetstream is not None:
        yield "Not allowed to enable JetStream on the system account"
    if options.resolver.kind is ResolverKind.URL:
        yield "a URL as the account resolver is not supported by refjs: use a full or a MEMORY resolver"


def _find_default_domain_errors(options: ServerOptions, *, operated: bool) -> Iterator[str]:
    known = {account.name: account for account in options.security.accounts}
    for name, domain in options.default_js_domains:
        if not operated and name not in known and name != GLOBAL:
            yield f'in non operator mode, `default_js_domain` references non existing account "{name}"'
        if domain and options.jetstream and name in known and known[name].jetstream is not None:
            yield f'default_js_domain contains account name "{name}" with enabled JetStream'
        if domain and not is_valid_config_subject(f"$JS.{domain}.API".encode()):
            yield f'default_js_domain contains account "{name}" with invalid domain name "{domain}"'


def _find_websocket_errors(options: ServerOptions, config: WebSocketConfig, *, operated: bool) -> Iterator[str]:
    if config.tls is None and not options.websocket_no_tls:
        yield "websocket requires TLS configuration"
    for origin in config.allowed_origins:
        if " " in origin or not _url_scheme(origin):
            yield f"unable to parse allowed origin: parse {go_quote(origin)}: invalid URI for request"
    yield from _find_no_auth_user_errors(config.no_auth_user, options.security)
    if config.jwt_cookie and not operated:
        wanted = "trusted operators or trusted keys configuration is required for JWT authentication"
        yield f'{wanted} via cookie "{config.jwt_cookie}"'


def _find_leafnode_errors(config: LeafConfig, security: SecurityConfig, *, operated: bool) -> Iterator[str]:
    known = {account.name for account in security.accounts} | {GLOBAL, ""}
    for name in (config.account, *(user.account for user in config.users)):
        if name not in known and not operated:
            yield f"cannot find local account {go_quote(name)} specified in leafnode authorization"
    for remote in config.remotes:
        if remote.account not in known and not operated:
            yield f"cannot find local account {go_quote(remote.account)} specified in leafnode remote"
        kinds = {_url_scheme(url) in _WEBSOCKET for url in remote.urls}
        if len(kinds) > 1:
            listed = " ".join(go_quote(redact_url(url)) for url in remote.urls)
            mix = "cannot have a mix of websocket and non-websocket urls"
            yield f"remote leaf node configuration {mix}: [{listed}]"
        yield from _find_deny_list_errors(remote)
    for mode in (config.compression, *(remote.compression for remote in config.remotes)):
        if mode not in _COMPRESSIONS:
            yield f"unsupported compression mode {go_quote(mode)}"


def _find_deny_list_errors(remote: LeafRemote) -> Iterator[str]:
    """Yield an error for each invalid ``{{...}}`` function in a leaf node remote's deny lists (PRO-ACC-017)."""
    listed = " ".join(go_quote(redact_url(url)) for url in remote.urls)
    about = f'for remote urls=[{listed}], account="{remote.account or GLOBAL}"'
    for key, subjects in (("deny_imports", remote.deny_imports), ("deny_exports", remote.deny_exports)):
        for subject in subjects:
            try:
                expand_hash_placeholders(subject, {OWN: GLOBAL, REMOTE: GLOBAL})
            except AccountHashError as error:
                yield f"invalid {key} {about}: permission subject {go_quote(subject)}: {error}"


def _url_scheme(text: str) -> str:
    """Return the scheme of a URL, or an empty string if the URL is invalid."""
    url = parse_url(text)
    return url.scheme if url is not None else ""
