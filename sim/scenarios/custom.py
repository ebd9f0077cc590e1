"""Loads a user-defined ``Scenario``, which can have its own checkers, from a name of the form ``FILE.py:NAME``.

Plans and campaign results store the whole ``FILE.py:NAME`` string, so that the scenario file can be found again to
replay a run, shrink a plan or start a campaign worker.
"""

import inspect
import re
import sys
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cache, partial, wraps
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from traceback import extract_tb
from types import ModuleType
from typing import Final

from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_input_file
from refjs.support.wording import join_with_and
from sim.app.entry_point import (
    SCRIPT,
    choose_entry_point,
    is_called_on_import,
    is_entry_point,
    is_own_async_function,
    run_entry_point,
)
from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Verdict
from sim.plans.plan import Plan
from sim.scenarios.run_checks import CustomChecker
from sim.scenarios.scenario import Scenario
from sim.world.setup import Setup

_NAME: Final = re.compile(r"(?P<file>.+\.py)(?::(?P<name>.*))?", re.DOTALL)

_FINDINGS: Final = "a list of violations (empty if the property holds)"


class BadScenarioError(BadInputError):
    """A user's scenario is missing or broken. The error message is one sentence."""


def file_part_of_name(name: str) -> Path | None:
    """Return the file part of a name such as ``FILE.py:NAME``, or None if the name has no file part."""
    found = _NAME.fullmatch(name)
    return Path(found["file"]) if found else None


def load_scenario(name: str, setup: Setup | None = None) -> Scenario:
    """Load the scenario ``FILE.py:NAME``, or raise ``BadScenarioError`` if it does not exist.

    ``setup`` describes the cluster if the name is that of an application.
    """
    found = _NAME.fullmatch(name)
    assert found is not None, "the scenario name must contain a file name"
    path = Path(found["file"])
    if is_entry_point(path, found["name"] or ""):
        return _load_application_scenario(name, path, found["name"], setup)
    try:
        module = _load_module(path.resolve(), read_input_file(path))
    except OSError as error:
        raise BadScenarioError(f"cannot read the scenario file {path}: {error.strerror}") from error
    scenario = vars(module).get(found["name"] or "")
    if isinstance(scenario, Scenario):
        checkers = tuple(
            _wrap_with_scenario_errors(_wrap_checker_to_return_list(checker), path, _is_verdict_like, _FINDINGS)
            for checker in scenario.checkers
        )
        plan = _wrap_with_scenario_errors(
            scenario.plan, path, lambda generated: isinstance(generated, Plan), "a sim.Plan"
        )
        return replace(scenario, name=name, plan=plan, checkers=checkers)
    if inspect.iscoroutinefunction(scenario):
        return _load_application_scenario(name, path, found["name"], setup)
    there = [f"{path}:{key}" for key, value in vars(module).items() if isinstance(value, Scenario)]
    there += [f"{path}:{key}" for key, value in vars(module).items() if is_own_async_function(value, module)]
    if not there:
        raise BadScenarioError(f"{path} defines no scenario; assign a sim.Scenario to a top-level name")
    if not found["name"]:
        raise BadScenarioError(f"specify a scenario in {path}; it defines {join_with_and(there)}")
    raise BadScenarioError(f"{path} has no scenario {found['name']!r}; it defines {join_with_and(there)}")


def load_application(name: str, setup: Setup) -> Scenario:
    """Load the application ``FILE.py`` or ``FILE.py:NAME``. Unlike ``load_scenario``, this never executes the file."""
    if (found := _NAME.fullmatch(name)) is None:
        raise BadScenarioError(f"name the application as FILE.py:FUNCTION, not {name!r}")
    path = Path(found["file"])
    function = found["name"] or choose_entry_point(path)
    if is_called_on_import(path, function):
        raise BadScenarioError(f"{path} calls {function} itself when it is imported; run it as {path}:{SCRIPT}")
    try:
        return _load_application_scenario(f"{found['file']}:{function}", path, function, setup)
    except OSError as error:
        raise BadScenarioError(f"cannot read the application {path}: {error.strerror}") from error


def _load_application_scenario(name: str, path: Path, function: str, setup: Setup | None) -> Scenario:
    """Return the scenario for an application. Each run executes the file again, to reset its global variables."""
    from sim.scenarios.application import build_application_scenario  # noqa: PLC0415 - other scenarios do not need asyncio

    main = partial(run_entry_point, path.resolve(), read_input_file(path), function)
    return build_application_scenario(name, lambda: main, str(path.resolve()), setup)


@cache
def _load_module(path: Path, source: bytes) -> ModuleType:
    """Execute a file as a module, and cache the module until the file's contents change.

    The file can import other modules from its own directory.
    """
    if str(path.parent) not in sys.path:
        sys.path.append(str(path.parent))
    spec = spec_from_file_location(f"scenarios of {path.stem}", path)  # With spaces, no real module has this name.
    assert spec is not None, "a scenario's file ends in .py"
    module = module_from_spec(spec)  # A traceback needs the module's loader.
    sys.modules[module.__name__] = module  # Dataclasses look up their field types in sys.modules.
    try:
        exec(compile(source, str(path), "exec"), vars(module))  # noqa: S102 - the user's own program
    except Exception as error:
        raise _make_user_code_error(path, error) from error
    return module


def _wrap_checker_to_return_list(checker: CustomChecker) -> CustomChecker:
    """Wrap a checker so that it returns a complete list of violations, even if it is a generator."""

    @wraps(checker)
    def checked(evidence: Evidence) -> Verdict | Iterable[str]:
        found = checker(evidence)
        if isinstance(found, Verdict | str) or not isinstance(found, Iterable):
            return found
        return [str(finding) for finding in found]

    return checked


def _is_verdict_like(found: object) -> bool:
    return isinstance(found, Verdict | list)


def _wrap_with_scenario_errors[**P, T](
    function: Callable[P, T], path: Path, is_right: Callable[[object], bool], what: str
) -> Callable[P, T]:
    """Wrap a user's function so that an exception or a bad return value raises ``BadScenarioError``."""

    @wraps(function)
    def guarded(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            returned = function(*args, **kwargs)
        except Exception as error:
            raise _make_user_code_error(path, error) from error
        if not is_right(returned):
            name = getattr(function, "__name__", "a function")
            raise BadScenarioError(f"{path}: {name} must return {what}, not {returned!r:.60}")
        return returned

    return guarded


def _make_user_code_error(path: Path, error: Exception) -> BadScenarioError:
    """Return an error that names the exception raised by the user's file and its line number."""
    lines = [frame.lineno for frame in extract_tb(error.__traceback__) if frame.filename == str(path.resolve())]
    if isinstance(error, SyntaxError):
        lines, said = [error.lineno], error.msg
    else:
        said = str(error).partition("\n")[0]
    where = f", line {lines[-1]}" if lines and lines[-1] else ""
    return BadScenarioError(f"{path}{where} raised {type(error).__name__}: {said}")
