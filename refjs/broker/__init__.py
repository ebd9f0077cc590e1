"""A NATS server as a state machine that takes events and returns effects (see docs/reference/python-api.md)."""

from refjs.broker import effects, events
from refjs.broker.broker import Broker
from refjs.engine.options import BrokerOptions
from refjs.storage.disk import Disk
from refjs.storage.memory import MemoryDisk
from refjs.types.units import SECOND, ConnId
from refjs.wire.parser import Parser

__all__ = ["SECOND", "Broker", "BrokerOptions", "ConnId", "Disk", "MemoryDisk", "Parser", "effects", "events"]
