"""Hosts an application during one run: starts it, connects it, crashes its services, and records how it ended."""

from __future__ import annotations

import asyncio
import io
import logging
import re
import sys
import warnings
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout, suppress
from contextvars import Context, copy_context
from functools import partial
from pathlib import Path
from traceback import extract_tb
from typing import Any, Final, NoReturn, TextIO, TypeAlias, final

from refjs.explain.phrases import text
from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.app.isolation import isolated_environment
from sim.app.loop import VirtualLoop, create_loop
from sim.app.services import PROCESS, Process, Start
from sim.app.sockets import PORT, SimulatedTransport
from sim.app.traffic import Journal, Traffic
from sim.cluster.jetstream_cluster import JetStreamCluster
from sim.histories.history import History
from sim.histories.records import AppEvent, AppRan
from sim.plans.actions import ADMINISTRATOR, CrashService
from sim.plans.plan import BadPlanError, Plan
from sim.world.world import World

Main: TypeAlias = Callable[[list[str]], Coroutine[Any, Any, object]]

START_MS: Final = 12_000
"""The time at which the application starts. A new cluster has elected its leader by then."""
PATIENCE_NS: Final[Nanos] = 3600 * SECOND
"""How long the application may take to return after the end of its plan."""
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")


class NotSimulatedError(BadPlanError):
    """The application used something that the simulator cannot provide. The error message is one sentence."""


def server_urls(servers: tuple[str, ...]) -> list[str]:
    """Return the URLs under which an application reaches the simulated servers."""
    return [f"nats://{name}:{PORT}" for name in servers]


@final
class AppHost:
    """One run of an application. ``load`` returns its ``main``, and ``file`` is the file that defines it."""

    def __init__(self, load: Callable[[], Main], file: str, world: World, history: History, cluster: object) -> None:
        assert isinstance(cluster, JetStreamCluster)
        self._load = load
        self._file = file
        self._world = world
        self._history = history
        self._cluster = cluster
        self._loop = create_loop(world, self)
        self._journal = Journal(lambda: self._loop.now, cluster.target_stream)
        self._transports: list[SimulatedTransport] = []
        self._services: dict[str, tuple[Process, Callable[[], None]]] = {}
        """The current process of each service, and the function that starts the service again."""
        self._servers: tuple[str, ...] = ()
        self._set_clock: Callable[[], None] = lambda: None
        self._ending: tuple[str, str] | None = None
        self._ended_at: Nanos = 0
        self._refusal: NotSimulatedError | None = None

    @contextmanager
    def running(self, plan: Plan) -> Iterator[None]:
        """Schedule the application, let the caller play the plan, and then wait for the application to end."""
        self._servers = plan.server_names
        self._world.at(START_MS * MILLISECOND, lambda: self._loop.call_soon(self._start_main, context=_context("app")))
        for crash in [each for each in plan.clients or () if isinstance(each, CrashService)]:
            self._world.at(crash.at_ms * MILLISECOND, partial(self._crash_service, crash))
        with ExitStack() as stack:
            self._set_clock = stack.enter_context(
                isolated_environment(self._loop, self._world.seed, self._reject_application)
            )
            stack.enter_context(_capture_output(self._loop, self._record_log_line, self.raised))
            stack.enter_context(warnings.catch_warnings())
            # A client may abandon a connection after a fault. A simulated connection holds no resource.
            warnings.filterwarnings("ignore", "unclosed <StreamWriter", ResourceWarning)
            stack.callback(self._finalize_tasks)
            yield
            deadline = self._world.now + PATIENCE_NS
            while self._ending is None and self._world.now < deadline:
                self._world.run_until(self._world.now + SECOND)
            self._end_run("stalled", self._describe_stall())
        if self._refusal is not None:
            raise self._refusal
        assert self._ending is not None
        events = tuple(AppEvent(each.at, each.who, each.text, each.is_unusual) for each in self._journal.events)
        digest, services = self._journal.digest.hexdigest(), tuple(self._services)
        self._history.add(AppRan(self._world.now, *self._ending, self._ended_at, digest, services, events))

    def _start_main(self) -> None:
        async def call() -> None:
            await self._load()(server_urls(self._servers))

        self._main = self._loop.create_task(call(), name="main")
        self._main.add_done_callback(self._on_main_done)

    def _on_main_done(self, task: asyncio.Task[None]) -> None:
        error = asyncio.CancelledError("main was cancelled") if task.cancelled() else task.exception()
        if error is None:
            self._end_run("returned", "")
        else:
            self._fail(error)

    def _end_run(self, outcome: str, detail: str) -> None:
        if self._ending is None:
            self._ending, self._ended_at = (outcome, detail), self._loop.now
            self._loop.close()
            for transport in self._transports:
                transport.abort()

    def _fail(self, error: BaseException) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if isinstance(error, NotImplementedError) and "asyncio" in extract_tb(error.__traceback__)[-1].filename:
            with suppress(NotSimulatedError):
                self._reject_application(
                    f"called {extract_tb(error.__traceback__)[-1].name}, which is not simulated", error
                )
        lines = [frame for frame in extract_tb(error.__traceback__) if frame.filename == self._file]
        said = text(str(error).partition("\n")[0]) or (text(lines[-1].line or "") if lines else "")
        is_assertion = isinstance(error, AssertionError)
        kind = "" if is_assertion else f"{type(error).__name__}: "
        self._end_run("assertion" if is_assertion else "exception", f"{kind}{said}{self._find_source_line(error)}")

    def _find_source_line(self, error: BaseException | None = None) -> str:
        """Return the innermost line of the application's file, in a traceback or in the current call stack."""
        if error is None:
            frame, lines = sys._getframe(), list[int | None]()  # noqa: SLF001 - documented
            while frame.f_back is not None and not lines:
                frame = frame.f_back
                lines += [frame.f_lineno] if frame.f_code.co_filename == self._file else []
        else:
            lines = [each.lineno for each in extract_tb(error.__traceback__) if each.filename == self._file]
        return f" ({Path(self._file).name}:{lines[-1]})" if lines else ""

    def _describe_stall(self) -> str:
        """Say where ``main`` is waiting."""
        if self._ending is not None:
            return ""
        waiting, place = self._main.get_coro(), ""
        while (frame := getattr(waiting, "cr_frame", None)) is not None:
            if frame.f_code.co_filename == self._file:
                place = f"; it waits at {Path(self._file).name}:{frame.f_lineno}"
            waiting = waiting.cr_await
        return f"main had not returned a simulated hour after the last fault{place}"

    def _reject_application(self, what: str, cause: BaseException | None = None) -> NoReturn:
        """End the run as bad input, even if the application catches the exception."""
        error = NotSimulatedError(f"the application{self._find_source_line(cause)} {what}")
        if self._ending is None:
            self._refusal = error
        self._end_run("exception", str(error))
        raise error

    def _record_log_line(self, line: str) -> None:
        if self._ending is None:
            self._journal.add(_current_process_name(), f"logs: {text(_COLOUR.sub('', line))}")

    def _finalize_tasks(self) -> None:
        """Finalise the unfinished tasks now, so that their cleanup code does not run during a later run."""
        self._end_run("stalled", "")
        with self._loop.inside(), warnings.catch_warnings():
            warnings.simplefilter("ignore")
            for task in list(self._loop.tasks):
                for _ in range(8):  # Cleanup code that awaits needs one attempt for each await.
                    with suppress(Exception, asyncio.CancelledError):
                        task.get_coro().close()

    # -- services -----------------------------------------------------------------------------------------------

    def supervise(self, name: str, start: Start) -> asyncio.Future[object]:
        """Start a service, and return the future of the result of its last life."""
        if name in self._services or name == "app":
            self._reject_application(f"started two services named {text(name)}; give each service its own name")
        result: asyncio.Future[object] = self._loop.create_future()
        origin = copy_context()

        async def live() -> None:
            task = asyncio.current_task()
            assert task is not None
            result.add_done_callback(lambda _: task.cancel())
            try:
                result.set_result(await start())
            except Exception as error:  # noqa: BLE001 - a service that fails ends the run
                self._fail(error)

        def begin() -> None:
            context, process = origin.copy(), Process(name)
            context.run(PROCESS.set, process)
            self._services[name] = process, begin
            if not result.done():
                self._loop.create_task(live(), context=context)

        begin()
        return result

    def _crash_service(self, crash: CrashService) -> None:
        process, begin = self._services.get(crash.service, (None, None))
        if process is None or begin is None or process.is_dead or self._ending is not None:
            return
        process.is_dead = True
        for transport in self._transports:
            if transport.process is process:
                transport.abort()
        self._world.after(crash.lasting_ms * MILLISECOND, lambda: self._loop.call_soon(begin, context=Context()))

    # -- for the loop -------------------------------------------------------------------------------------------

    def entering(self) -> None:
        """Set the wall clock before the application's code runs."""
        self._set_clock()

    def raised(self, error: BaseException) -> None:
        """End the run if a background task or a callback has failed an assertion, or has called ``sys.exit``."""
        is_group = isinstance(error, BaseExceptionGroup) and error.subgroup(AssertionError) is not None
        if isinstance(error, SystemExit) and not error.code:
            self._end_run("returned", "")
        elif is_group or isinstance(error, AssertionError | SystemExit):
            self._fail(error)

    async def connect(self, factory: Callable[[], Any], host: object, port: object, options: dict[str, Any]) -> Any:  # noqa: ANN401
        """Open a connection to a simulated server."""
        if not isinstance(host, str) or host not in self._servers or str(port) != str(PORT):
            self._reject_application(f"connected to {text(f'{host}:{port}')}; use only the URLs that main receives")
        if options.get("ssl"):
            self._reject_application("asked for TLS, which the simulated servers do not offer")
        protocol = factory()
        transport = SimulatedTransport(
            self._world, self._loop, protocol, Traffic(self._journal, _current_process_name(), host)
        )
        transport.line = self._cluster.connect(transport, ADMINISTRATOR, host)
        self._transports = [*(each for each in self._transports if not each.is_closing()), transport]
        try:
            await transport.opened
        except BaseException:
            transport.abort()
            raise
        return transport, protocol


def _context(name: str) -> Context:
    context = Context()
    context.run(PROCESS.set, Process(name))
    return context


def _current_process_name() -> str:
    process = PROCESS.get()
    return "app" if process is None else text(process.name)


def _list_loggers() -> list[logging.Logger]:
    named = logging.root.manager.loggerDict.values()
    return [logging.root, *(each for each in named if isinstance(each, logging.Logger))]


def _is_null_handler(handler: logging.Handler) -> bool:
    return isinstance(handler, logging.NullHandler)


@contextmanager
def _capture_output(
    loop: VirtualLoop, said: Callable[[str], None], raised: Callable[[BaseException], None]
) -> Iterator[None]:
    """Send the application's log records and printed lines to ``said`` instead of the terminal."""

    class Lines(io.StringIO):
        def write(self, data: str) -> int:
            if not loop.is_inside():
                # A log handler from an earlier run may still hold that run's stream.
                return (real if sys.stdout is self else sys.stdout).write(data)
            *lines, rest = (self.getvalue() + data).split("\n")
            self.seek(0)
            self.truncate()
            super().write(rest)
            for line in filter(None, lines):
                said(line)
            return len(data)

    class Records(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            error = record.exc_info[1] if record.exc_info else None
            if loop.is_inside():
                said(record.getMessage() + (f" ({error!r})" if error else ""))
                if error is not None:  # nats-py only logs the exceptions of message callbacks.
                    raised(error)

    real: TextIO = sys.stdout
    root = logging.getLogger()
    handlers, level = {logger: list(logger.handlers) for logger in _list_loggers()}, root.level
    root.handlers = [Records()]
    root.setLevel(logging.INFO)
    try:
        with redirect_stdout(Lines()):
            yield
    finally:
        for logger in _list_loggers():  # FastStream, for example, adds a handler in every run.
            logger.handlers = handlers.get(logger, [each for each in logger.handlers if _is_null_handler(each)])
        root.setLevel(level)
