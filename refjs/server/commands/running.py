"""Runs the server as a process, with signal handling, a PID file and a ports file (docs/spec/config-cli).

SIGINT and SIGTERM shut the server down cleanly. SIGQUIT dumps the thread stacks before the shutdown.
"""

import asyncio
import faulthandler
import gc
import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, final

from refjs.configuration.options import ServerOptions
from refjs.configuration.values import ConfigError
from refjs.core.types.log_line import Level
from refjs.server.commands.chosen_options import options_from_file_and_flags
from refjs.server.commands.flags import Values
from refjs.server.event_loop import NO_FILE
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.loop import run_loop
from refjs.server.server import Server
from refjs.server.settings.check import check
lazy from refjs.server.machine import memory

CLEAN: Final = 0
CANNOT_START: Final = 1
BROKEN: Final = 2
_SWITCH_SECONDS: Final = 0.001
"""How long a worker thread may hold the GIL before it yields to the event loop thread."""
_COLLECTIONS: Final = (10_000, 5, 2_000)
"""The garbage collector's thresholds (``gc.set_threshold``).

Handling a message creates no reference cycles, so full collections are left to ``memory.collect_garbage_regularly``.
The thresholds for young objects are low, so that each garbage collection pauses the server only briefly.
"""
_IDLE_SECONDS: Final = 1
"""How long after the first client connects the server starts returning free memory to the OS.

A server that exits within a second of its first connection never has to import the code that releases memory.
"""
_ENDING: Final = {signal.SIGINT: CLEAN, signal.SIGQUIT: BROKEN}
_TRAPPED: Final = {
    signal.SIGQUIT: "quit",
    signal.SIGINT: "interrupt",
    signal.SIGTERM: "terminated",
    signal.SIGHUP: "hangup",
    signal.SIGUSR1: "user defined signal 1",
    signal.SIGUSR2: "user defined signal 2",
}


def run_server_until_signal(options: ServerOptions, flags: Values) -> int:
    """Run a server until a signal stops it, and return the exit code.

    After each configuration reload, ``flags`` still override the settings in the configuration file.
    """

    async def main(log: Log) -> int:
        gc.disable()  # Loading a large store creates millions of objects, and none of them is garbage.
        return await run_server(Server(options, log), flags, _freeze_heap_and_enable_gc)

    return set_up_process_and_run(options, main)


def _freeze_heap_and_enable_gc() -> None:
    """Enable garbage collection for new objects. A deleted stream frees its older objects itself."""
    gc.freeze()
    gc.enable()


def set_up_process_and_run(options: ServerOptions, main: Callable[[Log], Coroutine[None, None, int]]) -> int:
    """Open the log, tune the process for serving, and run ``main`` on the event loop.

    The process exits as soon as ``main`` returns. The exit code is returned only if the log cannot be opened, or if a
    profiler or tracer is active.
    """
    try:
        log = open_log(options)
    except OSError as error:
        sys.stderr.write(f"error opening file: {_format_go_style_open_error(options.log_file, error)}\n")
        return CANNOT_START
    gc.freeze()  # Exclude the imported modules from garbage collection.
    gc.set_threshold(*_COLLECTIONS)
    gc.enable()
    sys.setswitchinterval(_SWITCH_SECONDS)
    return run_loop(_run_and_exit(main(log)))


def open_log(options: ServerOptions) -> Log:
    """Return the log that ``options`` describe. Raise ``OSError`` if its file cannot be opened."""
    return Log(
        options.log_file,
        debug=options.debug,
        trace=options.trace,
        with_time=options.log_time,
        utc=options.log_time_utc,
        size_max=options.log_size_limit,
        files_max=options.log_max_num,
        as_json=options.log_json,
    )


async def _run_and_exit(main: Coroutine[None, None, int]) -> int:
    """Run ``main``, which closes the store and the log, and exit without finalizing the interpreter (CFG-CLI-016).

    Freeing every object takes tens of milliseconds, or seconds if the server holds much data. Profilers and coverage
    tools write their results during a normal exit, so they get one.
    """
    code = await main
    if sys.getprofile() is not None or sys.gettrace() is not None or "cProfile" in sys.modules:
        return code
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError, AttributeError):  # The stream may be closed or missing.
            stream.flush()
    os._exit(code)


async def run_server(
    server: Server, flags: Values, started: Callable[[], None] = lambda: None, *, outlives_failure: bool = False
) -> int:
    """Run ``server`` until a signal or an error stops it. ``started`` is called after its ports are open.

    With ``outlives_failure``, only a signal ends the call, because the process also runs other servers.
    """
    log = server.log
    server.met = partial(_tune_memory_on_first_client, server, is_alone=not outlives_failure)
    try:
        write_pid_file(server.options)
        await server.start()
        started()
    except StartError as error:
        log.write(Level.FATAL, str(error))
        await server.close()
        return CANNOT_START
    ended = _install_signal_handlers(server, flags)
    write_ports_file(server)
    log.write_info("Server is ready")
    try:
        if outlives_failure:
            await ended
        await asyncio.wait((ended, server.failure), return_when=asyncio.FIRST_COMPLETED)
        if server.failure.done():
            return _log_fatal_error(server.failure, log)
        log.write_info("Initiating Shutdown...")
        return ended.result()
    finally:
        _remove_ports_file(server.options)
        await server.close()
        log.write_info("Server Exiting..")
        log.close()


def _tune_memory_on_first_client(server: Server, *, is_alone: bool) -> None:
    """Configure the C allocator to keep freed memory for reuse, and schedule the start of ``MemoryTrimmer``.

    The allocator settings must be applied before client traffic makes the heap grow. ``MemoryTrimmer`` returns free
    memory to the OS after many clients have disconnected.
    """
    memory.retain_freed_memory()
    asyncio.get_running_loop().call_later(_IDLE_SECONDS, partial(_start_memory_trimmer, server, is_alone=is_alone))


def _start_memory_trimmer(server: Server, *, is_alone: bool) -> None:
    loop, collect = asyncio.get_running_loop(), memory.clear_free_lists
    if is_alone:  # A process with test servers discards whole cores, which must not stay frozen.
        collect = memory.collect_garbage
        memory.collect_garbage_regularly(loop)
    trimmer = memory.MemoryTrimmer(loop, partial(memory.return_free_memory_to_os, collect))
    server.set_disconnect_callback(trimmer.schedule_trim_on_disconnect)
    trimmer.schedule_trim_on_disconnect()  # Many clients may already have connected and disconnected.


def _log_fatal_error(failure: asyncio.Future[None], log: Log) -> int:
    error = failure.exception()
    assert error is not None, "the failure future must hold an exception"
    for line in "".join(traceback.format_exception(error)).splitlines():
        log.write(Level.ERROR, line)
    log.write(Level.FATAL, f"Stopped serving: {error!r}")
    return BROKEN


def _install_signal_handlers(server: Server, flags: Values) -> asyncio.Future[int]:
    """Install the signal handlers (CFG-CLI-008).

    Return a future that receives the exit code when a signal requests a shutdown.
    """
    loop = asyncio.get_running_loop()
    server.reread = partial(reload_config, server, flags, asyncio.Lock())
    signals = _Signals(server, loop)
    for number in _TRAPPED:
        loop.add_signal_handler(number, signals.handle_signal, number)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _TRAPPED)  # Deliver the signals that arrived during startup.
    # On SIGQUIT, print the stack of every thread and then call the regular signal handler.
    faulthandler.register(signal.SIGQUIT, all_threads=True, chain=True)
    return signals.ended


@final
class _Signals:
    """The signal handlers of a running server."""

    def __init__(self, server: Server, loop: asyncio.AbstractEventLoop) -> None:
        self._server = server
        self._loop = loop
        self._retiring: asyncio.Task[None] | None = None
        self._reloads: list[asyncio.Future[str]] = []
        self.ended: asyncio.Future[int] = loop.create_future()
        """A future that receives the exit code when the server should shut down."""

    def handle_signal(self, number: signal.Signals) -> None:
        """Handle the signal ``number``."""
        if number is signal.SIGTERM:
            # If SIGUSR2 (lame duck mode) and SIGTERM are pending together, SIGTERM can be delivered first. Defer the
            # handling of SIGTERM, so that a pending SIGUSR2 takes effect before SIGTERM does.
            self._loop.call_soon(self._shut_down_unless_lame_duck)
        elif number in _ENDING:
            self._request_exit_with_code(_ENDING[number])
        self._server.log.write_info(f'Trapped "{_TRAPPED[number]}" signal')
        if number is signal.SIGUSR1:
            _reopen_log(self._server.log)
        elif number is signal.SIGHUP:
            self._reloads = [each for each in self._reloads if not each.done()]
            self._reloads.append(asyncio.ensure_future(self._server.reread()))
        elif number is signal.SIGUSR2 and self._retiring is None:
            self._retiring = self._loop.create_task(self._enter_lame_duck_mode())

    async def _enter_lame_duck_mode(self) -> None:
        await self._server.enter_lame_duck_mode()
        self._request_exit_with_code(CLEAN)

    def _shut_down_unless_lame_duck(self) -> None:
        """Shut down, unless the server is in lame duck mode (PRO-LIV-003).

        In lame duck mode, the server shuts down after its last client has disconnected.
        """
        if self._retiring is None:
            self._request_exit_with_code(CLEAN)

    def _request_exit_with_code(self, code: int) -> None:
        if not self.ended.done():
            self.ended.set_result(code)


def _reopen_log(log: Log) -> None:
    reopened = log.reopen()
    log.write_info("File log re-opened" if reopened else "File log re-open ignored, not a file logger")


async def reload_config(server: Server, flags: Values, lock: asyncio.Lock) -> str:
    """Reload the configuration file. Return an error message, or an empty string on success.

    If the new configuration is invalid or needs a restart, the server logs the error and keeps the old configuration.
    Parsing a large configuration file can take a second. Reloads run one at a time and parse the file in a worker
    thread, so that the server keeps serving clients.
    """
    failed = "Failed to reload server configuration"
    if not server.options.config_file:
        server.log.write(Level.ERROR, f"{failed}: {NO_FILE}")
        return NO_FILE
    async with lock:
        try:
            loop = asyncio.get_running_loop()
            _apply_reloaded_options(server, await loop.run_in_executor(None, _reread_options, flags, server.options))
        except (ConfigError, StartError) as error:
            server.log.write(Level.ERROR, f"{failed}: {error}")
            return str(error)
    return ""


def _reread_options(flags: Values, before: ServerOptions) -> ServerOptions:
    from refjs.server.reload import reuse_unchanged_auth_entries  # noqa: PLC0415 - most servers never reload

    options = options_from_file_and_flags(flags)
    check(options)
    return reuse_unchanged_auth_entries(before, options)


def _apply_reloaded_options(server: Server, options: ServerOptions) -> None:
    before = server.options
    server.reload(options)
    if options.pid_file != before.pid_file:
        write_pid_file(options)
    if options.ports_file_dir != before.ports_file_dir:
        _remove_ports_file(before)
        write_ports_file(server)


def write_pid_file(options: ServerOptions) -> None:
    """Write the process ID to the configured file, if any. Raise ``StartError`` if that fails."""
    if not options.pid_file:
        return
    try:
        descriptor = os.open(options.pid_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(str(os.getpid()))
    except OSError as error:
        raise StartError(f"Could not write pidfile: {_format_go_style_open_error(options.pid_file, error)}") from error


def _ports_file_path(options: ServerOptions) -> Path:
    return Path(options.ports_file_dir) / f"{_program_name()}_{os.getpid()}.ports"


def _remove_ports_file(options: ServerOptions) -> None:
    if options.ports_file_dir:
        _ports_file_path(options).unlink(missing_ok=True)


def write_ports_file(server: Server) -> None:
    """Write the file that lists the server's listening ports.

    The ports file is written atomically, because test harnesses read the file as soon as it exists.
    """
    if not server.options.ports_file_dir:
        return
    path = _ports_file_path(server.options)
    temporary = path.with_suffix(".tmp")
    try:
        temporary.write_text(json.dumps(server.ports(), separators=(",", ":")), encoding="utf-8")
        temporary.rename(path)
    except OSError as error:
        server.log.write(
            Level.ERROR, f"Error writing ports file ({path}): {_format_go_style_open_error(str(path), error)}"
        )


def _program_name() -> str:
    name = Path(sys.argv[0]).name
    return "refjs" if name in ("__main__.py", "-m", "-c", "") else name


def _format_go_style_open_error(path: str, error: OSError) -> str:
    return f"open {path}: {os.strerror(error.errno or 0).lower()}"
