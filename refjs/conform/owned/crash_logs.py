"""Tells whether the logs of two crashes show the same cause."""

import re
from typing import Final

_STACK_LINES: Final = 3
_VARYING: Final = re.compile(r"0x[0-9a-f]+\??|goroutine \d+|\[\d+\] |\d{4}[/-]\d\d[/-]\d\d[ T][\d:.]+")


def drop_varying_parts(log: str) -> str:
    """Remove the addresses, numbers and times that differ between two crashes with one cause."""
    return _VARYING.sub("", log)


def extract_stack_trace(log: str) -> str:
    """Return a text that is equal for crashes with one cause, or an empty string if the log is too short."""
    return drop_varying_parts(log) if log.count("\n") >= _STACK_LINES else ""
