"""Controls a server process that a user's command starts with a temporary store."""

import os
import re
import shlex
import shutil
import signal
import socket
import tempfile
import weakref
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType
from typing import Final, Self, final

from refjs.conform.connections.access import ANY_PORT, LOOPBACK, access_of
from refjs.conform.connections.link import TargetError, parse_url
from refjs.conform.connections.redaction import Secrets, redact_command
from refjs.conform.language.matching import Json
from refjs.conform.owned import configuration
from refjs.support.processes import supervisor
from refjs.support.processes.ports import reserve_port
from refjs.support.processes.supervisor import poll_for

HOST: Final = LOOPBACK
_PORT: Final = ANY_PORT
_STORE: Final = "{store}"
_CONFIG: Final = "{config}"
_ADAPTED: Final = re.compile(r"\{config(?P<suffix>\.\w{1,9})?:(?P<adapter>[^{}]+)\}")
_EARLIER: Final = re.compile(r"\{earlier:(?P<program>[^{}]+)\}")
_START_SECONDS: Final = 60.0
_STOP_SECONDS: Final = 20.0
_CLOSE_SECONDS: Final = 3.0
_GREETING_SECONDS: Final = 5.0
_RELOAD_SECONDS: Final = 2.0
_RELOADED: Final = b"eloaded server configuration"
_NOT_RELOADED: Final = b"ailed to reload"
_LOG_LINES: Final = 3
_LOG_SHOWN: Final = 500
_CRASH_LINES: Final = 40
_CRASH_BYTES: Final = 1 << 20
_PANIC: Final = re.compile(r"^(panic:|fatal error:|Traceback |Exception in thread |Unhandled exception)| panicked at ")
"""Matches the first line of a crash report of Go, Python, Java, .NET or Rust."""
HUNG: Final = "The process is still running, but"
"""The beginning of the log of a server that hangs."""


@final
class OwnedServer:
    """A context manager that starts a server with ``command`` on entry and stops the server on exit.

    The start command must run the server in the foreground. In the start command, ``{port}`` is replaced with the port
    to listen on and ``{store}`` with a storage directory. ``{config}`` is replaced with the path of a nats-server
    configuration file that sets both the port and the storage directory. With ``{config:ADAPTER}`` or
    ``{config.SUFFIX:ADAPTER}``, the command ADAPTER converts that file to the server's own format.
    ``{earlier:PROGRAM}`` is removed from the command. While ``is_earlier`` is set, PROGRAM replaces the first word.

    ``url`` is the address at which clients reach the server. If ``url`` is omitted, the server gets a free port on
    127.0.0.1, and the start command must contain ``{port}`` or ``{config}``. The server also gets a free port if
    ``url`` has ``{port}`` in place of its port. Every failure raises ``TargetError``, whose message includes the end of
    the server's log.
    """

    def __init__(self, command: str, url: str | None = None, *, name: str = "oracle") -> None:
        if not supervisor.has_process_groups():
            raise TargetError("Starting a server needs Unix signals. Start it yourself and pass its URL instead.")
        adapted = _ADAPTED.search(command)
        self._adapter = adapted["adapter"] if adapted else ""
        self._suffix = (adapted and adapted["suffix"]) or ".conf"
        earlier = _EARLIER.search(command)
        self._earlier = _split_command(earlier["program"]) if earlier else []
        self.has_earlier = earlier is not None
        """Whether the start command names an earlier program, whose stores the server must be able to open."""
        self.is_earlier = False
        """Whether the next start runs the earlier program."""
        self._words = _split_command(_EARLIER.sub("", _ADAPTED.sub(_CONFIG, command)))
        self._command = redact_command(command)
        self._secrets = Secrets.from_target(url, command)
        self._url = url or f"nats://{HOST}:{_PORT}"
        if _PORT in self._url and not self._command_has_placeholder(_PORT) and not self.configurable:
            raise TargetError(
                f"The address of `{self._command}` is unknown. Pass a URL, or use {_PORT} or {_CONFIG} in the command."
            )
        self.name = name
        self._has_url = self._is_placed = _PORT not in self._url
        """Whether the address is fixed. The address does not change after the first start, so clients can reconnect."""
        self._reservations = ExitStack()
        self._release = weakref.finalize(self, self._reservations.close)
        self._address = self._address_with_free_port()
        self._home = Path(tempfile.mkdtemp(prefix="refjs-owned-"))
        self._remove = weakref.finalize(self, shutil.rmtree, self._home, ignore_errors=True)
        self._log = self._home / "log"
        self._settings: Mapping[str, Json] = {}
        self._cluster: Mapping[str, Json] = {}
        self._process: supervisor.Process | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    @property
    def url(self) -> str:
        """The URL at which clients reach the server, without any login."""
        host, port = self._address
        return f"nats://{f'[{host}]' if ':' in host else host}:{port}"

    @property
    def target(self) -> str:
        """The server's URL with the login and the TLS settings. It may contain secrets."""
        return self._url.replace(_PORT, str(self._address[1]))

    @property
    def running(self) -> bool:
        """Whether the server has been started and has not been stopped since."""
        return self._process is not None

    @property
    def has_exited(self) -> bool:
        """Whether the process has ended although it was not stopped."""
        process = self._process
        return process is not None and process.poll() is not None

    def answers(self) -> bool:
        """Return whether the server sends INFO to new clients. If the server sends no INFO, kill its processes."""
        if self._process is not None and not _is_server_ready(self.target):
            self._signal_wait_and_kill_group(signal.SIGKILL)
        return self._process is not None

    def crash_log(self) -> str | None:
        """Return the end of the server's output if it has exited by itself or hangs, or else None.

        The first line says how the process ended. The output starts at the last panic message, if there is one.
        """
        process = self._process
        if process is None or (process.poll() is None and _is_server_ready(self.target)):
            return None
        ended = not all(process.poll() is None for _ in poll_for(_CLOSE_SECONDS))
        with self._log.open("rb") as log:
            log.seek(max(self._log.stat().st_size - _CRASH_BYTES, 0))
            lines = self._secrets.redact(log.read().decode(errors="replace")).splitlines()
        panics = [number for number, line in enumerate(lines) if _PANIC.search(line)]
        first = panics[-1] if panics else max(len(lines) - _CRASH_LINES, 0)
        heading = f"The process exited with code {process.returncode}." if ended else f"{HUNG} it does not send INFO."
        return "\n".join([heading, *(line[:_LOG_SHOWN] for line in lines[first : first + _CRASH_LINES])])

    @property
    def configurable(self) -> bool:
        """Whether the start command accepts a configuration file."""
        return self._command_has_placeholder(_CONFIG)

    @property
    def takes_address(self) -> bool:
        """Whether the start command accepts a port and a storage directory, so that several servers can run."""
        return self.configurable or (self._command_has_placeholder(_PORT) and self._command_has_placeholder(_STORE))

    @property
    def configured(self) -> bool:
        """Whether the server has custom settings in addition to its default configuration."""
        return bool(self._settings) or self.is_earlier

    def join(self, cluster: Mapping[str, Json]) -> None:
        """Set the ``cluster`` configuration block, which takes effect at the server's next start."""
        self._cluster = cluster

    def check_settings(self, settings: Mapping[str, Json], action: str) -> None:
        """Raise ``UnsupportedError`` if the adapter declines ``settings`` for the action ``start`` or ``reload``."""
        self._render_config(settings, action)

    def start(self, settings: Mapping[str, Json] | None = None) -> None:
        """Start the server with its existing store and optional new ``settings``, and wait until it sends INFO."""
        self.launch(settings)
        self.await_greeting()

    def launch(self, settings: Mapping[str, Json] | None = None) -> None:
        """Start the server process without waiting for it to accept connections."""
        assert self._process is None, "the server is already running"
        if not self._is_placed and _is_listening(self._address):
            self._address = self._address_with_free_port()
        self._is_placed = True
        if _is_listening(self._address):
            raise TargetError(f"Another process is already listening on {self._host_and_port}.")
        self._write_config(settings)
        try:
            self._process = supervisor.launch_process(self._build_command(), self._log)
        except OSError as error:
            raise TargetError(f"Cannot run `{self._command}`: {error.strerror}.") from error
        self._reap = weakref.finalize(self, supervisor.kill_group, self._process)

    def await_greeting(self) -> None:
        """Wait until the launched server sends INFO to new connections."""
        process = self._process
        assert process is not None, "the server was not launched"
        for _ in poll_for(_START_SECONDS):
            if _is_server_ready(self.target):
                return
            if process.poll() is not None:
                break
        code = process.poll()
        self._signal_wait_and_kill_group(signal.SIGKILL)
        what = "sent no INFO on" if code is None else f"exited with code {code} before it listened on"
        raise TargetError(f"`{self._command}` {what} {self._host_and_port}{self._format_log_tail()}")

    def stop(self, *, kill: bool = False) -> None:
        """Stop the server with SIGTERM, or with SIGKILL if ``kill`` is set, and wait until it exits."""
        if not self._signal_wait_and_kill_group(signal.SIGKILL if kill else signal.SIGTERM):
            seconds = f"{_STOP_SECONDS:.0f} s"
            raise TargetError(
                f"`{self._command}` did not exit within {seconds} of SIGTERM and was killed{self._format_log_tail()}"
            )

    def restart(self, *, kill: bool = False, settings: Mapping[str, Json] | None = None) -> None:
        """Stop or kill the server, and start it again with its existing store and optional new ``settings``."""
        self.stop(kill=kill)
        self.start(settings)

    def reload(self, settings: Mapping[str, Json]) -> None:
        """Write ``settings`` to the configuration file and send SIGHUP to the server.

        Returns when the server logs the reload, or after 2 s if the server does not log it.
        """
        assert self._process is not None, "the server is not running"
        said = self._log.stat().st_size
        self._write_config(settings, "reload")
        self._process.send_signal(signal.SIGHUP)
        for _ in poll_for(_RELOAD_SECONDS):
            new_output = self._log.read_bytes()[said:]
            if _NOT_RELOADED in new_output:
                raise TargetError(f"`{self._command}` rejected the new configuration{self._format_log_tail()}")
            if _RELOADED in new_output:
                return

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal to the running server's process group."""
        assert self._process is not None, "the server is not running"
        supervisor.signal_group(self._process, number)

    def await_exit(self, seconds: float) -> None:
        """Wait up to ``seconds`` for the running server to exit by itself. Call ``stop`` afterwards."""
        assert self._process is not None, "the server is not running"
        supervisor.wait_for_group_exit(self._process, seconds)

    def forget(self, *, keeps_address: bool = False) -> None:
        """Kill the server, delete its store and discard its custom settings."""
        if os.environ.get("GOCOVERDIR") and self._process is not None and _is_server_ready(self.target):
            self._signal_wait_and_kill_group(signal.SIGTERM)  # A killed Go program writes no coverage.
        self._signal_wait_and_kill_group(signal.SIGKILL)
        shutil.rmtree(self._store_dir, ignore_errors=True)
        self._settings, self.is_earlier = {}, False
        self._is_placed = self._has_url or keeps_address

    def reset(self) -> None:
        """Start the server at the same address with an empty store and without custom settings."""
        self.forget(keeps_address=True)
        self.start()

    def close(self) -> None:
        """Stop the server, kill it if it does not exit quickly, and delete its temporary directory."""
        self._signal_wait_and_kill_group(signal.SIGTERM, _CLOSE_SECONDS)
        self._remove()
        self._release()

    @property
    def _store_dir(self) -> Path:
        return self._home / "store"

    @property
    def _host_and_port(self) -> str:
        return self.url.removeprefix("nats://")

    @property
    def _config_path(self) -> Path:
        return self._home / f"server{self._suffix}"

    def _address_with_free_port(self) -> tuple[str, int]:
        """Return the address. A reservation keeps other refjs processes off a chosen port while the server is down."""
        port = 0 if self._has_url else self._reservations.enter_context(reserve_port()).getsockname()[1]
        return parse_url(self._url.replace(_PORT, str(port)))

    def _command_has_placeholder(self, placeholder: str) -> bool:
        return any(placeholder in word for word in self._words)

    def _build_command(self) -> list[str]:
        substitutions = {
            _PORT: str(self._address[1]),
            _STORE: str(self._store_dir),
            _CONFIG: str(self._config_path),
        }
        words = [*self._earlier, *self._words[1:]] if self.is_earlier else self._words
        for placeholder, value in substitutions.items():
            words = [word.replace(placeholder, value) for word in words]
        return words

    def _write_config(self, settings: Mapping[str, Json] | None, action: str = "start") -> None:
        if settings is not None:
            self._settings = settings
        self._config_path.write_bytes(self._render_config(self._settings, action))

    def _render_config(self, settings: Mapping[str, Json], action: str) -> bytes:
        ours = configuration.build_server_settings(self.name, self._address, self._store_dir, self._cluster, settings)
        try:
            return configuration.render_config_file(ours, self._adapter, action)
        except TargetError as error:
            raise type(error)(self._secrets.redact(str(error))) from None

    def _signal_wait_and_kill_group(self, number: signal.Signals, seconds: float | None = None) -> bool:
        """Send a signal to the server's process group and return whether the server exited in time."""
        process, self._process = self._process, None
        if process is None:
            return True
        supervisor.signal_group(process, number)
        ended = supervisor.wait_for_group_exit(process, _STOP_SECONDS if seconds is None else seconds)
        supervisor.kill_group(process)
        self._reap.detach()
        return ended

    def _format_log_tail(self) -> str:
        """Return the last lines of the server's log, formatted for the end of an error message."""
        log = self._log.read_text(errors="replace") if self._log.exists() else ""
        lines = [line.strip() for line in self._secrets.redact(log).splitlines() if line.strip()]
        return (
            f". Its log ends with: {' / '.join(lines[-_LOG_LINES:])[-_LOG_SHOWN:]}" if lines else ". Its log is empty."
        )


def _split_command(command: str) -> list[str]:
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise TargetError(f"Cannot parse the command `{redact_command(command)}`: {error}.") from error
    if not words:
        raise TargetError("The command that starts the server is empty.")
    return words


def _is_listening(address: tuple[str, int]) -> bool:
    try:
        socket.create_connection(address, timeout=_GREETING_SECONDS).close()
    except OSError:
        return False
    return True


def _is_server_ready(target: str) -> bool:
    access = access_of(target)
    if access.tls_first:
        # No INFO precedes the handshake, and a failed handshake is better reported by the first real connection.
        return _is_listening(access.addresses[0])
    try:
        with socket.create_connection(access.addresses[0], timeout=_GREETING_SECONDS) as connection:
            return connection.recv(4) == b"INFO"
    except OSError:
        return False
