"""Finds the server and the login in the flags, the environment and the ``nats`` command's contexts, in that order."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from refjs.conform import json_file
from refjs.conform.access import TargetError, access_of, url_with_login_and_options
from refjs.conform.link import SocketLink
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import API, Reader, Settings, is_single_literal_token
from refjs.explain.rules.phrases import backtick, printable

_LOGIN: Final = ("user", "password", "token", "creds", "nkey")
_FILES: Final = ("creds", "nkey", "ca", "cert", "key")
_UNSUPPORTED: Final = ("nsc", "socks_proxy", "user_jwt", "user_seed", "windows_cert_store")


class Target(NamedTuple):
    """A URL with its login and TLS options, as ``refjs.conform.access`` reads it, and the settings for requests."""

    url: str
    settings: Settings


def find_target(args: argparse.Namespace) -> Target:
    """Return the target of the command line. The selected context applies only if no URL is given."""
    given = {name: os.environ.get(f"NATS_{name.upper()}", "") for name in ("url", "context", *_LOGIN, *_FILES)}
    if args.context:
        given = {}
    flags = {name: value for name, value in vars(args).items() if isinstance(value, str) and value}
    given = _merge_connection_settings({name: value for name, value in given.items() if value}, flags)
    name = given.get("context") or ("" if given.get("url") else _read_selected_context_name())
    values = _merge_connection_settings(
        _read_nats_cli_context(name) if name else {}, given | ({"tls_first": "1"} if args.tlsfirst else {})
    )
    return _build_target(values, args)


def find_system_target(args: argparse.Namespace) -> Target:
    """Return the target for ``--system``, which is a URL or a context."""
    is_url = ":" in args.system or "@" in args.system  # An error would quote the name of a context.
    return _build_target({"url": args.system} if is_url else _read_nats_cli_context(args.system), args)


def _merge_connection_settings(base: dict[str, str], more: dict[str, str]) -> dict[str, str]:
    """Merge settings. A login replaces the whole earlier login, except that a password may come from elsewhere."""
    if "@" in more.get("url", "") or more.keys() & {"user", "token", "creds", "nkey"}:
        base = {
            name: value for name, value in base.items() if name not in _LOGIN or (name == "password" and "user" in more)
        }
    return base | more


def _build_target(values: dict[str, str], args: argparse.Namespace) -> Target:
    login = tuple(values[each] for each in (("user", "password") if "user" in values else ("token",)) if each in values)
    options: dict[str, str] = {
        name: os.path.expanduser(values[name])  # noqa: PTH111 - ``Path`` raises for an unknown user
        for name in (*_FILES, "tls_first")
        if name in values
    }
    domain, usual = values.get("jetstream_domain"), Settings()
    api = f"$JS.{domain}.API" if domain else values.get("jetstream_api_prefix", API).rstrip(".")
    events, inbox = values.get("jetstream_event_prefix", usual.events), values.get("inbox_prefix", usual.inbox)
    for prefix in (api, events, inbox):
        if not all(map(is_single_literal_token, prefix.split("."))):
            raise TargetError(f"{backtick(prefix)} is not a valid prefix. Use a subject without wildcards or spaces.")
    if not all(each.isprintable() for each in (*login, *options.values())):
        raise TargetError("The login or a file name contains an unprintable character. Remove it.")
    url = url_with_login_and_options(values.get("url", "nats://127.0.0.1:4222"), login, options)
    return Target(url, Settings(api, events, inbox, args.rate, args.timeout))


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
    if "url" not in values:
        raise TargetError(
            f"The context {printable(str(path))} is not a JSON object with a `url`. Create it with `nats context add`."
        )
    if unsupported := [each for each in _UNSUPPORTED if each in values]:
        raise TargetError(
            f"The context uses `{unsupported[0]}`, which is not supported. Pass a URL and --creds instead."
        )
    values |= {each: os.path.expandvars(values[each]) for each in _FILES if each in values}
    return values | ({"tls_first": "1"} if context.get_integer("tls_first") else {})


@contextmanager
def connect(target: Target) -> Iterator[Reader]:
    """Connect to the first reachable server of a target. Raise ``TargetError`` if that fails."""
    link, addresses = SocketLink(target.url), access_of(target.url).addresses
    try:
        for address in addresses:
            try:
                link.connect_to_address("reader", address)
                break
            except TargetError:
                if address is addresses[-1]:
                    raise
        yield Reader(link, "reader", target.settings)
    finally:
        link.close_all()
