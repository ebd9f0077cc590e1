"""Records bugs in refjs itself, so that a run can continue and its report can mention them."""

import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple


class InternalError(NamedTuple):
    """An unexpected exception in refjs. ``during`` names the activity that it interrupted."""

    during: str
    error: str
    stack: str = ""
    """The file, line and function of each stack frame, for a bug report. It contains no values."""

    @classmethod
    def of(cls, during: str, error: BaseException) -> InternalError:
        """Describe an exception that has been caught."""
        frames = traceback.extract_tb(error.__traceback__)
        stack = " > ".join(f"{Path(frame.filename).name}:{frame.lineno} {frame.name}" for frame in frames)
        return cls(during, f"{type(error).__name__}: {error}", stack)

    def __str__(self) -> str:
        return f"refjs had an internal error while {self.during} ({self.error})."

    def describe_with_place(self) -> str:
        """Return the error and the function that raised it, as a command prints them instead of a traceback."""
        return f"{self} It occurred in {self.stack.rpartition(' > ')[2]}."


@contextmanager
def catch_and_record_errors(errors: list[InternalError], during: str) -> Iterator[None]:
    """Append any exception in the ``with`` block to ``errors``, and continue after the block."""
    try:
        yield
    except Exception as error:  # noqa: BLE001 (the results so far must survive any bug)
        errors.append(InternalError.of(during, error))
