"""Keeps a server without TLS from loading OpenSSL."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import final


@contextmanager
def suppress_openssl_import() -> Iterator[None]:
    """Let the caller import an event loop library without loading OpenSSL, which saves 4 MiB of memory and 10 ms.

    asyncio and uvloop always import ``ssl``, but need that module only for their built-in TLS support.
    """
    if "ssl" in sys.modules:
        yield
        return
    sys.modules["ssl"] = _Stub("ssl")
    yield
    del sys.modules["ssl"]


@final
class _Stub(ModuleType):
    """A stand-in for the ``ssl`` module, which provides dummy constants and exception classes on demand."""

    def __getattr__(self, name: str) -> object:
        return 0 if name.isupper() else type(name, (Exception,), {})
