"""Reads the latest message for a key, which a client needs before a compare-and-set write."""

from base64 import b64decode
from collections.abc import Callable
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.units import Seq
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, Application
from sim.clients.session import Answer, Session, no_responders
from sim.histories.records import Completed, Outcome, Reading
from sim.histories.response import ResponseError

_NOT_FOUND: Final = 404


@final
class Found(msgspec.Struct, frozen=True):
    """A stored message, as returned by the JetStream API."""

    seq: Seq = 0
    data: str = ""


@final
class Got(msgspec.Struct, frozen=True):
    """The response to a STREAM.MSG.GET request."""

    message: Found = Found()
    error: ResponseError | None = None


@final
class KeyReader:
    """Reads keys from a stream on behalf of a client, and records each read in the history."""

    def __init__(self, app: Application, session: Session, client: str, stream: str) -> None:
        self._app = app
        self._session = session
        self._client = client
        self._stream = stream

    def read_latest_seq(self, key: str, found: Callable[[str, Seq], None], missed: Callable[[], None]) -> None:
        """Read a key, and call ``found`` with the key and its latest sequence, or with 0 if the key does not exist.

        If the read fails or gets no response, call ``missed`` instead.
        """
        operation = self._app.history.number()
        self._app.history.add(Reading(self._app.world.now, self._client, operation, self._stream, key))
        subject, body = f"$JS.API.STREAM.MSG.GET.{self._stream}".encode(), b'{"last_by_subj":"%b"}' % key.encode()
        done = partial(self._complete_key_read, key, operation, found, missed)
        self._session.request(subject, body, done, timeout_ns=API_TIMEOUT_NS)

    def _complete_key_read(
        self, key: str, operation: int, found: Callable[[str, Seq], None], missed: Callable[[], None], answer: Answer
    ) -> None:
        history = self._app.history
        got = Got(error=ResponseError())
        if isinstance(answer, MsgReceived) and not no_responders(answer):
            got = msgspec.json.decode(answer.payload, type=Got)
        if got.error is not None and got.error.code != _NOT_FOUND:
            history.complete(self._client, operation, Outcome.UNKNOWN, error=got.error.description)
            missed()
            return
        seq, value = got.message.seq, b64decode(got.message.data).decode()
        history.add(Completed(self._app.world.now, self._client, operation, Outcome.OK, seq, value=value))
        found(key, seq)
