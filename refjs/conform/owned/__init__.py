"""Servers that the oracle starts, stops, kills, restarts and configures itself.

``OwnedServer`` controls one server process. ``ServerPool`` manages all the servers that the vectors of a run need.
"""

from refjs.conform.owned.server import OwnedServer

__all__ = ["OwnedServer"]
