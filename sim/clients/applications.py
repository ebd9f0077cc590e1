"""Simulated applications: publishers, and workers that pull and acknowledge messages.

The simulated applications behave like the official NATS clients. Publishers use message IDs and retries, and workers
use expiring pull requests and double acks. If a client cannot determine whether an operation succeeded, it records the
outcome as unknown.
"""

from functools import partial
from typing import Final, NamedTuple, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos, Seq, Subject
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.puller import ALONE, Puller, Turn
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.payloads import read_value
from sim.histories.records import AckConfirmed, Acked, Completed, Delivered, Outcome
from sim.histories.response import Response, read_response
from sim.plans.actions import Ids, Publish, Pull

PUBLISH_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
GIVE_UP_NS: Final[Nanos] = 30 * SECOND
"""How long a publisher retries one message before giving up."""

ACK_PREFIX: Final = b"$JS.ACK."
_ACK_TOKENS_OLD: Final = 9
_TRANSIENT: Final = frozenset({409, 503})
"""The status codes of transient errors, such as no leader, no quorum, or a duplicate that is still in flight."""
_NOT_STORED: Final = 10077
"""The error of a full stream. A publisher with a fixed rate drops the message, and sends the next one on time."""


@final
class Publisher:
    """A client that publishes messages one at a time, and retries if a message ID makes retrying safe."""

    def __init__(self, app: Application, action: Publish, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._subject = (action.subject or f"{action.stream.lower()}.new").encode()
        self._client = action.client  # the action's fields are copied here because they are read often
        self._stream = action.stream
        self._last = action.count
        self._padding = action.padding
        self._has_ids = action.ids is not Ids.NONE
        self._named = "any" if action.ids is Ids.SHARED else action.client
        self._session = app.create_session(action.client, _do_nothing, number)
        self._count = 0
        self._again = False
        self._value = ""
        self._operation = 0
        self._invoked: Nanos = 0
        self._attempts = 0
        self._in_doubt = False
        self._stopped = False

    def start(self) -> None:
        """Connect to a server, and publish the next message as soon as it is due."""
        self.up = True
        self._session.connect_with_retries()
        wait = self._action.from_ms * MILLISECOND - self._app.world.now
        if wait > 0:
            self._session.call_later(wait, self._publish_next)
        else:
            self._publish_next()

    def stop(self) -> None:
        """Stop publishing new messages."""
        self._stopped = True

    def crash(self) -> None:
        """Crash the client, and record the outcome of any in-flight publish as unknown."""
        self.up = False
        self._session.crash()
        if self._operation:
            self._record_outcome(Outcome.UNKNOWN, error="the client crashed")
        self._again = False

    def _publish_next(self) -> None:
        is_over = 0 < self._action.until_ms * MILLISECOND <= self._app.world.now
        if self._stopped or is_over or (self._count == self._last and not self._again):
            return
        if not self._again:
            self._count += 1
            self._value = f"{self._named}-{self._count}"
        message_id = self._value if self._has_ids else ""
        reported = self._client, self._stream, self._value, message_id, self._action.subject
        self._operation = self._app.history.invoke(*reported)
        self._invoked = self._app.world.now
        self._attempts = 0
        self._in_doubt = False
        self._attempt_publish()

    def _attempt_publish(self) -> None:
        if self._session.is_connected_and_subscribed:
            self._attempts += 1
        body = self._value.encode()
        fields = [(b"Nats-Msg-Id", body)] if self._has_ids else []
        if self._padding:
            fields.append((b"Padding", b"." * self._padding))
        block = headers.build(b"", fields) if fields else b""
        self._session.request(
            self._subject, body, self._on_publish_response, timeout_ns=PUBLISH_TIMEOUT_NS, headers=block
        )

    def _on_publish_response(self, answer: Answer) -> None:
        if isinstance(answer, NoAnswer):
            self._in_doubt = self._in_doubt or answer is not NoAnswer.UNSENT
            if answer is NoAnswer.TIMED_OUT:
                self._session.switch_to_next_server()
            self._retry_publish_or_give_up(answer.value)
        elif no_responders(answer):
            self._retry_publish_or_give_up("no responders")
        else:
            self._complete_or_retry_publish(read_response(answer.payload))

    def _complete_or_retry_publish(self, response: Response) -> None:
        error = response.error
        if error is None:
            self._complete_and_schedule_publish(Outcome.OK, seq=response.seq, duplicate=response.duplicate)
        elif error.code in _TRANSIENT and not (self._action.until_ms and error.err_code == _NOT_STORED):
            self._retry_publish_or_give_up(error.description)
        else:
            self._complete_and_schedule_publish(
                Outcome.UNKNOWN if self._in_doubt else Outcome.FAIL, error=error.description
            )

    def _retry_publish_or_give_up(self, reason: str) -> None:
        """Retry the current message after a short delay, or give up if retrying is unsafe or has taken too long."""
        unsafe = self._in_doubt and not self._has_ids
        if not unsafe and self._app.world.now - self._invoked < GIVE_UP_NS:
            self._session.call_later(RETRY_NS, self._attempt_publish)
        else:
            self._complete_and_schedule_publish(Outcome.UNKNOWN if self._in_doubt else Outcome.FAIL, error=reason)

    def _complete_and_schedule_publish(
        self, outcome: Outcome, *, seq: Seq = 0, duplicate: bool = False, error: str = ""
    ) -> None:
        self._record_outcome(outcome, seq=seq, duplicate=duplicate, error=error)
        one_in = self._action.again_one_in
        self._again = not self._again and one_in > 0 and self._count % one_in == 0 and outcome is Outcome.OK
        pause = max(self._action.every_ms, self._action.again_after_ms if self._again else 0)
        spent = self._app.world.now - self._invoked if self._action.until_ms else 0
        self._session.call_later(max(0, pause * MILLISECOND - spent), self._publish_next)

    def _record_outcome(self, outcome: Outcome, *, seq: Seq = 0, duplicate: bool = False, error: str = "") -> None:
        now, attempts = self._app.world.now, max(1, self._attempts)
        end = Completed(now, self._client, self._operation, outcome, seq, duplicate, attempts, error)
        self._app.history.add(end)
        self._operation = 0


@final
class Worker:
    """A client that pulls batches from a consumer, records each delivery, and double-acks each message."""

    def __init__(self, app: Application, action: Pull, number: int, turn: Turn = ALONE) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._consumer = f"{action.stream}/{action.consumer}"
        self._session = app.create_session(action.client, self._start_consuming, number)
        self._puller = Puller(app, action, self._session, self._on_delivery_or_status, turn)
        self._free_at: Nanos = 0  # the time at which the worker finishes processing its received messages

    def start(self) -> None:
        """Connect to a server and start pulling messages."""
        self.up = True
        self._session.connect_with_retries()

    def crash(self) -> None:
        """Crash the client, leaving its in-progress messages unacknowledged."""
        self.up = False
        self._session.crash()
        self._free_at = 0

    def _start_consuming(self) -> None:
        self._puller.send_pull_request()

    def _on_delivery_or_status(self, message: MsgReceived) -> None:
        now, client = self._app.world.now, self._action.client
        if not message.reply.startswith(ACK_PREFIX):
            self._puller.record_pull_end(message)
            self._puller.schedule_next_pull(RETRY_NS)
            return
        delivery, seq, consumer_seq = parse_ack_count_and_seqs(message.reply)
        value = read_value(message.payload)
        position = delivery, value, consumer_seq, self._puller.asked
        self._app.history.add(Delivered(now, client, self._consumer, seq, *position))
        full = self._puller.count_toward_batch()
        if self._action.work_ms:
            self._ack_and_pull_if_batch_done(message.reply, seq, full=full)
            return
        self._acknowledge(message.reply, seq)
        if full:
            self._puller.send_pull_request()

    def _ack_and_pull_if_batch_done(self, reply: Subject, seq: Seq, *, full: bool) -> None:
        """Acknowledge a message after its simulated processing time, and pull again once the batch is processed."""
        now = self._app.world.now
        self._free_at = max(now, self._free_at) + self._action.work_ms * MILLISECOND
        self._session.call_later(self._free_at - now, partial(self._acknowledge, reply, seq))
        if full:
            self._puller.schedule_next_pull(self._free_at - now)

    def _acknowledge(self, reply: Subject, seq: Seq) -> None:
        if self._session.is_connected_and_subscribed:
            self._app.history.add(Acked(self._app.world.now, self._action.client, self._consumer, seq))
        self._session.request(reply, b"+ACK", partial(self._record_confirmed_ack, seq), timeout_ns=API_TIMEOUT_NS)

    def _record_confirmed_ack(self, seq: Seq, answer: Answer) -> None:
        if isinstance(answer, MsgReceived) and not no_responders(answer):
            self._app.history.add(AckConfirmed(self._app.world.now, self._action.client, self._consumer, seq))


@final
class AckMetadata(NamedTuple):
    """The metadata in a message's ack subject, such as the delivery count and the number of pending messages."""

    delivery: int
    seq: Seq
    consumer_seq: Seq
    pending: int
    stored: Nanos
    """The time at which the message was stored, in nanoseconds since the start of the run."""


def parse_ack_metadata(subject: Subject, epoch_ns: Nanos) -> AckMetadata:
    """Parse the message metadata from an ack subject (CON-ACK-001) of a run that started at ``epoch_ns``."""
    tokens = subject.split(b".")
    first = 4 if len(tokens) == _ACK_TOKENS_OLD else 6
    delivery, seq, consumer_seq, stored, pending = map(int, tokens[first : first + 5])
    return AckMetadata(delivery, seq, consumer_seq, pending, stored - epoch_ns)


def parse_ack_count_and_seqs(subject: Subject) -> tuple[int, Seq, Seq]:
    """Parse the delivery count, stream sequence and consumer sequence from an ack subject (CON-ACK-001)."""
    tokens = subject.split(b".")
    first = 4 if len(tokens) == _ACK_TOKENS_OLD else 6
    return int(tokens[first]), int(tokens[first + 1]), int(tokens[first + 2])


def _do_nothing() -> None:
    """Do nothing when a connection becomes ready, because a publisher sends on its own schedule."""
