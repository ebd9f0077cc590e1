"""Which core an installation has: the one that ``setup.py`` compiled, or the same in Python."""

from __future__ import annotations

import os.path
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

_HERE: Final = os.path.dirname(__file__)  # noqa: PTH120 - pathlib takes longer to load than the whole of refjs --version
COMPILED: Final = any(os.path.exists(f"{_HERE}/core__mypyc{suffix}") for suffix in EXTENSION_SUFFIXES)  # noqa: PTH110
CORE: Final = "compiled" if COMPILED else "interpreted"


def why_interpreted() -> str:
    """Return what kept the core from being compiled when refjs was installed; nothing in a clone."""
    try:
        with open(f"{_HERE}/interpreted.txt", encoding="utf-8") as reported:  # noqa: PTH123
            return reported.read()
    except FileNotFoundError:
        return ""
