"""A server that a command runs: started, ended, killed and configured, on a store of its own."""

from __future__ import annotations

import os
import secrets
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import weakref
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import TracebackType
from typing import Final, Self, final

from refjs.conform.link import TargetError, parse_url
from refjs.conform.matching import Json
from refjs.conform.owned import configuration
from refjs.conform.redaction import Secrets, public_command

HOST: Final = "127.0.0.1"
_PORT: Final = "{port}"
_STORE: Final = "{store}"
_CONFIG: Final = "{config}"
_PORTS: Final = range(15_000, 32_000)
_START_SECONDS: Final = 60.0
_STOP_SECONDS: Final = 20.0
_CLOSE_SECONDS: Final = 3.0
_LEFT_SECONDS: Final = 5.0
_GREETING_SECONDS: Final = 5.0
_RELOAD_SECONDS: Final = 2.0
_POLL_SECONDS: Final = 0.01
_RELOADED: Final = b"eloaded server configuration"
_NOT_RELOADED: Final = b"ailed to reload"
_LOG_LINES: Final = 3
_LOG_SHOWN: Final = 500


@final
class OwnedServer:
    """The server that ``command`` runs in the foreground, there inside a ``with`` block and gone after it.

    In the command ``{port}`` stands for the port to listen on, ``{store}`` for a folder to store in and ``{config}``
    for a configuration file in nats-server's format, which has both.  ``url`` tells where clients reach the server;
    without it a free port of 127.0.0.1 is taken, which only a command with ``{port}`` or ``{config}`` can know.

    Whatever does not work raises ``TargetError``, with the end of the server's log.
    """

    def __init__(self, command: str, url: str | None = None, *, name: str = "oracle") -> None:
        if not hasattr(os, "killpg") or not hasattr(signal, "SIGKILL"):
            raise TargetError("Starting a server needs Unix signals. Start it yourself and pass its URL instead.")
        self._words = _words(command)
        self._command = public_command(command)
        self._secrets = Secrets.of(url, command)
        if url is None and not self._takes(_PORT) and not self.configurable:
            raise TargetError(
                f"The address of `{self._command}` is unknown. Pass a URL, or use {_PORT} or {_CONFIG} in the command."
            )
        self.name = name
        self._has_url = self._is_placed = url is not None
        """The address stays from the first start on, so that clients find the server again; that of a URL always."""
        self._address = (HOST, free_port()) if url is None else parse_url(url)
        self._home = Path(tempfile.mkdtemp(prefix="refjs-owned-"))
        self._remove = weakref.finalize(self, shutil.rmtree, self._home, ignore_errors=True)
        self._log = self._home / "log"
        self._settings: Mapping[str, Json] = {}
        self._cluster: Mapping[str, Json] = {}
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    @property
    def url(self) -> str:
        """Where clients reach the server."""
        host, port = self._address
        return f"nats://{f'[{host}]' if ':' in host else host}:{port}"

    @property
    def running(self) -> bool:
        """Whether the server was started and not ended since."""
        return self._process is not None

    def answers(self) -> bool:
        """Tell whether the server greets clients; what is left of one that has ended by itself is cleared away."""
        if self._process is not None and not _greets(self._address):
            self._end(signal.SIGKILL)
        return self._process is not None

    @property
    def configurable(self) -> bool:
        """Whether the command takes a configuration file."""
        return self._takes(_CONFIG)

    @property
    def takes_address(self) -> bool:
        """Whether the command is told where to listen and to store, so that several can run."""
        return self.configurable or (self._takes(_PORT) and self._takes(_STORE))

    @property
    def configured(self) -> bool:
        """Whether the server has settings besides those of its start."""
        return bool(self._settings)

    def join(self, cluster: Mapping[str, Json]) -> None:
        """Let the server be part of a cluster from its next start on, as this ``cluster`` block says."""
        self._cluster = cluster

    def start(self, settings: Mapping[str, Json] | None = None) -> None:
        """Start the server on what it stored, with other ``settings`` if any, and return when it greets clients."""
        self.launch(settings)
        self.await_greeting()

    def launch(self, settings: Mapping[str, Json] | None = None) -> None:
        """Start the server and return at once."""
        assert self._process is None, "the server is already running"
        if not self._is_placed and _is_taken(self._address):
            self._address = (HOST, free_port())
        self._is_placed = True
        if _is_taken(self._address):
            raise TargetError(f"Another process is already listening on {self._host_and_port}.")
        self._configure(settings)
        try:
            with self._log.open("ab") as log:
                self._process = subprocess.Popen(  # noqa: S603 (the user's own command)
                    self._filled(), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
        except OSError as error:
            raise TargetError(f"Cannot run `{self._command}`: {error.strerror}.") from error
        self._reap = weakref.finalize(self, _kill, self._process)

    def await_greeting(self) -> None:
        """Return when the server that was launched greets clients."""
        process = self._process
        assert process is not None, "the server was not launched"
        for _ in looks(_START_SECONDS):
            if _greets(self._address):
                return
            if process.poll() is not None:
                break
        code = process.poll()
        self._end(signal.SIGKILL)
        what = "sent no INFO on" if code is None else f"exited with code {code} before it listened on"
        raise TargetError(f"`{self._command}` {what} {self._host_and_port}{self._last_words()}")

    def stop(self, *, kill: bool = False) -> None:
        """Tell the server to end (SIGTERM), or kill it (SIGKILL), and return when it is gone."""
        if not self._end(signal.SIGKILL if kill else signal.SIGTERM):
            seconds = f"{_STOP_SECONDS:.0f} s"
            raise TargetError(
                f"`{self._command}` did not exit within {seconds} of SIGTERM and was killed{self._last_words()}"
            )

    def restart(self, *, kill: bool = False, settings: Mapping[str, Json] | None = None) -> None:
        """Stop or kill the server and start it again on what it stored, with other ``settings`` if any."""
        self.stop(kill=kill)
        self.start(settings)

    def reload(self, settings: Mapping[str, Json]) -> None:
        """Write a configuration with these ``settings`` and let the running server read it (SIGHUP).

        Returns when its log says so, or after 2 s where it says nothing of that.
        """
        assert self._process is not None, "the server is not running"
        said = self._log.stat().st_size
        self._configure(settings)
        self._process.send_signal(signal.SIGHUP)
        for _ in looks(_RELOAD_SECONDS):
            new_output = self._log.read_bytes()[said:]
            if _NOT_RELOADED in new_output:
                raise TargetError(f"`{self._command}` rejected the new configuration{self._last_words()}")
            if _RELOADED in new_output:
                return

    def forget(self) -> None:
        """Kill the server, and remove all that it stored and was told."""
        self._end(signal.SIGKILL)
        shutil.rmtree(self._store, ignore_errors=True)
        self._settings = {}
        self._is_placed = self._has_url

    def close(self) -> None:
        """End the server, soon by force, and remove its folder."""
        self._end(signal.SIGTERM, _CLOSE_SECONDS)
        self._remove()

    @property
    def _store(self) -> Path:
        return self._home / "store"

    @property
    def _host_and_port(self) -> str:
        return self.url.removeprefix("nats://")

    def _takes(self, placeholder: str) -> bool:
        return any(placeholder in word for word in self._words)

    def _filled(self) -> list[str]:
        substitutions = {
            _PORT: str(self._address[1]),
            _STORE: str(self._store),
            _CONFIG: str(self._home / "server.conf"),
        }
        words = self._words
        for placeholder, value in substitutions.items():
            words = [word.replace(placeholder, value) for word in words]
        return words

    def _configure(self, settings: Mapping[str, Json] | None) -> None:
        if settings is not None:
            self._settings = settings
        ours = configuration.written(self.name, self._address, self._store, self._cluster, self._settings)
        (self._home / "server.conf").write_text(ours, encoding="utf-8")

    def _end(self, number: signal.Signals, seconds: float | None = None) -> bool:
        """Send a signal to the server and all that it started; tell whether they ended by it."""
        process, self._process = self._process, None
        if process is None:
            return True
        _send(process, number)
        ended = _is_gone(process, _STOP_SECONDS if seconds is None else seconds)
        _kill(process)
        self._reap.detach()
        return ended

    def _last_words(self) -> str:
        """Return how the log ends, as the end of a sentence."""
        log = self._log.read_text(errors="replace") if self._log.exists() else ""
        lines = [line.strip() for line in self._secrets.redact(log).splitlines() if line.strip()]
        return (
            f". Its log ends with: {' / '.join(lines[-_LOG_LINES:])[-_LOG_SHOWN:]}" if lines else ". Its log is empty."
        )


def free_port() -> int:
    """Return a port of 127.0.0.1 that is free, and that no system gives to a client before the server has it."""
    while True:
        port = _PORTS[secrets.randbelow(len(_PORTS))]
        try:
            socket.create_server((HOST, port)).close()
        except OSError:
            continue
        return port


def _words(command: str) -> list[str]:
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise TargetError(f"Cannot parse the command `{public_command(command)}`: {error}.") from error
    if not words:
        raise TargetError("The command that starts the server is empty.")
    return words


def _is_taken(address: tuple[str, int]) -> bool:
    try:
        socket.create_connection(address, timeout=_GREETING_SECONDS).close()
    except OSError:
        return False
    return True


def _greets(address: tuple[str, int]) -> bool:
    try:
        with socket.create_connection(address, timeout=_GREETING_SECONDS) as connection:
            return connection.recv(4) == b"INFO"
    except OSError:
        return False


def _is_gone(process: subprocess.Popen[bytes], seconds: float) -> bool:
    """Tell whether a process, and then what it started, ends in time."""
    if all(process.poll() is None for _ in looks(seconds)):
        return False
    for _ in looks(_LEFT_SECONDS):
        if not _send(process, 0):
            break
    return True


def looks(seconds: float) -> Iterator[None]:
    """Yield again and again for so many seconds; a pause that lasts longer than it should counts only as it should.

    Where this process is held up by others, so is the server.
    """
    while seconds > 0:
        began = time.monotonic()
        yield
        seconds -= time.monotonic() - began + _POLL_SECONDS
        time.sleep(_POLL_SECONDS)


def _send(process: subprocess.Popen[bytes], number: int) -> bool:
    """Send a signal to a process and all that it started; tell whether anything is left of them."""
    try:
        os.killpg(process.pid, number)
    except (ProcessLookupError, PermissionError):
        return False
    return True


def _kill(process: subprocess.Popen[bytes]) -> None:
    _send(process, signal.SIGKILL)
    process.wait()
