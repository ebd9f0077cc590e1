"""Detects whether the installed core was compiled with mypyc or runs as plain Python."""

import os.path
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

_PACKAGE: Final = os.path.dirname(os.path.dirname(__file__))  # noqa: PTH120 - importing pathlib slows startup
COMPILED: Final = any(os.path.exists(f"{_PACKAGE}/core__mypyc{end}") for end in EXTENSION_SUFFIXES)  # noqa: PTH110
CORE: Final = "compiled" if COMPILED else "interpreted"
