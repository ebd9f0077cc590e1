"""refjs and nats-server map the same certificate to the same user (PRO-AUT-005)."""

import re
import socket
import ssl
from collections.abc import Callable, Iterator
from typing import Final

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from refjs.testing.peer import RealServer
from tests.differential.following import FollowingServer
from tests.support.certificates import Authority, Pair

TIMEOUT_SECONDS: Final = 30.0
_USER: Final = re.compile(rb'"data":\{"user":"([^"]*)"')

CN: Final = NameOID.COMMON_NAME
OU: Final = NameOID.ORGANIZATIONAL_UNIT_NAME
ORG: Final = NameOID.ORGANIZATION_NAME
COUNTRY: Final = NameOID.COUNTRY_NAME
DC: Final = NameOID.DOMAIN_COMPONENT

USERS: Final = (
    "joe@example.com", "host.example.com", "spiffe://example.com/joe", "CN=ann", "CN=bob,OU=a,O=b", "O=y,OU=x,CN=tom",
    "CN=sue,OU=one+OU=two", "CN=dc,DC=example,DC=com", r"CN=comma\\, really,O=z", "plain", "cn=low,o=case",
)  # fmt: skip


def name(*parts: tuple[x509.ObjectIdentifier, str]) -> x509.Name:
    """Return a distinguished name of these parts, in this order."""
    return x509.Name([x509.NameAttribute(oid, value) for oid, value in parts])


Maker = Callable[[Authority], Pair]
CLIENTS: Final[dict[str, Maker]] = {
    "mail": lambda a: a.client("mail", x509.RFC822Name("joe@example.com")),
    "second mail": lambda a: a.client("m2", x509.RFC822Name("nobody@x.org"), x509.RFC822Name("joe@example.com")),
    "host": lambda a: a.client("host", x509.DNSName("host.example.com")),
    "uri": lambda a: a.client("uri", x509.UniformResourceIdentifier("spiffe://example.com/joe")),
    "mail before host": lambda a: a.client("mh", x509.DNSName("host.example.com"), x509.RFC822Name("joe@example.com")),
    "unknown mail, known host": lambda a: a.client(
        "uh", x509.RFC822Name("z@z.org"), x509.DNSName("host.example.com"), subject=name((CN, "ann"))
    ),
    "subject": lambda a: a.client("s1", subject=name((CN, "ann"))),
    "subject in the order of the file": lambda a: a.client("s2", subject=name((ORG, "b"), (OU, "a"), (CN, "bob"))),
    "subject in the other order": lambda a: a.client("s3", subject=name((CN, "bob"), (OU, "a"), (ORG, "b"))),
    "subject written backwards": lambda a: a.client("s4", subject=name((CN, "tom"), (OU, "x"), (ORG, "y"))),
    "subject with less": lambda a: a.client("s5", subject=name((CN, "bob"), (OU, "a"))),
    "subject with more": lambda a: a.client("s6", subject=name((CN, "ann"), (ORG, "b"))),
    "domain components": lambda a: a.client("s7", subject=name((DC, "com"), (DC, "example"), (CN, "dc"))),
    "domain components in another order": lambda a: a.client(
        "s8", subject=name((DC, "example"), (DC, "com"), (CN, "dc"))
    ),
    "two units": lambda a: a.client("s9", subject=name((OU, "two"), (OU, "one"), (CN, "sue"))),
    "a comma": lambda a: a.client("s10", subject=name((ORG, "z"), (CN, "comma, really"))),
    "only the common name": lambda a: a.client("s11", subject=name((CN, "plain"))),
    "small letters": lambda a: a.client("s12", subject=name((ORG, "case"), (CN, "low"))),
    "a stranger": lambda a: a.client("s13", x509.RFC822Name("who@example.com"), subject=name((CN, "who"))),
    "a name without a subject": lambda a: a.client("s14", x509.DNSName("host.example.com"), subject=x509.Name([])),
}

Address = tuple[str, int]


@pytest.fixture(scope="module", name="authority")
def _authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module", name="servers")
def _servers(authority: Authority) -> Iterator[tuple[Address, Address]]:
    """The addresses of nats-server and refjs, which have the same users."""
    server = authority.server()
    users = ", ".join(f'{{user: "{each}"}}' for each in USERS)
    config = f"""tls {{ cert_file: "{server.cert_file}", key_file: "{server.key_file}", ca_file: "{authority.ca_file}"
                        verify_and_map: true }}
                 authorization {{ users: [ {users} ] }}"""
    with RealServer(config=config, jetstream=False) as real, FollowingServer(config=config, jetstream=False) as ours:
        yield (real.host, real.port), (ours.host, ours.port)


def known_as(authority: Authority, address: Address, pair: Pair, connect: bytes) -> bytes:
    """Return the user that the server reports for the client, or the server's error."""
    context = ssl.create_default_context(cafile=authority.ca_file)
    context.load_cert_chain(pair.cert_file, pair.key_file)
    with socket.create_connection(address, TIMEOUT_SECONDS) as plain:
        while not plain.recv(1 << 16).endswith(b"\r\n"):
            pass
        with context.wrap_socket(plain, server_hostname="localhost") as secured:
            secured.sendall(connect + b"SUB in 1\r\nPUB $SYS.REQ.USER.INFO in 0\r\n\r\n")
            data = b""
            while (found := _USER.search(data)) is None and b"-ERR" not in data:
                data += secured.recv(1 << 16)
            return data if found is None else found[1]


@pytest.mark.peer
@pytest.mark.req("PRO-AUT-005")
@pytest.mark.parametrize("make", [pytest.param(make, id=name) for name, make in CLIENTS.items()])
def test_certificate_maps_to_the_same_user_as_in_nats_server(
    authority: Authority, servers: tuple[Address, Address], make: Maker
) -> None:
    """A certificate maps to the same user as in nats-server, or to none, whatever CONNECT contains."""
    pair = make(authority)
    for connect in (b'CONNECT {"verbose":false}\r\n', b'CONNECT {"verbose":false,"user":"CN=ann","pass":"x"}\r\n'):
        real, ours = (known_as(authority, address, pair, connect) for address in servers)
        assert ours == real
