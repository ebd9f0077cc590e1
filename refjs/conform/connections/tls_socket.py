"""Keeps the failure of one TLS socket from being reported for another."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any


class TlsSocket(ssl.SSLSocket):
    """A value for ``SSLContext.sslsocket_class``.

    Python 3.15 leaves a reset or a broken pipe in OpenSSL's queue of errors. It then raises that error again for the
    next TLS socket of the thread that has to wait for data.
    """

    def do_handshake(self, block: bool = False) -> None:  # noqa: FBT001, FBT002 - the signature of the base class
        """Perform the handshake."""
        with _clear_errors_after_failure():
            super().do_handshake(block)

    def read(self, *args: Any, **options: Any) -> bytes:  # noqa: ANN401 - those of the base class
        """Receive data, also for ``recv`` and ``recv_into``."""
        with _clear_errors_after_failure():
            return super().read(*args, **options)

    def send(self, *args: Any, **options: Any) -> int:  # noqa: ANN401 - those of the base class
        """Send data, also for ``sendall``."""
        with _clear_errors_after_failure():
            return super().send(*args, **options)


@contextmanager
def _clear_errors_after_failure() -> Iterator[None]:
    try:
        yield
    except ConnectionError:
        with suppress(ssl.SSLError):  # Python has no function for the queue, but empties it when it reports this error.
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers("none")
        raise
