"""The settings of a user's ``nats.conf`` that real servers get in a run, and that a plan may therefore hold.

Only known settings are copied. A production file or a colleague's plan therefore cannot make a server open other
listeners, connect to other clusters or write outside the run's folder, and a plan holds none of its secrets.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from refjs.configuration.parser import parse_text
from refjs.configuration.values import ConfigError, Content, Date, ScaledInteger
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_text_file

type Config = dict[str, object]

_OF_LINKS: Final = frozenset({"compression", "ping_interval", "ping_max", "write_deadline", "write_timeout"})
_COPIED: Final = {
    "": frozenset({
        "debug", "trace", "trace_verbose", "logtime", "logtime_utc", "max_payload", "max_pending", "max_control_line",
        "max_connections", "max_subscriptions", "ping_interval", "ping_max", "write_deadline", "write_timeout",
        "lame_duck_duration", "lame_duck_grace_period", "no_fast_producer_stall", "disable_sublist_cache",
        "feature_flags", "accounts", "system_account", "no_auth_user", "mappings",
    }),
    "jetstream": frozenset({
        "sync_interval", "max_memory_store", "max_file_store", "max_outstanding_catchup", "max_buffered_msgs",
        "max_buffered_size", "request_queue_limit", "info_queue_limit", "meta_compact", "meta_compact_size",
        "meta_compact_sync", "max_concurrent_io", "limits", "strict", "domain", "cipher", "key",
    }),
    "cluster": _OF_LINKS | {"pool_size", "connect_retries", "connect_backoff"},
    "leafnodes": frozenset({"compression", "reconnect", "write_deadline", "write_timeout"}),
    "gateway": frozenset({"connect_retries", "connect_backoff", "write_deadline", "write_timeout"}),
}  # fmt: skip
"""The settings that are copied, for the top level and for each block."""
_OF_ACCOUNTS: Final = frozenset({"jetstream", "exports", "imports", "mappings", "limits", "default_permissions"})
_OF_USERS: Final = frozenset({"user", "nkey", "permissions"})
_ALIASES: Final = {
    "sync": "sync_interval",
    "max_mem": "max_memory_store",
    "max_mem_store": "max_memory_store",
    "max_file": "max_file_store",
    "encryption_key": "key",
    "ek": "key",
    "max_conn": "max_connections",
    "max_subs": "max_subscriptions",
    "system": "system_account",
    "leaf": "leafnodes",
    "username": "user",
    "permission": "permissions",
}
TEST_KEY: Final = "the key of a test cluster"
"""Replaces the user's encryption key."""
_SETTING: Final = re.compile("[a-z_]{2,32}")
_INCLUDE: Final = re.compile("(?:error parsing include file '([^']*)', )*")
_HARMLESS: Final = re.compile(r"(?:open|read) [^\n]*|[^\n']* includes itself|includes are nested .*")
"""The parser's errors that contain nothing but file names."""
_LINE: Final = re.compile(r"Parse error on line (\d+)|variable reference for '.*' on line (\d+)|.*:(\d+):\d+\)$")


class Selection(NamedTuple):
    """The copied settings, and the names of the others."""

    config: Config
    ignored: tuple[str, ...]


def read_server_config(path: Path) -> Selection:
    """Read a user's configuration file, or raise ``BadInputError`` if it is invalid."""
    try:
        top = parse_text(read_text_file(path), str(path), os.environ)
    except OSError as error:
        raise BadInputError(f"cannot read the configuration {path}: {error.strerror}") from None
    except ConfigError as error:
        raise BadInputError(redact_parser_error(str(error), str(path))) from None
    return select_settings(convert_to_plain_data(top))


def convert_to_plain_data(content: Content) -> object:
    """Return parsed settings as dicts and lists, without the fields that only define a variable."""
    if isinstance(content, dict):
        kept = {name: value for name, value in content.items() if not value.used or _is_setting(name)}
        return {name: convert_to_plain_data(value.content) for name, value in kept.items()}
    if isinstance(content, list):
        return [convert_to_plain_data(value.content) for value in content]
    return (
        content.text if isinstance(content, Date) else int(content) if isinstance(content, ScaledInteger) else content
    )


def select_settings(given: object) -> Selection:
    """Return the settings that a server may get. Selecting them again changes nothing."""
    ignored: list[str] = []

    def select_block(block: str, values: object) -> Config:
        kept: Config = {}
        for name, value in _list_fields(values).items():
            if not block and name in _COPIED:
                kept |= {name: inner} if (inner := select_block(name, value)) else {}
            elif name in _COPIED[block]:
                kept[name] = TEST_KEY if name == "key" else _select_accounts(value) if name == "accounts" else value
            elif _SETTING.fullmatch(name):  # A key of any other form may be a stray part of a secret.
                ignored.append(f"{block}.{name}".lstrip("."))
        return kept

    return Selection(select_block("", given), tuple(ignored))


def _is_setting(name: str) -> bool:
    return any(_ALIASES.get(name.lower(), name.lower()) in names for names in _COPIED.values())


def _list_fields(block: object) -> Config:
    fields = block.items() if isinstance(block, Mapping) else ()
    return {_ALIASES.get(str(name).lower(), str(name).lower()): value for name, value in fields}


def _select_accounts(accounts: object) -> Config:
    """Return the accounts with their users, but without any password."""
    selected: Config = {}
    for name, account in accounts.items() if isinstance(accounts, Mapping) else ():
        fields = _list_fields(account)
        users = [_list_fields(each) for each in given] if isinstance(given := fields.get("users"), list) else []
        kept = {field: value for field, value in fields.items() if field in _OF_ACCOUNTS}
        selected[name] = kept | {"users": [{key: each[key] for key in each if key in _OF_USERS} for each in users]}
    return selected


def redact_parser_error(error: str, path: str) -> str:
    """Reduce a parser error to its file and line, because the rest of the error may quote a password."""
    includes = _INCLUDE.match(error)
    assert includes is not None, "the pattern matches the empty string"
    rest = error[includes.end() :].partition("\n")[0]
    if _HARMLESS.fullmatch(rest):
        return f"{path} has an include that cannot be read: {rest}"
    where = f"{includes[1]}, which {path} includes," if includes[1] else path
    line = _LINE.match(rest)
    at = f" on line {line[line.lastindex or 0]}" if line else ""
    problem = "an unset variable" if rest.startswith("variable reference") else "a syntax error"
    return f"{where} has {problem}{at}; `nats-server -t -c FILE` shows the details, which may include secrets"
