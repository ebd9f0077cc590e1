"""Process information for the monitoring endpoints: the configuration, memory usage and CPU usage."""

import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import refjs
from refjs.core.engine.cluster_state import RemoteView, RouteView
from refjs.core.engine.process_info import ProcessFigures, ServerFacts

_STATM: Final = Path("/proc/self/statm")
_SAMPLE_SECONDS: Final = 1.0
_KILOBYTE: Final = 1024


def runtime_version() -> str:
    """Return the Python implementation and version, which monitoring reports instead of the Go version."""
    return f"{sys.implementation.name}{sys.version.split()[0]}"


def format_build_version() -> str:
    """Return the refjs version, which monitoring reports instead of nats-server's Git commit."""
    return f"refjs-{refjs.__version__}"


@final
class Gauges:
    """The implementation of the core's ``Process`` interface for the current process."""

    def __init__(self, facts: ServerFacts) -> None:
        self._facts = facts
        self.routes: Callable[[], list[RouteView]] = list
        """A callback that returns the monitoring data for the cluster routes."""
        self.remotes: Callable[[], list[RemoteView]] = list
        """A callback that returns the monitoring data for the leaf node remotes."""
        self.closed_listeners: tuple[str, ...] = ()
        """The names of the configured listeners that accept no connections."""
        self._requests: dict[str, int] = {}
        self._sampled = (time.monotonic(), time.process_time())
        self._cpu = 0

    def set_reported_config(self, facts: ServerFacts) -> None:
        """Replace the configuration that the monitoring endpoints report, for example after a reload."""
        self._facts = facts

    def count_monitoring_request(self, path: str) -> None:
        """Count a request for a monitoring page."""
        self._requests[path] = self._requests.get(path, 0) + 1

    def facts(self) -> ServerFacts:
        """Return the configuration details for monitoring."""
        return self._facts

    def figures(self) -> ProcessFigures:
        """Return the current memory usage, CPU usage, request counts and stall count."""
        return ProcessFigures(resident(), self._sample_cpu_usage(), dict(self._requests), self.closed_listeners)

    def _sample_cpu_usage(self) -> int:
        """Return the CPU usage of this process since the previous sample, in tenths of a percent."""
        now = (time.monotonic(), time.process_time())
        elapsed = now[0] - self._sampled[0]
        if elapsed >= _SAMPLE_SECONDS:
            self._cpu = round(1000 * (now[1] - self._sampled[1]) / elapsed)
            self._sampled = now
        return self._cpu


def resident() -> int:
    """Return the resident memory in bytes: the current size on Linux, the peak on other Unix systems, 0 on Windows."""
    try:
        import resource  # noqa: PLC0415 - not available on Windows
    except ImportError:
        return 0
    try:
        return int(_STATM.read_bytes().split()[1]) * resource.getpagesize()
    except OSError, ValueError, IndexError:
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return most if sys.platform == "darwin" else most * _KILOBYTE
