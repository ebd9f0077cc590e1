"""A proxy for cluster routes, which lets a test partition a server without closing any connections."""

from __future__ import annotations

import asyncio
import re
import socket
import threading
from contextlib import suppress
from functools import partial
from typing import Final, Self, final

_CHUNK: Final = 1 << 16
_POLL_SECONDS: Final = 0.01
_NAME: Final = re.compile(rb'"server_name":"([^"]+)"')


@final
class RouteProxy:
    """Forwards route connections to the servers in ``ports``, which maps server names to route ports.

    The proxy reads the server name in the route handshake to find out which server opened a connection. The proxy holds
    back all traffic to and from a server in the set ``isolated`` until the partition is healed, as if a cable had been
    unplugged temporarily.
    """

    def __init__(self, ports: dict[str, int]) -> None:
        self._targets = ports
        self._listeners = {name: socket.create_server(("127.0.0.1", 0)) for name in ports}
        self.ports = {name: each.getsockname()[1] for name, each in self._listeners.items()}
        self.isolated: frozenset[str] = frozenset()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_exc: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def _run(self) -> None:
        servers = [
            self._loop.run_until_complete(asyncio.start_server(partial(self._carry, name), sock=listener))
            for name, listener in self._listeners.items()
        ]
        self._loop.run_forever()
        for server in servers:
            server.close()
        self._loop.run_until_complete(_end_all())
        self._loop.close()

    async def _carry(self, target: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward one connection in both directions."""
        ends = {target}
        with suppress(OSError):
            there, back = await asyncio.open_connection("127.0.0.1", self._targets[target])
            await asyncio.gather(
                self._pump(reader, back, ends, knows=False), self._pump(there, writer, ends, knows=True)
            )
        writer.close()

    async def _pump(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, ends: set[str], *, knows: bool
    ) -> None:
        with suppress(OSError):
            while data := await reader.read(_CHUNK):
                if not knows and (found := _NAME.search(data)):
                    knows = True
                    ends.add(found[1].decode())
                while self.isolated & ends:  # noqa: ASYNC110 - another thread changes the set
                    await asyncio.sleep(_POLL_SECONDS)
                writer.write(data)
                await writer.drain()
        writer.close()


async def _end_all() -> None:
    """Cancel all proxied connections."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
