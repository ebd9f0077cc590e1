"""Reads the settings that the simulated servers get from a ``nats.conf`` file, and reveals no other value.

The file is only parsed, not validated, so it may refer to certificates and environment variables that exist only on
the server's machine.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, final

from refjs.configuration.parser import parse_text
from refjs.configuration.values import ConfigError, Content, Value
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos
from sim.deployments.real.configuration import has_jetstream_account
from sim.plans.server_config import Config, convert_to_plain_data, redact_parser_error, select_settings
from sim.whatif.settings import BadSettingsError

_UNSET: Final = "<unset variable>"
_SYNC: Final = ("sync_interval", "sync")
_TYPICAL: Final = frozenset({"jetstream", "cluster", "listen", "port", "server_name", "accounts", "authorization"})
_READ: Final = frozenset({"server_tags", "jetstream.enabled", "jetstream.unique_tag", "cluster.routes"})
"""The settings that shape the simulated cluster, although the servers do not get them as they are."""
_OF_ACCOUNTS: Final = ("accounts", "system_account", "no_auth_user")
_BLOCKS: Final = ("jetstream", "cluster", "leafnodes", "gateway")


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
    config: Config
    """The settings that nats-server gets, without ``sync_interval``."""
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
    parsed = parse_config(text, path)
    top = _lowercase_fields(parsed)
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
    config, others = select_settings(convert_to_plain_data(parsed))
    ignored = [name for name in others if name not in _READ]
    ignored += [name for name, value in _flatten_blocks(config).items() if value == _UNSET]
    config = _drop_unset_values(config)
    if not has_jetstream_account(config):  # The user's streams are then in the global account, or in that of a JWT.
        ignored += [name for name in _OF_ACCOUNTS if config.pop(name, None) is not None]
    intervals = [value.content for key, value in jetstream.items() if key in _SYNC]
    if isinstance(block := config.get("jetstream"), dict):
        block.pop("sync_interval", None)
    return ServerFile(
        path,
        parse_sync_interval(intervals[-1], path) if intervals else None,
        _count_routes(cluster),
        tuple(ignored),
        {name: value for name, value in config.items() if value != {}},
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


def list_setting_names(config: Config) -> list[str]:
    """Return the names of the settings, such as ``max_payload`` and ``jetstream.limits``, without any value."""
    return list(_flatten_blocks(config))


def _flatten_blocks(config: Config) -> Config:
    flat: Config = {}
    for name, value in config.items():
        if name in _BLOCKS and isinstance(value, dict):
            flat |= {f"{name}.{key}": each for key, each in value.items()}
        else:
            flat[name] = value
    return flat


def _drop_unset_values(block: Config) -> Config:
    """Return the settings without the unset variables, and without the users whose names are unset."""

    def drop_from(value: object) -> object:
        if isinstance(value, list):
            return [drop_from(each) for each in value if each != _UNSET and not _is_unset_user(each)]
        return _drop_unset_values(value) if isinstance(value, dict) else value

    return {name: drop_from(value) for name, value in block.items() if value != _UNSET}


def _is_unset_user(value: object) -> bool:
    return isinstance(value, dict) and _UNSET in (value.get("user"), value.get("nkey"))


def parse_sync_interval(content: object, path: str) -> Nanos | None:
    """Return the ``sync_interval`` of a file: 0 for ``always``, or None for the default. Raise ``BadSettingsError``."""
    if content is None:
        return None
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
