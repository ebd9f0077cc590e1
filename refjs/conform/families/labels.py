"""Formatting of JSON values for use in the names of test cases."""

from __future__ import annotations

import json
from typing import Final

from refjs.conform.matching import Json

_LONGEST: Final = 48


def label(value: Json) -> str:
    """Return a short, stable label for ``value``. None represents an omitted field or request body."""
    if value is None:
        return "omitted"
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return text if len(text) <= _LONGEST else f"{text[:8]}...({len(text)})"
