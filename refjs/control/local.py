"""Runs test servers in a thread of the current process, for the pytest fixtures and for scripts."""

import asyncio
import json
import os
from dataclasses import replace
from typing import final

from refjs.configuration.options import MonitorConfig, ServerOptions
from refjs.configuration.ports import LOOPBACK, RANDOM_PORT
from refjs.control.background import BackgroundService
from refjs.control.fields import Json
from refjs.control.hub import Hub
from refjs.control.operations import ROOT
from refjs.server.hosts import with_default_host
from refjs.server.log.logs import Log
from refjs.support.release_names import parse_release


class HubThread(BackgroundService):
    """A ``Hub`` in a thread. Entering the context returns the ``Control`` of its first test server."""

    def __init__(self, options: ServerOptions) -> None:
        self._options = options
        self.hub: Hub

    def _create_hub(self, log: Log) -> Hub:
        return Hub(self._options, log)

    async def _start(self) -> Json:
        log = Log(self._options.log_file or os.devnull, debug=self._options.debug, trace=self._options.trace)
        self.hub = self._create_hub(log)
        await self.hub.server.start()
        self.hub.start_root_sandbox()
        return await self._handle_request("status", {})

    async def _stop(self) -> None:
        if not hasattr(self, "hub"):
            return
        await self.hub.close()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        if others:  # HTTP connections end by themselves after their sockets have closed.
            await asyncio.wait(others, timeout=1)
        self.hub.log.close()

    async def _handle_request(self, name: str, request: Json) -> Json:
        return await self.hub.handle_control_request(ROOT, name, json.dumps(request, default=repr).encode())


@final
class LocalHub(HubThread):
    """A context manager that does in a thread what ``refjs serve --testing`` does in a process.

    Entering the context returns the ``Control`` of the first test server, whose ``create`` method starts more. The test
    servers listen on free ports of 127.0.0.1. ``options`` can configure users, accounts and limits. ``release``
    is the default for all of them.
    """

    def __init__(self, options: ServerOptions | None = None, *, release: str = "") -> None:
        local = replace(
            with_default_host(options or ServerOptions(), LOOPBACK),
            host=LOOPBACK,
            port=RANDOM_PORT,
            jetstream=True,
            cluster=None,
            monitor=MonitorConfig(port=RANDOM_PORT),
        )
        super().__init__(replace(local, release=parse_release(release)) if release else local)
