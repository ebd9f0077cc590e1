"""Listening sockets, and nats-server's error messages for a failed listen."""

import socket

import pytest

from refjs.server.listen import ListenError, addresses, advertised_addresses, at, bind, bound_port
from refjs.server.machine import interfaces


@pytest.mark.req("CFG-CLI-005")
def test_port_in_use_is_reported_with_its_address() -> None:
    """The error for a port that is in use includes the address."""
    with bind("127.0.0.1", -1) as taken:
        taken.listen()
        port = bound_port(taken)
        with pytest.raises(ListenError, match=rf"^listen tcp 127\.0\.0\.1:{port}: bind: address already in use$"):
            bind("127.0.0.1", port)


@pytest.mark.parametrize(
    ("host", "port", "text"),
    [
        ("127.0.0.1", 70_000, "listen tcp: address 70000: invalid port"),
        ("127.0.0.1", -2, "listen tcp: address -2: invalid port"),
        ("192.0.2.1", -1, "listen tcp 192.0.2.1:0: bind: cannot assign requested address"),
        ("no such host", -1, "listen tcp: lookup no such host: no such host"),
    ],
)
def test_invalid_listen_address_gets_nats_servers_error(host: str, port: int, text: str) -> None:
    """An address that cannot be listened on is rejected with nats-server's message."""
    with pytest.raises(ListenError) as refused:
        bind(host, port)
    assert str(refused.value) == text


def test_wildcard_listener_accepts_ipv4_and_ipv6() -> None:
    """A listener on all interfaces accepts IPv4 connections, and IPv6 connections if the machine has IPv6."""
    with bind("0.0.0.0", -1) as listener:
        listener.listen()
        port = bound_port(listener)
        reachable = addresses("0.0.0.0", port)
        assert reachable[0] == f"127.0.0.1:{port}"
        hosts = ["127.0.0.1", "::1"] if f"[::1]:{port}" in reachable else ["127.0.0.1"]
        for host in hosts:
            socket.create_connection((host, port), 5).close()


@pytest.mark.req("PRO-INF-007")
def test_wildcard_listener_advertises_non_loopback_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """A listener on all interfaces advertises the machine's own addresses, whatever its host name resolves to."""
    own = ["127.0.0.1", "::1", "192.0.2.7", "fe80::7"]
    monkeypatch.setattr(interfaces, "own_addresses", lambda: own)
    assert advertised_addresses("0.0.0.0", 4) == ("192.0.2.7:4",)
    assert advertised_addresses("127.0.0.1", 4) == ("127.0.0.1:4",)
    own.clear()
    assert advertised_addresses("0.0.0.0", 4) == ("127.0.0.1:4",)


@pytest.mark.req("CFG-CLI-005")
def test_listener_on_a_host_name_prefers_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    """A listener on a host name binds the IPv4 address, in whatever order the resolver lists the addresses."""
    ipv4 = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 0))
    ipv6 = (socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("::1", 0, 0, 0))
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [ipv6, ipv4])
    with bind("localhost", -1) as listener:
        assert listener.getsockname()[0] == "127.0.0.1"


def test_ipv6_addresses_are_formatted_with_brackets() -> None:
    """An IPv6 address is enclosed in brackets."""
    assert (at("::1", 1), at("localhost", 1)) == ("[::1]:1", "localhost:1")
