"""Skips a test on the compiled core as soon as it patches or traces code, because compiled code would not notice.

``make test-more`` runs the skipped tests on the interpreted core afterwards. A test that patches the core in another
process, or inspects it in another way, needs the mark ``needs_interpreted_core``.
"""

import inspect
import pkgutil
import sys
from collections.abc import Callable
from functools import wraps
from types import ModuleType
from typing import Final
from unittest import mock

import pytest

import refjs.core.types.units
from refjs.models import injection

CORE_IS_COMPILED: Final = not str(refjs.core.types.units.__file__).endswith(".py")
_REASON: Final = "compiled code cannot be patched or traced"
needs_interpreted_core: Final = pytest.mark.skipif(CORE_IS_COMPILED, reason=_REASON)


def require_interpreted_core() -> None:
    """Skip the calling test on the compiled core."""
    if CORE_IS_COMPILED:
        pytest.skip(_REASON)


def is_part_of_compiled_code(target: object) -> bool:
    """Return whether compiled code may ignore a changed attribute of a module, a class or an object."""
    if isinstance(target, ModuleType):
        names = [target.__name__]
    else:
        names = [each.__module__ for each in (target if isinstance(target, type) else type(target)).__mro__]
    files = [
        str(getattr(sys.modules.get(name), "__file__", "")) for name in names if name.startswith(("refjs.", "sim."))
    ]
    # The constants of the core's interpreted modules are copied into the compiled ones.
    return any(name.startswith("refjs.core.") for name in names) or any(each.endswith(".so") for each in files)


def skip_tests_that_patch_the_core(patch: pytest.MonkeyPatch) -> None:
    """Guard every way in which the tests patch or trace code."""

    def guard(owner: object, name: str, is_unnoticed: Callable[..., bool]) -> None:
        unguarded = getattr(owner, name)

        @wraps(unguarded)
        def call_or_skip(*args: object, **options: object) -> object:
            if is_unnoticed(*args):
                pytest.skip(_REASON)
            return unguarded(*args, **options)

        patch.setattr(owner, name, call_or_skip)

    guard(injection, "inject_changes", lambda *_: True)
    guard(injection, "override_function_code", lambda *_: True)
    guard(inspect, "getsource", is_part_of_compiled_code)
    guard(sys, "settrace", _is_of_a_test)
    guard(sys, "setprofile", _is_of_a_test)
    guard(mock._patch, "__enter__", lambda patcher: is_part_of_compiled_code(patcher.getter()))
    guard(pytest.MonkeyPatch, "setattr", lambda _, target, *__: is_part_of_compiled_code(_find_owner(target)))


def _is_of_a_test(function: object) -> bool:
    return str(getattr(function, "__module__", "")).startswith("tests.")  # refjs itself traces to deliver Ctrl-C.


def _find_owner(target: object) -> object:
    return pkgutil.resolve_name(target.rpartition(".")[0]) if isinstance(target, str) else target
