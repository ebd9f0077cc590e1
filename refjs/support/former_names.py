"""Keeps moved modules importable under their former names, which older programs, pickles and patch files still use.

An import hook provides the aliases, so no stub module is needed for each former name. Every process that imports refjs
loads this module, so it avoids ``importlib.abc`` and other slow imports.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import CodeType, ModuleType
from typing import Final, final

MOVED: Final = {
    "refjs.account": "refjs.core.account",
    "refjs.api_json": "refjs.core.api_json",
    "refjs.client_suite": "refjs.conform.clients",
    "refjs.cluster": "refjs.core.cluster",
    "refjs.conform.driver": "refjs.support.driver",
    "refjs.conform.frames": "refjs.support.frames",
    "refjs.consumer": "refjs.core.consumer",
    "refjs.core_build": "refjs.support.core_build",
    "refjs.engine": "refjs.core.engine",
    "refjs.errors": "refjs.core.errors",
    "refjs.examine": "refjs.explain.live",
    "refjs.examine.command": "refjs.explain.command",
    "refjs.jetstream": "refjs.core.jetstream",
    "refjs.lazy_dataclass": "refjs.core.lazy_dataclass",
    "refjs.lazy_names": "refjs.support.lazy_names",
    "refjs.processes": "refjs.support.processes",
    "refjs.replica": "refjs.core.replica",
    "refjs.storage": "refjs.core.storage",
    "refjs.stream": "refjs.core.stream",
    "refjs.subject": "refjs.core.subject",
    "refjs.terminal": "refjs.support.terminal",
    "refjs.testing.oracle": "refjs.oracle",
    "refjs.types": "refjs.core.types",
    "refjs.wire": "refjs.core.wire",
}
"""Maps the former name of each moved module of refjs to its current name. A package takes its submodules along."""
SPLIT: Final = {
    "refjs.broker": "refjs.core.broker",
    "refjs.explain": "refjs.explain.rules",
    "refjs.raft": "refjs.core.raft",
}
"""Maps each package that remains to the package that received its internal submodules."""
_REMAINING: Final = (
    "refjs.broker.effects",
    "refjs.broker.events",
    "refjs.explain.command",
    "refjs.explain.live",
    "refjs.explain.rules",
)
"""The submodules that the packages in ``SPLIT`` have today."""


def find_current_name(name: str) -> str:
    """Return the current name of a module of refjs, given its current or its former name."""
    prefix = name
    while prefix and prefix not in _REMAINING:  # The longest prefix decides.
        if prefix in MOVED:
            return MOVED[prefix] + name.removeprefix(prefix)
        if prefix in SPLIT and prefix != name:
            return SPLIT[prefix] + name.removeprefix(prefix)
        prefix = prefix.rpartition(".")[0]
    return name


def _find_real_spec(name: str) -> ModuleSpec | None:
    from importlib.util import find_spec  # noqa: PLC0415 - only a former name needs it

    return find_spec(name)


@final
class _AliasLoader:
    """Makes a former name refer to the very module that has the current name."""

    def __init__(self, current: str, load: Callable[[str], ModuleType]) -> None:
        self._current = current
        self._load = load

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module, which ``exec_module`` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty module. An import returns whatever ``sys.modules`` holds afterwards."""
        sys.modules[module.__name__] = self._load(module.__name__)

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the module's code, so that ``python -m`` works with the former name."""
        spec = _find_real_spec(self._current)
        loader = None if spec is None else spec.loader
        return loader.get_code(self._current) if isinstance(loader, SourceFileLoader) else None


@final
class _AliasFinder:
    """Finds the former module names of one top-level package."""

    def __init__(self, package: str, rename: Callable[[str], str], load: Callable[[str], ModuleType]) -> None:
        self.prefix = f"{package}."
        self._rename = rename
        self._load = load

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the specification of an alias, or None if ``fullname`` is not the former name of a module."""
        if not fullname.startswith(self.prefix):
            return None
        current = self._rename(fullname)
        if current == fullname or _find_real_spec(current) is None:
            return None
        return ModuleSpec(fullname, _AliasLoader(current, self._load))  # type: ignore[arg-type]


def _import_current_module(former: str) -> ModuleType:
    return import_module(find_current_name(former))


def install_import_hook(
    package: str = "refjs",
    rename: Callable[[str], str] = find_current_name,
    load: Callable[[str], ModuleType] = _import_current_module,
) -> None:
    """Serve the former module names of ``package``, and replace any earlier hook for that package.

    ``rename`` maps a name to the current one, and ``load`` imports a module by its former name. The hook precedes
    Python's own finders, which would load a second copy of each submodule from the folder of a moved package.
    """
    finder = _AliasFinder(package, rename, load)
    sys.meta_path[:] = [finder, *(each for each in sys.meta_path if getattr(each, "prefix", "") != finder.prefix)]
