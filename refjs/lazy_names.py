"""Lazy re-exports, which let a package import a submodule only when one of its names is accessed.

As a result, ``import refjs.testing`` is fast and does not require the optional dependencies of unused names.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from importlib import import_module


def missing_extra(feature: str, extra: str, module: str = "") -> str:
    """Return the error message for a ``feature`` that needs the pip extra ``extra`` because ``module`` is missing."""
    reason = f" (the module {module} is missing)" if module else ""
    return f'{feature} needs the [{extra}] extra: run pip install ".[{extra}]" in a clone of the repository{reason}'


def lazy_names(
    package: str, extra: str, modules: Mapping[str, tuple[str, ...]]
) -> tuple[Callable[[str], object], Callable[[], list[str]]]:
    """Return ``__getattr__`` and ``__dir__`` functions for a package that re-exports the names in ``modules``.

    Names listed under the package's own name are submodules. If a dependency is missing, the ``ModuleNotFoundError``
    message names the pip extra that installs the dependency.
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
                raise  # A module of this project is missing, so installing an extra would not help.
            raise ModuleNotFoundError(missing_extra(f"{package}.{name}", extra, missing), name=missing) from error
        setattr(sys.modules[package], name, found)
        return found

    def names() -> list[str]:
        return sorted({*vars(sys.modules[package]), *homes})

    return load, names


def _load(package: str, module: str, name: str) -> object:
    found: object = import_module(f"{package}.{name}") if module == package else getattr(import_module(module), name)
    return found
