"""Real server processes, with their commands, ports and store directories."""

import os
import shlex
import shutil
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, NoReturn, final

from refjs.core.types.units import Nanos
from refjs.support.bad_input import BadInputError
from refjs.support.processes.cluster_wiring import ClusterWiring
from refjs.support.processes.supervisor import Process, has_process_groups, kill_group, launch_process, signal_group
from refjs.testing.sockets import LOOPBACK
from sim.faults.store_folder import StoreFolder
from sim.world.disk import Fate
from sim.world.server import ProcessState
from sim.world.world import Action

_LOG_TAIL: Final = 4096


def parse_command(text: str, option: str) -> tuple[str, ...]:
    """Split a command line like a shell, or raise ``BadInputError`` if it cannot start a server."""
    if not has_process_groups():
        raise BadInputError(f"{option} needs Unix signals; on Windows, run the command in WSL")
    try:
        words = shlex.split(text)
    except ValueError as error:
        raise BadInputError(f"{option} is not a valid command line: {str(error).lower()}") from None
    if not any("{config}" in word for word in words):
        raise BadInputError(f"{option} must contain {{config}}, as in 'nats-server -c {{config}}'")
    program = shutil.which(os.path.expanduser(words[0]))  # noqa: PTH111 - Path would drop the "./" of "./nats-server"
    if program is None:
        raise BadInputError(f"{option} names the program {words[0]!r}, which is missing or not executable")
    return (str(Path(program).absolute()), *words[1:])


class Ports(NamedTuple):
    """The ports on which one server listens."""

    client: int
    route: int
    monitor: int
    leaf: int


def _reserve_tcp_port() -> socket.socket:
    """Bind a socket that does not listen, so that Linux gives its port only to a server that asks for it."""
    reservation = socket.socket()
    reservation.bind((LOOPBACK, 0))
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return reservation


@final
class Supervisor:
    """Owns the processes and ports of a run. After ``close``, or the death of this process, no server is left."""

    def __init__(self) -> None:
        self._running: list[Process] = []
        self.wiring = ClusterWiring("test", _reserve_tcp_port)

    def reserve_ports(self, server: str = "") -> Ports:
        """Return the ports of a server."""
        ports = Ports(*(self.wiring.get_port(server, listener) for listener in ("clients", "routes", "http", "leaves")))
        if sys.platform != "linux":  # Elsewhere, the server could not listen on a bound port.
            self.wiring.close()
        return ports

    def start_server(self, command: Sequence[str], log: Path) -> Process:
        """Start a server."""
        self._running.append(launch_process(command, log))
        return self._running[-1]

    def kill(self, process: Process) -> None:
        """Kill a server and its children, and wait for it to end."""
        kill_group(process)
        self._running.remove(process)

    def close(self) -> None:
        """Kill every process, and release the ports."""
        for process in self._running:  # Kill all at once, so that no server reacts to the end of another.
            signal_group(process, signal.SIGKILL)
        for process in list(self._running):
            self.kill(process)
        self.wiring.close()


@final
class RealHost:
    """One real server, as faults see it. ``configuration`` returns the text of its configuration file."""

    def __init__(
        self,
        supervisor: Supervisor,
        name: str,
        folder: Path,
        command: Sequence[str],
        configuration: Callable[[RealHost], str],
    ) -> None:
        self.name = name
        self.command = command
        self.ports = supervisor.reserve_ports(name)
        self.wiring = supervisor.wiring
        self.files = StoreFolder(folder / name)
        self.log = folder / f"{name}.log"
        self.life = ProcessState.DOWN
        self.step_ns: Nanos = 0
        self.generation = 0
        """The number of times that the process has ended."""
        self.is_retiring = False
        """Whether the process is in lame duck mode, and may therefore exit."""
        self._supervisor = supervisor
        self._config_file = folder / f"{name}.conf"
        self._configuration = configuration
        self._process: Process | None = None

    def start(self) -> None:
        """Start the process if it is down, without waiting for it to listen."""
        if self._process is None:
            self._config_file.write_text(self._configuration(self), encoding="utf-8")
            words = [word.replace("{name}", self.name) for word in self.command]
            words = [word.replace("{config}", str(self._config_file)) for word in words]
            self._process = self._supervisor.start_server(words, self.log)
            self.life = ProcessState.RUNNING

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        if self._process is not None:
            self._supervisor.kill(self._process)
            self._process, self.life, self.is_retiring = None, ProcessState.DOWN, False
            self.generation += 1

    def fail_power(self, _fate: Fate, /) -> int:
        """Kill the process. The operating system keeps every write, so the number of lost writes is 0."""
        self.kill()
        return 0

    def pause(self) -> None:
        """Suspend the process with SIGSTOP."""
        if self._send_signal(signal.SIGSTOP):
            self.life = ProcessState.PAUSED

    def resume(self) -> None:
        """Resume the process with SIGCONT."""
        if self._send_signal(signal.SIGCONT):
            self.life = ProcessState.RUNNING

    def enter_lame_duck_mode(self) -> None:
        """Put the server into lame duck mode with SIGUSR2."""
        self.is_retiring = self.is_retiring or self._send_signal(signal.SIGUSR2)

    def reload(self) -> None:
        """Write the current configuration, and make the server read it with SIGHUP."""
        self._config_file.write_text(self._configuration(self), encoding="utf-8")
        self._send_signal(signal.SIGHUP)

    def describe_process_exit(self) -> str:
        """Return how the process ended and the last line of its log, or an empty string if it has not ended."""
        code = None if self._process is None else self._process.poll()
        if code is None:
            return ""
        with self.log.open("rb") as log:
            log.seek(max(0, self.log.stat().st_size - _LOG_TAIL))
            lines = log.read().decode(errors="replace").strip().splitlines()
        how = f"exited with code {code}" if code >= 0 else f"was ended by signal {-code}"
        return f"{self.name} {how}" + (f"; its log ends with: {lines[-1].strip():.200}" if lines else "")

    def _send_signal(self, number: signal.Signals) -> bool:
        if self._process is not None:
            signal_group(self._process, number)
        return self._process is not None

    # -- ``playable`` removes the faults that use the following parts of the ``Host`` interface.

    @property
    def disk(self) -> NoReturn:
        """A real disk cannot be slowed or filled."""
        raise NotImplementedError

    @property
    def clock(self) -> NoReturn:
        """A real clock cannot be read by a fault."""
        raise NotImplementedError

    def prepare_shutdown(self) -> None:
        """Reject the call, because a clean exit takes time."""
        raise NotImplementedError

    def cut_in_write(self, _writes: int, _cut: Action, /) -> None:
        """Reject the call, because a real write cannot be interrupted."""
        raise NotImplementedError

    def set_clock(self, _by_ns: Nanos, /) -> None:
        """Reject the call, because a real clock cannot be set."""
        raise NotImplementedError

    def set_drift(self, _drift_ppm: int, /) -> None:
        """Reject the call, because a real clock cannot be slowed."""
        raise NotImplementedError
