"""Measures which functions of the core a run enters.

A profiler would double the time of a run. Each function therefore starts with the code of a probe, which puts the
real code back at the first call. The compiled functions have no code object, so they cannot be measured.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from inspect import unwrap
from pkgutil import walk_packages
from types import CodeType, FunctionType
from typing import Final, NamedTuple, final

import refjs.core

_CORE: Final = "refjs.core."
_EMPTY_CODE_SIZE: Final = len((lambda: None).__code__.co_code)
_PLACEHOLDER: Final = "the probe's callback"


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


@final
class _Probe:
    """The code that stands in for one function until its first call."""

    def __init__(self, function: FunctionType) -> None:
        self.function, self.original = function, function.__code__
        self.code = _make_probe(len(self.original.co_freevars), self._restore_and_call)

    def _restore_and_call(self, /, *args: object, **kwargs: object) -> object:
        self.function.__code__ = self.original
        return self.function(*args, **kwargs)


@cache
def _list_probes() -> dict[str, _Probe]:
    return {name: _Probe(function) for name, function in list_core_functions().items()}


@contextmanager
def record_entered_functions() -> Iterator[set[str]]:
    """Yield a set that afterwards has the name of each function of the core that the block has called."""
    entered = set[str]()
    for probe in _list_probes().values():
        probe.original, probe.function.__code__ = probe.function.__code__, probe.code
    try:
        yield entered
    finally:
        for name, probe in _list_probes().items():
            if probe.function.__code__ is probe.code:
                probe.function.__code__ = probe.original
            else:
                entered.add(name)


def _make_probe(cells: int, callback: Callable[..., object]) -> CodeType:
    template = _compile_probe(cells)
    return template.replace(co_consts=tuple(callback if each == _PLACEHOLDER else each for each in template.co_consts))


@cache
def _compile_probe(cells: int) -> CodeType:
    """Return code that calls a constant. It can replace only code with the same number of closure ``cells``."""
    names = ", ".join(f"cell{number}" for number in range(cells))
    source = f"lambda {names}: lambda *args, **kwargs: [{_PLACEHOLDER!r}][0](*args, **kwargs) if True else [{names}]"
    (outer,) = [each for each in compile(source, __file__, "eval").co_consts if isinstance(each, CodeType)]
    (probe,) = [each for each in outer.co_consts if isinstance(each, CodeType)]
    return probe


def measure_reach(features: Container[str]) -> dict[str, Reach]:
    """Return the reach of each package of the core, given the coverage ``features`` of an exploration."""
    packages = {name: name.removeprefix(_CORE).partition(".")[0] for name in list_core_functions()}
    entered = Counter(package for name, package in packages.items() if name in features)
    return {package: Reach(entered[package], count) for package, count in sorted(Counter(packages.values()).items())}
