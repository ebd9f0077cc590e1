"""Lazy re-exports, which let a package import a submodule only when one of its names is accessed.

With lazy re-exports, ``import refjs.testing`` is fast, and an optional dependency is needed only if a name that depends
on it is used.
"""

import sys
from collections.abc import Callable, Mapping
from importlib import import_module


def missing_extra_message(feature: str, extra: str, module: str = "") -> str:
    """Return an error message that tells the user which pip extra to install to use ``feature``.

    ``module`` is the name of the third-party module that could not be imported.
    """
    reason = f" (the module {module} is missing)" if module else ""
    return f'{feature} needs the [{extra}] extra: run pip install ".[{extra}]" in a clone of the repository{reason}'


def lazy_names(
    package: str, extra: str, modules: Mapping[str, tuple[str, ...]]
) -> tuple[Callable[[str], object], Callable[[], list[str]]]:
    """Return ``__getattr__`` and ``__dir__`` functions for a package that re-exports the names in ``modules``.

    If ``modules`` lists a name under the package itself, that name is imported as a submodule of the package. If a
    dependency is missing, the ``ModuleNotFoundError`` message names the pip extra that installs the dependency.
    """
    homes = {name: module for module, names in modules.items() for name in names}

    def load(name: str) -> object:
        if name not in homes:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        try:
            found = _import_name(package, homes[name], name)
        except ModuleNotFoundError as error:
            missing = error.name or ""
            if missing.partition(".")[0] in {"refjs", "sim"}:
                raise  # The missing module is part of refjs, so suggesting a pip extra would not help.
            raise ModuleNotFoundError(
                missing_extra_message(f"{package}.{name}", extra, missing), name=missing
            ) from error
        setattr(sys.modules[package], name, found)
        return found

    def names() -> list[str]:
        return sorted({*vars(sys.modules[package]), *homes})

    return load, names


def _import_name(package: str, module: str, name: str) -> object:
    found: object = import_module(f"{package}.{name}") if module == package else getattr(import_module(module), name)
    return found
