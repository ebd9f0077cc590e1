"""Traffic totals of closed connections, which keep account and server statistics complete (EVT-MON-012).

Open connections keep their own counters, so counting a message costs only two additions.
"""

from __future__ import annotations

from typing import final


@final
class Tally:
    """Counts of messages and bytes (including headers) in each direction, and of abnormal disconnects."""

    __slots__ = (
        "connections",
        "in_bytes",
        "in_msgs",
        "out_bytes",
        "out_msgs",
        "slow_consumers",
        "stale",
    )

    def __init__(self) -> None:
        self.connections = 0
        """The total number of connections since startup. Only the server-wide tally maintains this count."""
        self.in_msgs = 0
        self.in_bytes = 0
        self.out_msgs = 0
        self.out_bytes = 0
        self.slow_consumers = 0
        """The number of connections closed as slow consumers (PRO-LIV-002)."""
        self.stale = 0
        """The number of connections closed because they did not respond to PINGs (PRO-LIV-001)."""
