"""TLS for clients: when the handshake happens, which clients pass it, and how failures are reported."""

import json
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from refjs.configuration.options import ServerOptions, TlsConfig
from refjs.configuration.values import ConfigError
from refjs.core.account.connection_kind import TlsState
from refjs.core.types.units import MILLISECOND, ConnId
from refjs.server.layers.tls import TlsConfigError, TlsSettings, client_context
from tests.support.certificates import Authority, Pair
from tests.support.serving import HOST, Serving, wait_for_log

HELLO = b'CONNECT {"verbose":false}\r\nPING\r\n'

pytestmark = pytest.mark.req("PRO-AUT-012", "CFG-TOP-010")


class Site:
    """A certificate authority with a server and a client certificate, and a client of another authority."""

    def __init__(self, directory: Path) -> None:
        self._open: list[ssl.SSLSocket] = []
        self.authority = Authority(directory)
        self.server = self.authority.server()
        self.client = self.authority.client(
            "client",
            x509.RFC822Name("joe@example.com"),
            x509.DNSName("joe.example.com"),
            x509.UniformResourceIdentifier("spiffe://example.com/joe"),
            subject=x509.Name(
                [
                    x509.NameAttribute(NameOID.COUNTRY_NAME, "DE"),
                    x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Example, Inc."),
                    x509.NameAttribute(NameOID.COMMON_NAME, "joe"),
                ]
            ),
        )
        self.stranger = Authority(directory, "other").client("stranger")
        self.config = TlsConfig(
            cert_file=str(self.server.cert_file),
            key_file=str(self.server.key_file),
            ca_file=str(self.authority.ca_file),
        )

    def secure(self, plain: socket.socket, pair: Pair | None = None, name: str = "localhost") -> ssl.SSLSocket:
        """Perform the handshake as a client that trusts the authority, and present ``pair`` if it is given."""
        context = ssl.create_default_context(cafile=self.authority.ca_file)
        if pair is not None:
            context.load_cert_chain(pair.cert_file, pair.key_file)
        connection = context.wrap_socket(plain, server_hostname=name)
        self._open.append(connection)
        return connection

    def close(self) -> None:
        """Close every TLS connection."""
        for connection in self._open:
            connection.close()
        self._open.clear()


@pytest.fixture(scope="module", name="lasting")
def _lasting(tmp_path_factory: pytest.TempPathFactory) -> Site:
    return Site(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(name="site")
def _site(lasting: Site) -> Iterator[Site]:
    yield lasting
    lasting.close()


@pytest.fixture(params=["asyncio", "uvloop"], name="loop")
def _loop(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def options(config: TlsConfig, *, allow_non_tls: bool = False) -> ServerOptions:
    return ServerOptions(tls=config, allow_non_tls=allow_non_tls)


def line(connection: socket.socket) -> bytes:
    """Return the next line, or the partial line if the connection closes first."""
    data = b""
    while not data.endswith(b"\r\n") and (more := connection.recv(1)):
        data += more
    return data


def info(connection: socket.socket) -> dict[str, Any]:
    name, _, text = line(connection).partition(b" ")
    assert name == b"INFO"
    said = json.loads(text)
    assert isinstance(said, dict)
    return said


def flags(said: dict[str, Any]) -> set[str]:
    return {key for key in said if key.startswith("tls_")}


def talk(connection: socket.socket) -> None:
    """Check that the connection answers a PING."""
    connection.sendall(HELLO)
    assert line(connection) == b"PONG\r\n"


def test_tls_handshake_follows_plaintext_info(site: Site, loop: str) -> None:
    """A client reads INFO in plaintext, learns that TLS is required, performs the handshake and is served."""
    with Serving(options(site.config), loop=loop) as serving, serving.dial() as plain:
        assert flags(info(plain)) == {"tls_required"}
        with site.secure(plain) as connection:
            talk(connection)
        wait_for_log(serving, "TLS handshake complete")
        wait_for_log(serving, "TLS version 1.3, cipher suite TLS_AES_256_GCM_SHA384")
        assert "[INF] TLS required for client connections" in serving.log


def test_large_message_round_trips_over_tls(site: Site, loop: str) -> None:
    """A message of one megabyte arrives unchanged over TLS."""
    body = bytes(range(256)) * 4000
    with Serving(options(site.config), loop=loop) as serving, serving.dial() as plain:
        info(plain)
        with site.secure(plain) as connection:
            connection.sendall(
                b'CONNECT {"verbose":false}\r\nSUB a 1\r\nPUB a %d\r\n%b\r\nPING\r\n' % (len(body), body)
            )
            wanted = b"MSG a 1 %d\r\n%b\r\nPONG\r\n" % (len(body), body)
            got = b""
            while len(got) < len(wanted) and (more := connection.recv(1 << 16)):
                got += more
            assert got == wanted


@pytest.mark.req("PRO-CON-013")
def test_plaintext_instead_of_a_handshake_closes_the_connection(site: Site, loop: str) -> None:
    """Plaintext in place of a handshake closes the connection without a response."""
    with Serving(options(site.config), loop=loop) as serving, serving.dial() as plain:
        info(plain)
        plain.sendall(HELLO)
        assert line(plain) == b""
        wait_for_log(serving, "TLS handshake error: tls: first record does not look like a TLS handshake")
        wait_for_log(serving, "Client connection closed: TLS Handshake Failure")


@pytest.mark.req("PRO-CON-013")
def test_handshake_timeout_closes_the_connection(site: Site, loop: str) -> None:
    """The connection is closed if the handshake does not finish within the timeout."""
    with (
        Serving(options(replace(site.config, timeout=50 * MILLISECOND)), loop=loop) as serving,
        serving.dial() as plain,
    ):
        info(plain)
        plain.sendall(b"\x16\x03\x01")
        assert line(plain) == b""
        host, port = plain.getsockname()
        wait_for_log(serving, "TLS handshake timeout")
        wait_for_log(serving, f"TLS handshake error: read tcp {HOST}:{serving.port}->{host}:{port}: i/o timeout")


def test_disconnect_during_the_handshake_does_not_affect_others(site: Site, loop: str) -> None:
    """A socket that closes before or during the handshake is logged, and the next client is served."""
    with Serving(options(site.config), loop=loop) as serving:
        for sent in (b"", b"\x16\x03\x01\x02"):
            with serving.dial() as plain:
                info(plain)
                plain.sendall(sent)
        wait_for_log(serving, "TLS handshake error: EOF")
        wait_for_log(serving, "TLS handshake error: unexpected EOF")
        with serving.dial() as plain:
            info(plain)
            talk(site.secure(plain))


def test_verify_requires_a_trusted_client_certificate(site: Site, loop: str) -> None:
    """With ``verify``, a client needs a certificate from the authority, and INFO announces that."""
    with Serving(options(replace(site.config, verify=True)), loop=loop) as serving:
        with serving.dial() as plain:
            assert flags(info(plain)) == {"tls_required", "tls_verify"}
            talk(site.secure(plain, site.client))
        for pair, words in ((None, "client didn't provide a certificate"), (site.stranger, "unknown authority")):
            with serving.dial() as plain:
                info(plain)
                connection = site.secure(plain, pair)  # In TLS 1.3, the client finishes before the server checks.
                with pytest.raises(ssl.SSLError, match="ALERT"):
                    connection.recv(1)
            wait_for_log(serving, words)


@pytest.mark.req("PRO-AUT-005")
def test_client_certificate_identity_reaches_the_broker(site: Site) -> None:
    """The subject (RFC 4514), e-mail addresses, DNS names and URIs of the verified certificate reach the broker."""

    def state(serving: Serving) -> TlsState | None:
        return serving.server.broker.engine.router.connections[ConnId(1)].tls

    for first in (False, True):
        with (
            Serving(options(replace(site.config, verify_and_map=True, handshake_first=first))) as serving,
            serving.dial() as plain,
        ):
            if not first:
                info(plain)
            with site.secure(plain, site.client) as connection:
                if first:
                    info(connection)
                talk(connection)
                tls = serving.call(lambda: state(serving))
                assert tls is not None
                assert (tls.version, tls.cipher) == ("1.3", "TLS_AES_256_GCM_SHA384")
                assert tls.subject == r"CN=joe,O=Example\, Inc.,C=DE"
                assert tls.emails == ("joe@example.com",)
                assert tls.dns_names == ("joe.example.com",)
                assert tls.uris == ("spiffe://example.com/joe",)
                assert len(tls.certificates) == 1


def test_unpinned_certificate_is_rejected(site: Site) -> None:
    """If certificates are pinned, another certificate from the same authority is rejected after the handshake."""
    other = site.authority.client("unpinned")
    with Serving(options(replace(site.config, verify=True, pinned_certs=frozenset((site.client.pin,))))) as serving:
        with serving.dial() as plain:
            info(plain)
            talk(site.secure(plain, site.client))
        with serving.dial() as plain:
            info(plain)
            assert site.secure(plain, other).recv(1) == b""
        wait_for_log(serving, f"Failed pinned cert test for key id: {other.pin}")
        wait_for_log(serving, "[ERR] ")
        wait_for_log(serving, "TLS handshake error: certificate not pinned")


def test_handshake_first_sends_info_only_over_tls(site: Site, loop: str) -> None:
    """With ``handshake_first``, INFO is sent only over TLS, and the log warns about clients that expect it first."""
    with Serving(options(replace(site.config, handshake_first=True, timeout=200 * MILLISECOND)), loop=loop) as serving:
        with serving.dial() as plain, site.secure(plain) as connection:
            assert flags(info(connection)) == {"tls_required"}
            talk(connection)
        with serving.dial() as plain:
            assert line(plain) == b""  # A client that waits for INFO gets nothing.
        assert '[WRN] Clients that are not using "TLS Handshake First" option will fail to connect' in serving.log


def test_handshake_first_falls_back_to_plaintext_info(site: Site, loop: str) -> None:
    """After the fallback delay of ``handshake_first``, a waiting client gets INFO in plaintext."""
    config = options(replace(site.config, handshake_first=True, handshake_first_fallback=100 * MILLISECOND))
    with Serving(config, loop=loop) as serving:
        with serving.dial() as plain, site.secure(plain) as connection:
            info(connection)
            talk(connection)
        with serving.dial() as plain:
            info(plain)
            with site.secure(plain) as connection:
                talk(connection)
        with serving.dial() as plain:
            plain.sendall(HELLO)
            assert line(plain) == b""


def test_allow_non_tls_accepts_tls_and_plaintext_clients(site: Site, loop: str) -> None:
    """With ``allow_non_tls`` INFO offers TLS, and the client's first byte decides."""
    with Serving(options(site.config, allow_non_tls=True), loop=loop) as serving:
        with serving.dial() as plain:
            assert flags(info(plain)) == {"tls_available"}
            talk(plain)
            talk(plain)
        with serving.dial() as plain:
            info(plain)
            talk(site.secure(plain))
        assert "[INF] TLS available for client connections" in serving.log


def test_connections_above_the_tls_rate_limit_are_closed(site: Site) -> None:
    """Connections above the rate limit are closed before INFO, and their number is logged."""
    with Serving(options(replace(site.config, connection_rate_limit=2))) as serving, ExitStack() as stack:
        first = [line(stack.enter_context(serving.dial())) for _ in range(5)]
        assert [text.startswith(b"INFO ") for text in first] == [True, True, False, False, False]
        wait_for_log(serving, "cid:5 - Client connection closed: Maximum Connections Exceeded")
        wait_for_log(serving, "[WRN] Rejected 3 connections due to TLS rate limiting")
        assert line(stack.enter_context(serving.dial())).startswith(b"INFO ")


def test_configured_min_version_and_cipher_suites_are_enforced(site: Site) -> None:
    """The minimum version and the TLS 1.2 cipher suites follow the configuration."""
    suite = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    with Serving(options(replace(site.config, cipher_suites=(suite,), curve_preferences=("CurveP384",)))) as serving:
        with serving.dial() as plain:
            info(plain)
            context = ssl.create_default_context(cafile=site.authority.ca_file)
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            with context.wrap_socket(plain, server_hostname="localhost") as connection:
                talk(connection)
                cipher = connection.cipher()
            assert cipher is not None
            assert cipher[0] == "ECDHE-ECDSA-AES128-GCM-SHA256"
        wait_for_log(serving, f"TLS version 1.2, cipher suite {suite}")
    with Serving(options(replace(site.config, min_version="1.3"))) as serving, serving.dial() as plain:
        info(plain)
        with pytest.raises(ssl.SSLError, match="PROTOCOL_VERSION"):
            context.wrap_socket(plain, server_hostname="localhost")
        wait_for_log(serving, "TLS handshake error: tls: client offered only unsupported versions")


def test_optional_verify_accepts_no_certificate_or_a_trusted_one(site: Site) -> None:
    """With optional verification, a client may present no certificate or a valid one."""
    with Serving(options(replace(site.config, verify_optional=True))) as serving:
        for pair in (None, site.client):
            with serving.dial() as plain:
                assert flags(info(plain)) == {"tls_required"}
                talk(site.secure(plain, pair))
        with serving.dial() as plain:
            info(plain)
            with pytest.raises((ssl.SSLError, ConnectionError)):  # In TLS 1.3, the client's read fails.
                talk(site.secure(plain, site.stranger))
        wait_for_log(serving, "certificate signed by unknown authority")


def test_sni_selects_among_several_certificates(site: Site) -> None:
    """The name that the client requests selects the certificate. An unknown name gets the first certificate."""
    second = site.authority.sign("second", names=(x509.DNSName("*.second.example"),))
    pairs = tuple((str(pair.cert_file), str(pair.key_file)) for pair in (site.server, second))
    with Serving(options(replace(site.config, cert_file="", key_file="", certificates=pairs))) as serving:
        for name, common_name in (("localhost", "server"), ("a.second.example", "second"), ("b", "server")):
            with serving.dial() as plain:
                info(plain)
                context = ssl.create_default_context(cafile=site.authority.ca_file)
                context.check_hostname = False
                with context.wrap_socket(plain, server_hostname=name) as connection:
                    certificate = connection.getpeercert()
                assert certificate is not None
                assert certificate["subject"] == ((("commonName", common_name),),)


@pytest.mark.req("CFG-RLD-002")
def test_new_connections_get_the_new_certificate(site: Site) -> None:
    """After a reload, new connections get the new certificate and old ones continue. A bad file changes nothing."""
    renewed = site.authority.server("renewed")
    with Serving(options(site.config)) as serving, serving.dial() as old:
        info(old)
        kept = site.secure(old)
        server, tls = serving.server, replace(site.config, cert_file=str(renewed.cert_file))
        serving.call(lambda: server.reload(replace(server.options, tls=replace(tls, key_file=str(renewed.key_file)))))
        with pytest.raises(ConfigError, match="no such file"):
            serving.call(lambda: server.reload(replace(server.options, tls=replace(tls, cert_file="/nowhere.pem"))))
        with serving.dial() as plain:
            info(plain)
            certificate = site.secure(plain).getpeercert()
            assert certificate is not None
            assert certificate["subject"] == ((("commonName", "renewed"),),)
        talk(kept)


def test_invalid_files_and_unsupported_tls_settings_are_rejected(site: Site, tmp_path: Path) -> None:
    """A missing or invalid file gets nats-server's error message, and an unsupported setting is rejected."""
    pem, key, ca = site.config.cert_file, site.config.key_file, site.config.ca_file
    (tmp_path / "empty").touch()
    pair = "error parsing X509 certificate/key pair: "
    for config, text in (
        (TlsConfig(cert_file="/nope", key_file=key), pair + "open /nope: no such file or directory"),
        (TlsConfig(cert_file=pem, key_file="/nope"), pair + "open /nope: no such file or directory"),
        (TlsConfig(cert_file=ca, key_file=key), pair + "tls: private key does not match public key"),
        (replace(site.config, verify=True, ca_file="/nope"), "open /nope: no such file or directory"),
        (replace(site.config, verify=True, ca_file=key), "failed to parse root ca certificate"),
        (
            replace(site.config, cipher_suites=("TLS_RSA_WITH_RC4_128_SHA",)),
            "tls: cipher suite TLS_RSA_WITH_RC4_128_SHA is not supported by refjs",
        ),
        (replace(site.config, min_version="1.1"), "tls: min_version 1.1 is not supported by refjs"),
    ):
        with pytest.raises(TlsConfigError) as raised:
            TlsSettings(config)
        assert str(raised.value) == text
    with pytest.raises(TlsConfigError, match=r"curve_preferences \[X25519 CurveP1\] is not supported by OpenSSL"):
        TlsSettings(replace(site.config, curve_preferences=("X25519", "CurveP1")))
    assert client_context(replace(site.config, insecure=True)).verify_mode is ssl.CERT_NONE


@pytest.mark.parametrize(("offered", "chosen"), [("X25519:P-384", "secp384r1"), ("P-521", "secp521r1"), ("P-256", "")])
def test_handshake_uses_one_of_several_listed_curves(site: Site, offered: str, chosen: str) -> None:
    """A client that offers none of them is refused."""
    context = ssl.create_default_context(cafile=site.authority.ca_file)
    context.set_groups(offered)
    config = replace(site.config, curve_preferences=("CurveP384", "CurveP521"))
    with Serving(options(config)) as serving, serving.dial() as plain:
        info(plain)
        with (
            nullcontext() if chosen else pytest.raises(ssl.SSLError),
            context.wrap_socket(plain, server_hostname="localhost") as connection,
        ):
            assert connection.group() == chosen
