"""The folder in which refjs keeps what it can build or compute again."""

import os
from pathlib import Path


def find_cache_folder() -> Path:
    """Return the user's cache folder for refjs. The XDG specification says to ignore a relative path."""
    cache = Path(os.environ.get("XDG_CACHE_HOME", ""))
    home = os.path.expanduser("~/.cache")  # noqa: PTH111 - works without a home directory
    return (cache if cache.is_absolute() else Path(home)) / "refjs"
