"""A simulated machine that runs nats-server. It steps the process whenever input has arrived or a timer is due."""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, final

from refjs.core.types.units import MICROSECOND, MILLISECOND, SECOND, Nanos
from sim.nats_server.disk import FILE_EVENTS, Disk
from sim.nats_server.process import CONFIG, SPIN_NS, ServerProcess
from sim.nats_server.records import Kind, Record, encode_record
from sim.nats_server.sockets import Sockets
from sim.world.clock import Clock
from sim.world.cues import Cue
from sim.world.disk import Fate
from sim.world.server import ProcessState
from sim.world.world import NEVER, Action, World

STORE: Final = "store"
_WAKE_NS: Final[Nanos] = 50 * MICROSECOND
"""The time from an input to its step. The inputs of that time share the step, so that their goroutines can race."""
_START_NS: Final[Nanos] = 5 * MILLISECOND
_START_SPREAD_NS: Final[Nanos] = 55 * MILLISECOND
"""Servers that started at the same instant would dial each other at once, and close all their routes as duplicates."""
_SHUTDOWN_NS: Final[Nanos] = 10 * SECOND
_LOG_MAX: Final = 16 << 20
_CRASH: Final = re.compile(rb"^(panic: |fatal error: |SIGQUIT).*", re.MULTILINE)


@final
class ServerHost:
    """Implements ``Host``. ``render_config`` returns the server's configuration, and ``folder`` gets its files."""

    def __init__(
        self, world: World, name: str, address: str, folder: Path, program: Path, render_config: Callable[[], str]
    ) -> None:
        self.name = name
        self.program = program
        self.life = ProcessState.DOWN
        self.step_ns: Nanos = 0
        self.generation = 0
        """The number of times that the process has ended."""
        self.is_retiring = False
        """Whether the process is in lame duck mode, and may therefore exit."""
        self.clock = Clock()
        """The monotonic clock. It drifts, but only the wall clock jumps."""
        self.disk = Disk(folder / STORE, world.stream(f"disk {name}"))
        self.files = self.disk.files
        self.sockets = Sockets(address, self._post)
        self.log = bytearray()
        """The output of all the server's processes."""
        self.config = ""
        self.on_log: Callable[[bytes], None] = lambda _line: None
        self.on_exit: Callable[[str], None] = lambda _report: None
        """Is called with a description if the process has ended by itself."""
        self._world = world
        self._folder = folder
        self._render_config = render_config
        self._rng = world.stream(f"process {name}")
        self._process: ServerProcess | None = None
        self._wall_offset: Nanos = 0
        self._input: list[bytes] = []
        self._known_disk: tuple[int, int, int] | None = None
        self._cut: Action = lambda: None
        self._deadline = NEVER
        """The server's next timer, on its own clock."""
        self._is_step_due = self._has_run = False
        self._timer_at = NEVER
        self._log_start = self._stacks_size = 0
        folder.mkdir()

    # -- faults

    def start(self) -> None:
        """Start the process if it is down."""
        if self._process is None:
            self._write_config()
            self._process = ServerProcess(self.program, self._folder, self._rng, self._read_clock(), self._wall_offset)
            self.life, self.sockets.has_power, self._log_start = ProcessState.RUNNING, True, len(self.log)
            self._world.cues.emit(Cue.STARTS, self.name)
            self._is_step_due = True
            self._world.after(_START_NS + self._rng.below(_START_SPREAD_NS), self._take_step)

    def kill(self) -> None:
        """Kill the process. The operating system closes its connections, and keeps its writes."""
        if self._process is not None:
            self._process.kill()
            self._process, self.life, self.is_retiring = None, ProcessState.DOWN, False
            self._input, self._known_disk, self._deadline = [], None, NEVER
            self._stacks_size, self._has_run = 0, False
            self.generation += 1
            self.sockets.drop_all(has_power=self.sockets.has_power)

    def fail_power(self, fate: Fate) -> int:
        """Cut the machine's power, and return the number of writes that were lost."""
        self.sockets.has_power = False
        self.kill()
        return self.disk.fail_power(fate)

    def cut_in_write(self, writes: int, cut: Action) -> None:
        """Let ``writes`` more writes complete, then interrupt the next write by calling ``cut``."""
        self.disk.left, self._cut, self._known_disk = writes, cut, None

    def pause(self) -> None:
        """Suspend the process. Its input waits."""
        if self.life is ProcessState.RUNNING:
            self.life = ProcessState.PAUSED

    def resume(self) -> None:
        """Resume a suspended process."""
        if self.life is ProcessState.PAUSED:
            self.life = ProcessState.RUNNING
            self._schedule_step()

    def set_clock(self, by_ns: Nanos) -> None:
        """Move the wall clock. Timers follow the monotonic clock, and do not notice."""
        self._wall_offset += by_ns

    def set_drift(self, drift_ppm: int) -> None:
        """Make both clocks run faster or slower."""
        self.clock.set_drift(drift_ppm, self._world.now)
        self._arm_timer()

    def enter_lame_duck_mode(self) -> None:
        """Do what SIGUSR2 does."""
        self.is_retiring = self._process is not None
        self._signal(Kind.LAME_DUCK)

    def reload(self) -> None:
        """Write the current configuration, and do what SIGHUP does."""
        self._write_config()
        self._signal(Kind.RELOAD)

    def prepare_shutdown(self) -> None:
        """Do what SIGINT does, and let the process run ahead of the simulation until it exits."""
        now, generation = self._read_clock(), self.generation
        if self.life is ProcessState.RUNNING and self._has_run:
            self._input.append(encode_record(Kind.SHUT_DOWN))
            end = now + _SHUTDOWN_NS
            while now < end and self._run_step(now) and generation == self.generation:
                now = max(self._deadline, now + _WAKE_NS)

    def log_stacks(self) -> None:
        """End the process with the stacks of all its goroutines in the log."""
        self._input.append(encode_record(Kind.STACKS))
        self._run_step(self._read_clock())
        self.kill()

    # -- steps

    def _write_config(self) -> None:
        self.config = self._render_config()
        (self._folder / CONFIG).write_text(self.config, encoding="utf-8")

    def _read_clock(self) -> Nanos:
        return self.clock.reading_at(self._world.now)

    def _post(self, record: bytes) -> None:
        if self._process is not None:
            self._input.append(record)
            self._schedule_step()

    def _signal(self, kind: Kind, generation: int | None = None) -> None:
        """Send a signal. Before its first step, the process has no server that could handle it."""
        if self._process is None or generation not in (None, self.generation):
            return
        if self._has_run:
            self._post(encode_record(kind))
        else:
            self._world.after(_START_SPREAD_NS, partial(self._signal, kind, self.generation))

    def _schedule_step(self) -> None:
        if not self._is_step_due:
            self._is_step_due = True
            self._world.at(max(self._world.now + _WAKE_NS + self.step_ns, self.disk.busy_until), self._take_step)

    def _take_step(self) -> None:
        self._is_step_due = False
        if self.life is not ProcessState.RUNNING:
            return
        generation = self.generation
        if self._run_step(self._read_clock()):
            self._arm_timer()
        elif generation == self.generation:
            self.on_exit(self._describe_exit())

    def _run_step(self, now: Nanos) -> bool:
        """Run the process once, and return whether it still exists."""
        assert self._process is not None
        if (disk := (self.disk.sync_ns, self.disk.left, self.disk.full)) != self._known_disk:
            self._input.append(encode_record(Kind.DISK, *disk))
            self._known_disk = disk
        records, self._input, self._has_run = self._input, [], True
        output, deadline = self._process.step(records, now, self._wall_offset)
        self._deadline = NEVER if deadline is None else min(deadline, NEVER)
        for record in output:
            self._handle_record(record)
        return deadline is not None

    def _handle_record(self, record: Record) -> None:
        kind, first, second, third, fourth, data = record
        if kind == Kind.CHANGE:
            self.disk.record_change(first, second, third, fourth, data)
            if speed := self.disk.bytes_per_second:  # The server seldom fsyncs, so it waits for its appends instead.
                takes = max(0, fourth - second) * SECOND // speed
                self.disk.busy_until = max(self.disk.busy_until, self._world.now) + takes
        elif Kind.LISTEN <= kind <= Kind.CLOSE:
            self.sockets.handle_record(kind, first, second, data)
        elif kind == Kind.SYNCED:
            self.disk.record_sync(first, is_new=bool(second))
        elif kind == Kind.FILE_EVENT:
            self._world.cues.emit(FILE_EVENTS[first], self.name)
        elif kind == Kind.LOG:
            self._append_to_log(data)
        else:
            self._cut()

    def _append_to_log(self, data: bytes) -> None:
        if self._stacks_size or _CRASH.match(data):
            self._stacks_size += len(data)
            if self._stacks_size > _LOG_MAX // 8:  # The stacks of leaked goroutines would displace all other lines.
                return
        self.log += data
        if len(self.log) > _LOG_MAX:
            del self.log[: _LOG_MAX // 2]
            self._log_start = max(0, self._log_start - _LOG_MAX // 2)
        self.on_log(data)

    def _arm_timer(self) -> None:
        """Wake at the deadline, unless an earlier timer is set. A timer of the world cannot be cancelled."""
        if self._deadline < NEVER and (when := self.clock.simulated_time_of_reading(self._deadline)) < self._timer_at:
            self._timer_at = when
            self._world.at(when, self._fire_timer)

    def _fire_timer(self) -> None:
        if self._timer_at <= self._world.now:
            self._timer_at = NEVER
            if self._deadline <= self._read_clock():
                self._schedule_step()
            else:
                self._arm_timer()

    def _describe_exit(self) -> str:
        assert self._process is not None
        code, output = self._process.kill(), bytes(self.log[self._log_start :])
        crash = _CRASH.search(output)
        if crash is not None and crash[1] == b"SIGQUIT":
            return f"{self.name} spun for {SPIN_NS // SECOND} s of CPU time; its log has the stacks"
        how = f"exited with code {code}" if code >= 0 else f"was ended by signal {-code}"
        line = (crash[0] if crash else output.strip().rpartition(b"\n")[2]).decode(errors="replace")
        return f"{self.name} {how}" + (f"; its log says: {line:.200}" if line else "")
