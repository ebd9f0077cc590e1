"""Defines a stream message and the sizes that count towards the stream's limits."""

import re
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Final

from refjs.reference.config import SECOND, Storage
from refjs.reference.time_text import parse_duration

MAX_PAYLOAD: Final = 2**20
"""The default limit of a server for the size of a message."""


@dataclass(frozen=True)
class Message:
    """A published message, with the sequence and the timestamp that the stream assigns to it."""

    seq: int
    timestamp: int
    subject: str
    payload: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()

    def header(self, name: str) -> str:
        """Return the value of a header, or "" if it is absent. Names are case-sensitive (STR-PUB-005)."""
        return next((value.lstrip(" ") for key, value in self.headers if key == name), "")

    def header_block(self) -> bytes:
        """Return the encoded header block that a client sends.

        An encoded header block takes 12 bytes, and each header adds the length of its name and its value plus 4 bytes.
        """
        lines = "".join(f"{name}: {value}\r\n" for name, value in self.headers)
        return f"NATS/1.0\r\n{lines}\r\n".encode() if self.headers else b""

    def size(self) -> int:
        """Return the size that ``max_msg_size`` limits, which includes headers but not the subject (STR-CFG-011)."""
        return len(self.header_block()) + len(self.payload)

    def stored_size(self, storage: Storage) -> int:
        """Return the size that ``max_bytes`` limits and that stream info reports (STR-INF-007)."""
        overhead = 16 if storage == "memory" else 34 if self.headers else 30
        return overhead + len(self.subject.encode()) + self.size()

    def never_expires(self) -> bool:
        """Return whether the message has ``Nats-TTL: never``, which exempts it from ``max_age`` (STR-TTL-005)."""
        return self.header("Nats-TTL").lower() == "never"

    def ttl(self) -> int:
        """Return the ``Nats-TTL`` duration rounded down to whole seconds, or 0 if there is none (STR-TTL-001)."""
        text = self.header("Nats-TTL")
        seconds = int(text) if re.fullmatch(r"[0-9]+", text) else parse_duration(text) // SECOND
        return seconds * SECOND if seconds * SECOND < 2**63 else 0

    def has_invalid_ttl(self) -> bool:
        """Return whether ``Nats-TTL`` is neither ``never`` nor a duration of at least a second (STR-TTL-002)."""
        return bool(self.header("Nats-TTL")) and not self.ttl() and not self.never_expires()

    # -- changed copies -----------------------------------------------------------------------------------------

    def with_headers(self, *added: tuple[str, str]) -> Message:
        """Return the message with further headers after its own."""
        return replace(self, headers=(*self.headers, *added))

    def with_header_set(self, name: str, value: str) -> Message:
        """Return the message with a new value for a header, which is added if it is missing."""
        if name not in dict(self.headers):
            return self.with_headers((name, value))
        return replace(self, headers=tuple((key, value if key == name else old) for key, old in self.headers))

    def without_headers(self, *names: str) -> Message:
        """Return the message without some headers. A name that ends in ``*`` is a prefix."""
        kept = (header for header in self.headers if not any(fnmatchcase(header[0], name) for name in names))
        return replace(self, headers=tuple(kept))

    def without_payload(self) -> Message:
        """Return the message with only the size of its payload, as the ``headers_only`` settings require."""
        return replace(self.with_headers(("Nats-Msg-Size", str(len(self.payload)))), payload=b"")
