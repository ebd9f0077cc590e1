"""Finds the server and the login in the flags, the environment and the contexts of the ``nats`` command."""

import argparse
import os
import re
import shlex
import time
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from refjs.conform.connections.access import (
    Access,
    Address,
    TargetError,
    access_of,
    parse_seed_or_creds,
    url_with_login_and_options,
)
from refjs.conform.connections.redaction import JWT, SEED, redact_url
from refjs.conform.language import json_file
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.explain.live import secret_stores
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import API, Reader, Settings, is_single_literal_token
from refjs.explain.live.transport import ClientLink, Route
from refjs.explain_rules.phrases import backtick, printable
from refjs.support.durations import parse_duration_with_days

type _Values = dict[str, str]
"""Connection settings, by their names in a context."""

_LOGIN: Final = ("user", "password", "token", "creds", "nkey", "user_jwt", "user_seed")
_TLS_FILES: Final = ("ca", "cert", "key")
_FILES: Final = ("creds", "nkey", *_TLS_FILES)
_VARIABLES: Final = {
    name: f"NATS_{name.removeprefix('user_').upper()}"
    for name in ("url", "context", "socks_proxy", *_LOGIN, *_TLS_FILES)
}
_FLAGS: Final = {name: name for name in ("user", "password", "token", "creds", "nkey")} | {
    "user_jwt": "jwt",
    "user_seed": "seed",
    "ca": "tlsca",
    "cert": "tlscert",
    "key": "tlskey",
    "socks_proxy": "socks-proxy",
    "jetstream_domain": "js-domain",
    "jetstream_api_prefix": "js-api-prefix",
    "inbox_prefix": "inbox-prefix",
}
"""The flag of the ``nats`` command for each setting that decides where a command arrives."""
_DEFAULT_URL: Final = "nats://127.0.0.1:4222"
_NEXT_URL: Final = re.compile(r"\s*,\s*(?=(?:nats|tls|wss?)://|[\w.-]+(?::\d+)?\s*(?:,[^@]*)?$)")
_WEBSOCKET_URL: Final = re.compile(r"(wss?)://((?:[^/]*@)?(?:\[[^]]*\]|[^:/?]*))(:\d*)?(/[^?]*)?(\?.*)?")
_FAILOVER: Final = 2 * SECOND
"""The time that a server gets to accept the connection, if the URL names another one after it."""


class Target(NamedTuple):
    """A URL with its login and TLS options, as ``refjs conform`` reads it, and the settings for requests."""

    url: str
    settings: Settings
    route: Route = Route()
    keys: tuple[tuple[str, str], ...] = ()
    """The parts of the login that the URL cannot hold, by the names of their settings."""
    command_start: str = ""
    label: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    """The Prometheus labels that identify this target. They are known before connecting, and contain no secret."""
    announced: tuple[Address, ...] = ()
    """The addresses in the URL that a server has announced, as opposed to those that the user has named."""


def find_targets(args: argparse.Namespace, announced: Collection[Address] = ()) -> Iterator[Target]:
    """Yield the ways to read the flags, the variables and the context. They all have the same URL and proxy.

    In the first, a URL overrides the selected context, ``--context`` overrides the variables, and a login replaces a
    whole earlier login. The second is that of the ``nats`` command, which combines all of them setting by setting.
    The ``announced`` servers follow those of the URL.
    """
    variables = {name: value for name, variable in _VARIABLES.items() if (value := os.environ.get(variable))}
    flags = {name: value for name, value in vars(args).items() if isinstance(value, str) and value}
    flags |= {"tls_first": "1"} if args.tlsfirst else {}
    named = "" if args.no_context else flags.get("context") or variables.get("context", "")
    name = named or ("" if args.no_context else _read_selected_context_name())
    url = flags.get("url") or ("" if args.context else variables.get("url", ""))
    try:
        context = _read_nats_cli_context(name) if name else {}
    except TargetError:
        if named or not url:
            raise
        name, context = "", {}
    proxy = (context | variables | flags).get("socks_proxy")
    fixed = ({"url": url} if url else {}) | ({"socks_proxy": proxy} if proxy else {})
    own_name, own_context = (name, context) if named or not url else ("", {})
    own_variables = variables
    if args.context:
        own_variables = {"password": variables["password"]} if "password" in variables.keys() - context.keys() else {}
    given = _merge_connection_settings(own_variables, flags)
    first = _treat_lone_user_as_token(_merge_connection_settings(own_context, given)) | fixed
    yield _build_target(first, args, own_name, own_context, announced)
    variables.pop("url", None)
    if (second := context | _treat_lone_user_as_token(variables | flags) | fixed) != first:
        yield _build_target(second, args, name, context, announced)


def find_system_target(args: argparse.Namespace, own: Target, announced: Collection[Address] = ()) -> Target:
    """Return the target for ``--system``, which is a URL or a context. It inherits the proxy and the TLS files."""
    is_url = ":" in args.system or "@" in args.system  # An error would quote the name of a context.
    values = {"url": args.system} if is_url else _read_nats_cli_context(args.system)
    inherited = {"socks_proxy": own.route.socks_proxy} if own.route.socks_proxy else {}
    if is_url and "?" not in args.system:
        inherited |= {
            name: value for name, value in parse_qsl(urlsplit(own.url).query) if name in (*_TLS_FILES, "tls_first")
        }
    return _build_target(inherited | values, args, "", {}, announced)


def _treat_lone_user_as_token(values: _Values) -> _Values:
    """Return the settings with a user who has no password as a token, which is a secret."""
    if "user" not in values or "password" in values:
        return values
    return {name: value for name, value in values.items() if name != "user"} | {"token": values["user"]}


def _merge_connection_settings(base: _Values, more: _Values) -> _Values:
    """Merge settings. A login replaces the whole earlier login, except that a password or a seed may come apart."""
    if "@" in more.get("url", "") or more.keys() & {"user", "token", "creds", "nkey", "user_jwt"}:
        kept = {"password" if "user" in more else "", "user_seed" if "user_jwt" in more else ""}
        base = {name: value for name, value in base.items() if name not in _LOGIN or name in kept}
    return base | more


def _build_target(
    values: _Values, args: argparse.Namespace, context_name: str, context: _Values, announced: Collection[Address]
) -> Target:
    given = values.get("url", _DEFAULT_URL)
    named = access_of(_replace_websocket_scheme(given)[0].partition("?")[0]).addresses if announced else ()
    if further := tuple(each for each in announced if each not in named):
        values = values | {"url": _append_addresses(given, further)}
    url, websocket_path = _replace_websocket_scheme(values.get("url", _DEFAULT_URL))
    keys = _resolve_login(values) if "@" not in url or (values.keys() - context.keys()) & set(_LOGIN) else {}
    if "user" in keys:
        login: tuple[str, ...] = (keys.pop("user"), keys.pop("password", ""))
    else:
        login = (keys.pop("token"),) if keys.keys() == {"token"} else ()
    options: _Values = {name: secret_stores.find_path(values[name], name) for name in _TLS_FILES if name in values}
    options |= {"tls_first": "1"} if "tls_first" in values else {}
    if not all(each.isprintable() for each in (*login, *options.values())):
        raise TargetError("The login or a file name contains an unprintable character. Remove it.")
    url = url_with_login_and_options(url, login, options)
    query = dict(parse_qsl(urlsplit(url).query))
    route = Route(values.get("socks_proxy", ""), websocket_path, *(query.get(name, "") for name in _TLS_FILES))
    servers = _list_redacted_urls(values.get("url", _DEFAULT_URL))
    label = printable(servers) + (f", context {backtick(context_name)}" if context_name else "")
    start = _format_command_start(values, servers, context_name, context)
    settings = _build_settings(values, args)
    labels = {"server": _list_redacted_urls(given), "login": _name_login(values, context_name)}
    labels |= {"api": settings.api} if settings.api != API else {}
    return Target(url, settings, route, tuple(keys.items()), start, label, tuple(labels.items()), further)


def _list_redacted_urls(urls: str) -> str:
    return ",".join(redact_url(each) for each in _NEXT_URL.split(urls.strip()))


def _append_addresses(urls: str, addresses: tuple[Address, ...]) -> str:
    """Return the URLs and further ones with the same scheme, and with the same path for a WebSocket."""
    listed, mark, query = urls.strip().partition("?")
    first = _NEXT_URL.split(listed)[0]
    scheme = first.partition("://")[0] if "://" in first else "nats"
    path = (found[4] or "") if (found := _WEBSOCKET_URL.fullmatch(first)) else ""
    further = [f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}{path}" for host, port in addresses]
    return ",".join([listed, *further]) + mark + query


def _name_login(values: _Values, context_name: str) -> str:
    """Return the user, the place of the credentials or the context, whichever is no secret."""
    values = _extract_url_settings(values.get("url", "")) | values
    user = values.get("user", "") if "password" in values else ""  # A user without a password is a token.
    places = [values.get(name, "") for name in ("creds", "nkey")]
    places += [
        each for name in ("user_jwt", "token") if secret_stores.is_public_reference(each := values.get(name, ""))
    ]
    public = [
        each for each in places if not (each.lower().startswith("data:") or SEED.search(each) or JWT.search(each))
    ]
    return next(filter(None, [user, *public]), context_name)


def _resolve_login(values: _Values) -> _Values:
    """Return the login that the ``nats`` command would choose, with its secrets read from where they are kept."""
    kinds = (("user", "password"), ("creds",), ("nkey",), ("user_jwt", "user_seed"))
    names = [*next((kind for kind in kinds if kind[0] in values), ()), "token"]
    return {name: secret_stores.read_secret(values[name], name) for name in names if name in values}


def _build_settings(values: _Values, args: argparse.Namespace) -> Settings:
    domain, usual = values.get("jetstream_domain"), Settings()
    api = f"$JS.{domain}.API" if domain else values.get("jetstream_api_prefix", API).rstrip(".")
    events, inbox = values.get("jetstream_event_prefix", usual.events), values.get("inbox_prefix", usual.inbox)
    for prefix in (api, events, inbox):
        if not all(map(is_single_literal_token, prefix.split("."))):
            raise TargetError(f"{backtick(prefix)} is not a valid prefix. Use a subject without wildcards or spaces.")
    timeout = args.timeout or parse_duration_with_days(os.environ.get("NATS_TIMEOUT") or "5s")
    if timeout is None or not 0 < timeout <= 3600 * SECOND:
        raise TargetError("NATS_TIMEOUT must be a duration of at most 1h, such as 30s.")
    return Settings(api, events, inbox, args.rate, timeout)


def _replace_websocket_scheme(urls: str) -> tuple[str, str]:
    """Return URLs with the schemes ``nats`` and ``tls``, and the path of the WebSocket if they had one."""
    listed = _NEXT_URL.split(urls.strip())
    found = [match for each in listed if (match := _WEBSOCKET_URL.fullmatch(each))]
    if not found:
        return ",".join(listed), ""
    if len(found) < len(listed):
        raise TargetError("WebSocket URLs cannot be mixed with other URLs. Pass only one kind.")
    schemes = {"ws": ("nats", ":80"), "wss": ("tls", ":443")}
    plain = [f"{schemes[each[1]][0]}://{each[2]}{each[3] or schemes[each[1]][1]}{each[5] or ''}" for each in found]
    return ",".join(plain), found[0][4] or "/"


def _format_command_start(values: _Values, servers: str, context_name: str, context: _Values) -> str:
    """Return the start of a ``nats`` command that reaches this target, whatever context is selected when it runs."""
    name = str(Path(context_name).absolute()) if context_name.lower().endswith(".json") else context_name
    words = ["nats", shlex.quote(f"--context={name}") if name else "--no-context"]
    url = values.get("url", _DEFAULT_URL)
    if url == context.get("url") and "@" in url:
        words.insert(0, "NATS_URL=")  # The variable would override the context, and --server would drop the login.
    else:
        words.append(shlex.quote(f"--server={servers}"))
        values = _extract_url_settings(url) | values
    for setting, flag in _FLAGS.items():
        value = values.get(setting)
        if value and (value != context.get(setting) or setting.startswith("jetstream")):
            words.append(_format_flag(setting, flag, value))
    words += ["--tlsfirst"] if "tls_first" in values.keys() - context.keys() else []
    return " ".join(words) if all(each.isprintable() for each in words) else ""


def _extract_url_settings(url: str) -> _Values:
    """Return the login and the options that a URL holds."""
    address, _, query = url.partition("?")
    user, colon, password = (_NEXT_URL.split(address)[0].split("://")[-1]).rpartition("@")[0].partition(":")
    login = {"user": unquote(user), "password": password} if colon else {"token": user}
    return {name: value for name, value in (login | dict(parse_qsl(query))).items() if value}


def _format_flag(setting: str, flag: str, value: str) -> str:
    """Return a flag for a POSIX shell. A secret is replaced by a variable, without which the shell runs nothing."""
    if secret_stores.is_public_reference(value):
        return shlex.quote(f"--{flag}={value}")
    is_inline = value.startswith("data:") or SEED.search(value) or JWT.search(value)
    if (
        is_inline
        or setting in ("password", "token", "user_jwt", "user_seed")
        or (setting == "socks_proxy" and "@" in value)
    ):
        return f'--{flag}="${{{_VARIABLES.get(setting, "NATS_SECRET")}:?}}"'
    return shlex.quote(
        f"--{flag}={Path(secret_stores.find_path(value, setting)).absolute() if setting in _FILES else value}"
    )


def _find_config_folder() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "nats"


def _read_selected_context_name() -> str:
    try:
        return json_file.read_file_as_utf8(_find_config_folder() / "context.txt").decode(errors="replace").strip()
    except ValueError:
        return ""


def _read_nats_cli_context(name: str) -> dict[str, str]:
    path = Path(name) if name.lower().endswith(".json") else _find_config_folder() / "context" / f"{name}.json"
    try:
        context = Fields.from_json(json_file.read_file_as_utf8(path))
    except ValueError as error:
        raise TargetError(
            f"The context {printable(str(path))}: {error}. `nats context ls` lists the contexts."
        ) from None
    values = {key: value for key in context.raw if (value := context.get_string(key))}
    if "windows_cert_store" in values:
        raise TargetError("The context uses the Windows certificate store, which is not supported. Pass --tlscert.")
    if "nsc" in values:
        values = secret_stores.read_nsc_profile(values["nsc"]) | values
    if not context or not isinstance(context.raw.get("url", ""), str):
        raise TargetError(
            f"The context {printable(str(path))} is not a JSON object with a `url`. Create it with `nats context add`."
        )
    values |= {each: secret_stores.expand_variables(values[each]) for each in _FILES if each in values}
    return values | ({"tls_first": "1"} if context.get_integer("tls_first") else {})


def _build_access(target: Target) -> Access:
    access, keys = access_of(target.url), dict(target.keys)
    login, sign = dict(access.login), access.sign
    for name in ("creds", "nkey", "user_seed"):
        if name in keys:
            signed, sign = parse_seed_or_creds(keys[name], f"The setting `{name}`", needs_jwt=name == "creds")
            login |= signed
    if "user_jwt" in keys:
        login = {"jwt": found[0] if (found := JWT.search(keys["user_jwt"])) else keys["user_jwt"]}
    return access._replace(login=login | ({"auth_token": keys["token"]} if "token" in keys else {}), sign=sign)


@contextmanager
def connect(target: Target) -> Iterator[Reader]:
    """Connect to the first reachable server of a target. Raise ``TargetError`` if that fails."""
    access, settings = _build_access(target), target.settings
    with closing(ClientLink(access, target.route, target.announced)) as link:
        for address in access.addresses[:-1]:
            with suppress(TargetError):
                link.connect(address, _limit_wait(settings, min(settings.timeout, _FAILOVER), share=3))
                break
        else:
            link.connect(access.addresses[-1], _limit_wait(settings, settings.timeout, share=1))
        yield Reader(link, "", settings)


def _limit_wait(settings: Settings, duration: Nanos, share: int) -> Nanos:
    """Return a socket's timeout, which must not be 0."""
    return max(settings.limit_wait(duration, time.monotonic_ns(), share), MILLISECOND)


@contextmanager
def connect_to_first(targets: Iterator[Target]) -> Iterator[tuple[Target, Reader]]:
    """Connect with the first of ``targets`` that the server accepts. Raise the first error if it accepts none."""
    errors: list[TargetError] = []
    for target in targets:
        with ExitStack() as stack:
            try:
                reader = stack.enter_context(connect(target))
            except TargetError as error:
                errors.append(error)
                continue
            yield target, reader
            return
    raise errors[0]
