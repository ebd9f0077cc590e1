"""A client that answers messages in every way there is: done, wanted again, never wanted again, still at work.

It pulls, or listens to what a push consumer sends.  Each answer is a request, so that the history knows which of them
the servers have heard.
"""

from __future__ import annotations

from functools import partial
from typing import Final, Literal, NamedTuple, TypeAlias, final

from refjs.types.units import MILLISECOND, Nanos, Seq, Subject
from refjs.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.applications import ACK_PREFIX, read_ack_metadata
from sim.clients.puller import ALONE, PULL_EXPIRES_NS, Puller, Turn
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.records import AckConfirmed, Acked, Delivered, Heard
from sim.plans.actions import Work

Reply: TypeAlias = Literal["ack", "nak", "term", "progress"]

_WORDS: Final[dict[Reply, bytes]] = {"ack": b"+ACK", "nak": b"-NAK", "term": b"+TERM", "progress": b"+WPI"}


@final
class Pushed(NamedTuple):
    """Where a push consumer sends its messages to, and the queue group that shares them; neither where it is asked."""

    subject: bytes = b""
    queue: bytes = b""


@final
class Handler:
    """Receives and answers, until the end."""

    def __init__(self, app: Application, action: Work, number: int, pushed: Pushed, turn: Turn = ALONE) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._pushed = pushed
        self._consumer = f"{action.stream}/{action.consumer}"
        self._session = app.session(action.client, self._begin, number)
        self._puller = Puller(app, action, self._session, self._take, turn)
        self._free_at: Nanos = 0  # when the work on all messages that have come is done
        self._in_hand: dict[Subject, Seq] = {}

    def start(self) -> None:
        """Connect, and ask for messages."""
        self.up = True
        self._session.open()

    def stop(self) -> None:
        """Go on: what is stored is still to be worked on."""

    def crash(self) -> None:
        """End without a word; what was not answered never will be by this client."""
        self.up = False
        self._session.crash()
        self._free_at = 0
        self._in_hand.clear()

    def _begin(self) -> None:
        if self._pushed.subject:
            self._session.listen(self._take, *self._pushed)
            self._look_for_life()
        else:
            self._puller.pull()

    def _look_for_life(self) -> None:
        """Ask for anything now and then: a connection that only listens does not notice that its server has gone."""
        if self._session.usable:
            self._session.request(b"is.there.life", b"", self._lives, timeout_ns=PULL_EXPIRES_NS)

    def _lives(self, answer: Answer) -> None:
        if answer is NoAnswer.TIMED_OUT:
            self._session.move_on()
        elif isinstance(answer, MsgReceived):
            self._session.later(PULL_EXPIRES_NS, self._look_for_life)

    def _take(self, message: MsgReceived) -> None:
        now, client = self._app.world.now, self._action.client
        if not message.reply.startswith(ACK_PREFIX):
            self._on_status(message)
            return
        metadata = read_ack_metadata(message.reply)
        details = message.payload.decode(), metadata.consumer_seq, self._puller.asked, metadata.pending, metadata.stored
        self._app.history.add(Delivered(now, client, self._consumer, metadata.seq, metadata.delivery, *details))
        self._free_at = max(now, self._free_at) + self._action.work_ms * MILLISECOND
        self._in_hand[message.reply] = metadata.seq
        self._session.later(self._free_at - now, partial(self._answer, message.reply, metadata.delivery))
        self._go_on(message.reply)
        if self._puller.fills() and not self._pushed.subject:
            self._puller.pull_after(self._free_at - now)

    def _on_status(self, message: MsgReceived) -> None:
        """Take what is no message: the end of a pull, or a sign of life, which is answered where it asks for that."""
        if self._pushed.subject:
            if message.reply:
                self._session.publish(message.reply, b"")
            return
        self._puller.note_end(message)
        if not self._action.is_deaf:
            self._puller.pull_after(RETRY_NS)

    def _go_on(self, reply: Subject) -> None:
        """Say now and then that a message is still worked on."""
        if self._action.progress_ms:
            self._session.later(self._action.progress_ms * MILLISECOND, partial(self._report, reply))

    def _report(self, reply: Subject) -> None:
        if reply in self._in_hand:
            self._send(reply, self._in_hand[reply], "progress")
            self._go_on(reply)

    def _answer(self, reply: Subject, delivery: int) -> None:
        """Answer a message when the work on it is done; what comes again is soon done, so that there is an end."""
        if reply not in self._in_hand:  # a server that had lost the delivery has made the same one again
            return
        seq, first = self._in_hand.pop(reply), delivery == 1
        kind: Reply = "ack"
        if _is_one_in(self._action.ignore_one_in, seq) or (first and _is_one_in(self._action.forget_one_in, seq)):
            return
        if delivery <= 1 + self._action.nak_again and _is_one_in(self._action.nak_one_in, seq):
            kind = "nak"
        elif first and _is_one_in(self._action.term_one_in, seq):
            kind = "term"
        self._send(reply, seq, kind)

    def _send(self, reply: Subject, seq: Seq, kind: Reply) -> None:
        now, client = self._app.world.now, self._action.client
        delay = self._action.nak_delay_ms * MILLISECOND if kind == "nak" else 0
        if self._session.usable:
            self._app.history.add(Acked(now, client, self._consumer, seq, kind))
        body = _WORDS[kind] + (b' {"delay":%d}' % delay if delay else b"")
        done = partial(self._confirmed, seq, kind, now, delay)
        self._session.request(reply, body, done, timeout_ns=API_TIMEOUT_NS)

    def _confirmed(self, seq: Seq, kind: Reply, since: Nanos, delay: Nanos, answer: Answer) -> None:
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            return
        now, client = self._app.world.now, self._action.client
        if kind == "nak" or kind == "progress":  # noqa: PLR1714 - which mypy would not understand
            self._app.history.add(Heard(now, client, self._consumer, seq, kind, since, delay))
        else:
            self._app.history.add(AckConfirmed(now, client, self._consumer, seq))


def _is_one_in(often: int, seq: Seq) -> bool:
    return often > 0 and seq % often == 0
