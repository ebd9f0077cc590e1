"""The tour: plans that together come by every place of the core that any run has come by, the most telling first.

``python -m sim.exploration`` writes them.  Explorations begin with them, and the tests run the first ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from sim.plans.plan import Plan

FILE: Final = Path(__file__).with_name("tour.jsonl")


def tour(path: Path = FILE) -> list[Plan]:
    """Return the plans."""
    return msgspec.json.Decoder(Plan).decode_lines(path.read_bytes())


def write_tour(plans: Sequence[Plan], path: Path = FILE) -> None:
    """Write the plans, a line each."""
    path.write_bytes(msgspec.json.Encoder().encode_lines([_said(plan) for plan in plans]))


def _said(value: object) -> object:
    """Return a value as plain data, without the fields that have their default."""
    if isinstance(value, tuple):
        return [_said(each) for each in value]
    if not isinstance(value, msgspec.Struct):
        return value
    config = value.__struct_config__
    said: dict[str, object] = {} if config.tag_field is None else {config.tag_field: config.tag}
    for field in msgspec.structs.fields(value):
        own = getattr(value, field.name)
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if own != default:
            said[field.name] = _said(own)
    return said
