"""Follows the tasks of a Python application, to find one that has died without the application's knowledge."""

import asyncio
from collections import defaultdict
from dataclasses import dataclass
from typing import Any, Final, final
from weakref import WeakSet

from refjs.core.types.units import SECOND, Nanos
from refjs.explain_rules.phrases import printable
from refjs.sim_app.observation.stalls import Conduct, Role, Silence

_SHUTDOWN: Final = 5 * SECOND
"""A task that dies this shortly before the end may only have lost its connection to the application's shutdown."""


@final
@dataclass(slots=True)
class _Death:
    at: Nanos
    cause: str
    is_unnoticed: bool = False


@final
@dataclass(slots=True)
class _Function:
    """The tasks of one coroutine function."""

    returns: int = 0
    has_died: bool = False
    death: _Death | None = None
    """The last death, unless the application has started the function again since."""


def _name_function(task: asyncio.Task[Any]) -> str:
    return str(getattr(task.get_coro(), "__qualname__", ""))


def mark_death_unnoticed(task: object) -> None:
    """Record that the application has not looked at the exception of a task, if the task has died."""
    if isinstance(death := getattr(task, "death", None), _Death):
        death.is_unnoticed = True


@final
class Tasks:
    """The tasks of one run, by function."""

    def __init__(self) -> None:
        self._functions = defaultdict[str, _Function](_Function)
        self._dead = WeakSet[Any]()

    def record_start(self, task: asyncio.Task[Any]) -> None:
        """Record a new task, which replaces any dead task of the same function."""
        self._functions[_name_function(task)].death = None

    def record_return(self, task: asyncio.Task[Any]) -> None:
        """Record that a task has ended without an exception."""
        self._functions[_name_function(task)].returns += 1

    def record_death(self, now: Nanos, task: Any, cause: str) -> None:  # noqa: ANN401 - it gets an attribute
        """Record that an exception in the application's own code has ended a task."""
        function = self._functions[_name_function(task)]
        function.has_died = True
        # A task that Python finalises has lost its weak references, so it carries the record itself.
        function.death = task.death = _Death(now, cause)
        self._dead.add(task)

    def list_conduct(self, ended_at: Nanos) -> list[Conduct]:
        """Return what the tasks of each function have done."""
        for task in list(self._dead):
            if task._log_traceback:  # noqa: SLF001 - nobody has retrieved the exception
                mark_death_unnoticed(task)
        conduct = []
        for name, each in self._functions.items():
            silence = None
            if each.death is not None and each.death.is_unnoticed and each.death.at + _SHUTDOWN <= ended_at:
                text = f"the task {printable(name.rpartition('.')[2])} died of {each.death.cause}"
                silence = Silence(text, could_be_done=False, lasting=ended_at - each.death.at)
            conduct.append(Conduct(Role.TASK, name, name, each.returns, int(each.has_died), silence))
        return conduct
