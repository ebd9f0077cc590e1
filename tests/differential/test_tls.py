"""TLS for clients: the same configuration and client give the same outcome and log lines as on nats-server."""

import json
import re
import socket
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

import pytest
from cryptography import x509

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support.certificates import Authority, Pair

TIMEOUT_SECONDS: Final = 30.0
HELLO: Final = b'CONNECT {"verbose":false}\r\nPING\r\n'
VERSION_1_2: Final = ssl.TLSVersion.TLSv1_2

_NOISE: Final = re.compile(r"^\[\d+\] \S+ \S+ |127\.0\.0\.1:\d+( - cid:\d+)?| \(CN=.*|: \[[0-9 ]+\]$")
_CIPHER: Final = re.compile(r"TLS_AES_\w+")
_IDENTITY = re.compile(r"  (Name|Node|ID): .*")
"""The lines with a random identity, which can contain a wanted word by chance."""
_WANTED: Final = re.compile(r"TLS|Client connection closed|pinned")

pytestmark = [pytest.mark.peer, pytest.mark.req("PRO-AUT-012", "PRO-CON-013", "CFG-TOP-010")]


@final
class Site:
    """The certificate files that the configurations refer to."""

    def __init__(self, directory: Path) -> None:
        self.authority = Authority(directory)
        self.server = self.authority.server()
        self.client = self.authority.client("client", x509.RFC822Name("joe@example.com"))
        self.stranger = Authority(directory, "other").client("stranger")

    def block(self, *lines: str) -> str:
        """Return a ``tls`` block with these lines."""
        files = (
            f'cert_file: "{self.server.cert_file}"',
            f'key_file: "{self.server.key_file}"',
            f'ca_file: "{self.authority.ca_file}"',
        )
        return "tls {\n" + "\n".join((*files, *lines)) + "\n}\n"


@pytest.fixture(scope="module", name="site")
def _site(tmp_path_factory: pytest.TempPathFactory) -> Site:
    return Site(tmp_path_factory.mktemp("certificates"))


@final
class Client:
    """A client that records what it sees."""

    def __init__(self, site: Site, server: ServerProcess) -> None:
        self.site = site
        self.seen: list[object] = []
        self._socket: socket.socket = socket.create_connection((server.host, server.port), TIMEOUT_SECONDS)

    def info(self) -> None:
        """Read INFO and record its flags."""
        text = self._line().removeprefix(b"INFO ")
        said = json.loads(text) if text else {}
        self.seen.append(sorted(key for key in said if key.startswith(("tls_", "auth_"))))

    def secure(self, pair: Pair | None = None, highest: ssl.TLSVersion | None = None) -> None:
        """Perform the handshake, and record the TLS version or the failure."""
        context = ssl.create_default_context(cafile=self.site.authority.ca_file)
        if highest is not None:
            context.maximum_version = highest
        if pair is not None:
            context.load_cert_chain(pair.cert_file, pair.key_file)
        try:
            secured = context.wrap_socket(self._socket, server_hostname="localhost")
        except OSError as error:
            self.seen.append(type(error).__name__)
            return
        self._socket = secured
        self.seen.append(secured.version())

    def say(self, data: bytes = HELLO) -> None:
        """Send data and record the response."""
        try:
            self._socket.sendall(data)
            self.seen.append(self._line())
        except ssl.SSLError as error:
            self.seen.append(error.reason)
        except OSError as error:
            self.seen.append(type(error).__name__)

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def _line(self) -> bytes:
        data = b""
        while not data.endswith(b"\r\n") and (more := self._socket.recv(1)):
            data += more
        return data


Script = Callable[[Client], None]


def plain(client: Client) -> None:
    """Continue in plaintext after INFO."""
    client.info()
    client.say()


def usual(client: Client) -> None:
    """Read INFO, perform the handshake, and then speak NATS."""
    client.info()
    client.secure()
    client.say()


def with_certificate(client: Client) -> None:
    """Do the same as ``usual``, with a trusted certificate."""
    client.info()
    client.secure(client.site.client)
    client.say()


def as_stranger(client: Client) -> None:
    """Do the same as ``usual``, with a certificate from another authority."""
    client.info()
    client.secure(client.site.stranger)
    client.say()


def first(client: Client) -> None:
    """Perform the handshake before INFO."""
    client.secure()
    client.info()
    client.say()


def plain_at_once(client: Client) -> None:
    """Send plaintext before INFO."""
    client.say()


def old(client: Client) -> None:
    """Offer at most TLS 1.2."""
    client.info()
    client.secure(highest=VERSION_1_2)
    client.say()


def outcome(server: ServerProcess, site: Site, scripts: tuple[Script, ...]) -> tuple[list[list[object]], list[str]]:
    """Run the scripts in turn. Return what each one saw, and the related log lines."""
    seen: list[list[object]] = []
    with server:
        for number, script in enumerate(scripts):
            client = Client(site, server)
            script(client)
            client.close()
            seen.append(client.seen)
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while server.log.count("Client connection closed") <= number:
                assert time.monotonic() < deadline, server.log
                time.sleep(0.002)
        lines = [_NOISE.sub("", line) for line in _IDENTITY.sub("", server.log).splitlines() if _WANTED.search(line)]
    reported = [_CIPHER.sub("TLS_AES", line) for line in lines if "[TRC]" not in line]
    return seen, sorted(line.replace("Read Error", "Client Closed") for line in reported)  # This depends on timing.


@pytest.mark.parametrize(
    ("keys", "rest", "scripts"),
    [
        pytest.param((), "", (usual, old, plain), id="required"),
        pytest.param(("verify: true",), "", (with_certificate, as_stranger, usual), id="verify"),
        pytest.param(("handshake_first: true",), "", (first, plain_at_once), id="first"),
        pytest.param(("handshake_first: auto",), "", (first, usual, plain_at_once), id="auto"),
        pytest.param(('handshake_first: "100ms"',), "", (first, usual), id="duration"),
        pytest.param((), "allow_non_tls: true\n", (usual, plain), id="optional"),
        pytest.param(('min_version: "1.3"',), "", (usual, old), id="version"),
        pytest.param(
            ("cipher_suites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384]",), "", (old, usual), id="ciphers"
        ),
        pytest.param(("curve_preferences: [CurveP384]",), "", (old, usual), id="curves"),
        pytest.param(
            ("verify_and_map: true",),
            'authorization { users [ {user: "joe@example.com"} ] }\n',
            (with_certificate, usual),
            id="map",
        ),
    ],
)  # fmt: skip
@pytest.mark.long
def test_tls_handshake_outcomes_and_logs_match_nats_server(
    site: Site, keys: tuple[str, ...], rest: str, scripts: tuple[Script, ...]
) -> None:
    """Each kind of client is accepted or rejected as by nats-server, with the same log lines."""
    config = site.block(*keys) + rest
    real = outcome(RealServer("-D", config=config, jetstream=False), site, scripts)
    assert outcome(FollowingServer("-D", config=config, jetstream=False), site, scripts) == real


@pytest.mark.parametrize("right", [True, False])
def test_certificate_pinning_matches_nats_server(site: Site, *, right: bool) -> None:
    """A certificate that is not pinned is refused after the handshake."""
    pin = site.client.pin if right else "0" * 64
    config = site.block("verify: true", f'pinned_certs: ["{pin}"]')
    real = outcome(RealServer("-D", config=config, jetstream=False), site, (with_certificate,))
    assert outcome(FollowingServer("-D", config=config, jetstream=False), site, (with_certificate,)) == real
