"""An in-process server in its own thread, for tests that talk to it over blocking sockets."""

import asyncio
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from typing import Any, Self, final

import uvloop

from refjs.configuration.options import ServerOptions
from refjs.server.log.logs import Log
from refjs.server.server import Server

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 30.0


@final
class Serving:
    """Serves on free ports between ``__enter__`` and ``__exit__``; ``loop`` is ``asyncio`` or ``uvloop``."""

    def __init__(self, options: ServerOptions, *, loop: str = "asyncio") -> None:
        self._home = tempfile.TemporaryDirectory(prefix="refjs-serving-")
        self._log_path = Path(self._home.name) / "log"
        self._options = replace(options, host=HOST, port=-1, store_dir=self._home.name)
        self._loop = uvloop.new_event_loop() if loop == "uvloop" else asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)

    def __enter__(self) -> Self:
        self._thread.start()
        self._log = Log(str(self._log_path), debug=True)
        try:
            self.run(self._start())
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(self, *_exc: object) -> None:
        assert not self.server.failure.done(), self.server.failure.exception()
        assert "call failed: " not in self.log, self.log
        self.run(self.server.close())
        self._end()

    @property
    def port(self) -> int:
        """The port for clients."""
        return self.server.port

    @property
    def log(self) -> str:
        """The whole log."""
        return self._log_path.read_text()

    def dial(self, port: int = 0) -> socket.socket:
        """Return a connection to ``port``, or to the client port if it is 0."""
        return socket.create_connection((HOST, port or self.port), TIMEOUT_SECONDS)

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run ``work`` on the server's loop and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(60)

    def begin[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Start ``work`` on the server's loop without waiting for it."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def call[T](self, work: Callable[[], T]) -> T:
        """Call ``work`` on the server's loop and return its result."""

        async def called() -> T:
            return work()

        return self.run(called())

    async def _start(self) -> None:
        self.server = Server(self._options, self._log)
        await self.server.start()

    def _end(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._log.close()
        self._home.cleanup()


def wait_for_log(serving: Serving, text: str) -> None:
    """Wait until ``text`` appears in the log, and fail on a timeout."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while text not in serving.log:
        assert time.monotonic() < deadline, serving.log
        time.sleep(0.002)
