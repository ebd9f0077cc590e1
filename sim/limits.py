"""The types and valid ranges of the numbers and names in a plan.

The limits in docs/lists/plans.md come from these types.
"""

from typing import Annotated, Final

from msgspec import Meta

INT64_MAX: Final = 2**63 - 1
YEAR_MS: Final = 365 * 24 * 3_600_000
REPEATS_MAX: Final = 100_000
"""The maximum number of operations that a plan may queue or perform at a single instant.

Operations at a single instant take no simulated time, so the length of the run does not limit them.
"""
PAYLOAD_MAX: Final = 1_000_000
"""The maximum payload size, which leaves room for headers within the default ``max_payload`` of 1 MiB."""
SIZE_MAX: Final = 64 << 20
"""The largest ``max_payload`` that a server accepts."""
RATE_MAX: Final = 1_000_000

Millis = Annotated[int, Meta(ge=0, le=YEAR_MS)]
PositiveMillis = Annotated[int, Meta(ge=1, le=YEAR_MS)]
SignedMillis = Annotated[int, Meta(ge=-YEAR_MS, le=YEAR_MS)]
Number = Annotated[int, Meta(ge=0, le=INT64_MAX)]
Count = Annotated[int, Meta(ge=1, le=INT64_MAX)]
Repeats = Annotated[int, Meta(ge=1, le=REPEATS_MAX)]
Padding = Annotated[int, Meta(ge=0, le=PAYLOAD_MAX)]
Size = Annotated[int, Meta(ge=0, le=SIZE_MAX)]

Text = Annotated[str, Meta(max_length=PAYLOAD_MAX // 4)]
"""A message body whose length is limited so that it fits the maximum payload at four bytes per character."""
NAME: Final = r"^[A-Za-z0-9_-]+\Z"
TOKEN: Final = r"^[^\x00-\x20\x7f]*\Z"  # noqa: S105 - a pattern, not a password
LINE: Final = r"^[^\r\n]*\Z"
INTERVAL: Final = r"^(always|([1-9][0-9]{0,5}(ms|s|m|h)){0,2})\Z"
SyncInterval = Annotated[str, Meta(pattern=INTERVAL, max_length=16)]
Name = Annotated[str, Meta(pattern=NAME, max_length=255)]
Token = Annotated[str, Meta(pattern=TOKEN, max_length=1_000)]
"""A subject or part of a subject, which must be safe to send in a protocol line."""
HeaderText = Annotated[str, Meta(pattern=LINE, max_length=65_535)]

PATTERNS: Final = {
    NAME: "a name made of letters, digits, `-` and `_`",
    TOKEN: "text without spaces or control characters",
    LINE: "text without line breaks",
    INTERVAL: "`always`, or a duration such as `500ms`, `10s` or `1m30s`",
}
"""A description of the text that each pattern accepts, for use in error messages."""
