"""Lame duck mode: which clients are notified, when they are closed, and the refusal of new connections."""

import json
import socket
import time
from concurrent.futures import Future

import pytest

from refjs.configuration.options import Limits, ServerOptions, WebSocketConfig
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.serving import HOST, Serving

GRACE_SECONDS = 0.1
QUICK = Limits(lame_duck_grace_period=100 * MILLISECOND, lame_duck_duration=400 * MILLISECOND)

pytestmark = pytest.mark.req("PRO-LIV-003")


def line(connection: socket.socket) -> bytes:
    data = b""
    while not data.endswith(b"\r\n") and (more := connection.recv(1)):
        data += more
    return data


def join(serving: Serving, protocol: int) -> socket.socket:
    connection = serving.dial()
    line(connection)
    connection.sendall(b'CONNECT {"verbose":false,"protocol":%d}\r\nPING\r\n' % protocol)
    assert line(connection) == b"PONG\r\n"
    if protocol:
        assert line(connection).startswith(b"INFO ")
    return connection


def retire(serving: Serving) -> Future[None]:
    """Enter lame duck mode, and return a future that completes when the server may exit."""
    return serving.begin(serving.server.enter_lame_duck_mode())


@pytest.mark.req("PRO-INF-007")
def test_clients_get_ldm_info_and_new_connections_are_refused() -> None:
    """Only clients of protocol 1 get INFO with ``ldm``. Existing clients are still served, and new ones refused."""
    with Serving(ServerOptions(limits=QUICK, jetstream=True, websocket=WebSocketConfig(host=HOST, port=-1))) as serving:
        with join(serving, 1) as new, join(serving, 0) as old:
            retired = retire(serving)
            said = json.loads(line(new).removeprefix(b"INFO "))
            assert (said["ldm"], said["port"]) == (True, serving.port)
            for port in (serving.port, serving.server.listeners.ports_file_urls()["websocket"][0].rpartition(":")[2]):
                with pytest.raises(ConnectionRefusedError):
                    serving.dial(int(port))
            for client in (new, old):
                client.sendall(b"SUB a 1\r\nPUB a 1\r\nx\r\nUNSUB 1\r\nPING\r\n")
                assert [line(client) for _ in range(3)] == [b"MSG a 1 1\r\n", b"x\r\n", b"PONG\r\n"]
            assert line(new) == line(old) == b""
            retired.result(5)
        assert serving.log.index("Entering lame duck mode") < serving.log.index("Closing existing clients")
        assert serving.log.count("Client connection closed: Server Shutdown") == 2


@pytest.mark.req("CON-PUL-021")
def test_jetstream_keeps_working_in_lame_duck_mode() -> None:
    """A message that a client publishes after the lame duck notice is stored and acknowledged."""
    with Serving(ServerOptions(limits=QUICK, jetstream=True)) as serving, join(serving, 1) as client:
        client.sendall(b'SUB i.* 1\r\nPUB $JS.API.STREAM.CREATE.S i.1 29\r\n{"name":"S","subjects":["s"]}\r\n')
        assert b"MSG i.1" in line(client)
        assert b'"error"' not in line(client)
        retired = retire(serving)
        assert b'"ldm":true' in line(client)
        client.sendall(b"PUB s i.2 1\r\nx\r\n")
        assert line(client).startswith(b"MSG i.2")
        assert line(client) == b'{"stream":"S","seq":1}\r\n'
        retired.result(5)


def test_clients_are_closed_after_the_grace_period() -> None:
    """Clients are closed after the grace period, in any order."""
    limits = Limits(lame_duck_grace_period=100 * MILLISECOND, lame_duck_duration=700 * MILLISECOND)
    with Serving(ServerOptions(limits=limits)) as serving:
        clients = [join(serving, 0) for _ in range(4)]
        started = time.monotonic()
        retired = retire(serving)
        ends: list[float] = []
        clients[0].close()  # A client that disconnects by itself does not delay the others.
        for client in clients[1:]:
            assert client.recv(1) == b""
            ends.append(time.monotonic() - started)
            client.close()
        retired.result(5)
        assert GRACE_SECONDS <= min(ends) <= max(ends) < 5
        times = [text for text in serving.log.splitlines() if "Server Shutdown" in text]
        assert len(times) == 3


def test_server_without_clients_skips_the_grace_period() -> None:
    """If no client is connected, there is no grace period."""
    with Serving(ServerOptions(limits=Limits(lame_duck_grace_period=100 * SECOND))) as serving:
        retire(serving).result(1)
