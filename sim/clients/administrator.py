"""The simulated administrator, which creates and updates streams and consumers, and polls consumer info."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.info_responses import Placement, Sequences
from sim.clients.session import Answer, NoAnswer, Session, no_responders
from sim.histories.records import FloorSeen, Outcome
from sim.histories.refusals import INDEFINITE_ERRORS
from sim.histories.requests import history_record_for_request
from sim.histories.response import read_response

FLOOR_EVERY_NS: Final[Nanos] = 2 * SECOND
_TIMEOUT_NS: Final[Nanos] = 30 * SECOND
"""How long the administrator keeps retrying a one-off request, such as a purge."""
_TIMEOUTS_MAX: Final = 4
_UNAVAILABLE: Final = 503
_TAKEN: Final = "stream name already in use"


@final
class _ConsumerInfo(msgspec.Struct, frozen=True):
    """The fields of a consumer info response that the administrator reads."""

    ack_floor: Sequences
    num_ack_pending: int = 0
    num_waiting: int = 0
    cluster: Placement = Placement()


_INFO: Final = msgspec.json.Decoder(_ConsumerInfo)


@final
@dataclass(frozen=True, slots=True)
class _Request:
    subject: str
    body: bytes
    done: Callable[[], None]


@final
class Administrator:
    """A client that sends JetStream API requests one at a time and retries each request until it succeeds."""

    def __init__(self, app: Application, name: str) -> None:
        self._app = app
        self._session = app.create_session(name, self._send_next_request)
        self._requests: deque[_Request] = deque()
        self._asking = False
        self._operation = 0  # the operation number of the current request in the history
        self._in_doubt = False  # whether any attempt at the current request got no response
        self._last_error = "no answer"
        self._desired = 0
        self._timeouts = 0

    def start(self) -> None:
        """Connect to a server and start sending requests."""
        self._session.connect_with_retries()

    def queue_api_request(self, subject: str, body: bytes, done: Callable[[], None]) -> None:
        """Queue a JetStream API request after all earlier requests, and call ``done`` when it succeeds."""
        self._requests.append(_Request(subject, body, done))
        self._send_next_request()

    def fire_and_forget(self, subject: str) -> None:
        """Send a request once and ignore the response."""
        self._session.request(subject.encode(), b"", _discard_response, timeout_ns=API_TIMEOUT_NS)

    def retry_until_done_or_replaced(self, subject: str, body: bytes) -> None:
        """Retry a request until it succeeds or until a later call to this method supersedes it."""
        self._desired += 1
        self._send_until_ok_or_superseded(self._desired, self._record_request(subject, body), subject, body, 1)

    def _send_until_ok_or_superseded(
        self, number: int, operation: int, subject: str, body: bytes, attempts: int
    ) -> None:
        def heard(answer: Answer) -> None:
            agreed = isinstance(answer, MsgReceived) and not no_responders(answer) and b'"error"' not in answer.payload
            if agreed:
                self._app.history.complete(self._session.name, operation, Outcome.OK, attempts=attempts)
            elif number == self._desired:
                self._leave_silent_server(answer)
                again = partial(self._send_until_ok_or_superseded, number, operation, subject, body, attempts + 1)
                self._app.world.after(SECOND, again)

        self._session.request(subject.encode(), body, heard, timeout_ns=API_TIMEOUT_NS)

    def request_with_retries(self, subject: str, body: bytes, done: Callable[[], None]) -> None:
        """Send a request immediately, retry it on timeouts and transient errors, and call ``done`` on success."""
        _Order(self._app, self._session, self._record_request(subject, body), _Request(subject, body, done)).send()

    def start_polling_ack_floor(self, consumer: str) -> None:
        """Start recording a consumer's ack floor every ``FLOOR_EVERY_NS``. ``consumer`` is ``STREAM/NAME``."""
        subject = f"$JS.API.CONSUMER.INFO.{consumer.replace('/', '.')}".encode()
        self._session.request(
            subject, b"", partial(self._record_ack_floor_and_poll_again, consumer), timeout_ns=API_TIMEOUT_NS
        )

    def describe_unfinished_requests(self) -> list[str]:
        """Return a description of each queued request that has not succeeded, with the last error for the first one."""
        return [
            f"{request.subject} never succeeded" + (f": {self._last_error}" if number == 0 else "")
            for number, request in enumerate(self._requests)
        ]

    def _record_request(self, subject: str, body: bytes) -> int:
        """Record a request in the history, and return its operation number."""
        operation = self._app.history.number()
        record = history_record_for_request(
            self._app.world.now, self._session.name, operation, subject, body, epoch_ns=self._app.epoch_ns
        )
        assert record is not None, "the administrator must send only requests that the history can record"
        self._app.history.add(record)
        return operation

    def _send_next_request(self) -> None:
        if not self._requests or self._asking or not self._session.is_connected_and_subscribed:
            return
        self._asking = True
        request = self._requests[0]
        self._operation = self._operation or self._record_request(request.subject, request.body)
        self._session.request(request.subject.encode(), request.body, self._on_response, timeout_ns=API_TIMEOUT_NS)

    def _on_response(self, answer: Answer) -> None:
        self._asking = False
        if isinstance(answer, MsgReceived) and not no_responders(answer):
            response = read_response(answer.payload)
            if response.error is None or (self._in_doubt and response.error.description.startswith(_TAKEN)):
                # If an earlier attempt timed out, it may have created the stream. Treat "name already in use" as
                # success in that case.
                self._app.history.complete(self._session.name, self._operation, Outcome.OK)
                self._operation = 0
                self._in_doubt = False
                self._requests.popleft().done()
                self._send_next_request()
                return
            self._last_error = response.error.description
        elif answer in {NoAnswer.TIMED_OUT, NoAnswer.DISCONNECTED}:
            self._in_doubt = True
        self._leave_silent_server(answer)
        self._app.world.after(RETRY_NS, self._send_next_request)

    def _leave_silent_server(self, answer: Answer) -> None:
        """Change the server after repeated timeouts, because a machine without power closes no connection."""
        self._timeouts = self._timeouts + 1 if answer is NoAnswer.TIMED_OUT else 0
        if self._timeouts == _TIMEOUTS_MAX:
            self._timeouts = 0
            self._session.switch_to_next_server()

    def _record_ack_floor_and_poll_again(self, consumer: str, answer: Answer) -> None:
        if answer is NoAnswer.TIMED_OUT:
            self._session.switch_to_next_server()
        if isinstance(answer, MsgReceived) and b'"error"' not in answer.payload and not no_responders(answer):
            info = _INFO.decode(answer.payload)
            counts = info.ack_floor.stream_seq, info.num_ack_pending, info.num_waiting
            self._app.history.add(FloorSeen(self._app.world.now, consumer, info.cluster.leader, *counts))
        self._app.world.after(FLOOR_EVERY_NS, partial(self.start_polling_ack_floor, consumer))


@final
class _Order:
    """A one-off request that is retried until it gets a definite response or times out."""

    def __init__(self, app: Application, session: Session, operation: int, request: _Request) -> None:
        self._app = app
        self._session = session
        self._operation = operation
        self._request = request
        self._began = app.world.now
        self._attempts = 0
        self._in_doubt = False

    def send(self) -> None:
        """Send or resend the request."""
        self._attempts += 1
        subject = self._request.subject.encode()
        self._session.request(subject, self._request.body, self._on_response, timeout_ns=API_TIMEOUT_NS)

    def _on_response(self, answer: Answer) -> None:
        error = "no responders"
        if isinstance(answer, NoAnswer):
            self._in_doubt = self._in_doubt or answer is not NoAnswer.UNSENT
            error = answer.value
        elif not no_responders(answer):
            response = read_response(answer.payload)
            if response.error is None:
                self._record_outcome(Outcome.OK)
                self._request.done()
                return
            error = response.error.description
            self._in_doubt |= response.error.err_code in INDEFINITE_ERRORS  # the leader may still have applied it
            if response.error.code != _UNAVAILABLE:
                self._record_outcome(Outcome.UNKNOWN if self._in_doubt else Outcome.FAIL, error)
                return
        if self._app.world.now - self._began < _TIMEOUT_NS:
            self._app.world.after(SECOND, self.send)
        else:
            self._record_outcome(Outcome.UNKNOWN if self._in_doubt else Outcome.FAIL, error)

    def _record_outcome(self, outcome: Outcome, error: str = "") -> None:
        history, attempts = self._app.history, self._attempts
        history.complete(self._session.name, self._operation, outcome, error=error, attempts=attempts)


def _discard_response(answer: Answer) -> None:
    """Discard a response."""
