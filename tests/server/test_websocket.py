"""NATS over WebSocket, as browser clients use it: with TLS, compression, fragments and cookies."""

import asyncio
import json
import ssl
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import connect as connect_async
from websockets.exceptions import ConnectionClosedError, ConnectionClosedOK
from websockets.sync.client import ClientConnection, connect

from refjs.configuration.options import Limits, ServerOptions, TlsConfig, WebSocketConfig
from refjs.core.account.config import ConnectionType, SecurityConfig, UserConfig
from refjs.core.types.units import MILLISECOND
from tests.server.websocket_checks import TIMEOUT_SECONDS, heard, info, is_let_in
from tests.support.certificates import Authority
from tests.support.serving import HOST, Serving, wait_for_log

HELLO = b'CONNECT {"verbose":false}\r\n'
PLAIN = WebSocketConfig(host=HOST, port=-1)

pytestmark = pytest.mark.req("CFG-WS-001")


def serve(config: WebSocketConfig = PLAIN, *, loop: str = "asyncio", **options: Any) -> Serving:  # noqa: ANN401
    return Serving(ServerOptions(websocket=config, **options), loop=loop)


def url(serving: Serving) -> str:
    return serving.server.ports()["websocket"][0]


def open_at(serving: Serving, **options: Any) -> AbstractContextManager[ClientConnection]:  # noqa: ANN401
    opened: AbstractContextManager[ClientConnection] = connect(url(serving), open_timeout=TIMEOUT_SECONDS, **options)
    return opened


@pytest.mark.req("CFG-WS-003")
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
@pytest.mark.parametrize("compression", [False, True])
def test_large_fragmented_message_arrives_intact(loop: str, *, compression: bool) -> None:
    """A large message arrives whole, compressed or not, from many fragments and text frames."""
    body = bytes(range(256)) * 3000
    with (
        serve(replace(PLAIN, compression=compression), loop=loop) as serving,
        open_at(serving, max_size=None, compression="deflate" if compression else None) as connection,
    ):
        said = info(connection)
        assert (said["host"], said["port"]) == (HOST, int(url(serving).rpartition(":")[2]))
        connection.send(HELLO.decode() + "SUB a 1\r\n")
        message = b"PUB a %d\r\n%b\r\nPING\r\n" % (len(body), body)
        connection.send(message[start : start + 100_000] for start in range(0, len(message), 100_000))
        assert heard(connection, b"PONG\r\n") == b"MSG a 1 %d\r\n%b\r\nPONG\r\n" % (len(body), body)
        assert connection.ping().wait(TIMEOUT_SECONDS)
        assert f"Listening for websocket clients on {url(serving)}" in serving.log
        assert "[WRN] Websocket not configured with TLS. DO NOT USE IN PRODUCTION!" in serving.log
        wait_for_log(serving, " - wid:1 - Client connection created")


def test_close_frame_is_echoed_and_shutdown_sends_1001() -> None:
    """A client's close frame is echoed, and a server that shuts down closes with the status 1001."""
    with ExitStack() as stack:
        with serve() as serving:
            with open_at(serving) as connection:
                info(connection)
                connection.close(1000, "bye")
                assert (connection.close_code, connection.close_reason) == (1000, "bye")
            wait_for_log(serving, "Client connection closed: Client Closed")
            last = stack.enter_context(open_at(serving))
            info(last)
        with pytest.raises(ConnectionClosedOK):
            last.recv(TIMEOUT_SECONDS)
        assert (last.close_code, last.close_reason) == (1001, "Server Shutdown")


@pytest.mark.req("PRO-CON-012")
def test_close_frame_after_an_error_has_its_status_and_reason() -> None:
    """The close frame after an error has the status and the text of the reason."""
    with serve(limits=Limits(max_payload=10, max_connections=1)) as serving, open_at(serving) as connection:
        info(connection)
        with open_at(serving) as other:
            heard(other, b"-ERR 'maximum connections exceeded'\r\n")
            with pytest.raises(ConnectionClosedError):
                other.recv(TIMEOUT_SECONDS)
            assert (other.close_code, other.close_reason) == (1008, "Maximum Connections Exceeded")
        connection.send(HELLO + b"PUB a 11\r\n")
        heard(connection, b"-ERR 'Maximum Payload Violation'\r\n")
        with pytest.raises(ConnectionClosedError):
            connection.recv(TIMEOUT_SECONDS)
        assert (connection.close_code, connection.close_reason) == (1009, "Maximum Message Payload Exceeded")


@pytest.mark.req("CFG-WS-004", "PRO-AUT-001")
def test_cookies_supply_credentials_missing_from_connect() -> None:
    """Each credential comes from CONNECT, or else from the cookie that is configured for it."""
    config = replace(PLAIN, user_cookie="u", password_cookie="p")
    security = SecurityConfig(users=(UserConfig("joe", "pwd"), UserConfig("jim", "dwp")))
    with serve(config, security=security) as serving:
        for cookie, options, let_in in (
            ("u=joe; p=pwd", {}, True),
            ('a=b; u="joe"; p=pwd', {}, True),
            ('x={"a":1,"b":"c"}; y; z=a b; =v; a[b]=c; expires=Mon, 01 Jan;;; q="; u=joe; p=pwd;', {}, True),
            ("u=jim; u=joe; p=pwd", {}, True),
            ("u=joe; p= pwd", {}, False),
            ("u=joe", {"pass": "pwd"}, True),
            ("u=joe; p=bad", {"user": "jim", "pass": "dwp"}, True),
            ("u=joe; p=pwd", {"pass": "bad"}, False),
            ("u=joe; p=bad", {}, False),
            ("", {}, False),
        ):
            with open_at(serving, additional_headers={"Cookie": cookie}) as connection:
                assert is_let_in(connection, **options) is let_in, (cookie, options)
        wait_for_log(serving, "Client connection closed: Authentication Failure")


@pytest.mark.req("CFG-WS-004")
def test_token_cookie_authenticates_the_client() -> None:
    """A token can also be sent in a cookie."""
    with serve(replace(PLAIN, token_cookie="t"), security=SecurityConfig(token="secret")) as serving:
        for token, let_in in (("secret", True), ("public", False)):
            with open_at(serving, additional_headers={"Cookie": f"t={token}"}) as connection:
                assert is_let_in(connection) is let_in


@pytest.mark.req("CFG-WS-005")
def test_websocket_credentials_override_the_servers() -> None:
    """The credentials and the ``no_auth_user`` of the ``websocket`` block replace those of the server."""
    everywhere = SecurityConfig(users=(UserConfig("joe", "pwd"),))
    with serve(replace(PLAIN, user="ws", password="wp"), security=everywhere) as serving:
        for options, let_in in (
            ({"user": "ws", "pass": "wp"}, True),
            ({"user": "joe", "pass": "pwd"}, False),
            ({}, False),
        ):
            with open_at(serving) as connection:
                assert is_let_in(connection, **options) is let_in, options
    with serve(replace(PLAIN, token="wt")) as serving:
        for options, let_in in (({"auth_token": "wt"}, True), ({}, False)):
            with open_at(serving) as connection:
                assert is_let_in(connection, **options) is let_in, options
    with serve(replace(PLAIN, no_auth_user="joe"), security=everywhere) as serving:
        for options, let_in in (({}, True), ({"user": "joe", "pass": "bad"}, False)):
            with open_at(serving) as connection:
                assert is_let_in(connection, **options) is let_in, options


@pytest.mark.req("PRO-AUT-009")
def test_user_without_the_websocket_connection_type_is_rejected() -> None:
    """A user whose connection types do not include WEBSOCKET cannot connect over WebSocket."""
    users = tuple(UserConfig(kind.value, "x", connection_types=frozenset((kind,))) for kind in ConnectionType)
    with serve(security=SecurityConfig(users=users)) as serving:
        for kind in (ConnectionType.WEBSOCKET, ConnectionType.STANDARD):
            with open_at(serving) as connection:
                assert is_let_in(connection, **{"user": kind.value, "pass": "x"}) is (kind is ConnectionType.WEBSOCKET)


@pytest.mark.req("PRO-LIV-001")
def test_websocket_ping_interval_applies_only_to_websocket_clients() -> None:
    """With its own interval, a WebSocket is pinged more often, and is closed with 1001 if it does not answer."""
    config = replace(PLAIN, ping_interval=50 * MILLISECOND)
    with serve(config, limits=Limits(ping_max=1)) as serving, open_at(serving) as connection, serving.dial() as other:
        info(connection)
        connection.send(HELLO)
        assert heard(connection, b"\r\n") == b"PING\r\n"
        assert heard(connection, b"\r\n") == b"-ERR 'Stale Connection'\r\n"
        with pytest.raises(ConnectionClosedOK):
            connection.recv(TIMEOUT_SECONDS)
        assert (connection.close_code, connection.close_reason) == (1001, "Stale Connection")
        other.sendall(HELLO + b"PING\r\n")
        said = b""
        while not said.endswith(b"PONG\r\n"):
            said += other.recv(1 << 16)
        assert b"\r\nPING" not in said


async def ping_over_tls(serving: Serving, context: ssl.SSLContext) -> tuple[dict[str, Any], bytes]:
    """Return INFO and the answer to a PING.

    The synchronous client shares a TLS 1.3 session between two threads, and sometimes loses its upgrade request.
    """
    async with asyncio.timeout(TIMEOUT_SECONDS), connect_async(url(serving), ssl=context, open_timeout=None) as link:
        said = json.loads((await link.recv(decode=False)).removeprefix(b"INFO "))
        await link.send(HELLO + b"PING\r\n")
        return said, await link.recv(decode=False)


@pytest.mark.req("PRO-AUT-012")
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_wss_serves_clients_and_logs_handshake_errors(tmp_path: Path, loop: str) -> None:
    """With TLS, the scheme is ``wss``, INFO says that TLS is required, and handshake failures are logged."""
    authority = Authority(tmp_path)
    pair = authority.server()
    tls = TlsConfig(cert_file=str(pair.cert_file), key_file=str(pair.key_file), timeout=500 * MILLISECOND)
    with serve(replace(PLAIN, tls=tls), loop=loop) as serving:
        assert url(serving).startswith("wss://")
        said, answer = asyncio.run(ping_over_tls(serving, ssl.create_default_context(cafile=authority.ca_file)))
        assert (said["tls_required"], said["tls_available"]) == (True, True)
        assert answer == b"PONG\r\n"
        with pytest.raises(ssl.SSLError):
            open_at(serving, ssl=ssl.create_default_context())
        wait_for_log(serving, "[ERR] websocket: TLS handshake error from 127.0.0.1:")
        with serving.dial(int(url(serving).rpartition(":")[2])) as plain:
            plain.sendall(b"GET / HTTP/1.1\r\n\r\n")
            assert plain.recv(1 << 16).startswith(b"HTTP/1.0 400 Bad Request\r\n")
        wait_for_log(serving, ": client sent an HTTP request to an HTTPS server")
        assert "DO NOT USE IN PRODUCTION" not in serving.log


def test_incomplete_upgrade_request_times_out() -> None:
    """A request that is incomplete at the handshake timeout closes the connection without a response."""
    with serve(replace(PLAIN, handshake_timeout=50 * MILLISECOND)) as serving:
        port = int(url(serving).rpartition(":")[2])
        with serving.dial(port) as plain:
            plain.sendall(b"GET / HTTP/1.1\r\n")
            assert plain.recv(1) == b""


@pytest.mark.req("CFG-WS-003")
def test_message_that_inflates_beyond_max_payload_is_rejected() -> None:
    """A compressed message that inflates beyond ``max_payload`` is not processed, and closes the connection."""
    config = replace(PLAIN, compression=True)
    with serve(config, limits=Limits(max_payload=100)) as serving, open_at(serving) as connection:
        info(connection)
        connection.send(b"PING\r\n" * 17)
        with pytest.raises(ConnectionClosedError):
            connection.recv(TIMEOUT_SECONDS)
        assert (connection.close_code, connection.close_reason) == (1009, "maximum payload exceeded")
