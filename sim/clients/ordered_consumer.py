"""An ordered consumer like those in NATS client libraries, which reads a stream in order and recovers from gaps.

An ordered consumer does not acknowledge messages. If the client detects a missing delivery or an unresponsive server,
it creates a new consumer that starts after the last message received.
"""

from functools import partial
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.applications import ACK_PREFIX, parse_ack_count_and_seqs
from sim.clients.session import Answer, no_responders
from sim.histories.payloads import read_value
from sim.histories.records import Action, ConsumerTerms, Delivered, Outcome, Requested
from sim.histories.response import read_response
from sim.plans.actions import Follow

_BATCH: Final = 100
_EXPIRES_NS: Final[Nanos] = 3 * SECOND
_CONFIG: Final = (
    b'{"stream_name":"%b","config":{"name":"%b","deliver_policy":"by_start_sequence","opt_start_seq":%d,'
    b'"ack_policy":"none","max_deliver":1,"num_replicas":1,"mem_storage":true,"inactive_threshold":%d}}'
)


@final
class OrderedConsumer:
    """A client that reads a stream in order, starting from the first message."""

    def __init__(self, app: Application, action: Follow, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.create_session(action.client, self._create_consumer, number)
        self._view = f"{action.stream}/{action.client}"
        self._life = 0  # the number of consumers that this client has created
        self._last: Seq = 0
        self._expected: Seq = 0
        self._heard_at: Nanos = 0

    def start(self) -> None:
        """Connect to a server and start reading."""
        self.up = True
        if not self._life:
            operation, terms = self._app.history.number(), ConsumerTerms(ack_policy="none", ordered=True)
            who = self._app.world.now, self._action.client, operation
            self._app.history.add(Requested(*who, Action.CREATE_CONSUMER, self._view, consumer=terms))
            self._app.history.complete(self._action.client, operation, Outcome.OK)
        self._session.connect_with_retries()

    def stop(self) -> None:
        """Ignore the stop request, because an ordered consumer does not modify the stream."""

    def crash(self) -> None:
        """Crash the client. After a restart, the client resumes from the last message that it received."""
        self.up = False
        self._session.crash()

    def _create_consumer(self) -> None:
        """Create a consumer that starts after the last message received."""
        self._life += 1
        self._expected = 1
        stream, name = self._action.stream, f"{self._action.client}-{self._life}"
        body = _CONFIG % (stream.encode(), name.encode(), self._last + 1, 30 * SECOND)
        subject = f"$JS.API.CONSUMER.CREATE.{stream}.{name}".encode()
        self._session.request(subject, body, partial(self._on_create_response, self._life), timeout_ns=API_TIMEOUT_NS)

    def _on_create_response(self, life: int, answer: Answer) -> None:
        if life != self._life:
            return
        heard = isinstance(answer, MsgReceived) and not no_responders(answer)
        if heard and isinstance(answer, MsgReceived) and read_response(answer.payload).error is None:
            self._send_pull_request(life)
        elif self._session.is_connected_and_subscribed:
            self._session.call_later(RETRY_NS, partial(self._recreate_consumer, life))

    def _recreate_consumer(self, life: int) -> None:
        if life == self._life and self._session.is_connected_and_subscribed:
            self._create_consumer()

    def _send_pull_request(self, life: int) -> None:
        if life != self._life or not self._session.is_connected_and_subscribed:
            return
        self._heard_at = self._app.world.now
        inbox = self._session.replace_subscription(partial(self._on_message, life))
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self._action.stream}.{self._action.client}-{life}".encode()
        self._session.publish(subject, b'{"batch":%d,"expires":%d}' % (_BATCH, _EXPIRES_NS), inbox)
        self._session.call_later(
            _EXPIRES_NS + SECOND, partial(self._switch_server_on_pull_timeout, life, self._heard_at)
        )

    def _on_message(self, life: int, message: MsgReceived) -> None:
        if life != self._life:
            return
        if not message.reply.startswith(ACK_PREFIX):
            self._session.call_later(0, partial(self._send_pull_request, life))
            return
        _, seq, consumer_seq = parse_ack_count_and_seqs(message.reply)
        if consumer_seq != self._expected:
            self._create_consumer()
            return
        self._expected += 1
        self._last = seq
        value = read_value(message.payload)
        self._app.history.add(Delivered(self._app.world.now, self._action.client, self._view, seq, 1, value))

    def _switch_server_on_pull_timeout(self, life: int, asked_at: Nanos) -> None:
        """Switch to the next server if a pull request has expired without a status message."""
        if life == self._life and self._heard_at == asked_at:
            self._session.switch_to_next_server()
