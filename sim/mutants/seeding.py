"""How a fault is seeded: one function of the core is replaced in this process, and put back afterwards.

The core knows nothing of it and has no switch for it, unless profiles or models need one anyway: then the mutant sets
that (``RaftRules``).  A compiled core cannot be changed, and is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final, TypeAlias, final

from refjs.raft.config import RaftRules
from sim.plans.actions import Action
from sim.scenarios.scenario import Planner

Function: TypeAlias = Callable[..., Any]

RAFT: Final = "raft_group"


class CompiledCoreError(Exception):
    """The core is compiled, and its functions cannot be replaced; ``str(error)`` is one sentence."""


@final
@dataclass(frozen=True, slots=True)
class Mutant:
    """One seeded fault: either a function replaced, or a rule of Raft broken by its switch."""

    name: str
    story: str
    """What goes wrong, and where that happened in the wild."""
    owner: ModuleType | type | None = None
    attribute: str = ""
    change: Callable[[Function], Function] | None = None
    """Makes the faulty function of the sound one."""
    rules: RaftRules | None = None
    contested: bool = False
    """Whether servers compete in elections, without pre-votes and loyalty to a living leader, which cover up much."""
    prevotes: bool = False
    """Whether servers that compete ask before they campaign, all the same."""
    scenario: str = RAFT
    clients: tuple[Action, ...] = ()
    """What clients do instead of what the scenario says."""
    troubles: Planner | None = None
    """How faults are drawn, instead of how the scenario does."""
    servers: int = 3


@contextmanager
def planted(mutant: Mutant) -> Iterator[None]:
    """Let the core of this process have the fault; raise ``CompiledCoreError`` where that is impossible."""
    if mutant.owner is None or mutant.change is None:
        yield
        return
    sound = vars(mutant.owner)[mutant.attribute]
    if not isinstance(sound, property | classmethod) and not hasattr(sound, "__code__"):
        raise CompiledCoreError(f"{mutant.attribute} is compiled: seeded faults need the interpreted core")
    setattr(mutant.owner, mutant.attribute, _changed(sound, mutant.change))
    try:
        yield
    finally:
        setattr(mutant.owner, mutant.attribute, sound)


def _changed(sound: object, change: Callable[[Function], Function]) -> object:
    """Return the faulty function; of a property, or of a class method, the same kind."""
    if isinstance(sound, property):
        assert sound.fget is not None
        return property(change(sound.fget))
    if isinstance(sound, classmethod):
        return classmethod(change(sound.__func__))
    assert callable(sound)
    return change(sound)


@contextmanager
def running(module: str, function: str, code: CodeType) -> Iterator[None]:
    """Let a function of a module run other code; raise ``CompiledCoreError`` where it is no function of Python."""
    found: object = import_module(module)
    for name in function.split("."):
        found = vars(found)[name]
    for wrapped in ("fget", "__func__", "__wrapped__"):
        found = getattr(found, wrapped, None) or found
    if not isinstance(found, FunctionType):
        raise CompiledCoreError(f"{function} is compiled: seeded faults need the interpreted core")
    sound, found.__code__ = found.__code__, code
    try:
        yield
    finally:
        found.__code__ = sound


def code_of(module: CodeType, function: str) -> CodeType:
    """Return the code of a function that a module or one of its classes defines."""
    code = module
    for name in function.split("."):
        code = next(each for each in code.co_consts if isinstance(each, CodeType) and each.co_name == name)
    return code
