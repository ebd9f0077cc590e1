"""Services: the parts of an application that the simulator may crash and restart."""

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any, Final, Protocol, final, runtime_checkable

Start = Callable[[], Coroutine[Any, Any, object]]


@final
class Process:
    """One life of a service, or the application's ``main``. Each task and connection belongs to one process."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.is_dead = False


PROCESS: Final[ContextVar[Process | None]] = ContextVar("process", default=None)
"""The process of the running code. asyncio copies this variable into every task and callback."""


@runtime_checkable
class Supervisor(Protocol):
    """An event loop that can crash services."""

    def start_supervised_service(self, name: str, start: Start) -> asyncio.Future[object]:
        """Run ``start()`` as the service ``name``, and return the future of its result."""


def service(name: str, start: Start) -> asyncio.Future[object]:
    """Run the coroutine that ``start()`` returns in the background, as if it were a separate process.

    The simulator may crash the service between any two of its steps. Its tasks then stop without running any cleanup,
    and its connections close. After a delay the simulator calls ``start()`` again. Objects outside ``start`` survive
    the crash, as a database would. Outside the simulator, ``service`` simply creates a task.
    """
    loop = asyncio.get_running_loop()
    return (
        loop.start_supervised_service(name, start)
        if isinstance(loop, Supervisor)
        else loop.create_task(start(), name=name)
    )
