"""Client listeners: their addresses, how INFO and the ports file report them, and their shutdown."""

import json
import socket

import pytest

from refjs.configuration.options import ServerOptions, WebSocketConfig
from refjs.server.current_config import CurrentConfig
from refjs.server.listen import StartError, split_address
from refjs.server.listeners import Listeners
from refjs.server.log.logs import Log
from tests.support.serving import HOST, Serving


def info(connection: socket.socket) -> dict[str, object]:
    data = b""
    while not data.endswith(b"\r\n"):
        data += connection.recv(1)
    said = json.loads(data.removeprefix(b"INFO "))
    assert isinstance(said, dict)
    return said


@pytest.mark.req("CFG-TOP-001", "PRO-INF-002")
@pytest.mark.parametrize(
    ("advertised", "host", "port"),
    [("example.com:4333", "example.com", 4333), ("example.com", "example.com", 0), ("[::1]:99", "::1", 99)],
)
def test_client_advertise_replaces_host_and_port_in_info(advertised: str, host: str, port: int) -> None:
    """INFO has the host and port of ``client_advertise``. If that has no port, INFO keeps the real one."""
    with Serving(ServerOptions(client_advertise=advertised)) as serving, serving.dial() as connection:
        said = info(connection)
        assert (said["host"], said["port"]) == (host, port or serving.port)


def test_address_is_split_into_host_and_port() -> None:
    """Every form of address is split into its host and its port."""
    for text, parts in (("a", ("a", 7)), ("a:1", ("a", 1)), ("::1", ("::1", 7)), ("[::1]", ("::1", 7))):
        assert split_address(text, 7) == parts


@pytest.mark.req("CFG-TOP-001")
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "::1", "0.0.0.0"])
def test_listeners_accept_connections_on_their_reported_addresses(host: str) -> None:
    """A listener is reachable at each local address that the ports file names, whatever its host."""
    if host == "::1" and not socket.has_dualstack_ipv6():
        pytest.skip("no IPv6 here")
    with Serving(ServerOptions(host=host, port=-1, websocket=WebSocketConfig(host=host, port=-1))) as serving:
        for urls in serving.server.ports().values():
            for url in urls:
                address, _, port = url.partition("://")[2].rpartition(":")
                if address.strip("[]") in ("localhost", "127.0.0.1", "::1"):
                    with socket.create_connection((address.strip("[]"), int(port)), 5) as connection:
                        connection.sendall(b"hello\r\n\r\n")
                        assert connection.recv(1)


@pytest.mark.req("CFG-WS-001")
def test_websocket_port_in_use_fails_startup() -> None:
    """If the WebSocket port is in use, the error has nats-server's text."""
    with socket.create_server((HOST, 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(StartError) as refused:
            _bind(ServerOptions(host=HOST, port=-1, websocket=WebSocketConfig(host=HOST, port=port)))
    where = f"listen tcp {HOST}:{port}"
    assert str(refused.value) == f"Unable to listen for websocket connections: {where}: bind: address already in use"


@pytest.mark.req("CFG-CLI-008")
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_shutdown_closes_all_listeners_and_connections(loop: str) -> None:
    """After a shutdown, no port accepts connections, and the existing connections are closed."""
    options = ServerOptions(websocket=WebSocketConfig(host=HOST, port=-1))
    with Serving(options, loop=loop) as serving:
        ports = [int(url.rpartition(":")[2]) for urls in serving.server.ports().values() for url in urls]
        assert len(ports) == 2
        connections = [serving.dial(port) for port in ports]
        assert connections[0].recv(1) == b"I"
        listener = serving.server.listeners.websocket
        assert listener is not None
        while not serving.call(lambda: len(listener._waiting)):
            pass
    for connection, port in zip(connections, ports, strict=True):
        with connection:
            connection.settimeout(30)
            while connection.recv(1 << 16):
                pass
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((HOST, port), 5)


def _bind(options: ServerOptions) -> Listeners:
    return Listeners(CurrentConfig(options, Log("")))
