"""Injects a bug into this process by changing the source text of functions. No file changes."""

import inspect
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from types import CodeType, FunctionType
from typing import NamedTuple

from refjs.support.bad_input import BadInputError


class CodeChange(NamedTuple):
    """Replaces the text ``sound``, which occurs once in ``module``, inside the function with this qualified name."""

    module: str
    function: str
    sound: str
    faulty: str


@contextmanager
def inject_changes(changes: Iterable[CodeChange]) -> Iterator[None]:
    """Run the changed functions for the duration of the block."""
    with ExitStack() as stack:
        for module, function, sound, faulty in changes:
            source = inspect.getsource(import_module(module))
            assert source.count(sound) == 1, f"{module} must contain {sound!r} once"
            code = find_function_code_object(compile(source.replace(sound, faulty), module, "exec"), function)
            stack.enter_context(override_function_code(module, function, code))
        yield


def find_function_code_object(module: CodeType, function: str) -> CodeType:
    """Return the code object of a function or method, given the code object of its module."""
    code = module
    for name in function.split("."):
        inner = {each.co_name: each for each in reversed(code.co_consts) if isinstance(each, CodeType)}
        code = inner.get(name) or find_function_code_object(inner[f"<generic parameters of {name}>"], name)
    return code


@contextmanager
def override_function_code(module: str, function: str, code: CodeType) -> Iterator[None]:
    """Replace a function's code object for the duration of the block."""
    found: object = import_module(module)
    for name in function.split("."):
        found = vars(found)[name]
    for wrapped in ("fget", "__func__", "__wrapped__"):
        found = getattr(found, wrapped, None) or found
    if not isinstance(found, FunctionType):
        raise BadInputError(f"{function} is compiled, and mutants need the interpreted core")
    original, found.__code__ = found.__code__, code
    try:
        yield
    finally:
        found.__code__ = original
