"""An asyncio event loop whose clock and callbacks are those of the simulated world."""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import Context, copy_context
from functools import partial
from itertools import count
from typing import Any, Final, Protocol, cast, final

from refjs.types.units import MICROSECOND, MILLISECOND, SECOND, Nanos
from sim.app.services import PROCESS, Start
from sim.world.world import NEVER, World

_TURN_NS: Final = MICROSECOND
"""The simulated time that one iteration of the loop takes. A client would spin for ever on a clock that stood still."""
_SPINNING_AFTER: Final = 10_000
_SPINNING_TURN_NS: Final = 10 * MILLISECOND
"""The time that an iteration takes after ``_SPINNING_AFTER`` iterations in a row, so that polling ends in time."""


class Surroundings(Protocol):
    """The part of a run that provides a loop's connections and services, and that learns about its failures."""

    async def connect(self, factory: Callable[[], Any], host: object, port: object, options: dict[str, Any]) -> Any:
        """Open a connection to a simulated server, and return its transport and protocol."""

    def supervise(self, name: str, start: Start) -> asyncio.Future[object]:
        """Run a service."""

    def raised(self, error: BaseException) -> None:
        """Handle an exception that ended a task or a callback."""

    def entering(self) -> None:
        """Prepare for running the application's code."""


class _Numbered:
    """Hashes an object by its creation order instead of its address, so that sets of tasks have a repeatable order."""

    number: int

    def __hash__(self) -> int:
        return self.number


@final
class _Future(_Numbered, asyncio.Future[Any]):
    pass


@final
class _Task(_Numbered, asyncio.Task[Any]):
    pass


class VirtualLoop:
    """The event loop of a simulated application. Create it with ``create_loop``."""

    def __init__(self, world: World, surroundings: Surroundings) -> None:
        self._world = world
        self._surroundings = surroundings
        self._ready: list[tuple[asyncio.Handle, Context]] = []
        self._is_scheduled = False
        self._in_a_row = 0
        self._blocked_until: Nanos = 0
        self._numbers = count(1)
        self._thread = threading.get_ident()
        self._is_inside = False
        self._is_closed = False
        self._handler: Callable[..., object] | None = None
        self.tasks: dict[asyncio.Task[Any], None] = {}
        """The unfinished tasks. The tasks of a crashed service stay here, so that Python does not finalise them."""

    # -- for the simulator --------------------------------------------------------------------------------------

    @property
    def now(self) -> Nanos:
        """The application's time, which is ahead of the world's time while the application is blocked."""
        return max(self._world.now, self._blocked_until)

    def is_inside(self) -> bool:
        """Return whether the caller is the application's code."""
        return self._is_inside and threading.get_ident() == self._thread

    def block(self, seconds: float) -> None:
        """Stop the whole application for a time, as ``time.sleep`` does."""
        self._blocked_until = self.now + max(0, math.ceil(seconds * SECOND))

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Make this loop the running loop for the application's code."""
        outer = asyncio.events._get_running_loop()  # noqa: SLF001 - the documented hook for other loops
        asyncio.events._set_running_loop(self._as_event_loop)  # noqa: SLF001
        self._is_inside = True
        try:
            self._surroundings.entering()
            yield
        finally:
            self._is_inside = False
            asyncio.events._set_running_loop(outer)  # noqa: SLF001

    @property
    def _as_event_loop(self) -> asyncio.AbstractEventLoop:
        return cast("asyncio.AbstractEventLoop", self)

    def _enqueue(self, handle: asyncio.Handle, context: Context) -> None:
        if self._is_closed or handle.cancelled():
            return
        self._ready.append((handle, context))
        if not self._is_scheduled:
            self._is_scheduled = True
            cost = _TURN_NS if self._in_a_row < _SPINNING_AFTER else _SPINNING_TURN_NS
            self._world.at(self.now + cost, self._run_ready_callbacks)

    def _run_ready_callbacks(self) -> None:
        if self._world.now < self._blocked_until:
            self._world.at(self._blocked_until, self._run_ready_callbacks)
            return
        ready, self._ready, self._is_scheduled = self._ready, [], False
        self._in_a_row += 1
        with self.inside():
            for handle, context in ready:
                process = context.get(PROCESS)
                if not (self._is_closed or handle.cancelled() or (process is not None and process.is_dead)):
                    try:
                        handle._run()  # noqa: SLF001 - the method that every loop calls
                    except SystemExit as error:
                        self._surroundings.raised(error)
        if not self._is_scheduled:
            self._in_a_row = 0

    def _on_task_done(self, task: asyncio.Task[Any]) -> None:
        self.tasks.pop(task, None)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._surroundings.raised(error)

    # -- for asyncio --------------------------------------------------------------------------------------------

    def time(self) -> float:
        """Return the application's time in seconds."""
        return self.now / SECOND

    def call_soon(self, callback: Callable[..., object], *args: object, context: Context | None = None) -> Any:
        """Run a callback in the next iteration."""
        context = copy_context() if context is None else context
        handle = asyncio.Handle(callback, args, self._as_event_loop, context)
        self._enqueue(handle, context)
        return handle

    call_soon_threadsafe = call_soon

    def call_at(
        self, when: float, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> Any:
        """Run a callback at a simulated time."""
        context = copy_context() if context is None else context
        handle = asyncio.TimerHandle(when, callback, args, self._as_event_loop, context)
        if when * SECOND < NEVER >> 1:
            self._world.at(math.ceil(max(when, 0) * SECOND), partial(self._enqueue, handle, context))
        return handle

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> Any:
        """Run a callback after a simulated delay."""
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Do nothing, because a cancelled timer is skipped when it is due."""

    def create_future(self) -> Any:
        """Return a new future."""
        future = _Future(loop=self._as_event_loop)
        future.number = next(self._numbers)
        return future

    def create_task(self, coro: Coroutine[Any, Any, Any], **options: Any) -> Any:
        """Start a task, and watch it for failed assertions."""
        task = _Task.__new__(_Task)
        task.number = next(self._numbers)  # The constructor already hashes the task.
        options["name"] = options.get("name") or f"Task-{task.number}"
        _Task.__init__(task, coro, loop=self._as_event_loop, **options)
        self.tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def run_in_executor(self, _executor: object, function: Callable[..., object], *args: object) -> Any:
        """Run the function in a later iteration, without a thread. Its ``time.sleep`` delays only its own result."""

        async def work() -> object:
            before, start = self._blocked_until, self.now
            try:
                return function(*args)
            finally:
                slept, self._blocked_until = self.now - start, before
                await asyncio.sleep(slept / SECOND)

        return self.create_task(work())

    async def create_connection(
        self, factory: Callable[[], Any], host: object = None, port: object = None, **options: Any
    ) -> Any:
        """Connect to a simulated server."""
        return await self._surroundings.connect(factory, host, port, options)

    def supervise(self, name: str, start: Start) -> asyncio.Future[object]:
        """Run a service that the simulator may crash."""
        return self._surroundings.supervise(name, start)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Report an exception that no task has handled."""
        if not self._is_closed and (error := context.get("exception")) is not None:
            self._surroundings.raised(error)
            if self._handler is not None:
                self._handler(self, context)

    default_exception_handler = call_exception_handler

    def set_exception_handler(self, handler: Callable[..., object] | None) -> None:
        """Set the application's own handler for such exceptions."""
        self._handler = handler

    def get_exception_handler(self) -> Any:
        """Return the application's exception handler, or None."""
        return self._handler

    def add_signal_handler(self, *_arguments: object) -> None:
        """Do nothing, because a simulated application receives no signals."""

    def remove_signal_handler(self, _signal: int) -> bool:
        """Return False, because no signal handler is ever installed."""
        return False

    def get_task_factory(self) -> None:
        """Return None, because the loop creates its own kind of task."""
        return

    def get_debug(self) -> bool:
        """Return False, because asyncio's debug mode measures real time."""
        return False

    def is_running(self) -> bool:
        """Return whether the run is still in progress."""
        return not self._is_closed

    def is_closed(self) -> bool:
        """Return whether the run has ended."""
        return self._is_closed

    def close(self) -> None:
        """Run no more callbacks."""
        self._is_closed = True


@final
class _EventLoop(VirtualLoop, asyncio.AbstractEventLoop):  # type: ignore[misc]  # the base has many overloads
    """Adds asyncio's base class, whose remaining operations raise ``NotImplementedError``."""


def create_loop(world: World, surroundings: Surroundings) -> VirtualLoop:
    """Return a new event loop in ``world``."""
    return _EventLoop(world, surroundings)  # type: ignore[abstract]  # see _EventLoop
