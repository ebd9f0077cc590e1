"""One or three servers in virtual time, whose turns are measured without a clock."""

import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path
from types import FrameType
from typing import Any, Final
from unittest.mock import patch

import refjs.core
from refjs.core.broker.broker import Broker
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent
from refjs.core.engine.events import Send
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.timers import FAR
from refjs.core.engine.turn import TurnLimits
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream import message_index, page_encoding
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import Nanos
from refjs.server.machine.encryption import CHACHA, ConfiguredKeys
from tests.growth.settings import Settings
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
    pages: int = 0
    """The index pages that were loaded or written. Built-in functions do most of that work."""
    most_pages: int = 0
    """The most pages of one turn."""
    longest_turn: int = 0
    """The number of the longest turn since the servers were started."""


class _Standalone:
    """A broker with the part of a cluster node's interface that ``ClusterNet`` needs."""

    def __init__(self, broker: Broker) -> None:
        self.broker, self.step = broker, broker.step

    def next_deadline(self) -> Nanos:
        return self.broker.next_deadline() or FAR


class Servers(ClusterNet):
    """A standalone server or a cluster. Inside ``measure``, every turn of every server is added to a ``Cost``."""

    def __init__(self, count: int, limits: TurnLimits, sizes: Sizes, compact_entries: int, settings: Settings) -> None:
        self._cost: Cost | None = None
        self._limits = limits
        # A cache without room counts the calls of a function that does nothing. Both are written in C, which makes the
        # judge several times faster than a counter in Python does.
        self._counter = lru_cache(maxsize=0)(().__init__)  # type: ignore[misc]
        self._turns = 0
        self.profiled_turn = 0
        self.profile: Counter[str] = Counter()
        """The lines that each function has run in the turn with the number ``profiled_turn``."""
        self._spare = 0
        """The bytes that the files have reserved beyond their contents in this turn. A real disk needs no memory."""
        super().__init__(
            count,
            turn=limits,
            sizes=sizes,
            compact_entries=compact_entries,
            retain_entries=compact_entries // 8,
            keys=ConfiguredKeys(CHACHA, "key") if settings.is_encrypted else None,
            broker_options=settings.options,
        )
        for disk in self.disks.values():
            disk.append = partial(self._append_to_file, disk)  # type: ignore[method-assign]

    def _append_to_file(self, disk: MemoryDisk, name: str, data: bytes) -> None:
        before = sys.getsizeof(disk._files.get(name))
        MemoryDisk.append(disk, name, data)
        self._spare += max(sys.getsizeof(disk._files[name]) - before - len(data), 0)

    def _create_node(self, name: str) -> Any:  # noqa: ANN401 - a node or a broker
        if len(self.names) > 1:
            return super()._create_node(name)
        options = BrokerOptions(turn=self._limits, sizes=self._sizes, **self._broker_options)
        return _Standalone(Broker(options, now=self.now, seed=1, disk=self.disks[name], keys=self.keys))

    @contextmanager
    def measure(self) -> Iterator[Cost]:
        """Measure the turns of the block."""
        self._cost = Cost()
        tracemalloc.start()
        # Appending to a file that was allocated before the tracing began would count the whole file as new memory.
        for file in [file for disk in self.disks.values() for file in disk._files.values()]:
            content = bytes(file)
            file.clear()
            file.extend(content)
        decode, encode = (
            partial(self._count_page, each) for each in (page_encoding.decode_page, page_encoding.encode_page)
        )
        try:
            with patch.multiple(message_index, decode_page=decode, encode_page=encode):
                yield self._cost
        finally:
            tracemalloc.stop()
            self._cost = None

    def _count_page(self, convert: Callable[..., object], *arguments: object, **options: object) -> object:
        assert self._cost is not None
        self._cost.pages += 1
        return convert(*arguments, **options)

    def step(self, name: str, event: NodeEvent) -> None:
        self._turns += 1
        if self._cost is not None:
            effects = self._measure_turn(self._cost, name, event)
        elif self._turns == self.profiled_turn:
            effects = self._trace_turn(name, event, self._add_line_to_profile)
        else:
            super().step(name, event)
            return
        for effect in effects:
            self._perform_effect(name, effect)

    def _measure_turn(self, cost: Cost, name: str, event: NodeEvent) -> list[NodeEffect]:
        self._counter.cache_clear()
        tracemalloc.reset_peak()
        before, self._spare = tracemalloc.get_traced_memory()[0], 0
        pages = cost.pages
        effects = self._trace_turn(name, event, self._counter)
        cost.most_pages = max(cost.most_pages, cost.pages - pages)
        cost.memory = max(cost.memory, tracemalloc.get_traced_memory()[1] - before - self._spare)
        work = self._counter.cache_info().misses
        cost.total += work
        if work > cost.longest:
            cost.longest, cost.longest_turn = work, self._turns
        for effect in effects:
            if isinstance(effect, Send):
                cost.largest_message = max(cost.largest_message, *map(len, effect.data.split(b"\r\n")))
        return effects

    def _trace_turn(self, name: str, event: NodeEvent, on_line: Callable[..., Any]) -> list[NodeEffect]:
        """Run a turn, and call ``on_line`` for each line of the core and for each return from one of its functions."""
        outer = sys.gettrace()
        sys.settrace(lambda frame, _event, _argument: on_line if _CORE in frame.f_code.co_filename else None)
        try:
            return self.nodes[name].step(event, self.now)
        finally:
            sys.settrace(outer)

    def _add_line_to_profile(self, frame: FrameType, _event: str, _argument: object) -> None:
        self.profile[f"{Path(frame.f_code.co_filename).stem}.{frame.f_code.co_qualname}"] += 1
