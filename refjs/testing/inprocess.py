"""An in-process server with a real TCP port and a clock that tests can advance.

The server runs its event loop in a separate thread, so it works with both blocking and asyncio clients.
"""

from __future__ import annotations

import asyncio
import tempfile
import threading
from collections.abc import Coroutine
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Self, TypeVar, final

from refjs.core.types.units import Nanos
from refjs.server.log.logs import Log
from refjs.server.options import ServerOptions
from refjs.server.ports import RANDOM_PORT
from refjs.server.server import Server
from refjs.support.durations import Duration, nanoseconds

_SECONDS: Final = 60.0
_ROUNDS: Final = 5
"""The number of event loop iterations needed for the server to process pending disconnects."""
_T = TypeVar("_T")


@final
class InProcessServer:
    """A context manager that runs a JetStream server on a free port of 127.0.0.1.

    The server's log and JetStream files are kept in a temporary directory, which is deleted on exit. To keep the
    JetStream files elsewhere, set a store directory in ``options``.
    """

    def __init__(self, options: ServerOptions | None = None) -> None:
        self._home = tempfile.TemporaryDirectory(prefix="refjs-", ignore_cleanup_errors=True)
        home = Path(self._home.name)
        wanted = ServerOptions(host="127.0.0.1", port=RANDOM_PORT, jetstream=True) if options is None else options
        self._options = wanted if wanted.store_dir else replace(wanted, store_dir=str(home / "store"))
        self._log_path = home / "log"
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="refjs", daemon=True)

    def __enter__(self) -> Self:
        self._log = Log(self._options.log_file or str(self._log_path), debug=self._options.debug)
        self.server = Server(self._options, self._log)
        self._thread.start()
        try:
            self._run_in_loop(self.server.start())
        except BaseException:
            self._shut_down()
            raise
        return self

    def __exit__(self, *_exc: object) -> None:
        failure = self.server.failure
        bug = failure.exception() if failure.done() else None
        self._run_in_loop(self.server.close())
        self._shut_down()
        if bug is not None:
            raise AssertionError("the server stopped because of an internal error") from bug

    @property
    def port(self) -> int:
        """The port that clients connect to."""
        return self.server.port

    @property
    def url(self) -> str:
        """The URL that clients connect to."""
        return f"nats://127.0.0.1:{self.port}"

    @property
    def log(self) -> str:
        """The contents of the server's log."""
        return self._log_path.read_text(encoding="utf-8")

    def advance(self, duration: Duration) -> None:
        """Advance the server's clock by ``duration``, such as ``"30s"``. A plain number means nanoseconds.

        All timers that expire while the clock is being advanced fire in deadline order.
        """
        self._run_in_loop(self._advance_clock(nanoseconds(duration)))

    async def _advance_clock(self, duration: Nanos) -> None:
        for _ in range(_ROUNDS):
            await asyncio.sleep(0)
        self.server.skip(duration)

    def _run_in_loop(self, work: Coroutine[Any, Any, _T]) -> _T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(_SECONDS)

    def _shut_down(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(_SECONDS)
        self._loop.close()
        self._log.close()
        self._home.cleanup()
