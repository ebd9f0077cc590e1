"""asyncio's own event loop, with the simulator in place of the selector, the clock and the sockets."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context, copy_context
from functools import partial
from typing import Any, Final, NoReturn, Protocol, final

from refjs.core.types.units import SECOND
from sim.app.scheduler import Scheduler
from sim.app.services import PROCESS, Start
from sim.app.tasks import Tasks, mark_death_unnoticed

_TURN_SECONDS: Final = 1e-6
"""The simulated time that an iteration takes. A client would spin for ever on a clock that stood still."""
_SPINNING_AFTER: Final = 120_000
_SPINNING_TURN_SECONDS: Final = 0.01
"""The time that an iteration takes after ``_SPINNING_AFTER`` iterations in a row, so that polling ends in time."""
_EXECUTOR_THREADS: Final = 32
"""The size of the default executor, which would otherwise depend on the machine."""
_NOT_SIMULATED: Final = (
    *("create_server", "create_unix_server", "create_unix_connection", "create_datagram_endpoint", "start_tls"),
    *("subprocess_exec", "subprocess_shell", "connect_read_pipe", "connect_write_pipe", "add_reader", "add_writer"),
)


class Surroundings(Protocol):
    """The part of a run that provides a loop's connections and services, and that learns about its failures."""

    scheduler: Scheduler
    tasks: Tasks
    numbers: Iterator[int]
    signal_handlers: dict[int, Callable[[], object]]

    async def connect(self, factory: Callable[[], Any], host: object, port: object, options: dict[str, Any]) -> Any:
        """Open a connection to a simulated server, and return its transport and protocol."""

    def start_supervised_service(self, name: str, start: Start) -> asyncio.Future[object]:
        """Run a service."""

    def check_error(self, error: BaseException) -> None:
        """Handle an exception that the application has not handled."""

    def check_task_error(self, error: BaseException, task: asyncio.Task[Any]) -> None:
        """Handle an exception that ended a task, which the application may still await."""

    def abort_as_unsupported(self, what: str) -> NoReturn:
        """End the run, because the application did something that is not simulated."""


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
    is_in_group = False
    """Whether a task group of asyncio or AnyIO raises this task's exception in the parent task."""

    def add_done_callback(self, callback: Any, /, *, context: Context | None = None) -> None:
        self.is_in_group |= getattr(callback, "__qualname__", "").startswith("TaskGroup.")
        super().add_done_callback(callback, context=copy_context() if context is None else context)

    def cancel(self, msg: Any = None) -> bool:
        if self._log_traceback:  # The application takes a dead task for a running one, and asyncio then forgets that.
            mark_death_unnoticed(self)
        return super().cancel(msg)


@final
class _ReadyCallbacks(deque[Any]):
    """The loop's queue of callbacks. It sets aside those of crashed services."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.frozen: list[Any] = []
        self._nothing = asyncio.Handle(int, (), loop, Context())

    def popleft(self) -> Any:
        handle = super().popleft()
        process = handle.get_context().get(PROCESS)
        if process is None or not process.is_dead:
            return handle
        self.frozen.append(handle)
        return self._nothing


@final
class VirtualLoop(asyncio.BaseEventLoop):
    """An event loop of a simulated application. It is also its own selector."""

    def __init__(self, surroundings: Surroundings) -> None:
        super().__init__()
        self._surroundings = surroundings
        self._scheduler = surroundings.scheduler
        self._selector = self
        self._ready = _ReadyCallbacks(self)
        self._in_a_row = 0.0
        self._has_new_future = False
        self.tasks: dict[asyncio.Task[Any], None] = {}
        """The unfinished tasks. The tasks of a crashed service stay here, so that Python does not finalise them."""
        self.set_default_executor(ThreadPoolExecutor(_EXECUTOR_THREADS, "asyncio"))
        for name in _NOT_SIMULATED:
            setattr(self, name, partial(self._reject_unsimulated_call, name))

    def _reject_unsimulated_call(self, name: str, /, *_args: object, **_options: object) -> NoReturn:
        self._surroundings.abort_as_unsupported(f"called {name}, which is not simulated")

    def select(self, timeout: float | None) -> None:
        """Let the servers and the other threads run until a callback is ready or a timer is due."""
        if timeout == 0:
            # A task that waits for futures is more probably working through a queue than polling.
            self._in_a_row += 0.1 if self._has_new_future else 1
            is_spinning = self._in_a_row > _SPINNING_AFTER
            self._scheduler.wait(lambda: False, _SPINNING_TURN_SECONDS if is_spinning else _TURN_SECONDS)
        else:
            self._in_a_row = 0
            self._scheduler.wait(lambda: self._ready, timeout)
        self._has_new_future = False

    def _process_events(self, _events: None) -> None:
        """Do nothing, because the transports schedule their own callbacks."""

    def _write_to_self(self) -> None:
        """Do nothing, because ``select`` watches the queue of callbacks."""

    def time(self) -> float:
        """Return the simulated time in seconds."""
        return self._scheduler.read_clock() / SECOND

    def create_future(self) -> Any:
        """Return a new future with a repeatable hash."""
        future = _Future(loop=self)
        future.number, self._has_new_future = next(self._surroundings.numbers), True
        return future

    def create_task(self, coro: Any, **options: Any) -> Any:
        """Start a task, and watch it for failed assertions."""
        task: Any
        if self.get_task_factory() is not None or self.is_closed():
            task = super().create_task(coro, **options)
        else:
            task = _Task.__new__(_Task)
            task.number = next(self._surroundings.numbers)  # The constructor already hashes the task.
            options["name"] = options.get("name") or f"Task-{task.number}"
            _Task.__init__(task, coro, loop=self, **options)
        self.tasks[task] = None
        self._surroundings.tasks.record_start(task)
        task.add_done_callback(self._untrack_task_and_check_error)
        return task

    def _untrack_task_and_check_error(self, task: Any) -> None:
        self.tasks.pop(task, None)
        # ``exception()`` would keep asyncio from reporting an exception that nobody retrieves.
        if (error := task._exception) is not None and not getattr(task, "is_in_group", False):  # noqa: SLF001
            self._surroundings.check_task_error(error, task)
        elif error is None and not task.cancelled():
            self._surroundings.tasks.record_return(task)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Report an exception that nothing has handled, unless the run has ended."""
        if Scheduler.of_caller() is self._scheduler:
            mark_death_unnoticed(context.get("future"))
            if (error := context.get("exception")) is not None:
                self._surroundings.check_error(error)
            super().call_exception_handler(context)

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:  # type: ignore[override]
        """Run a function in a simulated thread."""
        # A process pool, or a pool from before the run, would wait outside the simulation.
        is_simulated = type(getattr(executor, "_work_queue", None)).__module__ == "queue"
        return super().run_in_executor(executor if is_simulated else None, func, *args)

    async def create_connection(
        self, protocol_factory: Callable[[], Any], host: object = None, port: object = None, **options: Any
    ) -> Any:
        """Connect to a simulated server."""
        return await self._surroundings.connect(protocol_factory, host, port, options)

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:  # type: ignore[override]
        """Handle a signal that the application sends to itself."""
        self._surroundings.signal_handlers[sig] = partial(self.call_soon_threadsafe, callback, *args)

    def remove_signal_handler(self, sig: int) -> bool:
        """Remove a handler, and return whether there was one."""
        return self._surroundings.signal_handlers.pop(sig, None) is not None

    def close(self) -> None:
        """Close the loop, unless the simulator still needs it to cancel the remaining tasks."""
        if not self._scheduler.is_over:
            super().close()

    def start_supervised_service(self, name: str, start: Start) -> asyncio.Future[object]:
        """Run a service that the simulator may crash."""
        return self._surroundings.start_supervised_service(name, start)

    def requeue_frozen_callbacks(self) -> None:
        """Schedule the callbacks of crashed services again, so that their tasks can be cancelled."""
        self._ready.extend(self._ready.frozen)
        self._ready.frozen.clear()
