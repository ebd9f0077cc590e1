"""The value of a time or a figure that a run has not revealed."""

from typing import Final, Self, final


@final
class Unknown:
    """The type of ``UNKNOWN``, which is not a number.

    It is greater than every number, so it fails a test against a limit and wins a ``max``. Arithmetic with it gives
    ``UNKNOWN``, and every format shows it as ``unknown``.
    """

    __slots__ = ()

    def __repr__(self) -> str:
        return "unknown"

    def __format__(self, _specification: str) -> str:
        return repr(self)

    def __reduce__(self) -> str:
        return "UNKNOWN"

    def __lt__(self, _other: float | Unknown) -> bool:
        return False

    def __le__(self, other: float | Unknown) -> bool:
        return other is self

    def __gt__(self, other: float | Unknown) -> bool:
        return other is not self

    def __ge__(self, _other: float | Unknown) -> bool:
        return True

    def __add__(self, _other: float | Unknown) -> Self:
        return self

    __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __add__
    __truediv__ = __rtruediv__ = __floordiv__ = __rfloordiv__ = __add__

    def __round__(self, _digits: int | None = None) -> Self:
        return self


UNKNOWN: Final = Unknown()
"""A value that the history does not show, such as the loss of a stream that nobody has read."""
