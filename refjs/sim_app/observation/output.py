"""Makes the lines that an application prints comparable between runs."""

import re
from typing import Final

from refjs.explain_rules.phrases import printable

_NOISE: Final = re.compile(r"\x1b\[[0-9;]*m| at 0x[0-9a-f]+")
"""Matches colours, and memory addresses, which would differ between two runs of one plan."""
_VARYING: Final = re.compile(r"(?<!\.go:)\b\w*\d[\w.-]*|\b[A-Za-z]{20,}\b")
"""Matches numbers, times and random names, but not the line number of a Go file."""


def clean_line(line: str) -> str:
    """Return a line of an application's output as short, printable text."""
    return printable(_NOISE.sub("", line).expandtabs(1).strip())


def generalise_cause(cause: str) -> str:
    """Return a cause or a name without the parts that differ between runs."""
    return _VARYING.sub("#", cause)
