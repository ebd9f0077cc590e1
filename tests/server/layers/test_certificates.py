"""Parsing and selection of certificates and keys."""

import ssl
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import NameOID

from refjs.configuration.options import ServerOptions, TlsConfig
from refjs.core.account.certificate import is_same_dn
from refjs.server.layers.certificates import certificate_names
from refjs.server.layers.tls import TlsConfigError, TlsSettings, client_context
from tests.support.certificates import Authority, Pair
from tests.support.serving import Serving


@pytest.fixture(scope="module", name="authority")
def _authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates"))


def config_of(authority: Authority, *pairs: Pair) -> TlsConfig:
    files = tuple((str(pair.cert_file), str(pair.key_file)) for pair in pairs)
    return TlsConfig(ca_file=str(authority.ca_file), certificates=files)


def subject(*attributes: tuple[x509.ObjectIdentifier, str]) -> x509.Name:
    return x509.Name([x509.NameAttribute(kind, value) for kind, value in attributes])


COMMON = (NameOID.COMMON_NAME, "joe")
DOMAIN = ((NameOID.DOMAIN_COMPONENT, "com"), (NameOID.DOMAIN_COMPONENT, "example"))


@pytest.mark.req("PRO-AUT-005")
@pytest.mark.parametrize(
    ("attributes", "shown", "users"),
    [
        (
            [(NameOID.COUNTRY_NAME, "DE"), COMMON, (NameOID.EMAIL_ADDRESS, "j@x")],
            "CN=joe,C=DE,1.2.840.113549.1.9.1=#0c036a4078",
            ["CN=joe,C=DE", "C=DE, cn=joe", "emailAddress=j@x,CN=joe,C=DE"],
        ),
        (
            [COMMON, (NameOID.SERIAL_NUMBER, "12")],
            "SERIALNUMBER=12,CN=joe",
            ["CN=joe,serialNumber=12", "SERIALNUMBER=12,CN=joe"],
        ),
        (
            [(NameOID.POSTAL_CODE, "123"), (NameOID.STREET_ADDRESS, "Street 1"), COMMON],
            "CN=joe,POSTALCODE=123,STREET=Street 1",
            ["CN=joe,street=Street 1,postalCode=123"],
        ),
        (
            [*DOMAIN, (NameOID.USER_ID, "u1"), COMMON],
            (
                "CN=joe,0.9.2342.19200300.100.1.1=#13027531,0.9.2342.19200300.100.1.25=#13076578616d706c65,"
                "0.9.2342.19200300.100.1.25=#1303636f6d"
            ),
            ["CN=joe", "CN=joe,DC=com,DC=example", "CN=joe,UID=u1,DC=example,DC=com"],
        ),
        (
            [(NameOID.ORGANIZATION_NAME, "Ü"), (NameOID.COMMON_NAME, 'a,b+c "q" \\')],
            'CN=a\\,b\\+c \\"q\\" \\\\,O=Ü',
            ["O=\\c3\\9c,CN=a\\2cb\\2bc \\22q\\22 \\5c", 'CN=a\\,b\\+c \\"q\\" \\\\,O=Ü,'],
        ),
    ],
)
def test_certificate_subject_is_formatted_and_matched_to_users(
    authority: Authority, attributes: list[tuple[x509.ObjectIdentifier, str]], shown: str, users: list[str]
) -> None:
    """A subject is formatted as in nats-server, and matches the same user names."""
    pair = authority.client("named", subject=subject(*attributes))
    names = certificate_names(ssl.PEM_cert_to_DER_cert(pair.cert_file.read_text()))
    assert names.subject == shown
    for user in users:
        assert any(is_same_dn(user, form) for form in names.subject_forms), user
    for unknown in ("CN=jo", "CN=joe,C=FR", "joe", "", "CN=joe,,C=DE", "=joe"):
        assert not any(is_same_dn(unknown, form) for form in names.subject_forms), unknown


def test_server_picks_a_certificate_type_that_the_client_supports(authority: Authority) -> None:
    """An RSA-only client gets the RSA certificate, even if an elliptic curve certificate is listed first."""
    curve, rsa = authority.server("curve"), authority.sign("rsa", names=(x509.DNSName("localhost"),), with_rsa=True)
    with Serving(ServerOptions(tls=config_of(authority, curve, rsa))) as serving:
        for ciphers, wanted in (("ECDHE-RSA-AES128-GCM-SHA256", "rsa"), ("ECDHE-ECDSA-AES128-GCM-SHA256", "curve")):
            with serving.dial() as plain:
                assert plain.recv(4096).startswith(b"INFO")
                context = ssl.create_default_context(cafile=authority.ca_file)
                context.maximum_version = ssl.TLSVersion.TLSv1_2
                context.set_ciphers(ciphers)
                with context.wrap_socket(plain, server_hostname="localhost") as connection:
                    certificate = connection.getpeercert()
                assert certificate is not None
                assert certificate["subject"] == ((("commonName", wanted),),)


def test_certificate_without_alternative_names_is_rejected(authority: Authority) -> None:
    """As in Go, a hub is rejected if its certificate has the host only as a common name."""
    hub = authority.sign("localhost")
    with Serving(ServerOptions(tls=config_of(authority, hub))) as serving, serving.dial() as plain:
        assert plain.recv(4096).startswith(b"INFO")
        context = client_context(config_of(authority))
        with pytest.raises(ssl.SSLCertVerificationError):
            context.wrap_socket(plain, server_hostname="localhost")


def test_invalid_certificate_and_key_files_get_specific_errors(authority: Authority, tmp_path: Path) -> None:
    """The error says what is wrong with the file, and an encrypted key causes no password prompt."""
    server = authority.server("other")
    key = load_pem_private_key(server.key_file.read_bytes(), None)
    locked = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    block = "-----BEGIN {0}-----\nAAAA\n-----END {0}-----\n"
    for data, as_certificate, as_key in (
        ("", "tls: failed to find any PEM data in certificate input", "tls: failed to find any PEM data in key input"),
        (
            locked.decode(),
            (
                "tls: failed to find certificate PEM data in certificate input, but did find a private key; "
                "PEM inputs may have been switched"
            ),
            "tls: failed to parse private key",
        ),
        (
            block.format("CERTIFICATE"),
            "x509: malformed certificate",
            "tls: found a certificate rather than a key in the PEM for the private key",
        ),
    ):
        file = tmp_path / "file.pem"
        file.write_text(data)
        for pair, said in (
            (replace(server, cert_file=file), as_certificate),
            (replace(server, key_file=file), as_key),
        ):
            with pytest.raises(TlsConfigError) as refused:
                TlsSettings(config_of(authority, pair))
            assert str(refused.value) == f"error parsing X509 certificate/key pair: {said}"
