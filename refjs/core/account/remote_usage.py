"""An account's use of resources on the other servers of a cluster (CLU-ACC-002, CLU-ACC-003)."""

from typing import final


@final
class RemoteUsage:
    """The sum of the other servers' latest reports. All figures are 0 on a standalone server."""

    __slots__ = ("api_errors", "api_total", "clients", "leafnodes", "stream_bytes")

    def __init__(self) -> None:
        self.clients = 0
        self.leafnodes = 0
        self.api_total = 0
        self.api_errors = 0
        self.stream_bytes: dict[str, int] = {}
        """The size of one replica of each stream that another server hosts, by stream name."""
