"""Builds SSL contexts from ``tls`` configuration blocks, and describes established TLS sessions.

Cipher suites use their IANA names, as in nats-server. A setting that OpenSSL cannot provide is rejected with an error
that names the setting.
"""

import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, final

from refjs.configuration.options import TlsConfig
from refjs.core.account.connection_kind import TlsState
from refjs.server.layers.tls_files import TlsConfigError, load_ca_certificates, load_cert_and_key
lazy from refjs.server.layers import certificates

__all__ = [
    "TlsConfigError",
    "TlsSettings",
    "client_context",
    "describe",
    "failure_text",
    "knows_cipher",
    "knows_curves",
    "server_context",
]

_VERSIONS: Final = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}
_CIPHERS: Final = {
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
}
_USUAL_CIPHERS: Final = "ECDHE+AESGCM+AES128:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES128:ECDHE+AES256"
"""The default TLS 1.2 cipher suites, in nats-server's order of preference."""
_IANA_NAMES: Final = {openssl: iana for iana, openssl in _CIPHERS.items()}
_TLS13_CIPHERS: Final = frozenset(
    ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"),
)


# -- contexts --------------------------------------------------------------------------------------------------------


def server_context(config: TlsConfig) -> ssl.SSLContext:
    """Return the server-side SSL context for ``config``. Raise ``TlsConfigError`` if the settings are invalid."""
    pairs = config.pairs()
    context = _build_server_ssl_context(config, pairs)
    if len(pairs) > 1:
        context.sni_callback = _make_sni_callback(_build_ssl_contexts_by_host(config, pairs))
    return context


def client_context(config: TlsConfig) -> ssl.SSLContext:
    """Return the client-side SSL context for ``config``. Raise ``TlsConfigError`` if the settings are invalid."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False  # As in Go, verify the host against subject alternative names only.
    _set_version_and_ciphers(context, config)
    _load_cert_per_key_type(context, config.pairs())
    load_ca_certificates(context, config, ssl.Purpose.SERVER_AUTH)
    if config.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def _build_server_ssl_context(config: TlsConfig, pairs: Sequence[tuple[str, str]]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    context.num_tickets = 1
    _set_version_and_ciphers(context, config)
    _load_cert_per_key_type(context, pairs)
    if config.verify or config.verify_and_map:
        context.verify_mode = ssl.CERT_REQUIRED
        load_ca_certificates(context, config, ssl.Purpose.CLIENT_AUTH)
    elif config.verify_optional:
        context.verify_mode = ssl.CERT_OPTIONAL
        load_ca_certificates(context, config, ssl.Purpose.CLIENT_AUTH)
    return context


def _load_cert_per_key_type(context: ssl.SSLContext, pairs: Sequence[tuple[str, str]]) -> None:
    """Load the first certificate of each key type, such as RSA or ECDSA, into an SSL context.

    With several key types loaded, OpenSSL can pick a certificate that the peer supports. An OpenSSL context holds only
    one certificate per key type, so loading a second RSA certificate would replace the first.
    """
    if len(pairs) == 1:
        load_cert_and_key(context, *pairs[0])
        return
    kinds: set[str] = set()
    for pair in pairs:
        load_cert_and_key(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), *pair)  # Validate every certificate and key pair.
        kind = certificates.certificate_key_type(Path(pair[0]).read_bytes())
        if kind not in kinds:
            kinds.add(kind)
            load_cert_and_key(context, *pair)


def _set_version_and_ciphers(context: ssl.SSLContext, config: TlsConfig) -> None:
    """Set the minimum TLS version, the TLS 1.2 cipher suites and the curves.

    As in nats-server, the TLS 1.3 cipher suites are always enabled.
    """
    version = _VERSIONS.get(config.min_version or "1.2")
    if version is None:
        raise TlsConfigError(f"tls: min_version {config.min_version} is not supported by refjs")
    context.minimum_version = version
    context.set_ciphers(_USUAL_CIPHERS)
    if config.cipher_suites:
        unknown = [name for name in config.cipher_suites if not knows_cipher(name)]
        if unknown:
            raise TlsConfigError(f"tls: cipher suite {unknown[0]} is not supported by refjs")
        chosen = [_CIPHERS[name] for name in config.cipher_suites if name in _CIPHERS]
        if chosen:
            context.set_ciphers(":".join(chosen))
        else:  # The list leaves TLS 1.2 without a cipher suite.
            context.minimum_version = ssl.TLSVersion.TLSv1_3
    _set_curves(context, config.curve_preferences)


def knows_cipher(name: str) -> bool:
    """Return whether OpenSSL supports the cipher suite with this IANA name."""
    return name in _CIPHERS or name in _TLS13_CIPHERS


def knows_curves(curves: Sequence[str]) -> bool:
    """Return whether this OpenSSL has all the curves. ``X25519MLKEM768`` needs OpenSSL 3.5."""
    try:
        _set_curves(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), curves)
    except TlsConfigError:
        return False
    return True


def _set_curves(context: ssl.SSLContext, curves: Sequence[str]) -> None:
    """Restrict the TLS key exchange to the configured curves, if there are any."""
    if not curves:
        return
    try:
        context.set_groups(":".join(dict.fromkeys(name.replace("CurveP", "P-") for name in curves)))
    except ssl.SSLError:
        problem = f"[{' '.join(curves)}] is not supported by {ssl.OPENSSL_VERSION}"
        raise TlsConfigError(f"tls: curve_preferences {problem}: remove the unknown curve") from None


# -- multiple certificates (SNI) -----------------------------------------------------------------------------------


def _build_ssl_contexts_by_host(config: TlsConfig, pairs: Sequence[tuple[str, str]]) -> dict[str, ssl.SSLContext]:
    """Map each host name or wildcard pattern to an SSL context with the certificates that cover that name."""
    hosts = [certificates.certificate_dns_names(Path(cert_file).read_bytes()) for cert_file, _ in pairs]
    return {
        name: _build_server_ssl_context(
            config, [pair for pair, names in zip(pairs, hosts, strict=True) if _covers_host_name(names, name)]
        )
        for name in sorted(frozenset[str]().union(*hosts))
    }


def _covers_host_name(names: frozenset[str], name: str) -> bool:
    return name in names or _to_wildcard_host_name(name) in names


def _to_wildcard_host_name(name: str) -> str:
    return "*." + name.partition(".")[2]


def _make_sni_callback(
    contexts: dict[str, ssl.SSLContext],
) -> Callable[[ssl.SSLSocket | ssl.SSLObject, str, ssl.SSLContext], None]:
    """Return an SNI callback that selects the certificates for the host name that the client requested.

    If no certificate matches the requested host name, the default SSL context is used.
    """

    def choose(session: ssl.SSLSocket | ssl.SSLObject, wanted: str | None, _context: ssl.SSLContext) -> None:
        name = (wanted or "").lower()
        context = contexts.get(name) or contexts.get(_to_wildcard_host_name(name))
        if context is not None:
            session.context = context

    return choose


# -- session details -----------------------------------------------------------------------------------------------


def describe(session: ssl.SSLObject) -> TlsState:
    """Return the TLS version, cipher suite and verified peer certificate after a handshake (PRO-AUT-005)."""
    version = (session.version() or "").removeprefix("TLSv")
    cipher = session.cipher()
    name = cipher[0] if cipher is not None else ""
    der = session.getpeercert(binary_form=True)
    if der is None:
        return TlsState(version, _IANA_NAMES.get(name, name))
    names = certificates.certificate_names(der)
    return TlsState(
        version,
        _IANA_NAMES.get(name, name),
        subject=names.subject,
        subject_forms=names.subject_forms,
        emails=names.emails,
        dns_names=names.dns_names,
        uris=names.uris,
        certificates=(der,),
        key_pin=certificates.key_pin(der),
    )


# -- failures --------------------------------------------------------------------------------------------------------

_FAILURES: Final = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "tls: client didn't provide a certificate",
    "NO_SHARED_CIPHER": "tls: no cipher suite supported by both client and server",
    "UNSUPPORTED_PROTOCOL": "tls: client offered only unsupported versions",
    "VERSION_TOO_LOW": "tls: client offered only unsupported versions",
    "TLSV1_ALERT_UNKNOWN_CA": "remote error: tls: unknown certificate authority",
    "SSLV3_ALERT_BAD_CERTIFICATE": "remote error: tls: bad certificate",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "remote error: tls: expired certificate",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE": "remote error: tls: unsupported certificate",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "remote error: tls: unknown certificate",
}
_EXPIRED: Final = "certificate has expired or is not yet valid"
_UNVERIFIED: Final = {  # The keys are OpenSSL's X509_V_ERR_... codes.
    9: _EXPIRED,
    10: _EXPIRED,
    26: "certificate specifies an incompatible key usage",
    62: "certificate is not valid for the host's name",
    64: "certificate is not valid for the host's address",
}


def failure_text(error: ssl.SSLError) -> str:
    """Return the reason for a failed handshake, using nats-server's wording if OpenSSL gives enough detail."""
    if isinstance(error, ssl.SSLCertVerificationError):
        reason = _UNVERIFIED.get(error.verify_code, "certificate signed by unknown authority")
        return f"tls: failed to verify certificate: x509: {reason}"
    reason = error.reason or "handshake failure"
    return _FAILURES.get(reason, f"tls: {reason.lower().replace('_', ' ')}")


@final
class TlsSettings:
    """A ``tls`` configuration block and the SSL context built from it.

    New connections use the same TLS settings until the configuration is reloaded.
    """

    def __init__(self, config: TlsConfig) -> None:
        """Load the certificate and key files. Raise ``TlsConfigError`` if a file is missing or invalid."""
        self.config = config
        self.context = server_context(config)
