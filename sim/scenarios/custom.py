"""Scenarios from a user's own file, named ``FILE.py:NAME``: a ``Scenario`` there, with properties of its own.

The name is kept in plans and rows, so that ``replay``, ``shrinking`` and the processes of a campaign find the file
again.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cache, wraps
from pathlib import Path
from traceback import extract_tb
from types import ModuleType
from typing import Final, ParamSpec, TypeVar

from sim.bad_input import BadInputError
from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Verdict
from sim.plans.plan import Plan
from sim.scenarios.run_checks import CustomChecker
from sim.scenarios.scenario import Scenario
from sim.wording import listed

_NAME: Final = re.compile(r"(?P<file>.+\.py)(?::(?P<name>.*))?", re.DOTALL)

_FINDINGS: Final = "a list of violations (empty if the property holds)"

P = ParamSpec("P")
T = TypeVar("T")


class BadScenarioError(BadInputError):
    """A file has no such scenario, or what it has does not work; ``str(error)`` is one sentence."""


def file_of(name: str) -> Path | None:
    """Return the file in a name such as ``FILE.py:NAME``; None where it names no file."""
    found = _NAME.fullmatch(name)
    return Path(found["file"]) if found else None


def load_scenario(name: str) -> Scenario:
    """Return the scenario ``FILE.py:NAME``, under that name; raise ``BadScenarioError`` where there is none."""
    found = _NAME.fullmatch(name)
    assert found is not None, "only what names a file is loaded"
    path = Path(found["file"])
    try:
        module = _load(path.resolve(), path.read_bytes())
    except OSError as error:
        raise BadScenarioError(f"cannot read the scenario file {path}: {error.strerror}") from error
    scenario = vars(module).get(found["name"] or "")
    if isinstance(scenario, Scenario):
        checkers = tuple(_guarded(_eager(checker), path, _is_verdict_like, _FINDINGS) for checker in scenario.checkers)
        plan = _guarded(scenario.plan, path, lambda generated: isinstance(generated, Plan), "a sim.Plan")
        return replace(scenario, name=name, plan=plan, checkers=checkers)
    there = [f"{path}:{key}" for key, value in vars(module).items() if isinstance(value, Scenario)]
    if not there:
        raise BadScenarioError(f"{path} defines no scenario; assign a sim.Scenario to a top-level name")
    if not found["name"]:
        raise BadScenarioError(f"specify a scenario in {path}; it defines {listed(there)}")
    raise BadScenarioError(f"{path} has no scenario {found['name']!r}; it defines {listed(there)}")


@cache
def _load(path: Path, source: bytes) -> ModuleType:
    """Run a file as a module, once as long as it stays the same; it may import what lies beside it."""
    if str(path.parent) not in sys.path:
        sys.path.append(str(path.parent))
    module = ModuleType(f"scenarios of {path.stem}")  # a name that no other module has
    module.__file__ = str(path)
    sys.modules[module.__name__] = module  # where dataclasses look for the types of their fields
    try:
        exec(compile(source, str(path), "exec"), vars(module))  # noqa: S102 - the user's own program
    except Exception as error:
        raise _broken(path, error) from error
    return module


def _eager(checker: CustomChecker) -> CustomChecker:
    """Return a property that has said all when it returns, also where it yields its findings."""

    @wraps(checker)
    def checked(evidence: Evidence) -> Verdict | Iterable[str]:
        found = checker(evidence)
        if isinstance(found, Verdict | str) or not isinstance(found, Iterable):
            return found
        return [str(finding) for finding in found]

    return checked


def _is_verdict_like(found: object) -> bool:
    return isinstance(found, Verdict | list)


def _guarded(function: Callable[P, T], path: Path, is_right: Callable[[object], bool], what: str) -> Callable[P, T]:
    """Return a function of the file that says in one sentence what is wrong with it, or with what it returns."""

    @wraps(function)
    def guarded(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            returned = function(*args, **kwargs)
        except Exception as error:
            raise _broken(path, error) from error
        if not is_right(returned):
            name = getattr(function, "__name__", "a function")
            raise BadScenarioError(f"{path}: {name} must return {what}, not {returned!r:.60}")
        return returned

    return guarded


def _broken(path: Path, error: Exception) -> BadScenarioError:
    """Say what a file raised, and in which of its lines."""
    lines = [frame.lineno for frame in extract_tb(error.__traceback__) if frame.filename == str(path.resolve())]
    if isinstance(error, SyntaxError):
        lines, said = [error.lineno], error.msg
    else:
        said = str(error).partition("\n")[0]
    where = f", line {lines[-1]}" if lines and lines[-1] else ""
    return BadScenarioError(f"{path}{where} raised {type(error).__name__}: {said}")
