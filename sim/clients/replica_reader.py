"""Reads one real server's copy of a stream with direct gets."""

from functools import partial
from hashlib import sha256
from itertools import islice
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import RETRY_NS, Application
from sim.clients.session import Answer, no_responders
from sim.histories.payloads import read_value
from sim.histories.records import Observed

_WINDOW: Final = 500
"""The number of requests that are in flight at once, after the server has answered the first."""
_WINDOW_BYTES: Final = 8 << 20
"""A server closes a connection for which much more is pending."""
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

    def __init__(self, app: Application, stream: str, wanted: range, average_size: int = 0) -> None:
        self._window = max(1, min(_WINDOW, _WINDOW_BYTES // (average_size or 1)))
        (self.server,) = app.servers
        self.stream = stream
        self._world = app.world
        self._unasked = iter(wanted)
        self._left = len(wanted)
        self._messages: dict[Seq, tuple[str, bytes]] = {}
        """The value and the digest of each message."""
        self._heard = app.world.now
        self._session = app.create_session(f"reader.{self.server}.{stream}.{app.world.now}", lambda: None)
        self._session.connect_with_retries()
        self._in_flight = 0
        self._request_next_messages(1)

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
        held = tuple((seq, value) for seq, (value, _) in found)
        last_seq = max(self._messages, default=0) if last_seq is None else last_seq
        return Observed(at, self.server, self.stream, last_seq, sha256(repr(found).encode()).hexdigest(), held)

    def _request_next_messages(self, count: int) -> None:
        """Send the requests in one write, which costs the simulator much less than one write each."""
        self._session.buffer_until_flush()
        for seq in islice(self._unasked, count):
            self._in_flight += 1
            self._request_message(seq)
        self._session.flush()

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
            self._messages[seq] = read_value(answer.payload), sha256(b" ".join((*stored, answer.payload))).digest()
        self._heard = self._world.now
        self._left -= 1
        self._in_flight -= 1
        if not self._in_flight:
            self._request_next_messages(self._window)
