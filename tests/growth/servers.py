"""One or three servers in virtual time, whose turns are measured without a clock."""

from __future__ import annotations

import sys
import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import FrameType
from typing import Any, Final

import refjs.core
from refjs.core.broker.broker import Broker
from refjs.core.cluster.events import NodeEffect, NodeEvent
from refjs.core.engine.events import Send
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.timers import FAR
from refjs.core.engine.turn import TurnLimits
from refjs.core.types.units import Nanos
from tests.support.cluster_net import ClusterNet

_CORE: Final = str(Path(refjs.core.__file__).parent)


@dataclass
class Cost:
    """What some turns have cost. Work is the number of lines of the core that ran."""

    longest: int = 0
    total: int = 0
    memory: int = 0
    """The most bytes that one turn had allocated at once."""
    largest_message: int = 0
    """The size of the largest message for a client. A message cannot be sent in parts."""
    place: str = ""
    """The function that ran the most lines in the longest turn."""


class _Standalone:
    """A broker with the part of a cluster node's interface that ``ClusterNet`` needs."""

    def __init__(self, broker: Broker) -> None:
        self.broker, self.step = broker, broker.step

    def next_deadline(self) -> Nanos:
        return self.broker.next_deadline() or FAR


class Servers(ClusterNet):
    """A standalone server or a cluster. Inside ``measure``, every turn of every server is added to a ``Cost``."""

    def __init__(self, count: int, limits: TurnLimits, compact_entries: int) -> None:
        self._cost: Cost | None = None
        self._limits = limits
        self._lines: dict[Any, int] = {}
        super().__init__(count, turn=limits, compact_entries=compact_entries, retain_entries=compact_entries // 8)

    def _create_node(self, name: str) -> Any:  # noqa: ANN401 - a node or a broker
        if len(self.names) > 1:
            return super()._create_node(name)
        return _Standalone(Broker(BrokerOptions(turn=self._limits), now=self.now, seed=1, disk=self.disks[name]))

    @contextmanager
    def measure(self) -> Iterator[Cost]:
        """Measure the turns of the block."""
        self._cost = Cost()
        tracemalloc.start()
        try:
            yield self._cost
        finally:
            tracemalloc.stop()
            self._cost = None

    def step(self, name: str, event: NodeEvent) -> None:
        if self._cost is None:
            super().step(name, event)
            return
        for effect in self._measure_turn(self._cost, name, event):
            self._perform_effect(name, effect)

    def _measure_turn(self, cost: Cost, name: str, event: NodeEvent) -> list[NodeEffect]:
        self._lines, outer = {}, sys.gettrace()
        tracemalloc.reset_peak()
        before = tracemalloc.get_traced_memory()[0]
        sys.settrace(self._trace_call)
        try:
            effects = self.nodes[name].step(event, self.now)
        finally:
            sys.settrace(outer)
        cost.memory = max(cost.memory, tracemalloc.get_traced_memory()[1] - before)
        work = sum(self._lines.values())
        cost.total += work
        if work > cost.longest:
            code = max(self._lines, key=self._lines.__getitem__)
            cost.longest, cost.place = work, f"{Path(code.co_filename).stem}.{code.co_qualname}"
        for effect in effects:
            if isinstance(effect, Send):
                cost.largest_message = max(cost.largest_message, *map(len, effect.data.split(b"\r\n")))
        return effects

    def _trace_call(self, frame: FrameType, _event: str, _argument: object) -> Any:  # noqa: ANN401 - a trace function
        return self._count_line if frame.f_code.co_filename.startswith(_CORE) else None

    def _count_line(self, frame: FrameType, event: str, _argument: object) -> Any:  # noqa: ANN401 - a trace function
        if event == "line":
            self._lines[frame.f_code] = self._lines.get(frame.f_code, 0) + 1
        return self._count_line
