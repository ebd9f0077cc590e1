"""Parses the ``accounts`` block (CFG-TOP-005)."""

from typing import Final

from refjs.configuration.values import Value
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import NO_LIMIT, AccountConfig, AccountLimits, JetStreamLimits
from refjs.core.subject.grammar import is_valid_literal
from refjs.core.types.quoting import go_quote
from refjs.server.settings.block import Block, Notes, format_value_like_go, go_type_name, iter_map_entries
from refjs.server.settings.mappings import parse_subject_mappings
from refjs.server.settings.rights import parse_permissions
from refjs.server.settings.sharing import parse_exports, parse_imports
from refjs.server.settings.users import parse_users, with_defaults

_GLOBAL: Final = "$G"

_ALWAYS: Final = 100  # percent


def accounts(value: Value | None, notes: Notes) -> tuple[AccountConfig, ...]:
    """Parse the ``accounts`` block, which is a map of accounts or an array of account names."""
    if value is None:
        return ()
    if isinstance(value.content, list):
        return _parse_account_names(value.content, notes)
    found: list[AccountConfig] = []
    for name, entry in iter_map_entries(value):
        if entry.used:
            continue  # The entry defines a variable, not an account.
        if not isinstance(entry.content, dict):
            notes.add_error(entry.location, "Expected map entries for accounts")
        elif name == _GLOBAL:
            notes.add_error(entry.location, f"{go_quote(name)} is a Reserved Account")
        else:
            found.append(_parse_account(name, entry, notes))
    return tuple(found)


def _parse_account_names(items: list[Value], notes: Notes) -> tuple[AccountConfig, ...]:
    found: dict[str, AccountConfig] = {}
    for item in items:
        name = item.content
        if not isinstance(name, str):
            notes.add_error(item.location, f"interface conversion: interface {{}} is {go_type_name(name)}, not string")
        elif name == _GLOBAL:
            notes.add_error(item.location, f"{go_quote(name)} is a Reserved Account")
        elif name in found:
            notes.add_error(item.location, f"Duplicate Account Entry: {name}")
        else:
            found[name] = AccountConfig(name)
    return tuple(found.values())


def _parse_account(name: str, value: Value, notes: Notes) -> AccountConfig:
    block = Block(value, notes)
    listed, rights = block.take_field("users"), block.take_field("default_permissions")
    default = None if rights is None else parse_permissions(rights, notes)
    offered, wanted = (
        parse_exports(block.take_field("exports"), notes),
        parse_imports(block.take_field("imports"), notes),
    )
    key = block.take_field("nkey")
    nkey = key.content if key is not None and isinstance(key.content, str) else ""
    if key is not None and not is_public_key(nkey, Role.ACCOUNT):
        shown = go_quote(nkey) if isinstance(key.content, str) else format_value_like_go(key.content)
        block.add_error(key, f"Not a valid public nkey for an account: {shown}")
    account = AccountConfig(
        name,
        nkey,
        () if listed is None else with_defaults(parse_users(listed, notes, bare=True), default),
        tuple(offered.streams),
        tuple(offered.services),
        tuple(wanted.streams),
        tuple(wanted.services),
        parse_subject_mappings(block.take_field("mappings", "maps"), notes, name),
        _parse_account_limits(block.take_field("limits"), notes),
        read_jetstream_limits(block.take_field("jetstream"), notes),
        (),
        default,
        *_parse_msg_trace(block),
    )
    block.report_unknown_fields()
    return account


def _parse_account_limits(value: Value | None, notes: Notes) -> AccountLimits:
    if value is None:
        return AccountLimits()
    if not isinstance(value.content, dict):
        notes.add_error(
            value.location, f"Expected account limits to be a map/struct, got {format_value_like_go(value.content)}"
        )
        return AccountLimits()
    block = Block(value, notes, "Unknown field {} parsing account limits")
    limits = AccountLimits(
        block.take_integer("max_connections", "max_conn", default=NO_LIMIT),
        block.take_integer("max_subscriptions", "max_subs", default=NO_LIMIT),
        block.take_integer("max_payload", "max_pay", default=NO_LIMIT),
        block.take_integer("max_leafnodes", "max_leafs", default=NO_LIMIT),
    )
    block.report_unknown_fields()
    return limits


def read_jetstream_limits(value: Value | None, notes: Notes) -> JetStreamLimits | None:
    """Parse an account's JetStream limits, or return None if the account has no JetStream (CFG-JS-003)."""
    if value is None:
        return None
    match value.content:
        case bool():
            return JetStreamLimits() if value.content else None
        case str():
            word = value.content.lower()
            if word not in ("enabled", "enable", "disabled", "disable"):
                wanted = "Expected 'enabled' or 'disabled' for string value"
                notes.add_error_without_location(value.location, f"{wanted}, got '{value.content}'")
            return JetStreamLimits() if word.startswith("enable") else None
        case dict():
            return _parse_jetstream_limits(value, notes)
        case _:
            kind = go_type_name(value.content)
            notes.add_error_without_location(
                value.location, f"Expected map, bool or string to define JetStream, got {kind}"
            )
            return None


def _parse_jetstream_limits(value: Value, notes: Notes) -> JetStreamLimits:
    block = Block(value, notes)
    limits = JetStreamLimits(
        parse_size_or_count_field(block, "max_memory", "max_mem", "mem", "memory"),
        parse_size_or_count_field(block, "max_store", "max_file", "max_disk", "store", "disk"),
        parse_size_or_count_field(block, "max_streams", "streams"),
        parse_size_or_count_field(block, "max_consumers", "consumers"),
        parse_size_or_count_field(block, "max_ack_pending"),
        parse_size_or_count_field(block, "memory_max_stream_bytes", "mem_max_stream_bytes"),
        parse_size_or_count_field(block, "disk_max_stream_bytes", "store_max_stream_bytes"),
        _parse_bool(block, "max_bytes_required", "max_stream_bytes", "max_bytes"),
    )
    _check_cluster_traffic_setting(block)
    block.report_unknown_fields()
    return limits


def _check_cluster_traffic_setting(block: Block) -> None:
    found = block.pop_field_with_name("cluster_traffic")
    if found is None or found[1].content in ("system", "owner", ""):
        return
    value = found[1]
    wanted = "'system' or 'owner' string value for \"cluster_traffic\""
    either = "" if isinstance(value.content, str) else "either "
    block.add_error(value, f"Expected {either}{wanted}, got {format_value_like_go(value.content)}")


def parse_size_or_count_field(block: Block, *names: str, default: int = NO_LIMIT) -> int:
    """Parse an integer field that holds a size or a count."""
    found = block.pop_field_with_name(*names)
    if found is None:
        return default
    name, value = found
    if isinstance(value.content, int) and not isinstance(value.content, bool):
        return value.content
    block.add_error(value, f"Expected a parseable size for {go_quote(name)}, got {format_value_like_go(value.content)}")
    return default


def _parse_bool(block: Block, *names: str) -> bool:
    found = block.pop_field_with_name(*names)
    if found is None:
        return False
    name, value = found
    if isinstance(value.content, bool):
        return value.content
    block.add_error(value, f"Expected a parseable bool for {go_quote(name)}, got {format_value_like_go(value.content)}")
    return False


def _parse_msg_trace(block: Block) -> tuple[str, int]:
    """Return the destination subject and the sampling percentage for message tracing (PRO-TRC-001)."""
    found = block.pop_field_with_name("msg_trace", "trace_dest")
    if found is None:
        return "", _ALWAYS
    name, value = found
    sampling = _ALWAYS
    match value.content:
        case str():
            destination = value.content
        case dict():
            inner = Block(
                value, block.notes, f"Unknown field {{}} parsing account message trace map/struct {go_quote(name)}"
            )
            destination = inner.take_string("dest")
            asked = inner.take_field("sampling")
            sampling = _ALWAYS if asked is None else _parse_trace_sampling(block, asked)
            inner.report_unknown_fields()
            if asked is not None and not destination:
                block.notes.add_warning(
                    value.location, "Trace destination sampling ignored since no destination was set"
                )
        case _:
            kind = go_type_name(value.content)
            block.add_error(
                value, f"Expected account message trace {go_quote(name)} to be a string or a map/struct, got {kind}"
            )
            return "", _ALWAYS
    if destination and (" " in destination or not is_valid_literal(destination.encode())):
        block.add_error(value, f"Trace destination {go_quote(destination)} is not valid")
    return destination, sampling


def _parse_trace_sampling(block: Block, value: Value) -> int:
    """Parse a sampling percentage, which is an integer or a string such as ``"50%"``."""
    match value.content:
        case bool() | float():
            wanted = 'Trace destination sampling field "sampling" should be an integer or a percentage'
            block.add_error(value, f"{wanted}, got {go_type_name(value.content)}")
            return _ALWAYS
        case int():
            share = value.content
        case str():
            digits = value.content.removesuffix("%")
            if not digits.removeprefix("-").isdecimal():
                block.add_error(value, f"Invalid trace destination sampling value {go_quote(value.content)}")
                return _ALWAYS
            share = int(digits)
        case _:
            wanted = 'Trace destination sampling field "sampling" should be an integer or a percentage'
            block.add_error(value, f"{wanted}, got {go_type_name(value.content)}")
            return _ALWAYS
    if not 1 <= share <= _ALWAYS:
        block.add_error(value, f"Ttrace destination sampling value {share} is invalid, needs to be [1..100]")
        return _ALWAYS
    return share
