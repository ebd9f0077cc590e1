"""Raises the limit on open files, whose default is only 256 on macOS and 1,024 on Linux."""

from contextlib import suppress
from typing import Final

_MOST: Final = 1 << 30


def raise_open_file_limit() -> int:
    """Raise this process's soft limit on open files as far as the system allows, and return the resulting limit."""
    try:
        import resource  # noqa: PLC0415 - not available on Windows
    except ImportError:
        return _MOST
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = min(hard, _MOST)
    while wanted > soft:  # macOS reports no hard limit, but refuses a soft limit above ``kern.maxfilesperproc``.
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return wanted
        wanted //= 2
    return min(soft, _MOST)
