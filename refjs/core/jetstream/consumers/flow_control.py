"""Flow control for push consumers, which limits the bytes that are sent but not yet confirmed (CON-PSH-004)."""

from typing import Final, final

from refjs.core.types.rng import Rng
from refjs.core.types.units import Subject

_WINDOW_FIRST: Final = 2 << 20
_WINDOW_MAX: Final = 32 << 20


@final
class FlowControl:
    """The flow control window of one push consumer. Delivery stops while the window is full."""

    def __init__(self, prefix: Subject, rng: Rng) -> None:
        self.asked: Subject = b""
        """The reply subject of the outstanding flow control request, or empty bytes if no request is outstanding."""
        self.prefix = prefix
        self._rng = rng
        self._window = _WINDOW_FIRST
        self._unconfirmed = 0
        self._asked_bytes = 0

    def remaining_window(self) -> int:
        """Return the number of bytes that can be sent before the window is full."""
        return self._window - self._unconfirmed

    def add_sent_and_check_request_due(self, size: int) -> bool:
        """Record that ``size`` bytes were sent, and return whether a flow control request is due."""
        self._unconfirmed += size
        return not self.asked and self._unconfirmed > self._window // 2

    def try_add_sent(self, size: int) -> bool:
        """Record that ``size`` bytes were sent and return True, unless they would make a flow control request due."""
        if not self.asked and self._unconfirmed + size > self._window // 2:
            return False
        self._unconfirmed += size
        return True

    def start_request(self) -> Subject:
        """Start a flow control request, and return the subject on which the client must respond."""
        self.asked = self.prefix + self._rng.token(4)
        self._asked_bytes = self._unconfirmed
        return self.asked

    def accept_response(self, subject: Subject) -> bool:
        """Handle a flow control response, and return whether it matches the outstanding request.

        A response to the outstanding flow control request frees the bytes that were sent before the request. The
        response also doubles the flow control window, up to the maximum window size.
        """
        if subject != self.asked:
            return False
        self.asked = b""
        self._unconfirmed = max(self._unconfirmed - self._asked_bytes, 0)
        self._window = min(self._window * 2, _WINDOW_MAX)
        return True
