"""Modules that few servers need, loaded when they are first used: most servers start without TLS and WebSocket.

What is deferred looks like any other import.  An import of such a module must ask for the module itself (``from
refjs.server import certificates``), since asking for a name in it loads it at once.  They are modules of ours, and
bring the libraries with them: some libraries do not bear to be deferred themselves.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import ModuleSpec
from importlib.util import LazyLoader, find_spec, module_from_spec
from types import ModuleType
from typing import Final, final

SELDOM: Final = (
    "refjs.server.layers.certificates",
    "refjs.server.layers.tls",
    "refjs.server.layers.tls_files",
    "refjs.server.layers.tls_layer",
    "refjs.server.machine.encryption",
    "refjs.server.machine.memory",
    "refjs.server.monitor_http",
    "refjs.server.layers.websocket_client",
    "refjs.server.layers.websocket_layer",
    "refjs.server.links.leafnode_connection",
    "refjs.server.links.leafnode_remote",
    "refjs.server.log.protocol_trace",
    "refjs.server.machine.files",
    "refjs.server.operators",
    "refjs.server.settings.top",
    "refjs.server.settings.unsupported",
)


def defer(names: tuple[str, ...] = SELDOM) -> None:
    """Let the modules be loaded at their first use; one that is loaded, or not installed, stays as it is."""
    for name in names:
        spec = None if name in sys.modules else _find(name)
        if spec is not None and spec.loader is not None:
            _put(name, spec)


def _find(name: str) -> ModuleSpec | None:
    try:
        return find_spec(name)
    except ModuleNotFoundError:
        return None


def _put(name: str, spec: ModuleSpec) -> None:
    assert spec.loader is not None, "the caller has seen it"
    loader = LazyLoader(spec.loader)
    spec.loader = loader
    module = module_from_spec(spec)
    sys.modules[name] = module
    loader.exec_module(module)
    package, _, child = name.rpartition(".")
    setattr(sys.modules[package], child, module)


@contextmanager
def without_openssl() -> Iterator[None]:
    """Let an event loop be loaded without OpenSSL, which takes 4 MiB and 10 ms.

    An event loop asks for ``ssl`` as soon as it is loaded, and needs it only where it speaks TLS itself.
    """
    if "ssl" in sys.modules:
        yield
        return
    sys.modules["ssl"] = _Stub("ssl")
    yield
    del sys.modules["ssl"]


@final
class _Stub(ModuleType):
    """Has whatever is asked for: numbers, and exceptions that nothing raises."""

    def __getattr__(self, name: str) -> object:
        return 0 if name.isupper() else type(name, (Exception,), {})
