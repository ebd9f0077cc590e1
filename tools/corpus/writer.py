"""Writes the seed corpus that ``sim.plans.seed_corpus`` reads."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from sim.plans.plan import Plan
from sim.plans.seed_corpus import FILE


def write_seed_corpus(plans: Sequence[Plan], path: Path = FILE) -> None:
    """Write the plans of the seed corpus as JSON, one plan per line."""
    path.write_bytes(msgspec.json.Encoder().encode_lines([_to_data_without_defaults(plan) for plan in plans]))


def _to_data_without_defaults(value: object) -> object:
    """Convert a value to plain data, omitting fields that have their default value."""
    if isinstance(value, tuple):
        return [_to_data_without_defaults(each) for each in value]
    if not isinstance(value, msgspec.Struct):
        return value
    config = value.__struct_config__
    data: dict[str, object] = {} if config.tag_field is None else {config.tag_field: config.tag}
    for field in msgspec.structs.fields(value):
        own = getattr(value, field.name)
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if own != default:
            data[field.name] = _to_data_without_defaults(own)
    return data
