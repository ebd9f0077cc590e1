"""Runs test servers in a thread of the current process, for the pytest fixtures and for scripts."""

from __future__ import annotations

import asyncio
import json
import os
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from dataclasses import replace
from typing import Any, TypeVar, final

from refjs.control.client import Control
from refjs.control.fields import Json
from refjs.control.hub import Hub
from refjs.control.operations import ROOT
from refjs.server.commands.chosen_options import with_default_host
from refjs.server.log.logs import Log
from refjs.server.options import MonitorConfig, ServerOptions
from refjs.server.ports import RANDOM_PORT

_T = TypeVar("_T")


@final
class LocalHub:
    """A context manager that does in a thread what ``refjs serve --testing`` does in a process.

    Entering the context returns the ``Control`` of the first test server, whose ``create`` method starts more. The test
    servers listen on free ports of 127.0.0.1. ``options`` can configure users, accounts and limits.
    """

    def __init__(self, options: ServerOptions | None = None) -> None:
        self._options = replace(
            with_default_host(options or ServerOptions(), "127.0.0.1"),
            host="127.0.0.1",
            port=RANDOM_PORT,
            jetstream=True,
            cluster=None,
            monitor=MonitorConfig(port=RANDOM_PORT),
        )
        self.hub: Hub

    def __enter__(self) -> Control:
        self._log = Log(self._options.log_file or os.devnull, debug=self._options.debug, trace=self._options.trace)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="refjs", daemon=True)
        self._thread.start()
        try:
            self.submit(self._start_hub()).result()
            return Control(self, self.send("status", {}).result())
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_exc: object) -> None:
        self.submit(self._stop_hub()).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._log.close()

    def submit(self, work: Coroutine[Any, Any, _T]) -> Future[_T]:
        """Run ``work`` in the thread of the test servers."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def send(self, name: str, request: Json) -> Future[Json]:
        """Start a control request, and return the future of its reply."""
        return self.submit(self.hub.handle_control_request(ROOT, name, json.dumps(request, default=repr).encode()))

    async def _start_hub(self) -> None:
        self.hub = Hub(self._options, self._log)
        await self.hub.server.start()
        self.hub.start_root_sandbox()

    async def _stop_hub(self) -> None:
        if hasattr(self, "hub"):
            await self.hub.close()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        if others:  # HTTP connections end by themselves after their sockets have closed.
            await asyncio.wait(others, timeout=1)
