"""Flow control: how many bytes may be on their way to a push consumer's client before it answers (CON-PSH-004)."""

from __future__ import annotations

from typing import Final, final

from refjs.types.rng import Rng
from refjs.types.units import Subject

_WINDOW_FIRST: Final = 2 << 20
_WINDOW_MAX: Final = 32 << 20


@final
class FlowControl:
    """The window of one push consumer, which is held while it is full."""

    def __init__(self, prefix: Subject, rng: Rng) -> None:
        self.asked: Subject = b""
        """Where the client is asked to answer; empty while it is asked for nothing."""
        self._prefix = prefix
        self._rng = rng
        self._window = _WINDOW_FIRST
        self._unconfirmed = 0
        self._asked_bytes = 0

    def credit(self) -> int:
        """Return how many bytes may still go out; the consumer is held where there are none."""
        return self._window - self._unconfirmed

    def sent(self, size: int) -> bool:
        """Note that ``size`` bytes went out; return whether it is time to ask the client for an answer."""
        self._unconfirmed += size
        return not self.asked and self._unconfirmed > self._window // 2

    def ask(self) -> Subject:
        """Return the subject on which the client is to say that it has got everything so far."""
        self.asked = self._prefix + self._rng.token(4)
        self._asked_bytes = self._unconfirmed
        return self.asked

    def confirmed(self, subject: Subject) -> bool:
        """Take an answer, which makes room and doubles the window; return whether it was the one asked for."""
        if subject != self.asked:
            return False
        self.asked = b""
        self._unconfirmed = max(self._unconfirmed - self._asked_bytes, 0)
        self._window = min(self._window * 2, _WINDOW_MAX)
        return True
