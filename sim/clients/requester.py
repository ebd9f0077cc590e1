"""Requests that a client waits for, one after the other, while everything else goes on."""

from __future__ import annotations

from typing import TypeAlias, TypeVar, final

import msgspec

from refjs.types.units import Nanos
from refjs.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS
from sim.clients.session import Answer, NoAnswer, Session, no_responders
from sim.histories.response import read_response
from sim.world.scheduler import Scheduler

T = TypeVar("T")
Object: TypeAlias = dict[str, object]


class UnexpectedResponseError(Exception):
    """Something else was answered than a working server would; the arguments are what was expected, and what came."""


class RunOverError(Exception):
    """The run ends before the conversation does."""


@final
class Requester:
    """Asks on one session; each method raises ``UnexpectedResponseError`` where no answer comes, or another one.

    Where the run ends first it raises ``RunOverError``.
    """

    def __init__(self, world: Scheduler, session: Session) -> None:
        self._world = world
        self._session = session

    def request(self, subject: str, body: bytes) -> bytes:
        """Return the answer."""
        heard: list[Answer] = []
        self._session.request(subject.encode(), body, heard.append, timeout_ns=API_TIMEOUT_NS)
        if not self._world.wait(self._world.now + API_TIMEOUT_NS, lambda: bool(heard)):
            raise RunOverError
        answer = heard[0] if heard else NoAnswer.TIMED_OUT
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            what = "no responders" if isinstance(answer, MsgReceived) else answer.value
            raise UnexpectedResponseError(f"an answer to {subject}", what)
        return answer.payload

    def pause(self, time: Nanos) -> None:
        """Let time pass."""
        if not self._world.wait(self._world.now + time, lambda: False):
            raise RunOverError

    def granted(self, endpoint: str, kind: type[T], body: Object | None = None) -> T:
        """Return what the API answers, which is no error."""
        return read(self._api(endpoint, body), kind, endpoint)

    def refused(self, endpoint: str, code: int, body: Object | None = None) -> None:
        """Demand that the API answers with the error ``code``."""
        answer = self._api(endpoint, body)
        if error_code(answer) != code:
            raise UnexpectedResponseError(f"the error {code} for {endpoint}", answer.decode(errors="replace"))

    def _api(self, endpoint: str, body: Object | None) -> bytes:
        return self.request(f"$JS.API.{endpoint}", msgspec.json.encode(body) if body else b"")


def error_code(answer: bytes) -> int:
    """Return the code of the error that an answer has, 0 for none."""
    error = read_response(answer).error
    return 0 if error is None else error.err_code


def read(answer: bytes, kind: type[T], asked: str) -> T:
    """Return an answer as a ``kind``; raise ``UnexpectedResponseError`` where it is an error."""
    error = read_response(answer).error
    if error is not None:
        raise UnexpectedResponseError(f"no error for {asked}", f"{error.description} ({error.err_code})")
    return msgspec.json.decode(answer, type=kind)
