"""The monitoring listener, which serves HTTP, or HTTPS with the client listener's certificate (CFG-TOP-009)."""

import asyncio
import ssl
from http import HTTPStatus
from typing import Any, Final, final

from refjs.core.types.log_line import Level
from refjs.server.current_config import CurrentConfig
from refjs.server.hosts import is_loopback
from refjs.server.listen import (
    BACKLOG,
    ListenError,
    StartError,
    addresses,
    at,
    bind,
    bound_port,
    open_port,
    split_address,
)
from refjs.server.log.logs import Log
from refjs.server.monitor import Monitor, Reply
lazy from refjs.server import monitor_http

_SAME_ORIGIN: Final = ("Cross-Origin-Resource-Policy: same-origin",)
_FOREIGN_HOST: Final = Reply(
    HTTPStatus.FORBIDDEN, "text/plain; charset=utf-8", b"the URL must name localhost or 127.0.0.1\n", shared=False
)
"""The response to a web page whose own host name resolves to this machine (DNS rebinding)."""


@final
class _CurrentContext(ssl.SSLContext):
    """Stands in for the current context, because an asyncio server keeps the one with which it was created."""

    current: CurrentConfig

    def wrap_bio(self, *arguments: Any, **named: Any) -> ssl.SSLObject:  # noqa: ANN401 - passed on unchanged
        tls = self.current.tls.monitor
        assert tls is not None, "a reload cannot remove the certificate of HTTPS monitoring"
        return tls.context.wrap_bio(*arguments, **named)


@final
class MonitorListener:
    """An HTTP or HTTPS monitoring listener. If it cannot start, it raises ``StartError`` with nats-server's message."""

    def __init__(self, current: CurrentConfig, *, is_private: bool) -> None:
        """``is_private`` keeps the pages from the web pages of other origins, which run on this machine too."""
        options, monitor = current.options, current.options.monitor
        self._current = current
        self._scheme = "https" if monitor.tls_port else "http"
        self._host, self._wanted = next(monitor.addresses(options.host))
        self._server: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()
        self._is_private = is_private
        self.port = 0

    async def start_listening(self, monitor: Monitor, log: Log, mount: monitor_http.Mount | None) -> None:
        """Start accepting monitoring connections."""
        ports = self._current.options.monitor
        if ports.port and ports.tls_port:
            both = f"can't specify both HTTP ({ports.port}) and HTTPs ({ports.tls_port}) ports"
            raise StartError(f"Can't start monitoring: {both}")
        try:
            listener = bind(self._host, self._wanted)
        except ListenError as error:
            raise StartError(f"Can't start monitoring: can't listen to the monitor port: {error}") from error
        self.port = bound_port(listener)

        def answer(target: str, host: str) -> Reply:
            if not self._is_private:
                return monitor.handle_monitoring_request(target)
            if host and is_loopback(self._host) and not is_loopback(split_address(host, 0)[0]):
                return _FOREIGN_HOST
            return monitor.handle_monitoring_request(target)._replace(shared=False, headers=_SAME_ORIGIN)

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._writers.add(writer)
            try:
                await monitor_http.serve_connection(answer, reader, writer, mount)
            except Exception as error:  # noqa: BLE001 - one connection must not stop the server
                log.write(Level.ERROR, f"Closed a monitoring connection after an internal error: {error!r}")
            finally:
                self._writers.discard(writer)

        context = None
        if ports.tls_port:
            context = _CurrentContext(ssl.PROTOCOL_TLS_SERVER)
            context.current = self._current
        self._server = await asyncio.start_server(serve, sock=open_port(listener), ssl=context, backlog=BACKLOG)
        log.write_info(f"Starting {self._scheme} monitor on {at(self._host, self.port)}")

    def urls(self) -> list[str]:
        """Return the listener's URLs for the file that ``--ports_file_dir`` creates."""
        return [f"{self._scheme}://{address}" for address in addresses(self._host, self.port)]

    def close(self) -> None:
        """Stop listening and close the open monitoring connections."""
        for writer in self._writers:
            writer.close()
        if self._server is not None:
            self._server.close()
