"""Measures how busy the machine is, so that a search starts another cluster only if there is room for it."""

import os
from pathlib import Path
from typing import Final, final

_BUSY_MAX: Final = 0.7
"""A cluster needs most of its CPU time in bursts, so the search leaves this much of the machine in use at most."""
_WEIGHT: Final = 0.3


@final
class LoadGauge:
    """A moving average of the share of CPU time in use.

    Processes with a lowered priority count too, because Linux shares the CPU equally between sessions.
    """

    def __init__(self, statistics: Path = Path("/proc/stat")) -> None:
        self._statistics = statistics
        self._free = self._total = 0
        self._busy = 0.0

    def can_start_another_cluster(self) -> bool:
        """Take a sample, and return whether another cluster may start. Call this about once a second."""
        try:
            ticks = [int(each) for each in self._statistics.read_text("ascii").split()[1:9]]
        except OSError:  # Only Linux has this file.
            return os.getloadavg()[0] < _BUSY_MAX * (os.cpu_count() or 1)
        _, _, _, idle, waiting, *_ = ticks
        free, total = idle + waiting, sum(ticks)
        if total > self._total:
            self._busy += _WEIGHT * (1 - (free - self._free) / (total - self._total) - self._busy)
        self._free, self._total = free, total
        return self._busy < _BUSY_MAX
