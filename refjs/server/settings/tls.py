"""Parses the ``tls`` blocks of listeners and outbound connections (CFG-TOP-010)."""

import re
from typing import Final

from refjs.configuration.options import TlsConfig
from refjs.configuration.values import Value
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.server.settings.block import MAP, Block, Notes, format_value_like_go, go_type_name, wrong_type_message
lazy from refjs.server.layers import tls as contexts
lazy from refjs.server.layers import tls_files

_DEFAULT_TIMEOUT: Final = 2 * SECOND
_AUTO: Final = 50 * MILLISECOND
_HANDSHAKE_FIRST: Final = {
    "true": (True, 0),
    "on": (True, 0),
    "false": (False, 0),
    "off": (False, 0),
    "auto": (True, _AUTO),
    "auto_fallback": (True, _AUTO),
}
_UNKNOWN: Final = "error parsing tls config, unknown field {}"
_PIN: Final = re.compile("[0-9a-fA-F]{64}")
_VERSIONS: Final = ("1.0", "1.1", "1.2", "1.3")
_VERSIONS_REFUSED: Final = ("1.0", "1.1")
CURVES: Final = (
    "X25519",
    "CurveP256",
    "CurveP384",
    "CurveP521",
    "X25519MLKEM768",
    "SecP256r1MLKEM768",
    "SecP384r1MLKEM1024",
)
CIPHERS: Final = tuple(
    f"TLS_{name}"
    for name in [
        "AES_128_GCM_SHA256",
        "AES_256_GCM_SHA384",
        "CHACHA20_POLY1305_SHA256",
        "ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        "ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        "ECDHE_RSA_WITH_CHACHA20_POLY1305",
        "ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        "ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        "ECDHE_RSA_WITH_AES_128_CBC_SHA",
        "ECDHE_RSA_WITH_AES_256_CBC_SHA",
        "ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
        "ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    ]
)
INSECURE_CIPHERS: Final = tuple(
    f"TLS_{name}"
    for name in [
        "RSA_WITH_RC4_128_SHA",
        "RSA_WITH_3DES_EDE_CBC_SHA",
        "RSA_WITH_AES_128_CBC_SHA",
        "RSA_WITH_AES_256_CBC_SHA",
        "RSA_WITH_AES_128_CBC_SHA256",
        "RSA_WITH_AES_128_GCM_SHA256",
        "RSA_WITH_AES_256_GCM_SHA384",
        "ECDHE_ECDSA_WITH_RC4_128_SHA",
        "ECDHE_RSA_WITH_RC4_128_SHA",
        "ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
        "ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    ]
)
_UNSUPPORTED: Final = ("ocsp_peer", "cert_store", "cert_match", "cert_match_by", "ca_certs_match")


def parse_tls_config(
    value: Value | None, notes: Notes, *, outgoing: bool = False, of_routes: bool = False
) -> TlsConfig | None:
    """Parse a ``tls`` block and validate the certificate and key files that the block names.

    ``outgoing`` is true if the ``tls`` block configures outbound connections. ``of_routes`` is true for the cluster's
    ``tls`` block, which applies to both inbound and outbound routes.
    """
    if value is None:
        return None
    if not isinstance(value.content, dict):
        notes.add_error(value.location, wrong_type_message(value, MAP))
        return None
    inner = Notes()
    config = _parse_tls_block(Block(value, inner, _UNKNOWN), of_routes=of_routes)
    if not inner:
        _check_tls_option_conflicts(config, value, inner)
    if not inner:
        try:
            (contexts.client_context if outgoing else contexts.server_context)(config)
            if config.ca_file:  # The CA file must be valid even if client certificates are not required.
                import ssl  # noqa: PLC0415 - most listeners do not use TLS

                tls_files.load_ca_certificates(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), config, ssl.Purpose.CLIENT_AUTH)
        except contexts.TlsConfigError as error:
            inner.add_error(value.location, str(error))
    notes.extend(inner)
    return config


def _parse_tls_block(block: Block, *, of_routes: bool) -> TlsConfig:
    first, fallback = _parse_handshake_first(block)
    allow_insecure, verify = _parse_bool(block, "allow_insecure_cipher_suites"), _parse_verify_setting(block)
    config = TlsConfig(
        cert_file=_parse_file_path(block, "cert_file"),
        key_file=_parse_file_path(block, "key_file"),
        ca_file=_parse_file_path(block, "ca_file"),
        certificates=_parse_certificates(block),
        verify=verify is True,
        verify_optional=verify is None,
        verify_and_map=_parse_bool(block, "verify_and_map"),
        insecure=_parse_bool(block, "insecure"),
        timeout=block.take_timeout("timeout", _DEFAULT_TIMEOUT, where="tls")[0],
        cipher_suites=_parse_cipher_suites(block, allow_insecure=allow_insecure),
        curve_preferences=_parse_curves(block),
        min_version=_parse_min_version(block),
        pinned_certs=_parse_pinned_certs(block),
        handshake_first=first,
        handshake_first_fallback=fallback,
        connection_rate_limit=_parse_rate_limit(block),
    )
    location = block.field_location("verify_cert_and_check_known_urls")
    if _parse_bool(block, "verify_cert_and_check_known_urls"):
        if of_routes:
            block.notes.add_unsupported(location, "verify_cert_and_check_known_urls")
        else:
            block.notes.add_error(location, "verify_cert_and_check_known_urls not supported in this context")
    _parse_bool(block, "cert_match_skip_invalid", error_text="expected '{}' to be a boolean")
    for name in _UNSUPPORTED:
        value = block.take_field(name)
        if value is not None and value.content is not False:
            block.notes.add_unsupported(value.location, name)
    block.report_unknown_fields()
    return config


def _check_tls_option_conflicts(config: TlsConfig, value: Value, notes: Notes) -> None:
    if config.certificates and (config.cert_file or config.key_file):
        notes.add_error(
            value.location, "error parsing tls config, cannot combine 'cert_file' option with 'certs' option"
        )
    elif config.verify_optional and config.verify_and_map:
        needing = "options requiring client certificates"
        notes.add_error(value.location, f"error parsing tls config, cannot combine 'verify: optional' with {needing}")
    elif config.cert_file and not config.key_file:
        notes.add_error(value.location, "missing 'key_file' in TLS configuration")
    elif config.key_file and not config.cert_file:
        notes.add_error(value.location, "missing 'cert_file' in TLS configuration")


def _parse_file_path(block: Block, name: str) -> str:
    value = block.take_field(name)
    if value is None:
        return ""
    if isinstance(value.content, str):
        if "\0" in value.content:
            block.add_error(value, f"open {value.content}: invalid argument")
        return value.content
    block.add_error(value, f"error parsing tls config, expected '{name}' to be filename")
    return ""


def _parse_bool(
    block: Block, name: str, *, error_text: str = "error parsing tls config, expected '{}' to be a boolean"
) -> bool:
    value = block.take_field(name)
    if value is None or isinstance(value.content, bool):
        return value is not None and value.content is True
    block.add_error(value, error_text.format(name))
    return False


def _parse_verify_setting(block: Block) -> bool | None:
    """Parse whether peers must present a certificate. Return ``None`` if a certificate is optional."""
    value = block.take_field("verify")
    if value is None or isinstance(value.content, bool):
        return value is not None and value.content is True
    if isinstance(value.content, str) and value.content.lower() == "optional":
        return None
    block.add_error(value, "error parsing tls config, expected 'verify' to be a boolean or 'optional'")
    return False


def _parse_rate_limit(block: Block) -> int:
    value = block.take_field("connection_rate_limit")
    if value is None:
        return 0
    if isinstance(value.content, int) and not isinstance(value.content, bool):
        return value.content
    block.add_error(value, "error parsing tls config, 'connection_rate_limit' wrong type")
    return 0


def _parse_certificates(block: Block) -> tuple[tuple[str, str], ...]:
    value = block.take_field("certs", "certificates")
    if value is None:
        return ()
    unsupported = "error parsing certificates config: unsupported type"
    if not isinstance(value.content, list):
        block.add_error(value, f"{unsupported} {MAP}")
        return ()
    pairs: list[tuple[str, str]] = []
    for item in value.content:
        if not isinstance(item.content, dict):
            block.add_error(item, f"{unsupported} {go_type_name(item.content)}")
            break
        wrong = [entry for entry in item.content.values() if not isinstance(entry.content, str)]
        if wrong:
            block.add_error(wrong[0], f"{unsupported} {go_type_name(wrong[0].content)}")
            break
        pair = Block(item, block.notes, "error parsing tls certs config, unknown field {}")
        anywhere = pair.first_unparsed_location()
        cert_file, key_file = pair.take_file_path("cert_file"), pair.take_file_path("key_file")
        pair.report_unknown_fields()
        if pair.is_valid and (not cert_file or not key_file):
            wanted = "both 'cert_file' and 'cert_key' options are required"
            block.notes.add_error(anywhere, f"error parsing certificates config: {wanted}")
        pairs.append((cert_file, key_file))
    return tuple(pairs)


def _parse_names_from_allowed_set(block: Block, name: str, known: tuple[str, ...], what: str) -> tuple[str, ...]:
    if not block.has_unparsed_field(name):
        return ()
    location, before = block.field_location(name), len(block.notes)
    texts = block.take_strings_with_locations(name)
    if texts is None or len(block.notes) > before:
        return ()
    if not texts:
        block.notes.add_error(location, f"error parsing tls config, '{name}' cannot be empty")
    for text, at in texts:
        if text not in known:
            block.notes.add_error(at, f"unrecognized {what} {text}")
            break
    return tuple(text for text, _ in texts)


def _parse_cipher_suites(block: Block, *, allow_insecure: bool) -> tuple[str, ...]:
    location = block.field_location("cipher_suites")
    suites = _parse_names_from_allowed_set(block, "cipher_suites", CIPHERS + INSECURE_CIPHERS, "cipher")
    insecure = [suite for suite in suites if suite in INSECURE_CIPHERS]
    if insecure and not allow_insecure:
        option = "'allow_insecure_cipher_suites' option set"
        block.notes.add_error(
            block.location, f"insecure cipher suites configured without {option}: {', '.join(insecure)}"
        )
    spoken = tuple(suite for suite in suites if contexts.knows_cipher(suite))
    if not spoken:
        return suites  # refjs supports none of the configured cipher suites.
    if spoken != suites:
        block.notes.add_unsupported(location, "cipher_suites with RC4 or 3DES")
    return spoken


def _parse_curves(block: Block) -> tuple[str, ...]:
    """Parse the ``curve_preferences`` setting.

    If OpenSSL cannot apply the configured curves, record the setting as unsupported and return no curves.
    """
    location = block.field_location("curve_preferences")
    curves = _parse_names_from_allowed_set(block, "curve_preferences", CURVES, "curve preference")
    if contexts.knows_curves(curves):
        return curves
    block.notes.add_unsupported(location, "curve_preferences")
    return ()


def _parse_min_version(block: Block) -> str:
    value = block.take_field("min_version")
    if value is None:
        return "1.2"
    if not isinstance(value.content, str):
        block.add_error(
            value, f"error parsing tls config: 'min_version' wrong type: {format_value_like_go(value.content)}"
        )
    elif value.content not in _VERSIONS:
        block.add_error(value, f"error parsing tls config: unknown version: {value.content}")
    elif value.content in _VERSIONS_REFUSED:
        block.add_error(value, f"error parsing tls config: unsupported TLS version: TLS {value.content}")
    else:
        return value.content
    return "1.2"


def _parse_pinned_certs(block: Block) -> frozenset[str]:
    what = "hex-encoded sha256 of DER encoded SubjectPublicKeyInfo"
    location = block.field_location("pinned_certs")
    value = block.take_field("pinned_certs")
    if value is None:
        return frozenset()
    if not isinstance(value.content, list):
        block.notes.add_error(location, f"error parsing tls config, expected 'pinned_certs' to be a list of {what}")
        return frozenset()
    pins: set[str] = set()
    for item in value.content:
        if not isinstance(item.content, str):
            block.add_error(item, wrong_type_message(item, "string"))
        elif _PIN.fullmatch(item.content) is None:
            block.add_error(
                item, f"error parsing tls config, 'pinned_certs' key {item.content.lower()} does not look like {what}"
            )
            break
        else:
            pins.add(item.content.lower())
    return frozenset(pins)


def _parse_handshake_first(block: Block) -> tuple[bool, Nanos]:
    found = block.pop_field_with_name("handshake_first", "first", "immediate")
    if found is None:
        return False, 0
    name, value = found
    match value.content:
        case bool():
            return value.content, 0
        case str():
            if value.content.lower() in _HANDSHAKE_FIRST:
                return _HANDSHAKE_FIRST[value.content.lower()]
            delay = parse_duration(value.content)
            if delay is not None:
                return True, delay
            block.add_error(value, f"field {go_quote(name)}'s value {go_quote(value.content)} is invalid")
        case _:
            block.add_error(
                value, f"field {go_quote(name)} should be a boolean or a string, got {go_type_name(value.content)}"
            )
    return False, 0
