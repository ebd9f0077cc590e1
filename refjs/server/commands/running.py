"""A server as a process: its signals, and the files that tell its id and its ports (docs/spec/config-cli).

INT and TERM end it cleanly, QUIT dumps the stacks first.
"""

from __future__ import annotations

import asyncio
import faulthandler
import gc
import json
import os
import signal
import sys
import traceback
from functools import partial
from pathlib import Path
from typing import Final, final

from refjs.server.commands.chosen_options import read_options
from refjs.server.commands.flags import Values
from refjs.server.conf.values import ConfigError
from refjs.server.event_loop import NO_FILE
from refjs.server.listen import Sockets, StartError
from refjs.server.log.logs import Log
from refjs.server.machine import memory
from refjs.server.machine.descriptors import raise_limit
from refjs.server.machine.loop import run_loop
from refjs.server.options import ServerOptions
from refjs.server.server import Server
from refjs.server.settings.check import check
from refjs.storage.body_store import LostBodyError
from refjs.types.log_line import Level

CLEAN: Final = 0
CANNOT_START: Final = 1
BROKEN: Final = 2
_SWITCH_SECONDS: Final = 0.001
"""After how long a thread that works lets the one go on that serves all clients."""
_COLLECTIONS: Final = (10_000, 5, 2_000)
"""When garbage is looked for (``gc.set_threshold``): all of it seldom, for messages leave none that only the collector
finds, and never much at once, for nothing else is done meanwhile."""
_IDLE_SECONDS: Final = 1
"""After how long with clients memory is given back; a server that is only probed loads less."""
_ENDING: Final = {signal.SIGINT: CLEAN, signal.SIGQUIT: BROKEN}
_TRAPPED: Final = {
    signal.SIGQUIT: "quit",
    signal.SIGINT: "interrupt",
    signal.SIGTERM: "terminated",
    signal.SIGHUP: "hangup",
    signal.SIGUSR1: "user defined signal 1",
    signal.SIGUSR2: "user defined signal 2",
}


def serve(options: ServerOptions, flags: Values, sockets: Sockets) -> int:
    """Run a server until a signal ends it; return the exit code.  A reload puts ``flags`` over the file again."""
    try:
        log = Log(
            options.log_file,
            debug=options.debug,
            trace=options.trace,
            with_time=options.log_time,
            utc=options.log_time_utc,
            size_max=options.log_size_limit,
            files_max=options.log_max_num,
            as_json=options.log_json,
        )
    except OSError as error:
        sys.stderr.write(f"error opening file: {_go_open_error(options.log_file, error)}\n")
        return CANNOT_START
    raise_limit()
    gc.freeze()  # what was loaded stays
    gc.set_threshold(*_COLLECTIONS)
    gc.enable()
    sys.setswitchinterval(_SWITCH_SECONDS)
    return run_loop(_serve(Server(options, log, sockets), flags))


async def _serve(server: Server, flags: Values) -> int:
    log = server.log
    server.met = partial(_meet_first_client, server)
    try:
        _write_pid(server.options)
        await server.start()
    except StartError as error:
        log.write(Level.FATAL, str(error))
        await server.close()
        return CANNOT_START
    ended = _trap_signals(server, flags)
    _write_ports(server)
    log.note("Server is ready")
    try:
        await asyncio.wait((ended, server.failure), return_when=asyncio.FIRST_COMPLETED)
        if server.failure.done():
            return _report(server.failure, log)
        log.note("Initiating Shutdown...")
        return ended.result()
    finally:
        _remove_ports(server.options)
        await server.close()
        log.note("Server Exiting..")
        log.close()


def _meet_first_client(server: Server) -> None:
    """Keep memory between the turns, before there is much of it, and soon give it back after crowds."""
    memory.keep_between_turns()
    asyncio.get_running_loop().call_later(_IDLE_SECONDS, _trim_memory, server)


def _trim_memory(server: Server) -> None:
    trimmer = memory.MemoryTrimmer(asyncio.get_running_loop())
    server.on_disconnect(trimmer.left)
    trimmer.left()  # for a crowd may have come and gone already


def _report(failure: asyncio.Future[None], log: Log) -> int:
    error = failure.exception()
    assert error is not None, "a failure is set with its reason"
    if isinstance(error, LostBodyError):
        log.write(
            Level.FATAL, f"Stopped serving: a stream's index is lost: {error}; restart to recover the remaining data"
        )
        return BROKEN
    for line in "".join(traceback.format_exception(error)).splitlines():
        log.write(Level.ERROR, line)
    log.write(Level.FATAL, f"Stopped serving: {error!r}")
    return BROKEN


def _trap_signals(server: Server, flags: Values) -> asyncio.Future[int]:
    """Handle the signals of CFG-CLI-008; return what gets the exit code when one of them asks for the end."""
    loop = asyncio.get_running_loop()
    server.reread = partial(_reload, server, flags, asyncio.Lock())
    signals = _Signals(server, loop)
    for number in _TRAPPED:
        loop.add_signal_handler(number, signals.trapped, number)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _TRAPPED)  # what came while the server was loaded comes now
    faulthandler.register(signal.SIGQUIT, all_threads=True, chain=True)  # dump, then what is set above
    return signals.ended


@final
class _Signals:
    """What signals ask of a running server."""

    def __init__(self, server: Server, loop: asyncio.AbstractEventLoop) -> None:
        self._server = server
        self._loop = loop
        self._retiring: asyncio.Task[None] | None = None
        self._reloads: list[asyncio.Future[str]] = []
        self.ended: asyncio.Future[int] = loop.create_future()
        """Gets the exit code."""

    def trapped(self, number: signal.Signals) -> None:
        """Do what ``number`` asks for."""
        if number is signal.SIGTERM:
            self._loop.call_soon(self._terminate)  # SIGUSR2, sent right before it, is told of after it
        elif number in _ENDING:
            self._end(_ENDING[number])
        self._server.log.note(f'Trapped "{_TRAPPED[number]}" signal')
        if number is signal.SIGUSR1:
            _reopen_log(self._server.log)
        elif number is signal.SIGHUP:
            self._reloads = [each for each in self._reloads if not each.done()]
            self._reloads.append(asyncio.ensure_future(self._server.reread()))
        elif number is signal.SIGUSR2 and self._retiring is None:
            self._retiring = self._loop.create_task(self._retire())

    async def _retire(self) -> None:
        await self._server.retire()
        self._end(CLEAN)

    def _terminate(self) -> None:
        """End, unless the server is a lame duck: that ends when its clients are gone (PRO-LIV-003)."""
        if self._retiring is None:
            self._end(CLEAN)

    def _end(self, code: int) -> None:
        if not self.ended.done():
            self.ended.set_result(code)


def _reopen_log(log: Log) -> None:
    reopened = log.reopen()
    log.note("File log re-opened" if reopened else "File log re-open ignored, not a file logger")


async def _reload(server: Server, flags: Values, lock: asyncio.Lock) -> str:
    """Read the configuration again; keep the old one, and say why, where the new one is bad, or changes too much.

    A long one takes a second to read: that is done in a thread, one after the other, while clients are served.
    """
    failed = "Failed to reload server configuration"
    if not server.options.config_file:
        server.log.write(Level.ERROR, f"{failed}: {NO_FILE}")
        return NO_FILE
    async with lock:
        try:
            loop = asyncio.get_running_loop()
            _go_on_with(server, await loop.run_in_executor(None, _read_again, flags, server.options))
        except (ConfigError, StartError) as error:
            server.log.write(Level.ERROR, f"{failed}: {error}")
            return str(error)
    return ""


def _read_again(flags: Values, before: ServerOptions) -> ServerOptions:
    from refjs.server.reload import with_known_records  # noqa: PLC0415 - most are never reloaded

    options = read_options(flags)
    check(options)
    return with_known_records(before, options)


def _go_on_with(server: Server, options: ServerOptions) -> None:
    before = server.options
    server.reload(options)
    if options.pid_file != before.pid_file:
        _write_pid(options)
    if options.ports_file_dir != before.ports_file_dir:
        _remove_ports(before)
        _write_ports(server)


def _write_pid(options: ServerOptions) -> None:
    if not options.pid_file:
        return
    try:
        descriptor = os.open(options.pid_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(str(os.getpid()))
    except OSError as error:
        raise StartError(f"Could not write pidfile: {_go_open_error(options.pid_file, error)}") from error


def _ports_file(options: ServerOptions) -> Path:
    return Path(options.ports_file_dir) / f"{_program_name()}_{os.getpid()}.ports"


def _remove_ports(options: ServerOptions) -> None:
    if options.ports_file_dir:
        _ports_file(options).unlink(missing_ok=True)


def _write_ports(server: Server) -> None:
    """Write the ports file, whole or not at all: harnesses read it as soon as it exists."""
    if not server.options.ports_file_dir:
        return
    path = _ports_file(server.options)
    temporary = path.with_suffix(".tmp")
    try:
        temporary.write_text(json.dumps(server.ports(), separators=(",", ":")), encoding="utf-8")
        temporary.rename(path)
    except OSError as error:
        server.log.write(Level.ERROR, f"Error writing ports file ({path}): {_go_open_error(str(path), error)}")


def _program_name() -> str:
    name = Path(sys.argv[0]).name
    return "refjs" if name in ("__main__.py", "-m", "-c", "") else name


def _go_open_error(path: str, error: OSError) -> str:
    return f"open {path}: {os.strerror(error.errno or 0).lower()}"
