"""Hosts an application during one run: starts it, connects it, crashes its services, and records how it ended."""

import asyncio
import ctypes
import gc
import inspect
import os
import sys
import threading
import warnings
from bdb import BdbQuit
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from contextvars import Context, copy_context
from functools import partial
from itertools import count
from pathlib import Path
from traceback import extract_tb, walk_stack, walk_tb
from types import FrameType, TracebackType
from typing import Any, Final, NamedTuple, NoReturn, Protocol, final
from unittest.mock import patch
from weakref import WeakKeyDictionary

from refjs.core.broker.broker import Broker
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.explain_rules.phrases import printable
from refjs.search.signals import reraise_caught_interrupt
from refjs.sim_app.observation.output import clean_line
from refjs.sim_app.observation.stalls import Conduct
from refjs.sim_app.observation.traffic import Journal, Traffic
from sim.app.databases import Databases
from sim.app.entry_point import SCRIPT, Main, NotSimulatedError, name_module
from sim.app.isolation import isolate_application
from sim.app.loop import VirtualLoop
from sim.app.modules import is_own_file, isolate_modules
from sim.app.output import capture_handler_errors, capture_output
from sim.app.scheduler import BLOCKED_SECONDS, RunEnded, Scheduler
from sim.app.services import PROCESS, Process, Start
from sim.app.sockets import PORT, SimulatedTransport
from sim.app.tasks import Tasks
from sim.app.threads import interrupt_endless_loops
from sim.clients.session import Caller
from sim.faults.targets import Host
from sim.histories.records import AppRan
from sim.plans.actions import ADMINISTRATOR, CrashService
from sim.plans.plan import Plan
from sim.world.scheduler import Line
from sim.world.server import ProcessState
from sim.world.world import NEVER, World

START_MS: Final = 12_000
"""The time at which the application starts. A new cluster has elected its leader by then."""
PATIENCE_NS: Final[Nanos] = 3600 * SECOND
"""How long the application may take to return after the end of its plan."""
COMPUTING_SECONDS: Final = 20.0
"""The CPU time after which code that never waits counts as an endless loop."""
_UNAWAITED_NS: Final[Nanos] = 60 * SECOND
"""How long the application has to await a task whose assertion has failed."""
_CANCELLATIONS: Final = 50
_RUNS_PER_FULL_COLLECTION: Final = 10
_BLOCKED: Final = f"had a thread that blocked outside the simulation for {BLOCKED_SECONDS} s; use --exec"


class Servers(Protocol):
    """The deployment that an application uses."""

    @property
    def hosts(self) -> Sequence[Host]:
        """The servers."""

    def connect(self, caller: Caller, endpoint: str, address: str, /) -> Line:
        """Open a connection for ``caller`` from the network endpoint ``endpoint``."""

    def target_stream(self, stream: str) -> None:
        """Make "the leader" in later faults refer to the leader of ``stream``."""

    def list_running_brokers(self) -> list[Broker]:
        """Return the broker of each server that is not down."""


class _Ending(NamedTuple):
    outcome: str
    detail: str
    at: Nanos


def server_urls(servers: tuple[str, ...]) -> list[str]:
    """Return the URLs under which an application reaches the simulated servers."""
    return [f"nats://{name}:{PORT}" for name in servers]


@final
class AppHost:
    """One run of an application. ``load`` returns its ``main``, and ``file`` is the file that defines it."""

    def __init__(self, load: Callable[[], Main], file: str, world: World, cluster: Servers) -> None:
        self.scheduler = Scheduler(world)
        self.tasks = Tasks()
        self.conduct: list[Conduct] = []
        """What the application's readers and tasks have done until the end of the run."""
        self.list_unserved_consumers: Callable[[], set[tuple[str, str]]] | None = None
        """Replaces the look into the brokers, which real servers do not have."""
        self.numbers: Iterator[int] = count(1)
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self._stack = ExitStack()
        self.databases = Databases(self.scheduler, self._stack)
        self._load = load
        self._file = file
        self._world = world
        self._cluster = cluster
        self._rng = world.stream("load balancer")
        self._journal = Journal(lambda: self.scheduler.now, cluster.target_stream)
        self._loops: list[VirtualLoop] = []
        self._transports: list[SimulatedTransport] = []
        self._services: dict[str, tuple[Process, Callable[[], object]]] = {}
        """The current process of each service, and the function that starts the service again."""
        self._processes: dict[asyncio.AbstractEventLoop, list[Process]] = {}
        self._failed_tasks: list[tuple[BaseException, TracebackType | None, Nanos]] = []
        self._dead_tasks = WeakKeyDictionary[Any, None]()
        self._remark = ""
        self._servers: tuple[str, ...] = ()
        self._ending: _Ending | None = None
        self._refusal: NotSimulatedError | None = None

    def run_application(self, plan: Plan) -> AppRan:
        """Run the world until the application has ended. Raise ``NotSimulatedError`` if it cannot be simulated."""
        world, scheduler, self._servers = self._world, self.scheduler, plan.server_names
        crashes = [each for each in plan.clients or () if isinstance(each, CrashService)]
        for crash in crashes:
            world.at(crash.at_ms * MILLISECOND, partial(self._crash_service, crash))
        if plan.setup is not None and plan.setup.stop_after_ms:
            world.at((START_MS + plan.setup.stop_after_ms) * MILLISECOND, partial(self._end_run, "returned", ""))
        else:
            world.at(plan.end_ms * MILLISECOND + PATIENCE_NS, self._end_run_as_stalled)
        world.run_until(START_MS * MILLISECOND)
        calm_ms = max((each.at_ms + each.lasting_ms for steps in (plan.faults, crashes) for each in steps), default=0)
        scheduler.on_progress = partial(self._compare_readers_with_servers, calm_ms * MILLISECOND)
        with reraise_caught_interrupt(), self._stack:
            self._patch_runtime_environment(() if plan.setup is None else plan.setup.arguments)
            scheduler.thread_id = threading.get_ident()
            try:
                Context().run(self._run_app_entry_point)
                assert self._ending is not None
                outcome, detail, ended_at = self._ending
                events = tuple(each for each in self._journal.list_events() if each.at <= ended_at)
                digest, services = self._journal.digest.hexdigest(), tuple(self._services)
                annotations = self._journal.annotate(ended_at)
                self._cancel_tasks()
            finally:
                scheduler.thread_id = 0
                scheduler.stop_workers()
                self._close_loops()
        if not detail and plan.setup is not None and ended_at < (START_MS + plan.setup.stop_after_ms) * MILLISECOND:
            detail = "the service ended before --stop-after"
        if (error := scheduler.internal_error or self._refusal) is not None:
            raise error
        return AppRan(world.now, outcome, detail, ended_at, digest, services, events, annotations=annotations)

    def _patch_runtime_environment(self, arguments: tuple[str, ...]) -> None:
        stack, urls = self._stack, ",".join(server_urls(self._servers))
        # The collector runs finalisers, so its schedule must not depend on earlier runs. Each of those runs has left
        # its servers in the oldest generation, which only a full collection frees.
        gc.collect(2 if gc.get_count()[2] >= _RUNS_PER_FULL_COLLECTION else 0)
        stack.enter_context(patch.object(Scheduler, "current", self.scheduler))
        stack.enter_context(patch.dict(os.environ, NATS_URL=f"nats://localhost:{PORT}", NATS_URLS=urls))
        stack.enter_context(patch.object(sys, "argv", [self._file, *arguments]))
        stack.callback(os.chdir, Path.cwd())
        stack.enter_context(warnings.catch_warnings(action="ignore"))
        stack.callback(gc.collect, 1)  # Finalisers warn about everything that the end of the run has left open.
        stack.callback(sys.modules.__setitem__, SCRIPT, sys.modules[SCRIPT])
        stack.callback(sys.modules.pop, name_module(Path(self._file)), None)
        stack.enter_context(
            interrupt_endless_loops(
                self.scheduler, lambda: 0.5 if self._ending else COMPUTING_SECONDS, self._end_run_for_endless_loop
            )
        )
        stack.enter_context(capture_output(self._record_log_line, self.check_error))
        isolate_application(self, stack)
        isolate_modules(stack)
        stack.enter_context(capture_handler_errors(self.check_error))
        # ``asyncio.run`` waits for all tasks at its end, including those of crashed services.
        cancel = vars(asyncio.runners)["_cancel_all_tasks"]
        stack.enter_context(patch("asyncio.runners._cancel_all_tasks", partial(self._revive_crashed_services, cancel)))
        self.scheduler.on_resume()

    def _run_app_entry_point(self) -> None:
        scheduler = self.scheduler
        PROCESS.set(Process("app"))
        asyncio.set_event_loop(loop := self.create_loop())
        try:
            result = self._load()(server_urls(self._servers))
            if inspect.isawaitable(result):
                loop.run_until_complete(result)
            else:  # Python waits for the threads of a script. An idle thread of a pool does not count.
                workers = scheduler.workers
                scheduler.wait(lambda: all(w.is_daemon or (w.deadline == NEVER and not w.is_ready()) for w in workers))
        except KeyboardInterrupt, BdbQuit:
            raise
        except NotSimulatedError as error:
            self._refusal = self._refusal or error
        except BaseException as error:  # noqa: BLE001 - any exception is a verdict on the application
            if not isinstance(error, SystemExit) or error.code:
                self._end_run(*self._classify_and_describe_error(error))
        if scheduler.is_blocked:
            self._refusal = NotSimulatedError(f"the application {_BLOCKED}")
        self._end_run("returned", "")

    def _cancel_tasks(self) -> None:
        """End the remaining tasks as ``asyncio.run`` does, so that their cleanup code does not run in a later run."""
        for loop in self._loops:
            self._revive_crashed_services(lambda _loop: None, loop)
            for _ in range(_CANCELLATIONS):
                if loop.tasks and not (loop.is_closed() or loop.is_running() or self.scheduler.internal_error):
                    self.scheduler.is_over = False
                    with suppress(SystemExit, RecursionError):
                        for task in list(loop.tasks):
                            task.cancel()
                        loop.stop()
                        loop.run_forever()

    def _close_loops(self) -> None:
        for transport in self._transports:
            transport.abort()
            transport.set_protocol(asyncio.Protocol())
        for loop in self._loops:
            if not loop.is_running():
                asyncio.BaseEventLoop.close(loop)
            if loop.tasks:  # Python must never finalise these, because a coroutine that resists could loop for ever.
                ctypes.pythonapi.Py_IncRef(ctypes.py_object(loop.tasks))
        for references in (self._services, self.signal_handlers, self._failed_tasks):
            references.clear()

    # -- the verdict --------------------------------------------------------------------------------------------

    def _compare_readers_with_servers(self, calm_since: Nanos) -> None:
        readers, now = self._journal.readers, self.scheduler.now
        if not readers.is_look_due(now):
            return
        if self.list_unserved_consumers is None:
            readers.compare_with_servers(now, self._cluster.list_running_brokers(), calm_since)
        else:
            subscribed = {subject for each in self._transports for subject in each.list_subscriptions()}
            readers.compare_with_reports(now, self.list_unserved_consumers(), subscribed, calm_since)

    def _end_run(self, outcome: str, detail: str) -> None:
        if self._ending is None:
            self.conduct = [*self._journal.readers.list_conduct(), *self.tasks.list_conduct(self.scheduler.now)]
        self._end_run_if_task_failed(NEVER)
        for task in list(self._dead_tasks):
            if task._log_traceback:  # noqa: SLF001 - nobody has retrieved the exception
                self._record_unhandled_exception(task.exception())
        self._ending = self._ending or _Ending(outcome, detail or self._remark, self.scheduler.now)
        self.scheduler.is_over = True

    def check_error(self, error: BaseException) -> None:
        """End the run if a callback or a thread has failed an assertion."""
        if _find_assertion_error(error) is not None:
            self._end_run(*self._classify_and_describe_error(error))
        self._record_unhandled_exception(error)

    def _record_unhandled_exception(self, error: BaseException) -> None:
        if not self._remark and _is_error_of_application(error):
            self._remark = f"a task or a handler raised {self._classify_and_describe_error(error)[1]}"

    def check_task_error(self, error: BaseException, task: asyncio.Task[Any]) -> None:
        """Note a task's failed assertion, which ends the run unless the application awaits the task."""
        self._dead_tasks[task] = None
        if _is_error_of_application(error):
            self.tasks.record_death(self.scheduler.now, task, self._classify_and_describe_error(error)[1])
        if _find_assertion_error(error) is not None:
            now = self.scheduler.now
            self._failed_tasks.append((error, error.__traceback__, now))
            self._world.after(_UNAWAITED_NS, partial(self._end_run_if_task_failed, now))

    def _end_run_if_task_failed(self, until: Nanos) -> None:
        for error, traceback, at in self._failed_tasks:
            # Awaiting a task raises its exception again, which extends the traceback.
            if self._ending is None and at <= until and error.__traceback__ is traceback:
                self._ending, self.scheduler.is_over = _Ending(*self._classify_and_describe_error(error), at), True

    def _classify_and_describe_error(self, error: BaseException) -> tuple[str, str]:
        """Return the outcome of a run that ends with an exception, and the reason."""
        error = _find_assertion_error(error) or error
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        lines = [frame.line or "" for frame in extract_tb(error.__traceback__) if is_own_file(frame.filename)]
        said = clean_line(str(error).partition("\n")[0] or "".join(lines[-1:]))
        place = _format_first_app_frame(reversed(list(walk_tb(error.__traceback__))), " ({})")
        if isinstance(error, AssertionError):
            return "assertion", f"{said or 'an assertion failed'}{place}"
        return "exception", f"{type(error).__name__}: {said}{place}"

    def _end_run_as_stalled(self) -> None:
        frames: list[tuple[FrameType, int]] = []
        waiting: Any = next((task.get_coro() for loop in self._loops for task in loop.tasks), None)
        while (frame := getattr(waiting, "cr_frame", None)) is not None:
            frames.insert(0, (frame, frame.f_lineno))
            waiting = waiting.cr_await
        place = _format_first_app_frame([*frames, *walk_stack(inspect.currentframe())], "; it waits at {}")
        self._end_run("stalled", f"main had not returned a simulated hour after the last fault{place}")

    def _end_run_for_endless_loop(self, thread_id: int) -> None:
        place = _format_first_app_frame(walk_stack(sys._current_frames()[thread_id]), " ({})")  # noqa: SLF001 - documented
        self._end_run("stalled", f"the application computed for {COMPUTING_SECONDS:g} s without waiting{place}")

    def abort_as_unsupported(self, what: str) -> NoReturn:
        """End the run as bad input, even if the application catches the exception."""
        if self._ending is None:
            place = _format_first_app_frame(walk_stack(inspect.currentframe()), " ({})")
            self._refusal = NotSimulatedError(f"the application{place} {what}")
        self._end_run("exception", what)
        raise RunEnded

    def _record_log_line(self, line: str) -> None:
        if self._ending is None:
            self._journal.add_event(_current_process_name(), f"logs: {clean_line(line)}")

    # -- services -----------------------------------------------------------------------------------------------

    def start_supervised_service(self, name: str, start: Start) -> asyncio.Future[object]:
        """Start a service, and return the future of the result of its last life."""
        if name in self._services or name == "app":
            self.abort_as_unsupported(f"started two services named {printable(name)}; give each service its own name")
        loop, origin = asyncio.get_running_loop(), copy_context()
        result: asyncio.Future[object] = loop.create_future()

        async def live() -> None:
            task = asyncio.current_task()
            assert task is not None
            result.add_done_callback(lambda _: task.cancel())
            try:
                value = await start()
            except Exception as error:  # noqa: BLE001 - a service that fails ends the run
                self._end_run(*self._classify_and_describe_error(error))
            else:
                if not result.done():
                    result.set_result(value)

        def begin() -> None:
            context, process = origin.copy(), Process(name)
            context.run(PROCESS.set, process)
            self._services[name] = process, lambda: loop.is_closed() or loop.call_soon_threadsafe(begin)
            self._processes.setdefault(loop, []).append(process)
            if not result.done() and self._ending is None:
                _ = loop.create_task(live(), context=context)

        begin()
        return result

    def _crash_service(self, crash: CrashService) -> None:
        process, restart = self._services.get(crash.service, (None, None))
        if process is None or restart is None or process.is_dead or self._ending is not None:
            return
        process.is_dead = True
        self.databases.roll_back(process)
        for transport in self._transports:
            if transport.process is process:
                transport.abort()
        self._world.after(crash.lasting_ms * MILLISECOND, partial(Context().run, restart))  # type: ignore[arg-type]

    def _revive_crashed_services(self, then: Callable[[VirtualLoop], None], loop: VirtualLoop) -> None:
        for process in self._processes.pop(loop, ()):
            process.is_dead = False
            self._services[process.name] = Process(process.name), lambda: None  # It cannot crash any more.
            loop.requeue_frozen_callbacks()
        then(loop)

    # -- for the loop -------------------------------------------------------------------------------------------

    def create_loop(self) -> VirtualLoop:
        """Return a new event loop."""
        self._loops.append(VirtualLoop(self))
        return self._loops[-1]

    async def connect(self, factory: Callable[[], Any], host: object, port: object, options: dict[str, Any]) -> Any:  # noqa: ANN401
        """Open a connection. Any host but a server's name stands for a load balancer, which picks a running server."""
        if str(port) != str(PORT):
            self.abort_as_unsupported(
                f"connected to {printable(f'{host}:{port}')}; only NATS on port {PORT} is simulated, so use --exec"
            )
        if options.get("ssl"):
            self.abort_as_unsupported("asked for TLS, which the simulated servers do not offer")
        running = [each.name for each in self._cluster.hosts if each.life is not ProcessState.DOWN] or self._servers
        server = str(host) if host in self._servers else running[self._rng.below(len(running))]
        protocol, traffic = factory(), Traffic(self._journal, _current_process_name(), server)
        transport = SimulatedTransport(self.scheduler, protocol, traffic)
        transport.line = self._cluster.connect(transport, ADMINISTRATOR, server)
        self._transports.append(transport)
        try:
            await transport.opened
        except BaseException:
            transport.abort()
            raise
        return transport, protocol


def _current_process_name() -> str:
    process = PROCESS.get()
    return "app" if process is None else printable(process.name)


def _is_error_of_application(error: BaseException) -> bool:
    return isinstance(error, Exception) and bool(_format_first_app_frame(walk_tb(error.__traceback__), "{}"))


def _find_assertion_error(error: BaseException) -> AssertionError | None:
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(_find_assertion_error, error.exceptions)), None)
    return error if isinstance(error, AssertionError) else None


def _format_first_app_frame(frames: Iterable[tuple[FrameType, int]], template: str) -> str:
    """Format the first of ``frames`` that is in the application's code, or return an empty string."""
    for frame, line in frames:
        if frame.f_code is AppHost._run_app_entry_point.__code__:  # noqa: SLF001 - its callers are not the application
            break
        if is_own_file(frame.f_code.co_filename):
            return template.format(f"{printable(Path(frame.f_code.co_filename).name)}:{line}")
    return ""
