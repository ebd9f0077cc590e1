"""Rewords the validation errors of msgspec for users."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

_MISMATCHES: Final = (
    (r"Object missing required field", "missing field"),
    (r"Object contains unknown field", "unknown field"),
    (r"Invalid (enum )?value", "unknown value"),
    (r"Expected `int` >= (-?\d+)", r"must be at least \1"),
    (r"Expected `int` <= (-?\d+)", r"must be at most \1"),
    (r"Expected `str` of length <= (\d+)", r"must be at most \1 characters long"),
    (r"Expected `array` of length >= 1", "must not be empty"),
    (r"Expected", "expected"),
)
"""Patterns that match the start of a msgspec validation error, each with its replacement text."""


def format_validation_error(
    error: Exception, choices: Sequence[str] = (), patterns: Mapping[str, str] | None = None
) -> str:
    """Return a validation error of msgspec as ``field: problem``, followed by the field's valid ``choices``.

    ``patterns`` describes the text that each regular expression of the record accepts.
    """
    problem, _, path = str(error).partition(" - at `")
    for pattern, accepted in (patterns or {}).items():
        problem = problem.replace(f"`str` matching regex {pattern!r}", accepted)
    for original, replacement in _MISMATCHES:
        problem = re.sub(f"^{original}", replacement, problem)
    if choices:
        problem += f"; choose from {', '.join(choices)}"
    field = path.rpartition("$")[2].rstrip("`").removeprefix(".")
    return f"{field}: {problem}" if field else problem
