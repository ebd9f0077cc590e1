"""A consumer client that uses every kind of acknowledgement: ack, nak, term and in-progress.

The client works with both pull and push consumers. Each acknowledgement is sent as a request, so the history records
which acknowledgements the server confirmed.
"""

from functools import partial
from typing import Final, Literal, NamedTuple, final

from refjs.core.types.units import MILLISECOND, Nanos, Seq, Subject
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.applications import ACK_PREFIX, parse_ack_metadata
from sim.clients.puller import ALONE, PULL_EXPIRES_NS, Puller, Turn
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.payloads import read_value
from sim.histories.records import AckConfirmed, Acked, Delivered, Heard
from sim.plans.actions import Work
from sim.plans.work_times import draw_work_time

Reply = Literal["ack", "nak", "term", "progress"]

_WORDS: Final[dict[Reply, bytes]] = {"ack": b"+ACK", "nak": b"-NAK", "term": b"+TERM", "progress": b"+WPI"}


@final
class Pushed(NamedTuple):
    """A push consumer's deliver subject and queue group. Both are empty for a pull consumer."""

    subject: bytes = b""
    queue: bytes = b""


@final
class Handler:
    """A client that receives and acknowledges messages until the run ends."""

    def __init__(self, app: Application, action: Work, number: int, pushed: Pushed, turn: Turn = ALONE) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._pushed = pushed
        self._consumer = f"{action.stream}/{action.consumer}"
        self._session = app.create_session(action.client, self._start_consuming, number)
        self._puller = Puller(app, action, self._session, self._on_message, turn)
        self._free_at: Nanos = 0  # the time at which the client finishes processing its received messages
        self._in_hand: dict[Subject, Seq] = {}

    def start(self) -> None:
        """Connect to a server and start receiving messages."""
        self.up = True
        self._session.connect_with_retries()

    def stop(self) -> None:
        """Ignore the stop request, because the client must still consume the messages left in the stream."""

    def crash(self) -> None:
        """Crash the client, leaving its in-progress messages unacknowledged."""
        self.up = False
        self._session.crash()
        self._free_at = 0
        self._in_hand.clear()

    def _start_consuming(self) -> None:
        if self._pushed.subject:
            self._session.replace_subscription(self._on_message, *self._pushed)
            self._send_liveness_probe()
        else:
            self._puller.send_pull_request()

    def _send_liveness_probe(self) -> None:
        """Send a periodic probe request, because a client that only subscribes cannot detect a dead server."""
        if self._session.is_connected_and_subscribed:
            self._session.request(b"is.there.life", b"", self._on_probe_response, timeout_ns=PULL_EXPIRES_NS)

    def _on_probe_response(self, answer: Answer) -> None:
        if answer is NoAnswer.TIMED_OUT:
            self._session.switch_to_next_server()
        elif isinstance(answer, MsgReceived):
            self._session.call_later(PULL_EXPIRES_NS, self._send_liveness_probe)

    def _on_message(self, message: MsgReceived) -> None:
        now, client = self._app.world.now, self._action.client
        if not message.reply.startswith(ACK_PREFIX):
            self._on_status(message)
            return
        metadata = parse_ack_metadata(message.reply, self._app.epoch_ns)
        details = (
            read_value(message.payload),
            metadata.consumer_seq,
            self._puller.asked,
            metadata.pending,
            metadata.stored,
        )
        self._app.history.add(Delivered(now, client, self._consumer, metadata.seq, metadata.delivery, *details))
        self._free_at = max(now, self._free_at) + draw_work_time(self._action, metadata.seq, metadata.delivery)
        self._in_hand[message.reply] = metadata.seq
        self._session.call_later(
            self._free_at - now, partial(self._ack_nak_term_or_ignore, message.reply, metadata.delivery)
        )
        self._schedule_progress_ack(message.reply)
        if self._puller.count_toward_batch() and not self._pushed.subject:
            self._puller.schedule_next_pull(self._free_at - now)

    def _on_status(self, message: MsgReceived) -> None:
        """Handle a status message: the end of a pull request, a heartbeat, or a flow control request."""
        if self._pushed.subject:
            if message.reply:
                self._session.publish(message.reply, b"")
            return
        self._puller.record_pull_end(message)
        if not self._action.is_deaf:
            self._puller.schedule_next_pull(RETRY_NS)

    def _schedule_progress_ack(self, reply: Subject) -> None:
        """Schedule the next in-progress acknowledgement for a message that is being processed."""
        if self._action.progress_ms:
            self._session.call_later(self._action.progress_ms * MILLISECOND, partial(self._send_progress_ack, reply))

    def _send_progress_ack(self, reply: Subject) -> None:
        if reply in self._in_hand:
            self._send_ack(reply, self._in_hand[reply], "progress")
            self._schedule_progress_ack(reply)

    def _ack_nak_term_or_ignore(self, reply: Subject, delivery: int) -> None:
        """Acknowledge, nak, terminate or ignore a processed message, as the client's configuration specifies.

        After a limited number of naks or missed acks, the client acknowledges the message so that redelivery ends.
        """
        if reply not in self._in_hand:  # a duplicate delivery from a server that lost its delivery state
            return
        seq, first = self._in_hand.pop(reply), delivery == 1
        kind: Reply = "ack"
        if _is_every_nth_seq(self._action.ignore_one_in, seq) or (
            first and _is_every_nth_seq(self._action.forget_one_in, seq)
        ):
            return
        if delivery <= 1 + self._action.nak_again and _is_every_nth_seq(self._action.nak_one_in, seq):
            kind = "nak"
        elif first and _is_every_nth_seq(self._action.term_one_in, seq):
            kind = "term"
        self._send_ack(reply, seq, kind)

    def _send_ack(self, reply: Subject, seq: Seq, kind: Reply) -> None:
        now, client = self._app.world.now, self._action.client
        delay = self._action.nak_delay_ms * MILLISECOND if kind == "nak" else 0
        if self._session.is_connected_and_subscribed:
            self._app.history.add(Acked(now, client, self._consumer, seq, kind))
        body = _WORDS[kind] + (b' {"delay":%d}' % delay if delay else b"")
        done = partial(self._record_confirmed_ack, seq, kind, now, delay)
        self._session.request(reply, body, done, timeout_ns=API_TIMEOUT_NS)

    def _record_confirmed_ack(self, seq: Seq, kind: Reply, since: Nanos, delay: Nanos, answer: Answer) -> None:
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            return
        now, client = self._app.world.now, self._action.client
        if kind == "nak" or kind == "progress":  # noqa: PLR1714 - mypy cannot narrow the type with `in`
            self._app.history.add(Heard(now, client, self._consumer, seq, kind, since, delay))
        else:
            self._app.history.add(AckConfirmed(now, client, self._consumer, seq))


def _is_every_nth_seq(often: int, seq: Seq) -> bool:
    return often > 0 and seq % often == 0
