"""The seed corpus: saved plans that together cover every mutation site that any run has covered, most productive first.

``python -m sim.exploration`` writes the corpus.  New explorations start from it, and the tests run its first plans.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from sim.plans.plan import Plan

FILE: Final = Path(__file__).with_name("tour.jsonl")


def read_seed_corpus(path: Path = FILE) -> list[Plan]:
    """Return the plans."""
    return msgspec.json.Decoder(Plan).decode_lines(path.read_bytes())


def write_seed_corpus(plans: Sequence[Plan], path: Path = FILE) -> None:
    """Write the plans, one per line."""
    path.write_bytes(msgspec.json.Encoder().encode_lines([_compact(plan) for plan in plans]))


def _compact(value: object) -> object:
    """Return a value as plain data, without the fields that have their default."""
    if isinstance(value, tuple):
        return [_compact(each) for each in value]
    if not isinstance(value, msgspec.Struct):
        return value
    config = value.__struct_config__
    data: dict[str, object] = {} if config.tag_field is None else {config.tag_field: config.tag}
    for field in msgspec.structs.fields(value):
        own = getattr(value, field.name)
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if own != default:
            data[field.name] = _compact(own)
    return data
