"""Packages that offer names of several modules, and load a module when one of its names is asked for.

So ``import refjs.testing`` costs next to nothing, and needs no package that only some of its names need.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from importlib import import_module


def missing_extra(feature: str, extra: str, module: str = "") -> str:
    """Return the message for a ``feature`` that needs ``extra``, because ``module`` is not installed."""
    reason = f" (the module {module} is missing)" if module else ""
    return f'{feature} needs the [{extra}] extra: run pip install ".[{extra}]" in a clone of the repository{reason}'


def lazy_names(
    package: str, extra: str, modules: Mapping[str, tuple[str, ...]]
) -> tuple[Callable[[str], object], Callable[[], list[str]]]:
    """Return ``__getattr__`` and ``__dir__`` of a package that offers the names in ``modules`` as its own.

    What stands there under the package itself are modules in it.  Where a module needs something that is not
    installed, ``ModuleNotFoundError`` names the ``extra`` that brings it.
    """
    homes = {name: module for module, names in modules.items() for name in names}

    def load(name: str) -> object:
        if name not in homes:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        try:
            found = _load(package, homes[name], name)
        except ModuleNotFoundError as error:
            missing = error.name or ""
            if missing.partition(".")[0] in {"refjs", "sim"}:
                raise  # one of our own: no extra brings it
            raise ModuleNotFoundError(missing_extra(f"{package}.{name}", extra, missing), name=missing) from error
        setattr(sys.modules[package], name, found)
        return found

    def names() -> list[str]:
        return sorted({*vars(sys.modules[package]), *homes})

    return load, names


def _load(package: str, module: str, name: str) -> object:
    found: object = import_module(f"{package}.{name}") if module == package else getattr(import_module(module), name)
    return found
