"""Loads the certificate, key and CA files of a ``tls`` block, with nats-server's error messages.

refjs checks each PEM file before OpenSSL loads it, because OpenSSL's errors do not say which file is invalid or why.
"""

import errno
import os
import re
import ssl
from typing import Final

from refjs.configuration.options import TlsConfig
from refjs.support.input_files import check_input_file, read_input_file
lazy from refjs.server.layers import certificates

_BLOCK: Final = re.compile(rb"^(?:\xef\xbb\xbf)?-----BEGIN ([^\r\n]+)-----\r?$", re.MULTILINE)
_CERTIFICATE: Final = "CERTIFICATE"
_KEY: Final = "PRIVATE KEY"
_MISMATCH: Final = "KEY_VALUES_MISMATCH"


class TlsConfigError(Exception):
    """A ``tls`` block is invalid. The error message matches nats-server's."""


def load_cert_and_key(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    """Load a certificate and its private key into ``context``. Raise ``TlsConfigError`` on failure."""
    certificate, key = _read_file(cert_file), _read_file(key_file)
    fault = _check_pem_has_certificate(certificate) or _check_pem_has_private_key(key)
    if fault:
        raise _build_key_pair_error(f"tls: {fault}")
    try:
        # Pass an empty password for the private key. Without a password, OpenSSL would prompt on the terminal for an
        # encrypted key, which would block the server during a reload.
        context.load_cert_chain(cert_file, key_file, password="")
    except (ssl.SSLError, OSError) as error:
        if isinstance(error, ssl.SSLError) and error.reason == _MISMATCH:
            raise _build_key_pair_error("tls: private key does not match public key") from error
        if not certificates.is_parsable_certificate(certificate):
            raise _build_key_pair_error("x509: malformed certificate") from error
        raise _build_key_pair_error("tls: failed to parse private key") from error


def _read_file(path: str) -> bytes:
    try:
        return read_input_file(path)
    except OSError as error:
        verb = "read" if error.errno == errno.EISDIR else "open"
        raise _build_key_pair_error(f"{verb} {path}: {os.strerror(error.errno or 0).lower()}") from error


def _build_key_pair_error(reason: str) -> TlsConfigError:
    return TlsConfigError(f"error parsing X509 certificate/key pair: {reason}")


def _check_pem_has_certificate(data: bytes) -> str:
    """Return an error message if the data contains no PEM certificate, and an empty string otherwise."""
    kinds = _pem_block_types(data)
    if _CERTIFICATE in kinds:
        return ""
    if not kinds:
        return "failed to find any PEM data in certificate input"
    if len(kinds) == 1 and kinds[0].endswith(_KEY):
        found = "failed to find certificate PEM data in certificate input, but did find a private key"
        return f"{found}; PEM inputs may have been switched"
    skipped = f"after skipping PEM blocks of the following types: [{' '.join(kinds)}]"
    return f'failed to find "CERTIFICATE" PEM block in certificate input {skipped}'


def _check_pem_has_private_key(data: bytes) -> str:
    """Return an error message if the data contains no PEM private key, and an empty string otherwise."""
    kinds = _pem_block_types(data)
    if any(kind.endswith(_KEY) for kind in kinds):
        return ""
    if not kinds:
        return "failed to find any PEM data in key input"
    if kinds == [_CERTIFICATE]:
        return "found a certificate rather than a key in the PEM for the private key"
    skipped = f"after skipping PEM blocks of the following types: [{' '.join(kinds)}]"
    return f'failed to find PEM block with type ending in "PRIVATE KEY" in key input {skipped}'


def _pem_block_types(data: bytes) -> list[str]:
    """Return the types of the blocks in a PEM file, in order."""
    return [kind.decode("latin-1") for kind in _BLOCK.findall(data)]


def load_ca_certificates(context: ssl.SSLContext, config: TlsConfig, purpose: ssl.Purpose) -> None:
    """Load the configured CA certificates into ``context``, or the system's CA certificates by default."""
    if not config.ca_file:
        context.load_default_certs(purpose)
        return
    try:
        check_input_file(config.ca_file)
        context.load_verify_locations(cafile=config.ca_file)
    except ssl.SSLError as error:
        raise TlsConfigError("failed to parse root ca certificate") from error
    except OSError as error:
        raise TlsConfigError(f"open {config.ca_file}: {(error.strerror or str(error)).lower()}") from error
