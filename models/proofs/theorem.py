"""Declares a theorem: a generator that yields its claims about one step. Its ``if`` statements are the premises."""

from collections.abc import Callable, Generator
from typing import NamedTuple

from refjs.models.proofs.operations import Step

Claims = Generator[bool]


class Theorem(NamedTuple):
    """A statement about every step, and the IDs of the properties (docs/spec/properties.md) that it supports."""

    name: str
    property_ids: tuple[str, ...]
    sentence: str
    list_claims: Callable[[Step], Claims]


def theorem(*property_ids: str) -> Callable[[Callable[[Step], Claims]], Theorem]:
    """Turn a function into a theorem. The first line of its docstring is the theorem's sentence."""
    return lambda claims: Theorem(claims.__name__, property_ids, (claims.__doc__ or "").partition("\n")[0], claims)
