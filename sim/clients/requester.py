"""Blocking requests for simulated clients. The rest of the simulation keeps running while a client waits."""

from typing import final

import msgspec

from refjs.core.types.units import Nanos
from refjs.core.wire.client import MsgReceived
from refjs.support.wording import truncate_for_quote
from sim.clients.application import API_TIMEOUT_NS
from sim.clients.session import Answer, NoAnswer, Session, no_responders
from sim.histories.response import read_response
from sim.world.scheduler import Scheduler

Object = dict[str, object]


class UnexpectedResponseError(Exception):
    """Raised when a response is missing or incorrect. The arguments are the expected and the actual result."""


class RunOverError(Exception):
    """Raised when the run ends before a client has finished its sequence of requests."""


@final
class Requester:
    """Sends blocking requests over one session.

    The request methods raise ``UnexpectedResponseError`` if a response is missing or incorrect. All methods raise
    ``RunOverError`` if the run ends while they are waiting.
    """

    def __init__(self, world: Scheduler, session: Session) -> None:
        self._world = world
        self._session = session
        self.last = ""
        """A description of the latest request, for the report of a wrong response."""

    def request(self, subject: str, body: bytes, headers: bytes = b"") -> bytes:
        """Send a request and return the response payload."""
        heard: list[Answer] = []
        self.last = truncate_for_quote(
            f"request {subject} {body.decode(errors='replace') if body.startswith(b'{') else ''}".strip()
        )
        self._session.request(subject.encode(), body, heard.append, timeout_ns=API_TIMEOUT_NS, headers=headers)
        if not self._world.wait(self._world.now + API_TIMEOUT_NS, lambda: bool(heard)):
            raise RunOverError
        answer = heard[0] if heard else NoAnswer.TIMED_OUT
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            what = "no responders" if isinstance(answer, MsgReceived) else f"no response ({answer.value})"
            raise UnexpectedResponseError(f"a response to {subject}", what)
        return answer.payload

    def sleep_for(self, time: Nanos) -> None:
        """Block for ``time`` nanoseconds."""
        if not self._world.wait(self._world.now + time, lambda: False):
            raise RunOverError

    def request_api_or_raise[T](self, endpoint: str, kind: type[T], body: Object | None = None) -> T:
        """Send an API request that must succeed, and return the decoded response."""
        return decode_response_or_raise(self._request_api(endpoint, body), kind, endpoint)

    def request_expecting_error(self, endpoint: str, code: int, body: Object | None = None) -> None:
        """Send an API request that must fail with the error code ``code``."""
        answer = self._request_api(endpoint, body)
        if error_code(answer) != code:
            raise UnexpectedResponseError(f"error {code} for {endpoint}", answer.decode(errors="replace"))

    def _request_api(self, endpoint: str, body: Object | None) -> bytes:
        return self.request(f"$JS.API.{endpoint}", msgspec.json.encode(body) if body else b"")


def error_code(answer: bytes) -> int:
    """Return the JetStream error code in a response, or 0 if the response is not an error."""
    error = read_response(answer).error
    return 0 if error is None else error.err_code


def decode_response_or_raise[T](answer: bytes, kind: type[T], asked: str) -> T:
    """Decode a response as type ``kind``. Raise ``UnexpectedResponseError`` if the response is an error."""
    error = read_response(answer).error
    if error is not None:
        raise UnexpectedResponseError(f"no error for {asked}", f"{error.description} ({error.err_code})")
    return msgspec.json.decode(answer, type=kind)


def expect_equal(what: str, actual: object, wanted: object) -> None:
    """Raise ``UnexpectedResponseError`` unless ``actual`` is the ``wanted`` value of ``what``."""
    if actual != wanted:
        raise UnexpectedResponseError(f"{what}: {wanted}" if wanted not in ("", True) else what, str(actual))
