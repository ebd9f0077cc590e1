"""The error reply of the JetStream API."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class ApiError:
    """The reply to a rejected request, with the code and the text that nats-server sends."""

    err_code: int
    description: str

    def __repr__(self) -> str:
        return f"ApiError({self.err_code}, {self.description!r})"


SEALED: Final = ApiError(10109, "invalid operation on sealed stream")
CONSUMER_NOT_FOUND: Final = ApiError(10014, "consumer not found")
