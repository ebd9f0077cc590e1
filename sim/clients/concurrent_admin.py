"""A client that sends conflicting API requests for the same streams over several connections at once.

The client sends each API request without waiting for earlier responses. Whichever of the conflicting requests succeed,
no server may crash, and the streams that still exist must work.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.core.account.config import GLOBAL
from refjs.core.types.rng import Rng
from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.requester import Object, Requester, RunOverError, UnexpectedResponseError
from sim.clients.session import Answer, Session
from sim.clients.stream_probe import ADVISORIES, StreamProbe
from sim.histories.records import VectorPlayed
from sim.plans.actions import Meddle
from sim.plans.plan import plan_of
from sim.world.world import EPOCH_NS

Request = tuple[str, Object]
"""A request's subject and JSON body."""

TAGS: Final = ("east", "west")
"""The placement tags that generated stream configurations sometimes require."""
TIMEOUT_NS: Final[Nanos] = 10 * SECOND
"""The time within which all streams must become usable after the conflicting requests have ended."""
_CONNECTIONS: Final = 3
_STREAMS: Final = ("M1", "M2")
_CONSUMERS: Final = ("a", "b")
_API: Final = "$JS.API."


@final
class _RequestGenerator:
    """Generates random API requests and publishes."""

    def __init__(self, rng: Rng, servers: Sequence[str], now: Callable[[], Nanos]) -> None:
        self._rng = rng
        self._servers = servers
        self._now = now
        self._storage = {name: self.pick_random(("file", "file", "memory")) for name in _STREAMS}

    def pick_random[T](self, choices: Sequence[T]) -> T:
        return choices[self._rng.below(len(choices))]

    def generate_random_request(self, stream: str) -> Request:
        kinds = (
            self._generate_stream_request,
            self._generate_stream_request,
            self._generate_placement_request,
            self._generate_consumer_request,
            self._generate_publish_request,
        )
        return self.pick_random(kinds)(stream)

    def make_stream_create_request(self, stream: str) -> Request:
        return f"{_API}STREAM.CREATE.{stream}", self._generate_stream_config(stream)

    def _generate_publish_request(self, stream: str) -> Request:
        return f"{stream.lower()}.{self.pick_random(_CONSUMERS)}", {"at": self._now()}

    def _generate_stream_config(self, stream: str) -> Object:
        """Generate a random stream configuration, whose subjects sometimes overlap with another stream's."""
        subjects = [f"{stream.lower()}.*", *self.pick_random(([], [], ["both.*"]))]
        replicas = self.pick_random([number for number in (1, 2, 3, 3) if number <= len(self._servers)])
        more: Sequence[Object] = (
            {},
            {},
            {"max_msgs": 3},
            {"max_bytes": self.pick_random((2_000, 200_000))},
            {"first_seq": 10},
            {"retention": "interest"},
            {"allow_direct": True},
            {"placement": {"tags": [self.pick_random((*TAGS, f"!{TAGS[0]}", "nowhere"))]}},
        )
        usual = {"name": stream, "subjects": subjects, "storage": self._storage[stream], "num_replicas": replicas}
        return usual | self.pick_random(more)

    def _generate_stream_request(self, stream: str) -> Request:
        update: Request = f"STREAM.UPDATE.{stream}", self._generate_stream_config(stream)
        requests: Sequence[Request] = (
            (f"STREAM.CREATE.{stream}", self._generate_stream_config(stream)),
            *[update] * 4,
            (f"STREAM.DELETE.{stream}", {}),
            (f"STREAM.INFO.{stream}", {}),
            (f"STREAM.PURGE.{stream}", self.pick_random(({}, {"keep": 1}))),
            (f"STREAM.MSG.DELETE.{stream}", {"seq": self._rng.between(1, 5)}),
            (f"DIRECT.GET.{stream}", {"last_by_subj": ">"}),
            (self.pick_random(("STREAM.LIST", "STREAM.NAMES", "INFO")), {}),
        )
        subject, body = self.pick_random(requests)
        return _API + subject, body

    def _generate_placement_request(self, stream: str) -> Request:
        server = self.pick_random((*self._servers, "nobody"))
        requests: Sequence[Request] = (
            (f"STREAM.LEADER.STEPDOWN.{stream}", self.pick_random(({}, {"placement": {"preferred": server}}))),
            (f"CONSUMER.LEADER.STEPDOWN.{stream}.{self.pick_random(_CONSUMERS)}", {}),
            (f"STREAM.PEER.{self.pick_random(('REMOVE', 'EVACUATE'))}.{stream}", {"peer": server}),
            (f"ACCOUNT.STREAM.MOVE.{GLOBAL}.{stream}", self.pick_random(({}, {"server": server}, {"tags": [TAGS[1]]}))),
            (self.pick_random((f"ACCOUNT.STREAM.CANCEL_MOVE.{GLOBAL}.{stream}", f"STREAM.CANCEL_MOVE.{stream}")), {}),
        )
        subject, body = self.pick_random(requests)
        return _API + subject, body

    def _generate_consumer_request(self, stream: str) -> Request:
        name = self.pick_random(_CONSUMERS)
        more: Sequence[Object] = ({}, {"description": "other"}, {"filter_subject": f"{stream.lower()}.{name}"})
        config: Object = {"durable_name": name, "ack_policy": "explicit", "ack_wait": SECOND} | self.pick_random(more)
        create: Request = f"DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": config}
        until = format_time(self._now() + EPOCH_NS + SECOND)
        requests: Sequence[Request] = (
            *[create] * 3,
            (f"DELETE.{stream}.{name}", {}),
            (f"PAUSE.{stream}.{name}", self.pick_random(({}, {"pause_until": until}))),
            (f"RESET.{stream}.{name}", self.pick_random(({}, {"seq": 2}))),
            (f"MSG.NEXT.{stream}.{name}", {"batch": 1, "no_wait": True}),
            (self.pick_random((f"INFO.{stream}.{name}", f"LIST.{stream}")), {}),
        )
        subject, body = self.pick_random(requests)
        return f"{_API}CONSUMER.{subject}", body


@final
class ConcurrentAdmin:
    """A client that sends rounds of conflicting API requests, then checks that the surviving streams work.

    The ``start`` method blocks while the rest of the simulation keeps running.
    """

    def __init__(self, app: Application, action: Meddle, number: int) -> None:
        self._app = app
        self._action = action
        self._sessions = [app.create_session(action.client, self._subscribe_to_advisories, number)]
        self._sessions += [
            app.create_session(action.client, lambda: None, number + more) for more in range(1, _CONNECTIONS)
        ]
        self._requester = Requester(app.world, self._sessions[0])
        self._probe = StreamProbe(app.world, self._requester, app.servers, _STREAMS)
        self._requests = _RequestGenerator(Rng(action.wishes), app.servers, lambda: app.world.now)
        self._said = sha256()

    def start(self) -> None:
        """Send the conflicting API requests, record a hash of the responses, and check that the streams work."""
        world, action = self._app.world, self._action
        since, plan = world.now, plan_of(self._app.history)
        self._probe.zones = {} if plan is None or plan.setup is None else plan.setup.zones
        for number, session in enumerate(self._sessions):
            session.make_inbox_unique(number)
            session.connect_with_retries()
        for _ in range(action.count):
            world.wait(world.now + action.every_ms * MILLISECOND, lambda: False)
            self._send_concurrent_requests()
        world.wait(action.try_ms * MILLISECOND, lambda: False)
        self._record_result("meddling", since)
        self._record_result("what meddling has left", world.now, *self._probe_streams_until_healthy())
        for session in self._sessions:
            session.crash()

    def _subscribe_to_advisories(self) -> None:
        self._sessions[0].replace_subscription(self._on_advisory, f"{ADVISORIES}>".encode())

    def _on_advisory(self, advisory: MsgReceived) -> None:
        self._add_response_to_digest(advisory)
        self._probe.record_and_check_advisory(advisory)

    def _record_result(self, what: str, since: Nanos, *wrong: str) -> None:
        said = self._said.hexdigest()[:16]
        record = VectorPlayed(self._app.world.now, self._action.client, what, since, said)
        if wrong:  # A record without a failure keeps its names, which saved fingerprints depend on.
            place, expected, came = wrong
            about = "the streams that concurrent API requests left"
            record = replace(
                record, vector=about, place=place, expected=expected, came=came, request=self._requester.last
            )
        self._app.history.add(record)

    def _send_concurrent_requests(self) -> None:
        """Send several requests for one stream at the same time, over one or more connections."""
        requests = self._requests
        stream, session = requests.pick_random(_STREAMS), requests.pick_random(self._sessions)
        creating = requests.pick_random(([], [], [requests.make_stream_create_request(stream)]))
        if requests.pick_random((True, False)):
            session.buffer_until_flush()
        for request in (
            *creating,
            *(requests.generate_random_request(stream) for _ in range(requests.pick_random((1, 2, 4)))),
        ):
            self._send_request(
                requests.pick_random((session, requests.pick_random(self._sessions))),
                request,
                self._add_response_to_digest,
            )
        session.flush()

    def _send_request(self, session: Session, request: Request, done: Callable[[Answer], None]) -> None:
        subject, body = request
        session.request(subject.encode(), msgspec.json.encode(body) if body else b"", done, timeout_ns=API_TIMEOUT_NS)

    def _add_response_to_digest(self, answer: Answer) -> None:
        self._said.update(answer.headers + answer.payload if isinstance(answer, MsgReceived) else answer.value.encode())

    def _probe_streams_until_healthy(self) -> tuple[str, ...]:
        """Probe the streams until they work or the timeout expires.

        Return the failing step with its expected and actual results, or an empty tuple on success.
        """
        world, session = self._app.world, self._sessions[0]
        until = world.now + TIMEOUT_NS
        wrong: tuple[str, ...] = ("the final check", "a response", "none")
        with suppress(RunOverError):
            while world.now <= until:
                try:
                    self._probe.check_and_publish_to_streams()
                except UnexpectedResponseError as error:
                    wrong = ("the final check", *error.args)
                else:
                    return self._test_step_down_remove_delete()
                self._requester.sleep_for(RETRY_NS)
                session.switch_to_next_server()
                world.wait(world.now + SECOND, lambda: session.is_connected_and_subscribed)
        return wrong

    def _test_step_down_remove_delete(self) -> tuple[str, ...]:
        """Test a leader change, a peer removal and a deletion on one stream, and return any failure.

        No other requests are sent during the test. If the simulation ends before the test is complete, no failure is
        reported.
        """
        try:
            with suppress(RunOverError):
                self._probe.test_step_down_remove_delete()
        except UnexpectedResponseError as error:
            return ("the final stream change", *error.args)
        return ()
