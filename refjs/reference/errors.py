"""The error reply of the JetStream API."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class ApiError:
    """The reply to a rejected request, with the code and the text that nats-server sends."""

    err_code: int
    description: str

    def __repr__(self) -> str:
        return f"ApiError({self.err_code}, {self.description!r})"


def first_error(*checks: tuple[object, int, str]) -> ApiError | None:
    """Return the error of the first check whose condition is true. A check is a condition, a code and a text."""
    return next((ApiError(code, text) for applies, code, text in checks if applies), None)


BAD_REQUEST: Final = ApiError(10003, "bad request")
STREAM_NOT_FOUND: Final = ApiError(10059, "stream not found")
SEALED: Final = ApiError(10109, "invalid operation on sealed stream")
CONSUMER_NOT_FOUND: Final = ApiError(10014, "consumer not found")
