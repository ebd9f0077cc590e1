"""What only the process knows of itself, for monitoring: its configuration, its memory, its share of the processor."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import refjs
from refjs.engine.cluster_state import RemoteView, RouteView
from refjs.engine.process_info import ProcessFigures, ServerFacts
from refjs.types.units import ConnId

_STATM: Final = Path("/proc/self/statm")
_SAMPLE_SECONDS: Final = 1.0
_KILOBYTE: Final = 1024


def runtime() -> str:
    """Return what runs us, in the place of Go's version."""
    return f"{sys.implementation.name}{sys.version.split()[0]}"


def build() -> str:
    """Return what we are, in the place of nats-server's commit."""
    return f"refjs-{refjs.__version__}"


@final
class Gauges:
    """The core's ``Process``: the one we are.

    ``pending`` tells how many bytes wait for a connection, ``stalled`` how often its writers had to wait.
    """

    def __init__(self, facts: ServerFacts, pending: Callable[[ConnId], int], stalled: Callable[[], int]) -> None:
        self._facts = facts
        self._pending = pending
        self._stalled = stalled
        self.routes: Callable[[], list[RouteView]] = list
        """Returns the connections to the other servers of the cluster."""
        self.remotes: Callable[[], list[RemoteView]] = list
        """Returns the hubs that are configured."""
        self._requests: dict[str, int] = {}
        self._sampled = (time.monotonic(), time.process_time())
        self._cpu = 0

    def configure(self, facts: ServerFacts) -> None:
        """Tell other facts from now on: the configuration was read again."""
        self._facts = facts

    def count(self, path: str) -> None:
        """Note a request for a monitoring page."""
        self._requests[path] = self._requests.get(path, 0) + 1

    def facts(self) -> ServerFacts:
        """Return what is configured."""
        return self._facts

    def figures(self) -> ProcessFigures:
        """Return what is used now."""
        return ProcessFigures(resident(), self._share(), dict(self._requests), self._stalled())

    def pending(self, conn: ConnId) -> int:
        """Return how many bytes wait for a connection to take them."""
        return self._pending(conn)

    def _share(self) -> int:
        """Return our share of the processor since it was last looked at, in tenths of a percent."""
        now = (time.monotonic(), time.process_time())
        elapsed = now[0] - self._sampled[0]
        if elapsed >= _SAMPLE_SECONDS:
            self._cpu = round(1000 * (now[1] - self._sampled[1]) / elapsed)
            self._sampled = now
        return self._cpu


def resident() -> int:
    """Return the resident memory in bytes: the current size on Linux, the peak on other Unix systems, 0 on Windows."""
    try:
        import resource  # noqa: PLC0415 - Windows has none
    except ImportError:
        return 0
    try:
        return int(_STATM.read_bytes().split()[1]) * resource.getpagesize()
    except (OSError, ValueError, IndexError):
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return most if sys.platform == "darwin" else most * _KILOBYTE
