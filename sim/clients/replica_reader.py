"""Reads one real server's copy of a stream with direct gets."""

from functools import partial
from hashlib import sha256
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import RETRY_NS, Application
from sim.clients.session import Answer, no_responders
from sim.histories.records import Observed

_WINDOW: Final = 100
"""The number of requests that are in flight at once, after the server has answered the first."""
_PATIENCE_NS: Final[Nanos] = 30 * SECOND
"""How long a server may leave all requests unanswered before its copy counts as unreadable.

A refjs follower answers only after it has been without a leader for ten seconds.
"""
_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
_NOT_FOUND: Final = b"NATS/1.0 404"


@final
class ReplicaReader:
    """Requests every sequence in ``wanted`` from the only server of ``app``. The stream needs ``allow_direct``.

    Each sequence is requested separately, so that one unreadable message does not hide the messages after it.
    """

    def __init__(self, app: Application, stream: str, wanted: range) -> None:
        (self.server,) = app.servers
        self.stream = stream
        self._world = app.world
        self._unasked = iter(wanted)
        self._left = len(wanted)
        self._messages: dict[Seq, tuple[bytes, ...]] = {}
        self._heard = app.world.now
        self._session = app.create_session(f"reader.{self.server}.{stream}.{app.world.now}", lambda: None)
        self._session.connect_with_retries()
        self._window = 1
        self._request_next_message()

    @property
    def has_finished(self) -> bool:
        """Whether the server has answered every request, or has stopped answering."""
        return not self._left or self._world.now > self._heard + _PATIENCE_NS

    def close_and_return_replica(self, at: Nanos, last_seq: Seq | None = None) -> Observed | None:
        """Disconnect, and return the server's copy, or None if the server did not answer every request.

        ``last_seq`` is the replica's last sequence, which defaults to that of the last message that it holds.
        """
        self._session.crash()
        if self._left:
            return None
        found = sorted(self._messages.items())
        held = tuple((seq, parts[-1].decode(errors="replace")) for seq, parts in found)
        last_seq = max(self._messages, default=0) if last_seq is None else last_seq
        return Observed(at, self.server, self.stream, last_seq, sha256(repr(found).encode()).hexdigest(), held)

    def _request_next_message(self) -> None:
        seq = next(self._unasked, None)
        if seq is not None:
            self._request_message(seq)

    def _request_message(self, seq: Seq) -> None:
        subject = f"$JS.API.DIRECT.GET.{self.stream}".encode()
        self._session.request(
            subject, b'{"seq":%d}' % seq, partial(self._store_message_or_retry, seq), timeout_ns=_TIMEOUT_NS
        )

    def _store_message_or_retry(self, seq: Seq, answer: Answer) -> None:
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            self._session.call_later(RETRY_NS, partial(self._request_message, seq))
            return
        if not answer.headers.startswith(_NOT_FOUND):
            if headers.get(answer.headers, b"Nats-Stream") != self.stream.encode():  # an error, or a mirror's answer
                self._session.call_later(RETRY_NS, partial(self._request_message, seq))
                return
            stored = (headers.get(answer.headers, name) or b"" for name in (b"Nats-Subject", b"Nats-Time-Stamp"))
            self._messages[seq] = (*stored, answer.payload)
        self._heard = self._world.now
        self._left -= 1
        for _ in range(_WINDOW - self._window + 1):
            self._request_next_message()
        self._window = _WINDOW
