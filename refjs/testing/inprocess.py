"""A test server with the options of ``refjs serve``, which include its port and its store directory."""

import asyncio
import secrets
import tempfile
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Final, Self, final

from refjs.configuration.options import ServerOptions
from refjs.configuration.ports import LOOPBACK, RANDOM_PORT
from refjs.control.advance import advance
from refjs.control.client import Control
from refjs.control.hub import Hub
from refjs.control.local import HubThread
from refjs.core.types.units import MINUTE, Nanos
from refjs.server.hosts import with_default_host
from refjs.server.log.logs import Log
from refjs.server.server import Server
from refjs.support.durations import Duration, nanoseconds
from refjs.support.release_names import parse_release

_ROUNDS: Final = 5
"""The number of event loop iterations in which the server reads what its clients have already sent."""


@final
class _PrivateHub(HubThread):
    def _create_hub(self, log: Log) -> Hub:
        # The server may listen on any address, so its sockets need a token for control requests, which nobody gets.
        hub = Hub(self._options, log, secrets.token_hex())
        [member] = hub.root.members
        member.name, member.uses_store = hub.server.name, bool(self._options.store_dir)
        return hub


@final
class InProcessServer:
    """A context manager that runs a test server in a thread, by default with JetStream on a free port of 127.0.0.1.

    Its data is in memory, unless ``options`` has a store directory. ``control`` has the operations of a test server.
    It behaves like ``release``, by default the newest nats-server.
    """

    def __init__(self, options: ServerOptions | None = None, *, release: str = "") -> None:
        options = options or ServerOptions(port=RANDOM_PORT, jetstream=True)
        self._options = with_default_host(options, options.host or LOOPBACK)
        if release:
            self._options = replace(self._options, release=parse_release(release))
        if self._options.cluster is not None and self._options.cluster.port:
            raise ValueError("an InProcessServer has no routes; use ClusterProcesses, or a test server with the size 3")
        self.control: Control
        self.server: Server

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            home = stack.enter_context(tempfile.TemporaryDirectory(prefix="refjs-", ignore_cleanup_errors=True))
            self._log_path = Path(self._options.log_file or Path(home, "log"))
            self._thread = _PrivateHub(replace(self._options, log_file=str(self._log_path)))
            self.control, self.server = stack.enter_context(self._thread), self._thread.hub.server
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_exc: object) -> None:
        bug = self._thread.hub.root.internal_error or self._thread.hub.uncaught_error
        self._stack.close()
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
        """Advance the test clock by ``duration``, such as ``"30s"``. A plain number means nanoseconds.

        Unlike ``control.advance``, this method does not wait for clients, so it may block their event loop.
        """
        self._thread.submit(self._advance_clock(nanoseconds(duration))).result()

    async def _advance_clock(self, duration: Nanos) -> None:
        for _ in range(_ROUNDS):
            await asyncio.sleep(0)
        await advance(self._thread.hub.root, duration=duration, to=None, wait=None, timeout=MINUTE)
