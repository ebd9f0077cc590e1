"""Test servers with a clock that skips time, faults on command, and snapshots (docs/test-an-application/README.md).

``refjs serve --testing`` runs a ``Hub``, which hands out ``Sandbox`` objects. A sandbox is one test server: a
standalone server or a cluster, with its own ports, clock and fault rules. Each of its servers is a ``Member``, which
wraps the deterministic core. A ``Link`` applies the fault rules to one client connection, in a test server or in a
``Proxy`` in front of any server.

``refjs.control.operations`` lists the operations of the control API. The NATS subjects, the HTTP paths, the subcommands
of ``refjs ctl``, the methods of ``Control`` and the JSON schemas are all derived from that table.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.control.client import AsyncControl, Control, connect
    from refjs.control.fault_proxy import FaultProxy
    from refjs.control.fields import ControlError
    from refjs.control.local import LocalHub
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "server",
        {
            "refjs.control.client": ("AsyncControl", "Control", "connect"),
            "refjs.control.fault_proxy": ("FaultProxy",),
            "refjs.control.fields": ("ControlError",),
            "refjs.control.local": ("LocalHub",),
        },
    )

__all__ = ["AsyncControl", "Control", "ControlError", "FaultProxy", "LocalHub", "connect"]
