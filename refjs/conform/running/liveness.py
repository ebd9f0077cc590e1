"""Detects that the server has become unreachable, so that the remaining vectors can be skipped."""

from collections.abc import Callable
from typing import Final, final

from refjs.conform.connections.link import TargetError
from refjs.conform.language.vector import Connect, Open
from refjs.conform.running.interpreter import Failure

_ENOUGH: Final = 3
"""The server is probed after this number of consecutive vectors have failed to connect."""


@final
class Liveness:
    """Tracks connection failures during a test run.

    The ``ask`` callback probes the server and raises ``TargetError`` if the server is down.
    """

    def __init__(self, ask: Callable[[], object]) -> None:
        self._ask = ask
        self._unmet = 0
        self.lost = ""
        """The error message from the failed probe of the server, or an empty string while the server is reachable."""

    def record_result_and_probe(self, failure: Failure | None) -> None:
        """Record a vector's result, and probe the server if several vectors in a row have failed to connect."""
        self._unmet = self._unmet + 1 if is_first_connect_failure(failure) else 0
        if self._unmet < _ENOUGH or self.lost:
            return
        self._unmet = 0
        try:
            self._ask()
        except TargetError as error:
            self.lost = str(error)


def is_first_connect_failure(failure: Failure | None) -> bool:
    """Return whether a vector failed while opening its first connection."""
    if failure is None or failure.differences:  # The server sent an INFO, although a wrong one.
        return False
    return failure.location == "steps[0]" and isinstance(failure.asked, Connect | Open)
