"""The two ends of a protocol layer, for tests without sockets: a transport below it and a listener above it."""

from typing import final

from refjs.core.account.connection_kind import TlsState
from refjs.core.types.log_line import Level
from refjs.server.layers.transport import Transport


@final
class Wire:
    """A transport that records what is written to it."""

    def __init__(self) -> None:
        self.written = b""
        self.closed = False

    def write(self, data: bytes) -> None:
        assert not self.closed
        self.written += data

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, name: str, default: tuple[str, int]) -> tuple[str, int]:
        return ("127.0.0.1", 1)

    def pause_reading(self) -> None:
        """Nothing to do."""

    def resume_reading(self) -> None:
        """Nothing to do."""

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.closed = True


@final
class Listener:
    """An upper layer that sends INFO and records what it receives."""

    def __init__(self) -> None:
        self.heard = b""
        self.reason = ""
        self.tls: TlsState | None = None

    def arrived(self, transport: Transport) -> None:
        self._transport = transport

    def greet(self, tls: TlsState | None) -> None:
        self.tls = tls
        self._transport.write(b"INFO {} \r\n")

    def secured(self, tls: TlsState) -> None:
        self.tls = tls

    def data_received(self, data: bytes) -> None:
        self.heard += data

    def connection_lost(self, exc: Exception | None) -> None:
        """Nothing to do."""

    def close(self, reason: str) -> None:
        self.reason = reason
        self._transport.close()

    def log(self, level: Level, text: str) -> None:
        """Nothing to do."""
