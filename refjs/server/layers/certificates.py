"""Extracts names and public key pins from certificates. This module is imported only if TLS is in use."""

import hashlib
import re
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import NameOID

from refjs.core.types.units import SECOND, Nanos

_NAMES: Final = {
    NameOID.SERIAL_NUMBER: "SERIALNUMBER",
    NameOID.POSTAL_CODE: "POSTALCODE",
    NameOID.EMAIL_ADDRESS: "EMAILADDRESS",
}
"""Maps certificate attributes that ``cryptography`` prints as numeric OIDs to their names in configuration files."""
_USUAL: Final = (
    NameOID.SERIAL_NUMBER,
    NameOID.COMMON_NAME,
    NameOID.POSTAL_CODE,
    NameOID.STREET_ADDRESS,
    NameOID.LOCALITY_NAME,
    NameOID.STATE_OR_PROVINCE_NAME,
    NameOID.ORGANIZATIONAL_UNIT_NAME,
    NameOID.ORGANIZATION_NAME,
    NameOID.COUNTRY_NAME,
)
_SINGLE: Final = (NameOID.SERIAL_NUMBER, NameOID.COMMON_NAME)
_PRINTABLE: Final = re.compile(r"[A-Za-z0-9 '()+,./:=?-]*")


class Names(NamedTuple):
    """The names in a certificate (PRO-AUT-005)."""

    subject: str
    """The certificate subject, formatted as in nats-server."""
    subject_forms: tuple[str, ...]
    """Alternative RFC 4514 strings for the certificate's subject, each with fewer attributes than the one before."""
    emails: tuple[str, ...]
    dns_names: tuple[str, ...]
    uris: tuple[str, ...]


def certificate_names(certificate_der: bytes) -> Names:
    """Return the names in a DER-encoded certificate."""
    certificate = x509.load_der_x509_certificate(certificate_der)
    return Names(
        _format_distinguished_name(certificate.subject),
        _subject_name_variants(certificate.subject),
        _subject_alt_names(certificate, x509.RFC822Name),
        _subject_alt_names(certificate, x509.DNSName),
        _subject_alt_names(certificate, x509.UniformResourceIdentifier),
    )


def certificate_dns_names(certificate_pem: bytes) -> frozenset[str]:
    """Return the DNS names of a PEM-encoded certificate, in lower case."""
    certificate = x509.load_pem_x509_certificate(certificate_pem)
    return frozenset(name.lower() for name in _subject_alt_names(certificate, x509.DNSName))


def certificate_key_type(certificate_pem: bytes) -> str:
    """Return a string that identifies the public key type of a PEM-encoded certificate."""
    return type(x509.load_pem_x509_certificate(certificate_pem).public_key()).__name__


def is_parsable_certificate(certificate_pem: bytes) -> bool:
    """Return whether the first certificate in a PEM file can be parsed."""
    try:
        x509.load_pem_x509_certificate(certificate_pem)
    except ValueError:
        return False
    return True


def key_pin(certificate_der: bytes) -> str:
    """Return the SHA-256 hash of a DER certificate's public key in lower-case hex, as used in ``pinned_certs``."""
    key = x509.load_der_x509_certificate(certificate_der).public_key()
    return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def certificate_expiry(certificate_pem: bytes) -> Nanos:
    """Return the expiry time of a PEM-encoded certificate, in nanoseconds since the Unix epoch."""
    return int(x509.load_pem_x509_certificate(certificate_pem).not_valid_after_utc.timestamp()) * SECOND


def _format_distinguished_name(name: x509.Name) -> str:
    """Format an X.509 distinguished name with its attributes in the same order as nats-server.

    Standard attributes such as CN and O are printed first. Non-standard attributes are printed last, with DER-encoded
    values.
    """
    usual = [[each for each in name if each.oid == kind] for kind in _USUAL]
    parts = ["+".join(map(_format_attribute, each[-1:] if each[0].oid in _SINGLE else each)) for each in usual if each]
    others = [
        f"{each.oid.dotted_string}=#{_encode_der_string(str(each.value)).hex()}"
        for each in name
        if each.oid not in _USUAL
    ]
    return ",".join([*parts, *reversed(others)])


def _subject_name_variants(name: x509.Name) -> tuple[str, ...]:
    """Return every string that a configured user name may use to match a certificate's subject.

    The ``rfc4514_string`` method is not sufficient, because it knows only a few of the attribute names that
    configuration files use.
    """
    every = frozenset(each.oid for each in name)
    forms = [name.rfc4514_string()]
    for kinds in (every, every & {*_USUAL, NameOID.DOMAIN_COMPONENT}, every & frozenset(_USUAL)):
        parts = ["+".join(_format_attribute(each) for each in part if each.oid in kinds) for part in name.rdns]
        forms.append(",".join(filter(None, parts)))
    return tuple(form for form in dict.fromkeys(forms) if form)


def _format_attribute(attribute: x509.NameAttribute[str | bytes]) -> str:
    return attribute.rfc4514_string(_NAMES)


def _encode_der_string(value: str) -> bytes:
    """Encode a string in DER, as a PrintableString if possible and as a UTF8String otherwise."""
    data = value.encode()
    size = len(data)
    length = bytes([size]) if size < 0x80 else bytes([0x82, *size.to_bytes(2, "big")])  # noqa: PLR2004 (X.690)
    return (b"\x13" if _PRINTABLE.fullmatch(value) else b"\x0c") + length + data


def _subject_alt_names(
    certificate: x509.Certificate, kind: type[x509.RFC822Name | x509.DNSName | x509.UniformResourceIdentifier]
) -> tuple[str, ...]:
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return ()
    return tuple(extension.value.get_values_for_type(kind))
