"""What the hosts of a stream's consumers share for as long as this server leads the stream."""

from collections.abc import Callable
from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.jetstream.waiting_requests import WaitingRequests
from refjs.core.types.steps import Steps


@final
class Leadership:
    """One period in which this server leads a stream.

    Its end silences all consumers at once. They are then stopped one by one, which can take several turns.
    """

    __slots__ = ("_to_wake", "end_reason", "sending")

    def __init__(self) -> None:
        self.end_reason = ""
        """The status text for the waiting pull requests (CON-PUL-017), or an empty string until the end."""
        self.sending: set[str] = set()
        """The consumers that await the receipt of a delivery."""
        self._to_wake: list[Callable[[], None]] = []

    def wake_after_pause(self, engine: Engine, waiting: WaitingRequests, wake: Callable[[], None]) -> None:
        """Call ``wake`` after the stream's pause has ended. Many consumers are woken over several turns."""
        if not self._to_wake:
            waiting.add(lambda: engine.start_job(self._wake_consumers()))
        self._to_wake.append(wake)

    def _wake_consumers(self) -> Steps[None]:
        waiting, self._to_wake = self._to_wake, []
        for wake in waiting:
            wake()
            yield 1
