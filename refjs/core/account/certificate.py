"""Mapping of client certificates to user names (PRO-AUT-005)."""

import re
from typing import Final

from refjs.core.account.connection_kind import TlsState

_CHARACTER: Final = re.compile(r"\\([0-9A-Fa-f]{2})|\\?(.)", re.DOTALL)


def candidate_user_names(tls: TlsState) -> list[str]:
    """Return the user names that a client certificate may map to, in lookup order.

    A certificate's email addresses are tried first, followed by its DNS names, its URIs and its subject name.
    """
    subject = [tls.subject] if tls.subject else []
    return [*tls.emails, *tls.dns_names, *tls.uris, *subject]


def is_same_dn(one: str, other: str) -> bool:
    """Return whether two distinguished names (RFC 4514) are equal, ignoring component order and formatting."""
    found = _parse_distinguished_name(one)
    return found is not None and found == _parse_distinguished_name(other)


def _parse_distinguished_name(name: str) -> list[list[tuple[str, str]]] | None:
    """Return the sorted components of a distinguished name as attribute lists, or None if the name is malformed."""
    parts = _split_unescaped(name, ",")
    if len(parts) > 1 and not parts[-1].strip():
        parts.pop()  # Ignore a trailing comma.
    found = [[each.partition("=") for each in _split_unescaped(part, "+")] for part in parts]
    if any(not middle or not key.strip() for part in found for key, middle, _ in part):
        return None
    return sorted(sorted((key.strip().upper(), _unescape_value(value)) for key, _, value in part) for part in found)


def _split_unescaped(text: str, separator: str) -> list[str]:
    """Split ``text`` at each unescaped ``separator``."""
    parts, is_escaped = [""], False
    for character in text:
        if character == separator and not is_escaped:
            parts.append("")
        else:
            parts[-1] += character
        is_escaped = character == "\\" and not is_escaped
    return parts


def _unescape_value(value: str) -> str:
    """Strip the spaces around an attribute value, and decode its character escapes and UTF-8 hex escapes."""
    value = value.lstrip(" ")
    while value.endswith(" ") and not value.endswith("\\ "):
        value = value[:-1]
    found = [bytes.fromhex(code) if code else one.encode("utf-8", "replace") for code, one in _CHARACTER.findall(value)]
    return b"".join(found).decode("utf-8", "replace")
