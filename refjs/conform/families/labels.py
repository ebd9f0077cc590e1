"""Formatting of JSON values for use in the names and titles of test cases."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from refjs.conform.language.matching import Json

_LONGEST: Final = 48


def label_value(value: Json) -> str:
    """Return a short, stable label for ``value``. None represents an omitted field or request body."""
    if value is None:
        return "omitted"
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return text if len(text) <= _LONGEST else f"{text[:8]}...({len(text)})"


def label_stream_settings(config: Mapping[str, Json]) -> str:
    """Describe the non-default settings of a stream for the title of a test case."""
    return f"the settings {label_value(dict(config))}" if config else "default settings"
