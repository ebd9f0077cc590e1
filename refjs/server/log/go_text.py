"""Formats values as Go prints them, for the log lines and errors of a configuration reload (CFG-RLD)."""

from refjs.core.types.units import SECOND, Nanos


def go_bool(value: bool) -> str:  # noqa: FBT001 - a value, not a mode
    """Return ``true`` or ``false``."""
    return "true" if value else "false"


def go_seconds(duration: Nanos) -> str:
    """Format ``duration`` in seconds, without trailing zeros."""
    whole, rest = divmod(duration, SECOND)
    return f"{whole}.{rest:09d}".rstrip("0") if rest else str(whole)
