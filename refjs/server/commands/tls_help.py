"""The output of ``--help_tls``: an example configuration and the supported cipher suites and curves."""

from typing import Final

from refjs.server.settings.tls import CIPHERS, CURVES, INSECURE_CIPHERS

_EXAMPLE: Final = """
TLS is configured in a block of the configuration file, for example:

    tls {
        cert_file: "./server-cert.pem"
        key_file:  "./server-key.pem"
        ca_file:   "./ca.pem"
        verify:    true
        timeout:   2

        handshake_first: auto
        min_version:     "1.2"
        cipher_suites: [
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
        ]
    }

or with flags: refjs serve --tls --tlscert server-cert.pem --tlskey server-key.pem
"""


def tls_help_text() -> str:
    """Return the TLS help text."""
    lines = [_EXAMPLE, "Cipher suites:", *(f"    {name}" for name in CIPHERS)]
    lines += [
        "",
        "Cipher suites that need allow_insecure_cipher_suites:",
        *(f"    {name}" for name in INSECURE_CIPHERS),
    ]
    lines += ["", "Curve preferences:", *(f"    {name}" for name in CURVES)]
    return "\n".join(lines) + "\n"
