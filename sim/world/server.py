"""A simulated server: hosts one node of the core, and can be killed, lose power, pause, be slow and start again.

The node is asked for nothing but ``step`` and ``next_deadline``, as every embedder does (docs/decisions/0007), by the
``Machine`` that runs it.  What is on the world's agenda cannot be taken back, so a wakeup carries the generation in
which it was set, and a stale one is ignored.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from enum import StrEnum, unique
from typing import Generic, TypeVar, final

from refjs.storage.disk import DiskError
from refjs.types.units import Nanos
from sim.world.clock import Clock
from sim.world.cues import Cue
from sim.world.disk import Fate, PowerCut, SimDisk
from sim.world.world import NEVER, World

E = TypeVar("E")


class Machine(ABC, Generic[E]):
    """How a kind of node runs on a server; each time is in ns since the Unix epoch, by the server's own clock."""

    @abstractmethod
    def boot(self, now: Nanos) -> None:
        """Start a node from what the server's disk holds."""

    @abstractmethod
    def step(self, event: E, now: Nanos) -> None:
        """Let the node take an event, and carry out what it asks for."""

    @abstractmethod
    def next_deadline(self) -> Nanos:
        """Return when the node wants to take the event ``deadline``; ``NEVER`` where there is none."""

    @abstractmethod
    def deadline(self) -> E:
        """Return the event that tells a node that its deadline has come."""

    @abstractmethod
    def stopped(self, *, power: bool) -> None:
        """Take notice that the process is gone: peers see its connections break, or, without power, see nothing."""

    def take(self, waiting: deque[E]) -> E:
        """Take from the events that have had to wait what the node gets in its next step."""
        return waiting.popleft()

    def watch(self) -> None:
        """Look at the node after a step, to know more than what it asks for."""


@unique
class ProcessState(StrEnum):
    """What a server is doing."""

    RUNNING = "running"
    PAUSED = "paused"
    DOWN = "down"


@final
class Server(Generic[E]):
    """One server process on its own clock and disk."""

    __slots__ = (
        "_armed_at",
        "_busy",
        "_cut",
        "_due",
        "_generation",
        "_machine",
        "_waiting",
        "_wakeup",
        "_world",
        "clock",
        "disk",
        "life",
        "name",
        "step_ns",
        "steps",
    )

    def __init__(self, world: World, name: str, *, clock: Clock, disk: SimDisk) -> None:
        self.name = name
        self.clock = clock
        self.disk = disk
        disk.server = name
        self.life = ProcessState.DOWN
        self.steps = 0
        self.step_ns: Nanos = 0
        """What a step costs; while one is under way, further events wait."""
        self._busy = False
        self._cut: Callable[[], None] | None = None
        self._world = world
        self._machine: Machine[E] | None = None
        self._generation = 0
        self._wakeup = 0
        self._armed_at = NEVER
        self._due = NEVER
        """The deadline, by the server's clock, for which a wakeup is under way."""
        self._waiting: deque[E] = deque()

    def install(self, machine: Machine[E]) -> None:
        """Put the software on the server."""
        self._machine = machine

    @property
    def generation(self) -> int:
        """How often its process has ended."""
        return self._generation

    def now(self) -> Nanos:
        """Return what the server's clock shows."""
        return self.clock.shows(self._world.now)

    def start(self) -> None:
        """Boot the node from the disk; nothing happens to a server that is up."""
        if self.life is not ProcessState.DOWN:
            return
        assert self._machine is not None, "a server needs its software before it starts"
        self.life = ProcessState.RUNNING
        self._world.cues.give(Cue.STARTS, self.name)
        try:
            self._machine.boot(self.now())
        except PowerCut:
            self._end_in_write()
            return
        except DiskError:
            if not self.disk.full:
                raise
            self.kill()  # as a served one ends, with a sentence
            return
        self._arm()

    def receive(self, event: E) -> None:
        """Hand the node an event: at once, after the pause, or never, as the server's life is."""
        if self.life is ProcessState.RUNNING and not self.step_ns and not self._busy:
            self._step(event)
        elif self.life is not ProcessState.DOWN:
            self._waiting.append(event)
            self._work()

    def receiver(self, event: E) -> Callable[[], None]:
        """Return an action that hands over ``event`` if the process of now still lives then."""
        return _HandOver(self, event, self._generation)

    def hand_over(self, event: E, generation: int) -> None:
        """Hand over what was meant for the process of ``generation``, if it still lives."""
        if generation == self._generation:
            self.receive(event)

    def kill(self) -> None:
        """End the process; what it wrote stays, for the operating system holds it."""
        if self.life is not ProcessState.DOWN:
            self._stop(power=False)
            self.disk.end_process()

    def fail_power(self, fate: Fate) -> int:
        """End the process and lose what was not synced; return how many writes were lost."""
        self._stop(power=True)
        return self.disk.fail_power(fate)

    def cut_in_write(self, writes: int, cut: Callable[[], None]) -> None:
        """Let the power fail in the middle of a step, after so many more ``writes``; ``cut`` is to see to it then."""
        self.disk.left, self._cut = writes, cut

    def _end_in_write(self) -> None:
        assert self._cut is not None, "the power fails within a write only where somebody wants it to"
        cut, self._cut = self._cut, None
        cut()

    def pause(self) -> None:
        """Stop the process as SIGSTOP does: what arrives waits."""
        if self.life is ProcessState.RUNNING:
            self.life = ProcessState.PAUSED

    def resume(self) -> None:
        """Let a paused process go on, with all that waited, in order."""
        if self.life is not ProcessState.PAUSED:
            return
        self.life = ProcessState.RUNNING
        while self._waiting and self.life is ProcessState.RUNNING and not self.step_ns:
            self._catch_up()
        self._work()
        self._arm()

    def set_clock(self, by_ns: Nanos) -> None:
        """Set the clock forward, or with a negative number back."""
        self.clock.jump(by_ns, self._world.now)
        self._due = NEVER
        self._arm()

    def set_drift(self, drift_ppm: int) -> None:
        """Let the clock run faster or slower than true time."""
        self.clock.drift(drift_ppm, self._world.now)
        self._due = NEVER
        self._arm()

    def _work(self) -> None:
        """Begin with what waits, where nothing is under way."""
        if self._waiting and not self._busy and self.life is ProcessState.RUNNING:
            self._busy = True
            generation = self._generation
            self._world.after(self.step_ns, lambda: self._finish(generation))

    def _finish(self, generation: int) -> None:
        if generation != self._generation:
            return
        self._busy = False
        if self._waiting and self.life is ProcessState.RUNNING:
            self._catch_up()
        self._work()

    def _catch_up(self) -> None:
        assert self._machine is not None
        self._step(self._machine.take(self._waiting))

    def _stop(self, *, power: bool) -> None:
        if self.life is ProcessState.DOWN:
            return
        self.life = ProcessState.DOWN
        self._generation += 1
        self._armed_at = self._due = NEVER
        self._busy = False
        self._waiting.clear()
        assert self._machine is not None
        self._machine.stopped(power=power)

    def _step(self, event: E) -> None:
        machine = self._machine
        assert machine is not None
        self.steps += 1
        try:
            machine.step(event, self.clock.shows(self._world.now))
        except PowerCut:
            self._end_in_write()
            return
        self._arm()
        machine.watch()

    def _arm(self) -> None:
        """See to it that the node is woken at its deadline; an earlier wakeup that is under way will do."""
        if self.life is ProcessState.DOWN:
            return
        assert self._machine is not None
        deadline = self._machine.next_deadline()
        if deadline in (self._due, NEVER):
            return
        self._due = deadline
        when = max(self._world.now, self.clock.when(deadline))
        if self._armed_at <= when:
            return
        self._armed_at = when
        self._wakeup += 1
        self._set_timer(when, self._wakeup, self._generation)

    def _set_timer(self, when: Nanos, wakeup: int, generation: int) -> None:
        self._world.at(when, lambda: self._wake(wakeup, generation))

    def _wake(self, wakeup: int, generation: int) -> None:
        if generation != self._generation or wakeup != self._wakeup:
            return
        self._armed_at = self._due = NEVER
        if self.life is not ProcessState.RUNNING:
            return
        assert self._machine is not None
        if self._machine.next_deadline() <= self.now():
            self.receive(self._machine.deadline())
        else:
            self._arm()


@final
class Arrival(Generic[E]):
    """An event on its way to a server; called when it arrives."""

    __slots__ = ("_event", "_server")

    def __init__(self, server: Server[E], event: E) -> None:
        self._server = server
        self._event = event

    def __call__(self) -> None:
        self._server.receive(self._event)


@final
class _HandOver(Generic[E]):
    """An event for one process of a server; called when it is due."""

    __slots__ = ("_event", "_generation", "_server")

    def __init__(self, server: Server[E], event: E, generation: int) -> None:
        self._server = server
        self._event = event
        self._generation = generation

    def __call__(self) -> None:
        self._server.hand_over(self._event, self._generation)
