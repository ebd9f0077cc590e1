"""Stores the old data of a stream, which no history records."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.session import Answer, no_responders
from sim.histories.payloads import pad_value
from sim.histories.response import read_response
from sim.plans.actions import ADMINISTRATOR, Fill

_WINDOW_BYTES: Final = 4 << 20
_WINDOW_MAX: Final = 1_000


@final
class Filler:
    """Publishes the messages of a ``Fill``, each until it is acknowledged, and then calls ``done``."""

    def __init__(self, app: Application, action: Fill, done: Callable[[], None]) -> None:
        self.left = action.count
        self.last_error = "no answer"
        self._action = action
        self._done = done
        self._subject = (action.subject or f"{action.stream.lower()}.new").encode()
        self._unsent = iter(range(action.count))
        self._session = app.create_session(ADMINISTRATOR, lambda: None)
        self._session.make_inbox_unique(app.history.number())

    def start(self) -> None:
        """Connect, and fill the window."""
        self._session.connect_with_retries()
        for _ in range(max(1, min(_WINDOW_MAX, _WINDOW_BYTES // (self._action.size or 1)))):
            self._send_next_message()

    def _send_next_message(self) -> None:
        if (number := next(self._unsent, None)) is not None:
            self._send_message(b"old-%d" % number)

    def _send_message(self, value: bytes) -> None:
        block, done = headers.build(b"", [(b"Nats-Msg-Id", value)]), partial(self._handle_answer, value)
        self._session.request(
            self._subject, pad_value(value, self._action.size), done, timeout_ns=API_TIMEOUT_NS, headers=block
        )

    def _handle_answer(self, value: bytes, answer: Answer) -> None:
        if isinstance(answer, MsgReceived) and not no_responders(answer):
            if (error := read_response(answer.payload).error) is None:
                self.left -= 1
                self._send_next_message()
                if not self.left:
                    self._session.crash()
                    self._done()
                return
            self.last_error = error.description
        self._session.call_later(RETRY_NS, partial(self._send_message, value))
