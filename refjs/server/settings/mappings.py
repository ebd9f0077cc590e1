"""Parses the subject mappings of the server or of an account (CFG-TOP-007)."""

from typing import Final

from refjs.configuration.values import Value
from refjs.core.account.config import GLOBAL, MappingConfig, MapTarget
from refjs.core.account.mapping import find_mapping_error
from refjs.core.subject.account_hash import OWN, AccountHashError, expand_hash_placeholders
from refjs.core.subject.functions import parse_integer
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.subject.transform import parse_transform
from refjs.core.types.quoting import go_quote
from refjs.server.settings.block import MAP, Block, Notes, format_value_like_go, iter_map_entries, wrong_type_message

_ALL: Final = 100
_NO_ENTRY: Final = "Expected an entry for the mapping destination"


def parse_subject_mappings(value: Value | None, notes: Notes, account: str = GLOBAL) -> tuple[MappingConfig, ...]:
    """Parse the subject mappings of ``account``."""
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        notes.add_error(value.location, wrong_type_message(value, MAP))
        return ()
    found: list[MappingConfig] = []
    for source, target in iter_map_entries(value):
        if not is_valid_pattern(source.encode()) or " " in source:
            notes.add_error(value.location, f"Subject {go_quote(source)} is not a valid subject")
            continue
        try:
            hashed = expand_hash_placeholders(source, {OWN: account})
            found.append(
                MappingConfig(hashed, _parse_destinations(hashed, _expand_account_hashes(target, account), notes))
            )
        except AccountHashError as error:
            to = f" to {go_quote(target.content)}" if isinstance(target.content, str) else ""
            notes.add_error(target.location, f"Error adding mapping for {go_quote(source)}{to} : {error}")
    return tuple(found)


def _expand_account_hashes(value: Value, account: str) -> Value:
    """Replace the account hash placeholders in the destinations of a subject mapping with the account's hash."""
    match value.content:
        case str():
            return Value(expand_hash_placeholders(value.content, {OWN: account}), value.location)
        case dict():
            return Value(
                {key: _expand_account_hashes(item, account) for key, item in value.content.items()}, value.location
            )
        case list():
            return Value([_expand_account_hashes(item, account) for item in value.content], value.location)
        case _:
            return value


def _parse_destinations(source: str, value: Value, notes: Notes) -> tuple[MapTarget, ...]:
    match value.content:
        case str():
            wrong = parse_transform(source.encode(), value.content.encode())
            if isinstance(wrong, str):
                notes.add_error(
                    value.location,
                    f"Error adding mapping for {go_quote(source)} to {go_quote(value.content)} : {wrong}",
                )
            single = (MapTarget(value.content),)
            _check_mapping(MappingConfig(source, single), value, notes, f" to {go_quote(value.content)}")
            return single
        case dict():
            targets = [_parse_destination(value, notes)]
        case list():
            targets = []
            for item in value.content:
                if isinstance(item.content, dict):
                    targets.append(_parse_destination(item, notes))
                else:
                    notes.add_error(item.location, _NO_ENTRY)
        case _:
            notes.add_error(value.location, _NO_ENTRY)
            return ()
    _check_mapping(MappingConfig(source, tuple(targets)), value, notes)
    return tuple(targets)


def _check_mapping(config: MappingConfig, value: Value, notes: Notes, to: str = "") -> None:
    fault = "" if notes else find_mapping_error(config)
    if fault:
        notes.add_error(value.location, f"Error adding mapping for {go_quote(config.source)}{to} : {fault}")


def _parse_destination(value: Value, notes: Notes) -> MapTarget:
    faults = len(notes)
    block = Block(value, notes, "Unknown field {} for mapping destination")
    subject, cluster = block.take_string("dest", "destination"), block.take_string("cluster")
    weight, weigh = _ALL, block.take_field("weight")
    if weigh is not None:
        weight = _parse_weight(weigh, notes)
    block.report_unknown_fields()
    if weigh is None and len(notes) == faults:
        notes.add_error(value.location, f"Missing weight for mapping destination {go_quote(subject)}")
    return MapTarget(subject, weight, cluster)


def _parse_weight(value: Value, notes: Notes) -> int:
    content = value.content
    weight: int | None = None
    if isinstance(content, str):
        text = content.removesuffix("%")
        weight = parse_integer(text.encode())
        shown = go_quote(text) if weight is None else str(weight)
    elif isinstance(content, int) and not isinstance(content, bool):
        weight, shown = content, str(content)
    else:
        notes.add_error(value.location, f"Unknown entry type for weight of {format_value_like_go(content)}")
        return _ALL
    if weight is None or not 0 <= weight <= _ALL:
        notes.add_error(value.location, f"Invalid weight {shown} for mapping destination")
        return _ALL
    return weight
