"""A publisher that keeps getting new messages during an outage."""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from itertools import count, islice
from random import Random
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import headers
from sim.clients.application import Application
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.payloads import pad_value
from sim.histories.records import GAVE_UP, Completed, Outcome
from sim.histories.refusals import INDEFINITE_ERRORS
from sim.histories.response import read_response
from sim.plans.actions import Arrivals, Offer
from sim.world.world import NEVER

_TICK_NS: Final[Nanos] = 10 * MILLISECOND
"""Messages that arrive faster than this are sent in groups, as a client library flushes them."""
_TRANSIENT: Final = frozenset({409, 503})
_NOT_STORED: Final = 10077
"""The error of a full stream, which has the status of a transient one."""
_NO_RESPONDERS: Final = "no responders"


def list_arrival_times(offer: Offer) -> Iterator[Nanos]:
    """Yield the time of each message of an action."""
    rng, gap, at, start = Random(offer.seed), offer.burst * SECOND / offer.rate, 0.0, offer.from_ms * MILLISECOND
    for number in islice(count(), offer.count or None):
        if number % offer.burst == 0:
            at = at + rng.expovariate(1 / gap) if offer.arrivals is Arrivals.POISSON else number // offer.burst * gap
        if start + round(at) >= offer.until_ms * MILLISECOND:
            return
        yield start + round(at) - (round(at) % _TICK_NS if gap < _TICK_NS else 0)


@final
@dataclass(slots=True)
class _Message:
    operation: int
    value: bytes
    arrived: Nanos
    attempts: int = 0
    is_in_doubt: bool = False
    """Whether an attempt may have been stored."""


@final
class OfferingPublisher:
    """Records each message when it arrives, and keeps it in a bounded buffer until it has a result."""

    def __init__(self, app: Application, action: Offer, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._subject = (action.subject or f"{action.stream.lower()}.new").encode()
        self._session = app.create_session(action.client, self._note_connection, number)
        self._times = list_arrival_times(action)
        self._due: Nanos = NEVER
        self._count = 0
        self._waiting = deque[_Message]()
        self._in_flight: dict[int, _Message] = {}
        self._unanswered_since: Nanos = NEVER
        self._has_begun = self._is_stopped = False

    def start(self) -> None:
        """Connect to a server. The arrivals begin once, and go on during a crash."""
        self.up = True
        self._session.connect_with_retries()
        if not self._has_begun:
            self._has_begun, self._due = True, next(self._times, NEVER)
            self._accept_arrivals()

    def stop(self) -> None:
        """Give up the messages that have no result, because the run ends."""
        self._is_stopped = True
        self._give_up_all("the run ended")

    def crash(self) -> None:
        """Lose the buffer and the connection."""
        self.up = False
        self._session.crash()
        self._give_up_all("the client crashed")

    def _give_up_all(self, reason: str) -> None:
        for message in (*self._in_flight.values(), *self._waiting):
            self._give_up(message, reason)
        self._waiting.clear()

    def _note_connection(self) -> None:
        self._unanswered_since = NEVER

    def _accept_arrivals(self) -> None:
        action, now = self._action, self._app.world.now
        self._session.buffer_until_flush()
        while self._due <= now and not self._is_stopped:
            self._count, self._due = self._count + 1, next(self._times, NEVER)
            value = f"{action.client}-{self._count}"
            names = action.client, action.stream, value, value if action.ids else "", action.subject
            message = _Message(self._app.history.invoke(*names), value.encode(), now)
            if not self.up:
                self._give_up(message, "the client was down")
            elif len(self._waiting) + len(self._in_flight) >= action.buffer:
                self._give_up(message, "the buffer was full")
            else:
                self._waiting.append(message)
                self._send_waiting_messages()
        self._session.flush()
        if self._due < NEVER and not self._is_stopped:
            self._app.world.at(self._due, self._accept_arrivals)

    def _send_waiting_messages(self) -> None:
        while self._waiting and len(self._in_flight) < self._action.in_flight:
            message = self._waiting.popleft()
            if self._is_too_old(message):
                self._give_up(message, "the message waited too long")
            else:
                self._in_flight[message.operation] = message
                self._send_message(message)

    def _is_too_old(self, message: _Message) -> bool:
        return self._app.world.now - message.arrived >= self._action.give_up_ms * MILLISECOND

    def _send_message(self, message: _Message) -> None:
        if message.operation not in self._in_flight:
            return
        was_in_doubt = message.is_in_doubt
        if self._session.is_connected_and_subscribed:
            message.attempts, message.is_in_doubt = message.attempts + 1, True
            self._unanswered_since = min(self._unanswered_since, self._app.world.now)
        block = headers.build(b"", [(b"Nats-Msg-Id", message.value)]) if self._action.ids else b""
        done = partial(self._handle_answer, message, was_in_doubt=was_in_doubt)
        payload, timeout_ns = pad_value(message.value, self._action.size), self._action.timeout_ms * MILLISECOND
        self._session.request(self._subject, payload, done, timeout_ns=timeout_ns, headers=block)

    def _handle_answer(self, message: _Message, answer: Answer, *, was_in_doubt: bool) -> None:
        if message.operation not in self._in_flight:
            return
        if isinstance(answer, NoAnswer):
            self._retry_or_give_up(message, answer.value)
            if self._unanswered_since <= self._app.world.now - self._action.switch_after_ms * MILLISECOND:
                self._unanswered_since = NEVER
                self._session.switch_to_next_server()
        elif no_responders(answer):
            self._unanswered_since, message.is_in_doubt = NEVER, was_in_doubt
            self._retry_or_give_up(message, _NO_RESPONDERS)
        else:
            self._unanswered_since = NEVER
            response = read_response(answer.payload)
            if (error := response.error) is None:
                self._record_result(message, Outcome.OK, response.seq, duplicate=response.duplicate)
            else:
                message.is_in_doubt = was_in_doubt or error.err_code in INDEFINITE_ERRORS
                if error.code in _TRANSIENT and error.err_code != _NOT_STORED:
                    self._retry_or_give_up(message, error.description)
                else:
                    outcome = Outcome.UNKNOWN if message.is_in_doubt else Outcome.FAIL
                    self._record_result(message, outcome, error=error.description)
        self._send_waiting_messages()

    def _retry_or_give_up(self, message: _Message, reason: str) -> None:
        action, is_unsent = self._action, reason == NoAnswer.UNSENT.value
        is_retried = reason == _NO_RESPONDERS or (action.retries_timeouts and (action.ids or not message.is_in_doubt))
        has_attempts = not action.attempts or message.attempts < action.attempts
        if self._is_too_old(message) or not (is_unsent or (is_retried and has_attempts)):
            self._give_up(message, reason)
            return
        wait_ms = 0 if is_unsent else action.backoff_ms[min(message.attempts, len(action.backoff_ms)) - 1]
        self._session.call_later(wait_ms * MILLISECOND, partial(self._send_message, message))

    def _give_up(self, message: _Message, reason: str) -> None:
        self._record_result(message, Outcome.UNKNOWN if message.is_in_doubt else Outcome.FAIL, error=GAVE_UP + reason)

    def _record_result(
        self, message: _Message, outcome: Outcome, seq: int = 0, *, duplicate: bool = False, error: str = ""
    ) -> None:
        self._in_flight.pop(message.operation, None)
        who = self._app.world.now, self._action.client, message.operation
        self._app.history.add(Completed(*who, outcome, seq, duplicate, max(1, message.attempts), error))
