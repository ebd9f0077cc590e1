"""Reads and writes the seed corpus, a set of saved plans that together cover every mutation site reached so far.

The plans that add the most coverage come first. ``python -m tools.corpus`` regenerates the corpus. New explorations
start from the corpus, and the test suite runs its first plans.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from sim.plans.plan import Plan

FILE: Final = Path(__file__).with_name("tour.jsonl")


def read_seed_corpus(path: Path = FILE) -> list[Plan]:
    """Read the plans of the seed corpus."""
    return msgspec.json.Decoder(Plan).decode_lines(path.read_bytes())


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
