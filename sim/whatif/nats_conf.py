"""Reads the few server settings that affect a failure from a ``nats.conf`` file, and reveals no other value.

The file is only parsed, not validated, so it may refer to certificates and environment variables that exist only on
the server's machine.
"""

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, final

from refjs.configuration.parser import parse_text
from refjs.configuration.values import ConfigError, Content, Value
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos
from sim.plans.server_config import redact_parser_error
from sim.whatif.settings import BadSettingsError

_UNSET: Final = "<unset variable>"
_SYNC: Final = ("sync_interval", "sync")
_TYPICAL: Final = frozenset({"jetstream", "cluster", "listen", "port", "server_name", "accounts", "authorization"})
_SETTING: Final = re.compile("[a-z_]{2,32}")


@final
@dataclass(frozen=True, slots=True)
class ServerFile:
    """The relevant content of one server's configuration."""

    path: str
    sync_interval: Nanos | None
    """The value is 0 for ``always``, and None if the file does not set it."""
    routes: int | None
    """The number of distinct routes, or None if the file has no ``cluster`` block."""
    ignored: tuple[str, ...]
    name: str = ""
    tags: tuple[str, ...] = ()
    """The tags, in lower case like ``unique_tag``."""
    unique_tag: str = ""


@final
class _Environment(Mapping[str, str]):
    """The process's environment, with a placeholder for every variable that is not set."""

    def __getitem__(self, name: str) -> str:
        return os.environ.get(name) or f'"{_UNSET}"'

    def __iter__(self) -> Iterator[str]:
        return iter(os.environ)

    def __len__(self) -> int:
        return len(os.environ)


def parse_config(text: str, path: str) -> dict[str, Value]:
    """Parse a configuration, or raise ``BadSettingsError`` with a message that quotes none of its values."""
    try:
        return parse_text(text, path, _Environment())
    except ConfigError as error:
        raise BadSettingsError(redact_parser_error(str(error), path)) from None


def parse_server_settings(text: str, path: str) -> ServerFile:
    """Return the relevant settings of a configuration, or raise ``BadSettingsError``."""
    top = _lowercase_fields(parse_config(text, path))
    # Stream info has a `cluster` key too, but a server accepts `config` only as a variable.
    if not top.keys() & _TYPICAL or ("config" in top and not top["config"].used):
        raise BadSettingsError(
            f"{path} is neither a server configuration nor the output of `nats stream info --json` "
            "or `nats consumer info --json`"
        )
    switch = top["jetstream"].content if "jetstream" in top else True
    jetstream = _lowercase_fields(switch)
    if "enabled" in jetstream:
        switch = jetstream["enabled"].content
    if switch is False or (isinstance(switch, str) and switch.lower().startswith("disable")):
        raise BadSettingsError(f"{path} disables JetStream; pass only the files of servers that run JetStream")
    cluster = _lowercase_fields(top["cluster"].content) if "cluster" in top else None
    ignored = [
        *_find_ignored_setting_names("", top, "jetstream", "cluster", "server_tags"),
        *_find_ignored_setting_names("jetstream.", jetstream, "enabled", "unique_tag", *_SYNC),
        *_find_ignored_setting_names("cluster.", cluster or {}, "routes"),
    ]
    return ServerFile(
        path,
        _parse_sync_interval(jetstream, path),
        _count_routes(cluster),
        tuple(ignored),
        "".join(_list_strings(top.get("server_name"))),
        tuple(tag.strip().lower() for tag in _list_strings(top.get("server_tags"))),
        "".join(_list_strings(jetstream.get("unique_tag"))).strip().lower(),
    )


def _list_strings(value: Value | None) -> list[str]:
    """Return the strings of a setting that is one string or a list, without the variables that are not set."""
    values = [] if value is None else value.content if isinstance(value.content, list) else [value]
    return [each.content for each in values if isinstance(each.content, str) and each.content != _UNSET]


def _lowercase_fields(content: Content) -> dict[str, Value]:
    return {key.lower(): value for key, value in content.items()} if isinstance(content, dict) else {}


def _find_ignored_setting_names(prefix: str, fields: dict[str, Value], *used: str) -> Iterator[str]:
    """Yield the names of the other settings. A key of any other form may be a stray part of a secret."""
    others = (key for key, value in fields.items() if key not in used and not value.used)
    return (f"{prefix}{key}" for key in others if _SETTING.fullmatch(key))


def _parse_sync_interval(jetstream: dict[str, Value], path: str) -> Nanos | None:
    found = [value for key, value in jetstream.items() if key in _SYNC]
    if not found:
        return None
    content = found[-1].content
    if content == _UNSET:
        raise BadSettingsError(f"`sync_interval` in {path} refers to an environment variable that is not set")
    if isinstance(content, str) and content.lower() == "always":
        return 0
    interval = parse_duration(content) if isinstance(content, str) else None
    if isinstance(content, int) and not isinstance(content, bool):
        interval = content * SECOND  # as in nats-server (CFG-GRM-007)
    if interval is None or interval < 0:
        raise BadSettingsError(f'`sync_interval` in {path} must be "always" or a duration in quotes, such as "2m"')
    return interval or None  # nats-server uses its default for 0


def _count_routes(cluster: dict[str, Value] | None) -> int | None:
    if cluster is None:
        return None
    routes = cluster["routes"].content if "routes" in cluster else None
    urls = [each.content for each in routes if isinstance(each.content, str)] if isinstance(routes, list) else []
    return len({url.rpartition("@")[2].rpartition("//")[2] for url in urls if url != _UNSET}) + urls.count(_UNSET)
