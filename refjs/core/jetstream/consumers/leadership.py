"""What the hosts of a stream's consumers share for as long as this server leads the stream."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.engine.read_gate import ReadGate
from refjs.core.types.steps import Steps


@final
class Leadership:
    """One period in which this server leads a stream.

    Its end silences all consumers at once. They are then stopped one by one, which can take several turns.
    """

    __slots__ = ("_at_gate", "end_reason", "sending")

    def __init__(self) -> None:
        self.end_reason = ""
        """The status text for the waiting pull requests (CON-PUL-017), or an empty string until the end."""
        self.sending: set[str] = set()
        """The consumers that await the receipt of a delivery."""
        self._at_gate: list[Callable[[], None]] = []

    def wake_after_gate(self, engine: Engine, gate: ReadGate, wake: Callable[[], None]) -> None:
        """Call ``wake`` after the next removal or pause has ended. Many consumers are woken over several turns."""
        if not self._at_gate:
            gate.defer_read(lambda: engine.start_job(self._wake_consumers()))
        self._at_gate.append(wake)

    def _wake_consumers(self) -> Steps[None]:
        waiting, self._at_gate = self._at_gate, []
        for wake in waiting:
            wake()
            yield 1
