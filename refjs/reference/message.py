"""Defines a stream message and the sizes that count towards the stream's limits."""

from __future__ import annotations

import re
from dataclasses import dataclass
from fractions import Fraction
from typing import Final

from refjs.reference.config import MILLISECOND, MINUTE, SECOND, Storage

_UNITS: Final = {"ns": 1, "us": 1_000, "ms": MILLISECOND, "s": SECOND, "m": MINUTE, "h": 60 * MINUTE}
_DURATION_PART: Final = r"([0-9]+(?:\.[0-9]+)?)(ns|us|ms|s|m|h)"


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
        return next((value for key, value in self.headers if key == name), "")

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
        if re.fullmatch(r"[0-9]+", text):
            return int(text) * SECOND
        if not re.fullmatch(f"(?:{_DURATION_PART})+", text):
            return 0
        total = sum(int(Fraction(number) * _UNITS[unit]) for number, unit in re.findall(_DURATION_PART, text))
        return total // SECOND * SECOND
