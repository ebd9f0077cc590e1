"""Traffic totals of closed connections, which keep account and server statistics complete (EVT-MON-012).

A connection's counters are added to the account and server totals only when the connection closes. Counting a message
on an open connection therefore updates only that connection's message and byte counters.
"""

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
        """The total number of connections since startup, which is counted only for the server and not per account."""
        self.in_msgs = 0
        self.in_bytes = 0
        self.out_msgs = 0
        self.out_bytes = 0
        self.slow_consumers = 0
        """The number of connections closed as slow consumers (PRO-LIV-002)."""
        self.stale = 0
        """The number of connections closed because they did not respond to PINGs (PRO-LIV-001)."""
