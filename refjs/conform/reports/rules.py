"""Looks up the text of specification rules for use in reports."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from refjs.conform import catalogue
from refjs.conform.catalogue import CatalogueError, Requirement


@cache
def all_rules() -> Mapping[str, Requirement]:
    """Return all rules by ID, or an empty dict if the catalogue is not installed."""
    try:
        return catalogue.load(catalogue.INSTALLED)
    except CatalogueError:
        return {}


def text_of(rule: str) -> str:
    """Return the text of a rule, or a pointer to ``docs/spec`` if the rule is unknown."""
    known = all_rules().get(rule)
    return "(see docs/spec)" if known is None else known.text
