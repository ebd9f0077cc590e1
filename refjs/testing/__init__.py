"""NATS servers for tests, which run in virtual time, in the test process or as subprocesses.

``VirtualServer`` uses no sockets and runs in virtual time. ``InProcessServer`` is a test server of
``refjs.control`` with any options. ``RefjsServer`` and ``RealServer`` run refjs and nats-server as subprocesses.
``ClusterProcesses`` runs several server subprocesses as a cluster.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.configuration.options import ServerOptions
    from refjs.core.types.units import SECOND
    from refjs.support.durations import nanoseconds
    from refjs.testing import identities
    from refjs.testing.cluster import ClusterProcesses
    from refjs.testing.inprocess import InProcessServer
    from refjs.testing.peer import RealServer, RefjsServer
    from refjs.testing.virtual import VirtualClient, VirtualServer
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "server",
        {
            __name__: ("identities",),
            "refjs.configuration.options": ("ServerOptions",),
            "refjs.testing.cluster": ("ClusterProcesses",),
            "refjs.support.durations": ("nanoseconds",),
            "refjs.testing.inprocess": ("InProcessServer",),
            "refjs.testing.peer": ("RealServer", "RefjsServer"),
            "refjs.testing.virtual": ("VirtualClient", "VirtualServer"),
            "refjs.core.types.units": ("SECOND",),
        },
    )

__all__ = [
    "SECOND",
    "ClusterProcesses",
    "InProcessServer",
    "RealServer",
    "RefjsServer",
    "ServerOptions",
    "VirtualClient",
    "VirtualServer",
    "identities",
    "nanoseconds",
]
