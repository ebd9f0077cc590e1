"""TLS to servers that were discovered by their IP address, but whose certificates list a host name."""

import asyncio
import json
import urllib.request
from contextlib import ExitStack
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from refjs.testing.cluster import free_ports
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.certificates import Authority
from tests.support.waiting import until_async

Kind = type[RefjsServer] | type[RealServer]

KINDS: Final = [
    pytest.param(RefjsServer, id="refjs", marks=pytest.mark.long),
    pytest.param(RealServer, id="nats-server", marks=[pytest.mark.peer, pytest.mark.slow]),
]
SEED_NAME: Final = x509.DNSName("localhost")


def _tls(authority: Authority, file: str, name: x509.GeneralName) -> str:
    both = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
    pair = authority.sign(file, names=(name,), usages=both)
    return f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}", ca_file: "{authority.ca_file}" }}'


def _page(server: ServerProcess, name: str, field: str) -> list[dict[str, str]]:
    with urllib.request.urlopen(f"{server.monitor_url}/{name}", timeout=30) as response:
        found: list[dict[str, str]] = json.load(response)[field] or []
        return found


def _peers(server: ServerProcess) -> set[str]:
    return {route["remote_name"] for route in _page(server, "routez", "routes")}


def _start(stack: ExitStack, kind: Kind, blocks: list[str], extra: str = "") -> list[ServerProcess]:
    """Start one server for each TLS block. All of them name the first one as their seed, by its host name."""
    ports = free_ports(len(blocks))
    seed = f'routes: ["nats://localhost:{ports[0]}"], connect_retries: 30'
    servers: list[ServerProcess] = []
    for number, (port, tls) in enumerate(zip(ports, blocks, strict=True)):
        config = f'server_name: n{number}\ncluster {{ name: c, listen: "127.0.0.1:{port}", {seed}, {tls} }}\n{extra}'
        servers.append(stack.enter_context(kind("-m", "-1", config=config, jetstream=False)))
    return servers


@pytest.mark.req("CFG-CLS-002", "LEAF-RMT-003")
@pytest.mark.parametrize("kind", KINDS)
def test_discovered_servers_are_verified_against_the_seed_host_name(kind: Kind, tmp_path: Path) -> None:
    """Three servers with one seed form a full mesh, and a leaf moves to a hub server that it has discovered."""
    authority = Authority(tmp_path)
    tls = _tls(authority, "member", SEED_NAME)
    with ExitStack() as stack:
        servers = _start(stack, kind, [tls] * 3, f'leafnodes {{ listen: "127.0.0.1:-1", {tls} }}')
        asyncio.run(until_async(lambda: all(len(_peers(each)) == 2 for each in servers), "a full mesh"))
        port = servers[0].log.partition("leafnode connections on 127.0.0.1:")[2].split()[0]
        remote = f'{{ url: "tls://localhost:{port}", tls {{ ca_file: "{authority.ca_file}" }} }}'
        config = f'leafnodes {{ reconnect: "50ms", remotes: [{remote}] }}'
        stack.enter_context(kind(config=config, jetstream=False))
        asyncio.run(until_async(lambda: bool(_page(servers[0], "leafz", "leafs")), "the first hub server"))
        servers[0].stop()
        asyncio.run(
            until_async(lambda: any(_page(each, "leafz", "leafs") for each in servers[1:]), "another hub server")
        )


@pytest.mark.req("CFG-CLS-002")
@pytest.mark.slow
def test_discovered_server_certificate_needs_the_seed_name_or_its_ip(tmp_path: Path) -> None:
    """A certificate for the dialed IP address is also accepted, and a certificate for any other name is not."""
    authority = Authority(tmp_path)
    address, other = x509.IPAddress(ip_address("127.0.0.1")), x509.DNSName("other.example")
    blocks = [_tls(authority, f"n{number}", name) for number, name in enumerate([SEED_NAME, address, address])]
    with ExitStack() as stack:
        servers = _start(stack, RefjsServer, blocks)
        asyncio.run(until_async(lambda: all(len(_peers(each)) == 2 for each in servers), "a full mesh"))
    with ExitStack() as stack:
        servers = _start(stack, RefjsServer, [blocks[0], *[_tls(authority, "other", other)] * 2])
        assert all(each.wait_for_log("failed to verify certificate") for each in servers[1:])
        assert [_peers(each) for each in servers[1:]] == [{"n0"}, {"n0"}]
