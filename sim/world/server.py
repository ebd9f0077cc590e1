"""A simulated server that hosts one core node and can be killed, paused, slowed, powered off and restarted.

The simulator drives a node only through ``step`` and ``next_deadline``, like any application that embeds refjs (see
docs/decisions/0007). A timer in the simulator cannot be cancelled. Each timer therefore records the server's restart
count, and a timer that was set before the latest restart is ignored.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from enum import StrEnum, unique
from typing import final

from refjs.core.storage.disk import DiskError
from refjs.core.types.units import Nanos
from sim.world.clock import Clock
from sim.world.cues import Cue
from sim.world.disk import Fate, PowerCut, SimDisk
from sim.world.message_text import describe_event
from sim.world.world import NEVER, World


class Machine[E](ABC):
    """An adapter that runs one type of node on a simulated server.

    All times are in nanoseconds since the Unix epoch, according to the server's own clock.
    """

    @abstractmethod
    def boot(self, now: Nanos) -> None:
        """Start a node from the data on the server's disk."""

    @abstractmethod
    def step(self, event: E, now: Nanos) -> None:
        """Pass an event to the node and perform the resulting effects."""

    @abstractmethod
    def next_deadline(self) -> Nanos:
        """Return the time of the node's next timeout, or ``NEVER`` if no timeout is pending."""

    @abstractmethod
    def deadline(self) -> E:
        """Return the event that notifies the node of an expired deadline."""

    @abstractmethod
    def stopped(self, *, power: bool) -> None:
        """Handle the end of the server process.

        After a kill, peers see their connections close. After a power failure, peers receive no notification.
        """

    def take(self, waiting: deque[E]) -> E:
        """Remove and return the queued event that the node should process next."""
        return waiting.popleft()

    def prepare_shutdown(self, now: Nanos) -> None:
        """Do what the node does before its process exits cleanly."""

    def watch(self) -> None:
        """Inspect the node's internal state after a step."""


@unique
class ProcessState(StrEnum):
    """Whether a server process is running, paused or down."""

    RUNNING = "running"
    PAUSED = "paused"
    DOWN = "down"


@final
class Server[E]:
    """A server process with its own clock and disk."""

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
        """The processing time of one step. Events that arrive during a step are queued."""
        self._busy = False
        self._cut: Callable[[], None] | None = None
        self._world = world
        self._machine: Machine[E] | None = None
        self._generation = 0
        self._wakeup = 0
        self._armed_at = NEVER
        self._due = NEVER
        """The deadline, on the server's clock, for which a timer is currently scheduled."""
        self._waiting: deque[E] = deque()

    def install(self, machine: Machine[E]) -> None:
        """Set the ``Machine`` that this server runs."""
        self._machine = machine

    @property
    def files(self) -> SimDisk:
        """The stored files, which faults can corrupt or erase."""
        return self.disk

    @property
    def generation(self) -> int:
        """The number of times that the server process has terminated."""
        return self._generation

    def now(self) -> Nanos:
        """Return the current time on the server's clock."""
        return self.clock.reading_at(self._world.now)

    def start(self) -> None:
        """Boot the node from disk, unless the server is already up."""
        if self.life is not ProcessState.DOWN:
            return
        assert self._machine is not None, "install() must be called before the server starts"
        self.life = ProcessState.RUNNING
        self._world.cues.emit(Cue.STARTS, self.name)
        try:
            self._machine.boot(self.now())
        except PowerCut:
            self._run_power_cut_callback()
            return
        except DiskError:
            if not self.disk.full and self.disk.capacity < 0:
                raise
            self.kill()  # a real server also exits if its disk is full at startup
            return
        except Exception as error:
            error.add_note(f"startup of {self.name}")
            raise
        self._arm_timer()

    def receive(self, event: E) -> None:
        """Deliver an event to the node. A paused or busy server queues the event, and a stopped server drops it."""
        if self.life is ProcessState.RUNNING and not self.step_ns and not self._busy:
            self._step_machine_with_event(event)
        elif self.life is not ProcessState.DOWN:
            self._waiting.append(event)
            self._schedule_step_if_idle()

    def receiver(self, event: E) -> Callable[[], None]:
        """Return a callback that delivers ``event`` unless the current server process has terminated by then."""
        return _HandOver(self, event, self._generation)

    def hand_over(self, event: E, generation: int) -> None:
        """Deliver an event only if the server process identified by ``generation`` is still alive."""
        if generation == self._generation:
            self.receive(event)

    def kill(self) -> None:
        """Kill the server process. Writes that reached the operating system's page cache survive."""
        if self.life is not ProcessState.DOWN:
            self._stop_process(power=False)
            self.disk.end_process()

    def prepare_shutdown(self) -> None:
        """Let a running server do its last step before a clean exit. The caller ends the process."""
        if self.life is ProcessState.RUNNING:
            assert self._machine is not None
            try:
                self._machine.prepare_shutdown(self.now())
            except PowerCut:
                self._run_power_cut_callback()

    def emit_cue(self, cue: Cue) -> None:
        """Tell the waiting faults that ``cue`` has occurred on this server."""
        self._world.cues.emit(cue, self.name)

    def fail_power(self, fate: Fate) -> int:
        """Cut the server's power, discard unsynced writes, and return the number of lost writes."""
        self._stop_process(power=True)
        return self.disk.fail_power(fate)

    def cut_in_write(self, writes: int, cut: Callable[[], None]) -> None:
        """Schedule a power failure that interrupts the server after ``writes`` more disk writes.

        When the power failure is due, the server calls ``cut``, which must carry out the failure.
        """
        self.disk.left, self._cut = writes, cut

    def _run_power_cut_callback(self) -> None:
        assert self._cut is not None, "PowerCut was raised, but cut_in_write() was not called"
        cut, self._cut = self._cut, None
        cut()

    def pause(self) -> None:
        """Pause the process, as SIGSTOP would. Incoming events are queued."""
        if self.life is ProcessState.RUNNING:
            self.life = ProcessState.PAUSED

    def resume(self) -> None:
        """Resume a paused process and deliver its queued events in order."""
        if self.life is not ProcessState.PAUSED:
            return
        self.life = ProcessState.RUNNING
        while self._waiting and self.life is ProcessState.RUNNING and not self.step_ns:
            self._step_with_next_queued_event()
        self._schedule_step_if_idle()
        self._arm_timer()

    def set_clock(self, by_ns: Nanos) -> None:
        """Set the server's clock forward by ``by_ns``. A negative value sets the clock back."""
        self.clock.jump(by_ns, self._world.now)
        self._due = NEVER
        self._arm_timer()

    def set_drift(self, drift_ppm: int) -> None:
        """Make the server's clock run faster or slower than true time."""
        self.clock.set_drift(drift_ppm, self._world.now)
        self._due = NEVER
        self._arm_timer()

    def _schedule_step_if_idle(self) -> None:
        """Start processing the queued events, unless a step is already in progress."""
        if self._waiting and not self._busy and self.life is ProcessState.RUNNING:
            self._busy = True
            generation = self._generation
            self._world.after(self.step_ns, lambda: self._run_step_and_schedule_next(generation))

    def _run_step_and_schedule_next(self, generation: int) -> None:
        if generation != self._generation:
            return
        self._busy = False
        if self._waiting and self.life is ProcessState.RUNNING:
            self._step_with_next_queued_event()
        self._schedule_step_if_idle()

    def _step_with_next_queued_event(self) -> None:
        assert self._machine is not None
        self._step_machine_with_event(self._machine.take(self._waiting))

    def _stop_process(self, *, power: bool) -> None:
        if self.life is ProcessState.DOWN:
            return
        self.life = ProcessState.DOWN
        self._generation += 1
        self._armed_at = self._due = NEVER
        self._busy = False
        self._waiting.clear()
        assert self._machine is not None
        self._machine.stopped(power=power)

    def _step_machine_with_event(self, event: E) -> None:
        machine = self._machine
        assert machine is not None
        self.steps += 1
        try:
            machine.step(event, self.clock.reading_at(self._world.now))
            self._arm_timer()
            machine.watch()
        except PowerCut:
            self._run_power_cut_callback()
        except Exception as error:
            error.add_note(f"{self.name} handling {describe_event(event)}")
            raise

    def _arm_timer(self) -> None:
        """Schedule a timer for the node's next deadline, unless an earlier timer is already scheduled."""
        if self.life is ProcessState.DOWN:
            return
        assert self._machine is not None
        deadline = self._machine.next_deadline()
        if deadline in (self._due, NEVER):
            return
        self._due = deadline
        when = max(self._world.now, self.clock.simulated_time_of_reading(deadline))
        if self._armed_at <= when:
            return
        self._armed_at = when
        self._wakeup += 1
        self._set_timer(when, self._wakeup, self._generation)

    def _set_timer(self, when: Nanos, wakeup: int, generation: int) -> None:
        self._world.at(when, lambda: self._fire_deadline_or_rearm_timer(wakeup, generation))

    def _fire_deadline_or_rearm_timer(self, wakeup: int, generation: int) -> None:
        if generation != self._generation or wakeup != self._wakeup:
            return
        self._armed_at = self._due = NEVER
        if self.life is not ProcessState.RUNNING:
            return
        assert self._machine is not None
        if self._machine.next_deadline() <= self.now():
            self.receive(self._machine.deadline())
        else:
            self._arm_timer()


@final
class Arrival[E]:
    """An event in flight to a server. The network calls this object to deliver the event."""

    __slots__ = ("_event", "_server")

    def __init__(self, server: Server[E], event: E) -> None:
        self._server = server
        self._event = event

    def __call__(self) -> None:
        self._server.receive(self._event)


@final
class _HandOver[E]:
    """A callback that delivers an event to a server, unless the server process has terminated in the meantime."""

    __slots__ = ("_event", "_generation", "_server")

    def __init__(self, server: Server[E], event: E, generation: int) -> None:
        self._server = server
        self._event = event
        self._generation = generation

    def __call__(self) -> None:
        self._server.hand_over(self._event, self._generation)
