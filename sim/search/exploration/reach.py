"""Measures which functions of the core a run enters.

``sys.monitoring`` reports only the first call of each function, so a run is hardly slower. The compiled functions have
no code object, so they cannot be measured.
"""

import sys
from collections import Counter
from collections.abc import Container, Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from inspect import unwrap
from pkgutil import walk_packages
from types import CodeType, FunctionType
from typing import Final, NamedTuple

import refjs.core

_CORE: Final = "refjs.core."
_EMPTY_CODE_SIZE: Final = len((lambda: None).__code__.co_code)
_TOOL: Final = 3
"""An ID of ``sys.monitoring`` that debuggers, coverage tools and profilers do not use."""


class Reach(NamedTuple):
    """How many of a package's functions were entered."""

    entered: int
    functions: int


@cache
def list_core_functions() -> dict[str, FunctionType]:
    """Return the core's functions and methods by their coverage feature. Those without a body are left out."""
    found: dict[str, FunctionType] = {}
    for each in walk_packages(refjs.core.__path__, _CORE):
        module = import_module(each.name)
        values = list(vars(module).values())
        values += [member for value in values if isinstance(value, type) for member in vars(value).values()]
        for value in values:
            function = _unwrap_function(value)
            if function and function.__code__.co_filename == module.__file__ and _has_body(function):
                found[f"{each.name}.{function.__qualname__}"] = function
    return found


def _unwrap_function(value: object) -> FunctionType | None:
    if isinstance(value, property):
        value = value.fget
    elif isinstance(value, staticmethod | classmethod):
        value = value.__func__
    return unwrap(value) if isinstance(value, FunctionType) else None


def _has_body(function: FunctionType) -> bool:
    return len(function.__code__.co_code) > _EMPTY_CODE_SIZE


@cache
def _name_code_objects() -> dict[CodeType, str]:
    return {function.__code__: name for name, function in list_core_functions().items()}


@contextmanager
def record_entered_functions() -> Iterator[set[str]]:
    """Yield a set that afterwards has the name of each function of the core that the block has called."""
    names, entered = _name_code_objects(), set[str]()

    def record_call(code: CodeType, _offset: int) -> object:
        if code in names:
            entered.add(names[code])
        return sys.monitoring.DISABLE

    sys.monitoring.use_tool_id(_TOOL, "refjs reach")
    try:
        sys.monitoring.register_callback(_TOOL, sys.monitoring.events.PY_START, record_call)
        sys.monitoring.set_events(_TOOL, sys.monitoring.events.PY_START)
        sys.monitoring.restart_events()
        yield entered
    finally:
        sys.monitoring.free_tool_id(_TOOL)


def measure_reach(features: Container[str]) -> dict[str, Reach]:
    """Return the reach of each package of the core, given the coverage ``features`` of an exploration."""
    packages = {name: name.removeprefix(_CORE).partition(".")[0] for name in list_core_functions()}
    entered = Counter(package for name, package in packages.items() if name in features)
    return {package: Reach(entered[package], count) for package, count in sorted(Counter(packages.values()).items())}
