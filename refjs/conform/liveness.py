"""Whether the server is still there: one that greets no client any more is not asked thousands of times."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.conform.interpreter import Failure
from refjs.conform.link import TargetError
from refjs.conform.vector import Connect, Open

_ENOUGH: Final = 3
"""After so many connections in turn that came to nothing the server is asked whether it is there."""


@final
class Liveness:
    """Watches how the vectors of a run are greeted; ``ask`` raises ``TargetError`` where the server is not there."""

    def __init__(self, ask: Callable[[], object]) -> None:
        self._ask = ask
        self._unmet = 0
        self.lost = ""
        """What became of the server, in a sentence; empty as long as it is there."""

    def note(self, failure: Failure | None) -> None:
        """Learn from how a vector ended."""
        self._unmet = self._unmet + 1 if is_unmet(failure) else 0
        if self._unmet < _ENOUGH or self.lost:
            return
        self._unmet = 0
        try:
            self._ask()
        except TargetError as error:
            self.lost = str(error)


def is_unmet(failure: Failure | None) -> bool:
    """Tell whether a vector has not even met the server: its first connection came to nothing."""
    return failure is not None and failure.location == "steps[0]" and isinstance(failure.asked, Connect | Open)
