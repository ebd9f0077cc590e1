"""Builds a listener's TLS settings. OpenSSL is loaded only if a listener is configured for TLS."""

from refjs.configuration.options import TlsConfig
from refjs.server.listen import StartError
lazy from refjs.server.layers import tls


def load_tls_settings(config: TlsConfig | None, error_prefix: str = "") -> tls.TlsSettings | None:
    """Return the settings for a listener's ``tls`` block, if any. Raise ``StartError`` if the block is invalid."""
    try:
        return tls.TlsSettings(config) if config is not None else None
    except tls.TlsConfigError as error:
        raise StartError(f"{error_prefix}{error}") from error
