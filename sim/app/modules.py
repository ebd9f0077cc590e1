"""Executes an application's own modules anew in each run, and imports its libraries once, outside the simulation."""

import os
import random
import sys
import sysconfig
from contextlib import ExitStack
from functools import cache
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Final
from unittest.mock import patch

from sim.app.scheduler import Scheduler

_EARLIER: Final[dict[str, ModuleType]] = {}
"""The last copy of each of the application's modules, by file."""


def is_own_file(file: str) -> bool:
    """Return whether a file belongs to the application, and not to Python, an installed package or refjs."""
    root, path = Path(__file__).parents[2], Path(file)
    foreign = (Path(sysconfig.get_path("stdlib")), root / "sim", root / "refjs")
    is_installed = not {"site-packages", "dist-packages"}.isdisjoint(path.parts)
    is_installed = is_installed or any(map(_is_pip_target_folder, path.parents))
    return not (file.startswith("<") or is_installed or any(map(path.is_relative_to, foreign)))


@cache
def _is_pip_target_folder(folder: Path) -> bool:
    """Return whether ``pip install --target`` has filled a folder."""
    return str(folder) in os.environ.get("PYTHONPATH", "").split(os.pathsep) and any(folder.glob("*.dist-info"))


def isolate_modules(stack: ExitStack) -> None:
    """Watch the application's imports until ``stack`` closes, and then forget its own modules."""
    execute = SourceFileLoader.exec_module

    def execute_module(loader: SourceFileLoader, module: ModuleType) -> None:
        scheduler = Scheduler.of_caller()
        if scheduler is None:
            execute(loader, module)
        elif is_own_file(loader.path):
            stack.callback(_unload_module, module.__name__)
            try:
                execute(loader, module)
            except Exception:
                if loader.path not in _EARLIER:
                    raise
                # The module registers something with a library, such as a metric, and can do so only once.
                vars(module).update(vars(_EARLIER[loader.path]))
            _EARLIER[loader.path] = module
        else:  # Only the first run imports a library, so the import must not use the run's clock or randomness.
            with scheduler.outside(), ExitStack() as restore:
                restore.callback(random.setstate, random.getstate())
                execute(loader, module)

    stack.enter_context(patch.object(SourceFileLoader, "exec_module", execute_module))


def _unload_module(name: str) -> None:
    sys.modules.pop(name, None)
    package, _, child = name.rpartition(".")
    if package in sys.modules and not getattr(sys.modules[package], "__file__", None):
        vars(sys.modules[package]).pop(child, None)  # A namespace package has no code, so it stays imported.
