"""The server of ``refjs serve`` in a thread, for the tests that must not run on a test server."""

import asyncio
import tempfile
import threading
from collections.abc import Coroutine, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Self, final

from refjs.configuration.options import ServerOptions
from refjs.configuration.ports import RANDOM_PORT
from refjs.server.commands import running
from refjs.server.server import Server

_PATIENCE: Final = 60.0


@final
class Loop:
    """An event loop in a second thread, on which all servers run."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run ``work`` on the loop, and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(_PATIENCE)

    @contextmanager
    def serve(self, options: ServerOptions) -> Iterator[Server]:
        """Start a server as ``refjs serve`` does, but without signal handlers."""
        server = Server(options, running.open_log(options))
        try:
            running.write_pid_file(options)
            self.call(server.start())
            running.write_ports_file(server)
            yield server
            assert not server.failure.done(), server.failure.exception()
        finally:
            self.call(server.close())
            server.log.close()

    def close(self) -> None:
        """Stop the loop."""
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()


@final
class ServedInThread:
    """A context manager for one server. Its log and, unless ``options`` names one, its store are temporary."""

    def __init__(self, options: ServerOptions | None = None) -> None:
        self._options = options or ServerOptions(host="127.0.0.1", port=RANDOM_PORT, jetstream=True)

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="refjs-")))
            self._log_path = Path(self._options.log_file or home / "log")
            store = self._options.store_dir or str(home / "store")
            options = replace(self._options, store_dir=store, log_file=str(self._log_path))
            self.server = stack.enter_context(stack.enter_context(closing(Loop())).serve(options))
            self.port, self.url = self.server.port, f"nats://127.0.0.1:{self.server.port}"
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_exc: object) -> None:
        self._stack.close()

    @property
    def log(self) -> str:
        """The contents of the server's log."""
        return self._log_path.read_text(encoding="utf-8")
