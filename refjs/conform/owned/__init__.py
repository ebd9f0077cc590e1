"""Server processes that the conformance runner itself starts, stops, kills, restarts and configures.

``OwnedServer`` controls one server process. ``ServerPool`` manages all the servers that the test vectors of one run
need.
"""

from refjs.conform.owned.server import OwnedServer

__all__ = ["OwnedServer"]
