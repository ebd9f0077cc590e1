"""A client that polls the info of a stream and its consumers, and records the responses."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.time_text import parse_time
from refjs.core.types.units import MILLISECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, Application
from sim.clients.info_responses import Placement, Sequences, StreamState
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.records import ConsumerInfoSeen, ConsumerTerms, StreamInfoSeen, StreamTerms
from sim.plans.actions import Inspect


@final
class _Stream(msgspec.Struct, frozen=True):
    """The fields read from a stream info response. ``config`` is ``None`` if the response is an error."""

    config: StreamTerms | None = None
    state: StreamState = StreamState()
    cluster: Placement = Placement()


@final
class _Consumer(msgspec.Struct, frozen=True):
    """The fields read from a consumer info response. ``config`` is ``None`` if the response is an error."""

    config: ConsumerTerms | None = None
    delivered: Sequences = Sequences()
    ack_floor: Sequences = Sequences()
    num_ack_pending: int = 0
    num_redelivered: int = 0
    num_pending: int = 0
    paused: bool = False
    cluster: Placement = Placement()


_STREAM: Final = msgspec.json.Decoder(_Stream)
_CONSUMER: Final = msgspec.json.Decoder(_Consumer)


@final
class Inspector:
    """A client that periodically requests stream and consumer info, and switches servers after a timeout."""

    def __init__(self, app: Application, action: Inspect, number: int, consumers: tuple[str, ...]) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._consumers = consumers
        self._session = app.create_session(action.client, lambda: None, number)

    def start(self) -> None:
        """Connect to a server and start polling."""
        self.up = True
        self._session.connect_with_retries()
        self._poll_stream_and_consumer_info()

    def stop(self) -> None:
        """Ignore the stop request, because polling for stream and consumer info does not modify any state."""

    def crash(self) -> None:
        """Crash the client."""
        self.up = False
        self._session.crash()

    def _poll_stream_and_consumer_info(self) -> None:
        now, stream = self._app.world.now, self._action.stream
        self._send_api_request(f"STREAM.INFO.{stream}", partial(self._record_stream_info, now))
        for consumer in self._consumers:
            self._send_api_request(
                f"CONSUMER.INFO.{stream}.{consumer}", partial(self._record_consumer_info, now, consumer)
            )
        self._session.call_later(self._action.every_ms * MILLISECOND, self._poll_stream_and_consumer_info)

    def _send_api_request(self, subject: str, done: Callable[[Answer], None]) -> None:
        self._session.request(f"$JS.API.{subject}".encode(), b"", done, timeout_ns=API_TIMEOUT_NS)

    def _record_stream_info(self, since: Nanos, answer: Answer) -> None:
        info = _STREAM.decode(self._read_payload_or_switch_server(answer))
        if info.config is None:
            return
        state, client = info.state, self._action.client
        reported = StreamInfoSeen(
            self._app.world.now,
            client,
            self._action.stream,
            since,
            info.cluster.leader,
            state.first_seq,
            state.last_seq,
            state.messages,
            state.bytes,
            state.num_deleted,
            state.num_subjects,
            state.consumer_count,
            _parse_run_relative_time(state.first_ts, self._app.epoch_ns),
            _parse_run_relative_time(state.last_ts, self._app.epoch_ns),
            info.config,
        )
        self._app.history.add(reported)

    def _record_consumer_info(self, since: Nanos, consumer: str, answer: Answer) -> None:
        info = _CONSUMER.decode(self._read_payload_or_switch_server(answer))
        if info.config is None:
            return
        reported = ConsumerInfoSeen(
            self._app.world.now,
            self._action.client,
            f"{self._action.stream}/{consumer}",
            since,
            info.cluster.leader,
            info.delivered.stream_seq,
            info.delivered.consumer_seq,
            info.ack_floor.stream_seq,
            info.num_pending,
            info.num_ack_pending,
            info.num_redelivered,
            info.paused,
            info.config,
        )
        self._app.history.add(reported)

    def _read_payload_or_switch_server(self, answer: Answer) -> bytes:
        """Return the response payload, or ``{}`` if no response arrived. Switch servers after a timeout."""
        if answer is NoAnswer.TIMED_OUT:
            self._session.switch_to_next_server()
        return answer.payload if isinstance(answer, MsgReceived) and not no_responders(answer) else b"{}"


def _parse_run_relative_time(text: str, epoch_ns: Nanos) -> Nanos:
    """Convert a message timestamp to nanoseconds since the start of the run, or return 0 if it is empty."""
    return max(0, parse_time(text) - epoch_ns) if text else 0
