"""An operator who keeps changing an account's terms, and users who check that every server enforces them."""

from contextlib import suppress
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.errors import table
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.account_terms import (
    OWN_SUBJECTS,
    SUPPLIED_SUBJECTS,
    SUPPLIER,
    TENANT,
    StreamShape,
    Terms,
    draw_stream_shape,
    draw_terms,
)
from sim.clients.application import API_TIMEOUT_NS, Application
from sim.clients.requester import Object, Requester, RunOverError, UnexpectedResponseError, error_code, expect_equal
from sim.clients.session import Answer, Dialer, Session
from sim.histories.records import Action, Outcome, Quieted, Requested, VectorPlayed
from sim.plans.actions import ADMINISTRATOR
from sim.world import realm
from sim.world.world import NEVER

_RECOVERY_NS: Final[Nanos] = 19 * SECOND
"""The time after the last fault from which the rounds are judged. It allows for two elections."""
_SPREAD_NS: Final[Nanos] = 300 * MILLISECOND
"""The time in which a change, a subscription or a message reaches every server."""
_CREATIONS: Final = 3
_CONSUMERS: Final = 4


@final
class _Config(msgspec.Struct, frozen=True):
    name: str
    num_replicas: int
    storage: str
    max_bytes: int


@final
class _Stream(msgspec.Struct, frozen=True):
    config: _Config


@final
class _Streams(msgspec.Struct, frozen=True):
    streams: list[_Stream] | None = None


@final
class AccountAudit:
    """Plays rounds until the run ends. The rounds during faults only leave streams and terms for the later ones."""

    def __init__(self, app: Application, dialer: Dialer, rng: Rng) -> None:
        self._app = app
        self._dialer = dialer
        self._rng = rng
        self._sessions: list[Session] = []
        self._number = 0
        self._requester: Requester | None = None

    def play_rounds(self) -> None:
        """Block while the rest of the simulation keeps running, and record the result of each judged round."""
        world, history = self._app.world, self._app.history
        with suppress(RunOverError):
            while True:
                since, quieted = world.now, next(history.of(Quieted), None)
                is_judged = quieted is not None and since >= quieted.at + _RECOVERY_NS
                record = VectorPlayed(since, ADMINISTRATOR, "the terms of an account", since)
                try:
                    self._play_round(draw_terms(self._rng))
                except UnexpectedResponseError as error:
                    expected, came = error.args
                    request = "" if self._requester is None else self._requester.last
                    record = msgspec.structs.replace(
                        record, place="a round", expected=expected, came=came, request=request
                    )
                if is_judged:
                    history.add(msgspec.structs.replace(record, at=world.now))
                while self._sessions:
                    self._sessions.pop().crash()
                # JWTs have a resolution of one second, so two changes must not follow each other sooner.
                if not world.wait(world.now + (1 if is_judged else 4) * SECOND, lambda: False):
                    return

    def _play_round(self, terms: Terms) -> None:
        operator = self._ask_through(self._connect(realm.user_jwt(realm.SYSTEM)))
        for account, claims in terms.build_claims().items():
            token = realm.account_jwt(account, self._app.world.now, claims=claims)
            answer = operator.request("$SYS.REQ.CLAIMS.UPDATE", token.encode())
            if b'"error"' in answer:
                raise UnexpectedResponseError("the update of the account to succeed", answer.decode())
        operator.sleep_for(_SPREAD_NS)
        self._check_deliveries(terms)
        self._check_limits(terms, self._ask_through(self._connect(realm.user_jwt(TENANT))))

    def _connect(self, jwt: str) -> Session:
        """Log in to a random server."""
        world, servers = self._app.world, self._app.servers
        self._number += 1
        first = self._rng.below(len(servers))
        session = Session(world, self._dialer, f"user{self._number}", servers[first:] + servers[:first], lambda: None)
        session.login = f',"jwt":"{jwt}"'.encode()
        self._sessions.append(session)
        session.connect_with_retries()
        if not world.wait(world.now + 2 * SECOND, lambda: session.is_connected_and_subscribed):
            raise RunOverError
        expect_equal("the login to succeed", session.is_connected_and_subscribed, wanted=True)
        return session

    def _ask_through(self, session: Session) -> Requester:
        self._requester = Requester(self._app.world, session)
        return self._requester

    def _check_deliveries(self, terms: Terms) -> None:
        """Check the permissions, the mapping and the imports, with each user on a random server."""
        publisher, subscriber, supplier = (
            self._connect(realm.scoped_user_jwt(each)) for each in (TENANT, TENANT, SUPPLIER)
        )
        received, requester = list[str](), self._ask_through(publisher)
        subscriber.replace_subscription(lambda message: received.append(message.subject.decode()), b"*.*")
        supplier.replace_subscription(lambda message: supplier.publish(message.reply, b"answer"), b"ask")
        requester.sleep_for(_SPREAD_NS)
        for session, subjects in ((publisher, OWN_SUBJECTS), (supplier, SUPPLIED_SUBJECTS)):
            for subject in subjects:
                session.publish(subject.encode(), b"")
        requester.sleep_for(_SPREAD_NS)
        expect_equal(f"the deliveries under {terms}", sorted(received), terms.list_deliveries())
        try:
            is_answered = requester.request("ask", b"") == b"answer"
        except UnexpectedResponseError:
            is_answered = False
        expect_equal(f"whether the imported service answers under {terms}", str(is_answered), str(terms.imports))

    def _check_limits(self, terms: Terms, requester: Requester) -> None:
        """Delete some streams, and try to create more streams and consumers than the limits allow."""
        existing: list[StreamShape] = []
        for each in requester.request_api_or_raise("STREAM.LIST", _Streams).streams or ():
            if self._rng.below(3):
                self._delete_stream(requester, each.config.name)
            else:
                existing.append(StreamShape(each.config.num_replicas, each.config.storage, each.config.max_bytes))
        for _ in range(_CREATIONS):
            shape = draw_stream_shape(self._rng, len(self._app.servers))
            names, limits = self._create_streams_at_once(terms, shape, existing), terms.find_limits(shape)
            if not names or limits is None:
                continue
            name = names[0]
            for count in range(self._rng.below(_CONSUMERS + 1)):
                refusals = {table.MAXIMUM_CONSUMERS_LIMIT.code} if 0 < limits.consumer <= count else set()
                body: Object = {"stream_name": name, "config": {"durable_name": f"c{count}"}}
                _expect_result(requester, f"CONSUMER.CREATE.{name}.c{count}", body, refusals)

    def _create_streams_at_once(self, terms: Terms, shape: StreamShape, existing: list[StreamShape]) -> list[str]:
        """Request some equal streams without waiting, and return those that were created. Add them to ``existing``."""
        world, session, answers = self._app.world, self._sessions[-1], dict[str, Answer]()
        names, expected = [f"A{self._number}x{len(existing)}x{n}" for n in range(self._rng.between(1, 3))], 0
        for name in names:
            body, done = msgspec.json.encode({"name": name, **shape._asdict()}), partial(answers.__setitem__, name)
            session.request(f"$JS.API.STREAM.CREATE.{name}".encode(), body, done, timeout_ns=API_TIMEOUT_NS)
            if not terms.list_refusals(shape, existing):
                existing.append(shape)
                expected += 1
        if not world.wait(NEVER, lambda: len(answers) == len(names)):
            raise RunOverError
        codes = {name: error_code(each.payload) for name, each in answers.items() if isinstance(each, MsgReceived)}
        created, what = [name for name in names if codes.get(name) == 0], f"{len(names)} of {shape} under {terms}"
        expect_equal(f"the streams created from {what}", str(len(created)), str(expected))
        is_explained = len(codes) == len(names) and set(codes.values()) <= {0, *terms.list_refusals(shape, existing)}
        expect_equal(f"a limit behind each of the results {codes} for {what}", is_explained, wanted=True)
        return created

    def _delete_stream(self, requester: Requester, name: str) -> None:
        history, operation = self._app.history, self._app.history.number()
        history.add(Requested(history.now, ADMINISTRATOR, operation, Action.DELETE_STREAM, name))
        requester.request_api_or_raise(f"STREAM.DELETE.{name}", _Streams)
        history.complete(ADMINISTRATOR, operation, Outcome.OK)


def _expect_result(requester: Requester, endpoint: str, body: Object, refusals: set[int]) -> None:
    answer = requester.request(f"$JS.API.{endpoint}", msgspec.json.encode(body))
    if error_code(answer) not in (refusals or {0}):
        expected = f"one of the errors {sorted(refusals)}" if refusals else "success"
        raise UnexpectedResponseError(expected, answer.decode(errors="replace"))
