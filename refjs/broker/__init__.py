"""The public API of ``refjs.core.broker``: a NATS server as a state machine that takes events and returns effects.

See docs/reference/python-api.md.
"""

from refjs.broker import effects, events
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND, ConnId
from refjs.core.wire.parser import Parser

__all__ = ["SECOND", "Broker", "BrokerOptions", "ConnId", "Disk", "MemoryDisk", "Parser", "effects", "events"]
