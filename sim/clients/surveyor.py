"""A client that checks the replies that no recorded history shows: lists, core deliveries and counter totals.

It runs after the faults, and sends one request at a time, so it knows what each reply must be.
"""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, Nanos
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, Application
from sim.clients.requester import Object, Requester, RunOverError, UnexpectedResponseError, decode_response_or_raise
from sim.clients.session import Session
from sim.histories.records import VectorPlayed
from sim.plans.actions import Survey

_SETTLE_NS: Final[Nanos] = 100 * MILLISECOND
"""The time for a subscription or a message to reach every server, and for a new leader to take over."""
_ROUNDS: Final = 6
_SUBJECTS: Final = ("a", "b")
_INTERESTS: Final = (("a", ""), ("a", ""), ("b", ""), ("*", ""), ("a", "q"), ("a", "q"), ("*", "r"), ("none", ""))
"""The last token and the queue group of a subscription. There are few, so that connections share them."""
_INCREMENTS: Final = (1, -1, 7, -30, 0, 10**30, -(10**30))


@final
class _Names(msgspec.Struct, frozen=True):
    total: int
    streams: list[str] | None = None


@final
class _Config(msgspec.Struct, frozen=True):
    name: str


@final
class _State(msgspec.Struct, frozen=True):
    num_subjects: int = 0
    consumer_count: int = 0


@final
class _Stream(msgspec.Struct, frozen=True):
    config: _Config
    state: _State


@final
class _List(msgspec.Struct, frozen=True):
    total: int
    streams: list[_Stream] | None = None


@final
class _Total(msgspec.Struct, frozen=True):
    val: str = ""


@final
class Surveyor:
    """Performs a ``survey`` action. ``start`` blocks while the rest of the simulation keeps running."""

    def __init__(self, app: Application, action: Survey, number: int) -> None:
        self._app = app
        self._client = action.client
        self._rng = Rng(action.seed)
        # Two connections share each server, so that one can unsubscribe while the other stays interested.
        self._sessions = [
            app.create_session(action.client, lambda: None, number + each) for each in range(2 * len(app.servers))
        ]
        self._requesters = [Requester(app.world, session) for session in self._sessions]
        self._requester = self._requesters[0]

    def start(self) -> None:
        """Run each check and record its result. A check that the end of the run interrupts is not recorded."""
        world = self._app.world
        for number, session in enumerate(self._sessions):
            session.make_inbox_unique(number)
            session.connect_with_retries()
        world.wait(world.now + API_TIMEOUT_NS, lambda: all(each.is_connected_and_subscribed for each in self._sessions))
        checks = {
            "core deliveries": self._check_core_deliveries,
            "stream lists": self._check_stream_lists,
            "counter totals": self._check_counter_totals,
        }
        for name, check in checks.items():
            if not self._run_and_record_check(name, check):
                break
        for session in self._sessions:
            session.crash()

    def _run_and_record_check(self, name: str, check: Callable[[], None]) -> bool:
        since, expected, actual = self._app.world.now, "", ""
        try:
            check()
        except UnexpectedResponseError as error:
            expected, actual = error.args
        except RunOverError:
            return False
        place, request = ("the check", self._requester.last) if expected else ("", "")
        now = self._app.world.now
        self._app.history.add(VectorPlayed(now, self._client, name, since, "", place, expected, actual, request))
        return True

    def _check_core_deliveries(self) -> None:
        """Change some subscriptions in each round, and then publish on every subject through every server."""
        interests: dict[Session, tuple[str, str]] = {}
        received = Counter[tuple[object, bytes]]()

        def count_delivery(receiver: object, message: MsgReceived) -> None:
            received[receiver, message.payload] += 1

        for _ in range(_ROUNDS):
            for number, session in enumerate(self._sessions, 1):
                if session not in interests or self._rng.below(2):
                    token, queue = interests[session] = _INTERESTS[self._rng.below(len(_INTERESTS))]
                    receive = partial(count_delivery, _name_receiver(number, session, queue))
                    session.replace_subscription(receive, f"{self._client}-core.{token}".encode(), queue.encode())
            self._requester.sleep_for(_SETTLE_NS)
            received.clear()
            wanted = Counter[tuple[object, bytes]]()
            for sender in self._sessions[: len(self._app.servers)]:
                for subject in _SUBJECTS:
                    payload = f"the message on {subject} from {sender.connected_to} ({len(wanted)})".encode()
                    sender.publish(f"{self._client}-core.{subject}".encode(), payload)
                    for number, (session, (token, queue)) in enumerate(interests.items(), 1):
                        if token in (subject, "*"):
                            wanted[_name_receiver(number, session, queue), payload] = 1
            self._requester.sleep_for(_SETTLE_NS)
            for receiver, payload in wanted | received:
                what = f"the number of copies of {payload.decode()} for {receiver}"
                _expect_equal(what, received[receiver, payload], wanted[receiver, payload])

    def _check_stream_lists(self) -> None:
        """Create enough streams for several servers to lead one, and ask every server for both kinds of list."""
        own = {f"{self._client}-L{number}": number for number in range(len(self._app.servers))}
        for name, subjects in own.items():
            self._create_stream(name, {})
            for number in range(subjects):
                self._requester.request(f"{name}.{number}", b"")
        for requester in self._requesters[: len(self._app.servers)]:
            self._requester = requester
            names = requester.request_api_or_raise("STREAM.NAMES", _Names)
            existing = sorted({*own, *(names.streams or ())})
            _expect_equal("the total and the names", (names.total, names.streams), (len(existing), existing))
            listed = requester.request_api_or_raise("STREAM.LIST", _List)
            states = {each.config.name: each.state for each in listed.streams or ()}
            _expect_equal("the total and the listed streams", (listed.total, list(states)), (len(existing), existing))
            for name, subjects in own.items():
                _expect_equal(f"the state of {name}", states[name], _State(subjects, 0))
        for name in own:
            self._requester.request_api_or_raise(f"STREAM.DELETE.{name}", _Total)

    def _check_counter_totals(self) -> None:
        """Add up random increments. A replicated counter changes its leader halfway."""
        name, replicas = f"{self._client}-N", 3 if len(self._app.servers) >= 3 else 1  # noqa: PLR2004 - a quorum
        self._create_stream(name, {"allow_msg_counter": True, "num_replicas": replicas})
        totals = Counter[str]()
        for number in range(4 * _ROUNDS):
            if replicas > 1 and number == 2 * _ROUNDS:
                self._requester.request_api_or_raise(f"STREAM.LEADER.STEPDOWN.{name}", _Total)
                self._requester.sleep_for(_SETTLE_NS)
            subject = f"{name}.{_SUBJECTS[self._rng.below(len(_SUBJECTS))]}"
            increment = _INCREMENTS[self._rng.below(len(_INCREMENTS))]
            totals[subject] += increment
            ack = self._requester.request(subject, b"", headers.build(b"", [(b"Nats-Incr", b"%+d" % increment)]))
            total = decode_response_or_raise(ack, _Total, subject).val
            _expect_equal(f"the total after the increment {increment:+d}", total, str(totals[subject]))
        self._requester.request_api_or_raise(f"STREAM.DELETE.{name}", _Total)

    def _create_stream(self, name: str, config: Object) -> None:
        whole: Object = {"name": name, "subjects": [f"{name}.*"], **config}
        self._requester.request_api_or_raise(f"STREAM.CREATE.{name}", _Stream, whole)
        self._requester.sleep_for(_SETTLE_NS)


def _name_receiver(number: int, session: Session, queue: str) -> str:
    """Name a subscription, or its queue group, which gets one copy of a message for all of its members."""
    return f"the queue group {queue}" if queue else f"connection {number} on {session.connected_to}"


def _expect_equal(what: str, actual: object, wanted: object) -> None:
    if actual != wanted:
        raise UnexpectedResponseError(f"{what} to be {wanted}", str(actual))
