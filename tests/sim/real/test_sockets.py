"""The route proxy, the real-time scheduler and the supervisor, with loopback sockets and trivial processes."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from refjs.core.types.units import MILLISECOND
from refjs.testing.route_proxy import Deliver, RouteRelay
from refjs.testing.sockets import LOOPBACK, Connection, Poller
from sim.clients.real_time import Live
from sim.real.processes import RealHost, Supervisor
from sim.world.world import World
from tests.support.waiting import until


def is_running(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_route_proxy_holds_traffic_on_the_dialers_link() -> None:
    """The proxy finds the dialer's name even in a split handshake, and holds data and the close until delivery."""
    held: dict[tuple[str, str], list[Deliver]] = {}
    at_server: list[bytes] = []
    with closing(Poller()) as poller:
        relay = RouteRelay(poller, lambda *ends: lambda deliver, _size: held.setdefault(ends, []).append(deliver))
        port = poller.listen_on_free_port(lambda accepted: Connection(poller, accepted, at_server.append).send(b""))
        relay.start_forwarding_to("n1", port)
        relay.start_forwarding_to("n2", port)
        dialer = Connection(poller, (LOOPBACK, relay.ports["n1"]), lambda _data: None)
        dialer.send(b'INFO {"server_')
        until(lambda: at_server, sleep=poller.handle_ready_sockets, seconds=120)
        dialer.send(b'name":"n2"}')
        dialer.close()
        until(lambda: len(held.get(("n2", "n1"), ())) == 2, sleep=poller.handle_ready_sockets, seconds=120)
        assert at_server == [b'INFO {"server_']

        for deliver in held["n2", "n1"]:
            deliver()
        until(lambda: at_server[-1] == b"", sleep=poller.handle_ready_sockets, seconds=120)

    assert b"".join(at_server) == b'INFO {"server_name":"n2"}'


def test_a_connection_sends_all_its_data_before_it_closes() -> None:
    """Data that exceeds the socket's buffer is not lost if the connection is closed at once."""
    received: list[bytes] = []
    with closing(Poller()) as poller:
        port = poller.listen_on_free_port(lambda accepted: Connection(poller, accepted, received.append).send(b""))
        sender = Connection(poller, (LOOPBACK, port), lambda _data: None)
        sender.send(bytes(8_000_000))
        sender.close()
        until(lambda: received[-1:] == [b""], sleep=poller.handle_ready_sockets, seconds=120)

    assert sum(map(len, received)) == 8_000_000


def test_socket_events_get_real_time_when_the_queue_lags() -> None:
    """An action that a socket triggers gets the real time, even if the event queue is behind."""
    live, times = Live(World(0)), list[int]()
    with closing(live.poller):
        time.sleep(0.02)
        live.run_at_current_real_time(lambda: times.append(live.now))
        live.run_until(10**12, unless=lambda: bool(times))

    assert times[0] >= 20 * MILLISECOND


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc, and only Linux reserves ports")
class TestProcesses:
    """No process outlives its supervisor."""

    def test_a_paused_child_of_a_wrapper_script_is_killed(self, tmp_path: Path) -> None:
        """Closing the supervisor kills whole process groups."""
        with closing(Supervisor()) as supervisor:
            host = RealHost(supervisor, "n1", tmp_path, ["sh", "-c", "sleep 300 & echo $!; wait"], str)
            host.start()
            until(lambda: host.log.read_text().endswith("\n"), seconds=120)
            host.pause()
            assert is_running(int(host.log.read_text()))

        until(lambda: not is_running(int(host.log.read_text())), seconds=120)

    def test_the_port_of_a_stopped_server_stays_reserved(self) -> None:
        """A server can listen on its port, and an unrelated socket cannot take the port."""
        with closing(Supervisor()) as supervisor:
            port = supervisor.reserve_ports().client
            socket.create_server((LOOPBACK, port)).close()
            with socket.socket() as other, pytest.raises(OSError, match="in use"):
                other.bind((LOOPBACK, port))

    @pytest.mark.long
    @pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 130), (signal.SIGKILL, -9)])
    def test_no_server_outlives_the_command(self, number: signal.Signals, code: int, tmp_path: Path) -> None:
        """The servers end after the command is interrupted or killed."""
        start = "sh -c 'echo $$ > $0.pid; exec sleep 300' {config}"
        program = "import signal, sys; from refjs.cli.main import main; "
        program += "signal.signal(signal.SIGINT, signal.default_int_handler); sys.exit(main(sys.argv[1:]))"
        words = ["sim", "run", "leader_crash", "--start", start, "--keep", str(tmp_path)]
        with subprocess.Popen([sys.executable, "-c", program, *words], stderr=subprocess.PIPE) as command:
            try:
                until(lambda: sum(path.stat().st_size > 0 for path in tmp_path.glob("*.pid")) == 3, seconds=120)
            finally:
                os.kill(command.pid, number)
            assert b"Traceback" not in command.communicate()[1]

        assert command.returncode == code
        until(lambda: not any(is_running(int(path.read_text())) for path in tmp_path.glob("*.pid")), seconds=120)
