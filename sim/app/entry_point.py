"""Finds and loads the entry point of an application. Nothing is executed before a run, because it could connect."""

import ast
import inspect
import re
import sys
from collections.abc import Callable
from operator import attrgetter
from pathlib import Path
from traceback import extract_tb
from types import ModuleType
from typing import Final

from refjs.support.input_files import read_input_file
from sim.plans.plan import BadPlanError

type Main = Callable[[list[str]], object]
"""Takes the URLs of the servers. If it returns an awaitable, the simulator awaits that."""

SCRIPT: Final = "__main__"
"""The name of the entry point that runs a file as ``python FILE`` does."""
_DEFINITIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
_STARTERS: Final = ("main", "run", "run_until_complete", "run_forever")


class NotSimulatedError(BadPlanError):
    """The application cannot be loaded, or needs what the simulator lacks. The error message is one sentence."""


def _parse_python_file(path: Path) -> list[ast.stmt]:
    try:
        return ast.parse(read_input_file(path)).body
    except OSError, SyntaxError, ValueError, RecursionError, MemoryError:  # Loading the file reports the error.
        return []


def _find_names_called_at_top_level(body: list[ast.stmt], *, is_certain: bool) -> set[str]:
    """Return the names that a file's top-level code calls, directly or through the file's functions.

    With ``is_certain``, ignore ``if`` statements, such as the check for ``__main__``.
    """
    functions = {each.name: each for each in body if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)}
    ignored = (*_DEFINITIONS, ast.If) if is_certain else _DEFINITIONS
    pending: list[ast.AST] = [each for each in body if not isinstance(each, ignored)]
    called: set[str] = set()
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Call):
            called.add(name := ast.unparse(node.func))
            pending += functions.pop(name).body if name in functions else []
        pending += [each for each in ast.iter_child_nodes(node) if not isinstance(each, (*ignored, ast.Lambda))]
    return called


def _takes_only_servers(main: ast.AsyncFunctionDef, body: list[ast.stmt]) -> bool:
    """Return whether ``main`` takes the server URLs. It does not if the file passes it a literal that is not a URL."""
    parameters = [each.arg for each in main.args.args]
    if parameters[:1] in ([], ["loop"], ["args"]) or len(parameters) - len(main.args.defaults) > 1:
        return False
    calls = [node for each in body for node in ast.walk(each) if isinstance(node, ast.Call)]
    passed = [each.args[0] for each in calls if each.args and ast.unparse(each.func) == "main"]
    return not any(isinstance(each, ast.Constant) and ":" not in str(each.value) for each in passed)


def choose_entry_point(path: Path) -> str:
    """Return ``SCRIPT`` if a file starts itself, unless the simulator can pass the servers to its ``main`` instead."""
    body = _parse_python_file(path)
    main = next((each for each in body if isinstance(each, ast.AsyncFunctionDef) and each.name == "main"), None)
    if main is not None and _takes_only_servers(main, body) and not is_called_on_import(path, "main"):
        return "main"
    is_started = any(
        each.rpartition(".")[2] in _STARTERS for each in _find_names_called_at_top_level(body, is_certain=False)
    )
    has_guard = any(repr(SCRIPT) in ast.unparse(each) for each in body if not isinstance(each, _DEFINITIONS))
    return SCRIPT if is_started or has_guard else "main"


def is_called_on_import(path: Path, name: str) -> bool:
    """Return whether importing a file already calls its function ``name``."""
    return name in _find_names_called_at_top_level(_parse_python_file(path), is_certain=True)


def is_entry_point(path: Path, name: str) -> bool:
    """Return whether ``name`` certainly names an application, and not a scenario."""
    body = _parse_python_file(path)
    is_defined = any(isinstance(each, ast.AsyncFunctionDef) and each.name == name for each in body)
    return bool(body) and (is_defined or name == SCRIPT or "." in name)


def name_module(path: Path) -> str:
    """Return the module name of an application's file. A name with spaces cannot collide with a real module."""
    return f"application {path.stem}"


def run_entry_point(path: Path, source: bytes, name: str, servers: list[str]) -> object:
    """Execute a file, and call its function ``name``, with the servers' URLs if it takes an argument."""
    sys.path += [each for each in (str(path.parent), str(Path.cwd())) if each not in sys.path]
    module = ModuleType(SCRIPT if name == SCRIPT else name_module(path))
    module.__file__ = str(path)
    if re.search(rb"(?m)^\s*from \.", source):  # A relative import needs the file's package.
        root = next((each for each in path.parents[1:] if not (each / "__init__.py").exists()), path.parent)
        module.__package__ = ".".join(path.parent.relative_to(root).parts)
        if str(root) not in sys.path:
            sys.path.append(str(root))
    sys.modules[module.__name__] = module  # Dataclasses look up their field types in sys.modules.
    try:
        exec(compile(source, str(path), "exec", dont_inherit=True), vars(module))  # noqa: S102 - the user's program
    except Exception as error:
        if name == SCRIPT and not isinstance(error, ImportError | SyntaxError):
            raise
        lines = [f", line {each.lineno}" for each in extract_tb(error.__traceback__) if each.filename == str(path)]
        said = f"{type(error).__name__}: {error}".partition("\n")[0]
        raise NotSimulatedError(f"{path}{''.join(lines[-1:])} raised {said}") from error
    if name == SCRIPT:
        return None
    # Accept only what ``load_scenario`` accepts, so that a saved plan can be replayed.
    if not (inspect.iscoroutinefunction(vars(module).get(name)) or is_entry_point(path, name)):
        raise NotSimulatedError(_describe_missing_entry_point(path, name, module))
    try:
        function = attrgetter(name)(module)
        signature = inspect.signature(function)
        arguments = [servers] if _has_servers_parameter(signature, is_method="." in name) else []
        signature.bind(*arguments)
    except AttributeError, TypeError, ValueError:
        raise NotSimulatedError(f"{path}:{name} must be a function that takes the server URLs or nothing") from None
    return function(*arguments)


def _describe_missing_entry_point(path: Path, name: str, module: ModuleType) -> str:
    kind = type(vars(module).get(name))
    # This module cannot import ``Scenario``, because ``sim.scenarios`` imports this module.
    if (kind.__module__, kind.__name__) == ("sim.scenarios.scenario", "Scenario"):
        return f"{path}:{name} is a scenario, not an async function; use `refjs sim campaign` to run it"
    own = [key for key, value in vars(module).items() if is_own_async_function(value, module)]
    examples = ", ".join(f"{path.name}:{each}" for each in [*own[:3], "app.run"])
    return f"{path} has no async function {name!r}; name an entry point such as {examples} or {path.name}:{SCRIPT}"


def is_own_async_function(value: object, module: ModuleType) -> bool:
    """Return whether ``value`` is an async function that ``module`` defines and does not only import."""
    return inspect.iscoroutinefunction(value) and value.__module__ == module.__name__


def _has_servers_parameter(signature: inspect.Signature, *, is_method: bool) -> bool:
    first = next(iter(signature.parameters.values()), None)
    if first is None or first.kind in (first.KEYWORD_ONLY, first.VAR_KEYWORD):
        return False
    return first.default is first.empty or not (is_method or isinstance(first.default, int | float))
