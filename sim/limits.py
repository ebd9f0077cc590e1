"""The types of a plan's numbers and names, each with its valid range.  docs/plans.md is generated from them."""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

from msgspec import Meta

INT64_MAX: Final = 2**63 - 1
YEAR_MS: Final = 365 * 24 * 3_600_000
REPEATS_MAX: Final = 100_000
"""The limit for work that is queued or done at a single instant, and so is not bounded by the length of the run."""
PAYLOAD_MAX: Final = 1_000_000
"""Leaves room for the other headers within a server's default ``max_payload`` of 1 MiB."""

Millis: TypeAlias = Annotated[int, Meta(ge=0, le=YEAR_MS)]
PositiveMillis: TypeAlias = Annotated[int, Meta(ge=1, le=YEAR_MS)]
SignedMillis: TypeAlias = Annotated[int, Meta(ge=-YEAR_MS, le=YEAR_MS)]
Number: TypeAlias = Annotated[int, Meta(ge=0, le=INT64_MAX)]
Count: TypeAlias = Annotated[int, Meta(ge=1, le=INT64_MAX)]
Repeats: TypeAlias = Annotated[int, Meta(ge=1, le=REPEATS_MAX)]
Padding: TypeAlias = Annotated[int, Meta(ge=0, le=PAYLOAD_MAX)]

Text: TypeAlias = Annotated[str, Meta(max_length=PAYLOAD_MAX // 4)]
"""A message body; a character takes up to four bytes."""
NAME: Final = r"^[A-Za-z0-9_-]+\Z"
TOKEN: Final = r"^[^\x00-\x20\x7f]*\Z"  # noqa: S105 - a pattern, not a password
LINE: Final = r"^[^\r\n]*\Z"
Name: TypeAlias = Annotated[str, Meta(pattern=NAME, max_length=255)]
Token: TypeAlias = Annotated[str, Meta(pattern=TOKEN, max_length=1_000)]
"""A subject, or a part of one: it is sent in a protocol line."""
HeaderText: TypeAlias = Annotated[str, Meta(pattern=LINE, max_length=65_535)]

PATTERNS: Final = {
    NAME: "a name made of letters, digits, `-` and `_`",
    TOKEN: "text without spaces or control characters",
    LINE: "text without line breaks",
}
"""What each pattern accepts, for error messages."""
