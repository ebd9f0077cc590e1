"""Detects whether the installed core was compiled with mypyc or runs as plain Python."""

from __future__ import annotations

import os.path
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

_HERE: Final = os.path.dirname(os.path.dirname(__file__))  # noqa: PTH120 - importing pathlib slows startup
COMPILED: Final = any(os.path.exists(f"{_HERE}/core__mypyc{suffix}") for suffix in EXTENSION_SUFFIXES)  # noqa: PTH110
CORE: Final = "compiled" if COMPILED else "interpreted"


def reason_core_not_compiled() -> str:
    """Return the reason why installing refjs did not compile the core with mypyc.

    Return an empty string if no reason was recorded, as in a source checkout.
    """
    try:
        with open(f"{_HERE}/interpreted.txt", encoding="utf-8") as reported:  # noqa: PTH123
            return reported.read()
    except FileNotFoundError:
        return ""
