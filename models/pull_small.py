"""Exhaustive comparison of how the core and the reference model serve pull requests, in small configurations.

The model explores every order of requests, publishes, acks, naks, expiries, unpins and pauses. Each pull request must
receive the same messages and the same status from the core and from the reference model. The model applies each
delivery immediately, as a standalone server does. Separate property-based tests on complete servers cover
``max_bytes``, ``max_waiting``, heartbeats and disconnected clients.

The core's queue of pull requests cannot be copied. Each state is therefore stored as a list of events, which is
replayed whenever the search needs that state.
"""

from dataclasses import dataclass, replace
from typing import Final, final

from refjs import reference
from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import (
    Acknowledge,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    Nak,
    Requeue,
)
from refjs.core.consumer.request_queue import PriorityOptions, PullRequest
from refjs.core.jetstream.consumers.delivery import Changes, Decision, Status
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.pull_plan import Waiting, plan, status
from refjs.core.replica.entries import CreateConsumer, ForConsumer
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, PriorityPolicy, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.records import PinnedClient
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.models.explorer import Model
from refjs.models.injection import CodeChange
from refjs.reference import config as reference_config

PROPERTY_IDS: Final = {
    "C1": "first deliveries are in stream order and skip no message (every delivery)",
    "C5": "each request receives the same messages and status as in the reference (every step)",
    "C9": "a paused consumer delivers nothing (every delivery)",
}

T0: Final = 1_000 * SECOND
PIN_TIMEOUT: Final = 4 * SECOND
ACK_WAIT: Final = 3 * SECOND
TICK: Final = 2 * SECOND

_STREAM: Final = StreamConfig(name="S", subjects=["s"], duplicate_window=SECOND)

Event = tuple[str, int]
"""The kind of an event, and its argument, which is a request index, a sequence number or a time."""


@final
@dataclass(frozen=True, slots=True)
class Asking:
    """A named pull request. ``pin`` is a priority group pin ID that the reference model issued."""

    name: str
    batch: int
    expires: Nanos = 0
    no_wait: bool = False
    min_pending: int = 0
    min_ack_pending: int = 0
    priority: int = 0
    pin: str = ""


@final
class Pulls:
    """A stream, a consumer and its waiting pull requests, run side by side in the core and the reference model."""

    def __init__(self, policy: reference_config.PriorityPolicy, *, room: int = -1, most: int = -1) -> None:
        """``room`` is ``max_ack_pending``, and ``most`` is ``max_deliver``."""
        self.now: Nanos = T0
        self.replica = Replica(_STREAM, T0, DEFAULT)
        self.changes = Changes()
        self.heard: dict[str, list[reference.Delivery | str]] = {}
        self.requests: dict[str, reference.PullRequest] = {}
        self.pins: dict[str, str] = {}
        """A map from each pin ID that the reference model issued to the matching pin ID in the core."""
        self.first: list[Seq] = []
        """The sequences of the messages delivered so far, excluding redeliveries."""
        self.fault = ""
        self.model = reference.JetStream(now=T0)
        rules = reference.ConsumerConfig(
            ack_policy="explicit",
            ack_wait=ACK_WAIT,
            max_deliver=most,
            max_ack_pending=room,
            priority_policy=policy,
            priority_timeout=PIN_TIMEOUT,
        )
        self.model.add_consumer("c", rules)
        self.queue = self.model.queues["c"]
        self.config = ConsumerConfig(
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=ACK_WAIT,
            max_deliver=most,
            max_ack_pending=room,
            max_waiting=512,
            priority_policy=PriorityPolicy(policy),
            priority_groups=[] if policy == "none" else ["g"],
            priority_timeout=PIN_TIMEOUT if policy == "pinned_client" else 0,
        )
        self.replica.apply(CreateConsumer("c", encode_config(self.config), T0))
        self.waiting = Waiting(self.consumer, lambda _: True, Rng(0))
        self.waiting.apply_priority_policy()

    @property
    def consumer(self) -> Consumer:
        """The current state of the core's consumer."""
        return self.replica.consumers["c"]

    # -- planning -----------------------------------------------------------------------------------------------

    def _run_planner_until_stable(self) -> None:
        """Run the core's delivery planner and execute its decisions until the consumer no longer changes."""
        if self.config.pause_until and self.config.pause_until <= self.now:
            self.config.pause_until = None
            self.changes.retry = True
        for request in self.waiting.take_due(self.now):
            self.changes.request_due = True
            self._record_sent_status((request.reply, status(b"408 Request Timeout", request)))
        pin = self.waiting.pin
        if pin.name and pin.until <= self.now:
            self.waiting.unpin_client()
            self.changes.pin_over = True
        while self._execute_decision(plan(self._delivery_order(), self.waiting, self.changes)):
            pass

    def _delivery_order(self) -> DeliveryOrder:
        return DeliveryOrder(self.consumer, self.replica.stream.store, self.now)

    def _execute_decision(self, decision: Decision) -> bool:
        """Execute a decision of the planner, and return whether the decision changed the consumer."""
        self.changes.clear_events(self.replica.stream.store.last_seq)
        for said in decision.before:
            if isinstance(said, PinnedClient):
                self.pins[f"pin-{len(self.pins) + 1}"] = said.pin
            else:
                self._record_sent_status(said)
        entries: list[ConsumerEntry] = [ExhaustDeliveries(seq, self.now) for seq in decision.order.exhausted]
        if decision.messages:
            entries.append(Deliver([each.seq for each in decision.messages], self.now, self.consumer.revision))
        if decision.put_back:
            entries.append(Requeue(decision.put_back, self.now))
        delivered = [each for entry in entries for each in self._apply_entry(entry).deliveries]
        for target, each in zip(decision.targets, delivered, strict=True):
            delivery = reference.Delivery("c", each.seq, each.consumer_seq, each.deliveries, each.pending)
            self.heard[target.decode()].append(delivery)
        self.first += [each.seq for each in delivered if each.deliveries == 1]
        if delivered and self.config.pause_until:
            self.fault = "C9"
        for said in decision.after:
            self._record_sent_status(said)
        return bool(entries)

    def _apply_entry(self, entry: ConsumerEntry) -> Applied:
        """Apply ``entry`` to the consumer, and record whether the planner should retry any deliveries."""
        applied = self.replica.apply(ForConsumer("c", entry))
        assert isinstance(applied, Applied)
        self.changes.record_applied_entry(self.consumer, entry, applied, applied.requeued - len(applied.at_limit or ()))
        return applied

    def _record_sent_status(self, said: Status) -> None:
        """Record a status message that was sent to a pull request."""
        text = said[1].partition(b"\r\n")[0].decode().removeprefix("NATS/1.0 ")
        self.heard[said[0].decode()].append(text)

    @property
    def expected_responses(self) -> dict[str, list[reference.Delivery | str]]:
        """The messages and the status that each pull request has received from the reference model."""
        return {name: [*each.messages, *filter(None, [each.status])] for name, each in self.requests.items()}

    def _serve_and_compare_to_model(self) -> None:
        """Let the core serve its waiting pull requests, and compare the responses with the reference model's."""
        self._run_planner_until_stable()
        if self.first != list(range(1, len(self.first) + 1)):
            self.fault = "C1"
        elif self.heard != self.expected_responses:
            self.fault = self.fault or "C5"

    # -- events -------------------------------------------------------------------------------------------------

    def publish_and_compare(self) -> None:
        """Publish one message to both implementations."""
        self.replica.apply(Publish(b"s", 0, b"", self.now))
        self.model.publish("s")
        self._serve_and_compare_to_model()

    def add_pull_request(self, asking: Asking) -> None:
        """Add a pull request to the core and the reference model, bypassing request validation."""
        if asking.pin and asking.pin == self.queue.pin_id:
            self.queue.pin_deadline = self.waiting.pin.until = self.now + PIN_TIMEOUT
        self.heard[asking.name] = []
        self.waiting.queue.add(self._to_pull_request(asking))
        self.changes.request_joined = True
        groups = asking.min_pending, asking.min_ack_pending, asking.priority, asking.pin
        self.requests[asking.name] = reference.PullRequest(asking.batch, asking.expires, asking.no_wait, *groups)
        self.queue.join(self.requests[asking.name], self.now)
        self._serve_and_compare_to_model()

    def _to_pull_request(self, asking: Asking) -> PullRequest:
        """Convert ``asking`` to a pull request for the core's queue."""
        wish = PriorityOptions(
            "" if self.config.priority_policy is PriorityPolicy.NONE else "g",
            min_pending=asking.min_pending,
            min_ack_pending=asking.min_ack_pending,
            priority=asking.priority,
            pin=self.pins.get(asking.pin, ""),
        )
        return PullRequest(
            asking.name.encode(),
            asking.batch,
            expires=asking.expires and self.now + asking.expires,
            no_wait=asking.no_wait,
            bytes_left=-1,
            heartbeat=0,
            now=self.now,
            priority_options=wish,
            ranked=self.config.priority_policy is PriorityPolicy.PRIORITIZED,
        )

    def ack_or_nak_and_compare(self, seq: Seq, *, acks: bool) -> None:
        """Ack or nak a pending message."""
        delivery = reference.Delivery("c", seq, self.queue.consumer.ack_pending[seq].consumer_seq, 0, 0)
        if acks:
            self.model.ack(delivery)
            self._apply_entry(Acknowledge(seq, 0, self.now))
        else:
            self.model.nak(delivery)
            self._apply_entry(Nak(seq, 0, self.now))
        self._serve_and_compare_to_model()

    def unpin_client(self) -> None:
        """Unpin the current client, so that another client can be pinned."""
        self.waiting.unpin_client()
        self.changes.retry = True
        self.queue.unpin(self.now)
        self._serve_and_compare_to_model()

    def set_pause_and_compare(self, seconds: int) -> None:
        """Pause the consumer for ``seconds``, or resume the consumer if ``seconds`` is 0."""
        until = self.now + seconds * SECOND if seconds else None
        self.changes.retry |= until != self.config.pause_until  # As ``ConsumerHost`` does (CON-PUL-020).
        self.config.pause_until = until
        self.replica.apply(CreateConsumer("c", encode_config(self.config), self.now))
        self.queue.pause(self.config.pause_until or 0, self.now)
        self._serve_and_compare_to_model()

    def advance_clock(self, passing: Nanos) -> None:
        """Advance the clock by ``passing``, and compare the core with the reference model whenever a timer fires."""
        end = self.now + passing
        while self.now < end:
            self.now = min(time for time in [end, *self.queue.deadlines()] if time > self.now)
            self.model.advance(self.now - self.model.now)
            if self.consumer.next_deadline() is not None:
                # ``ConsumerHost`` gives up on these messages before it plans the next deliveries (CON-ACK-013).
                for seq in self._apply_entry(AdvanceTime(self.now)).at_limit or ():
                    self._apply_entry(ExhaustDeliveries(seq, self.now))
            self._serve_and_compare_to_model()

    def state_fingerprint(self) -> tuple[object, ...]:
        """Return a hashable value that identifies the current state."""
        changes, pin, model = self.changes, self.waiting.pin, self.queue
        # Replace each pin ID by the name of the first pull request that carried the ID.
        owners = {each.id: name for name, each in reversed(self.requests.items()) if each.id}
        names = {core_id: owners.get(model_id, "") for model_id, core_id in self.pins.items()}
        queue = [
            (request.reply, request.batch, request.delivered, names.get(request.priority_options.pin, ""))
            for request in self.waiting.queue.all()
        ]
        flags = (changes.request_joined, changes.request_due, changes.retry, changes.pin_over, changes.last_seq)
        by_request = {request: name for name, request in self.requests.items()}
        waiting = [(by_request[each], each.remaining(), each.deadline, owners.get(each.id)) for each in model.requests]
        expected = (tuple(waiting), owners.get(model.pin_id), model.pin_deadline, model.paused_until)
        pinned, last = (names.get(pin.name, ""), pin.until), tuple(names.values())[-1:]
        return (self.replica.snapshot(), self.now, tuple(queue), pinned, flags, *expected, last, self.fault)


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The pull requests to include in one model-checking run. Each request may arrive once, at any time.

    ``bug`` is injected into the core by ``all_scopes.run_exploration``.
    """

    name: str
    policy: reference_config.PriorityPolicy
    requests: tuple[Asking, ...]
    messages: int = 2
    time_max: int = 2
    capacity: int = -1
    refuses: bool = False
    pauses: bool = False
    bug: tuple[CodeChange, ...] = ()


@final
class PullsModel(Model[int]):
    """The model of one consumer's pull requests. States are numbered in the order of their discovery."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self._transitions: list[tuple[Event, ...]] = []
        self._faults: list[str] = []
        self._numbers: dict[tuple[object, ...], int] = {}
        self._fresh: dict[int, Pulls] = {}  # Cached objects for new states. Each one saves one replay of events.

    def initial(self) -> int:
        return self._intern_state((), self._replay_events(()))

    def successors(self, state: int) -> list[int]:
        if self._faults[state]:
            return []
        transition, found = self._transitions[state], list[int]()
        pulls = self._fresh.pop(state, None) or self._replay_events(transition)
        events = self._possible_events(pulls)
        for event in events:
            subject = pulls if event is events[-1] else self._replay_events(transition)
            self._apply_event(subject, event)
            found.append(self._intern_state((*transition, event), subject))
        return [successor for successor in found if successor != state]

    def _possible_events(self, pulls: Pulls) -> list[Event]:
        """Return the events that can happen next."""
        scope = self.scope
        events = [("asks", at) for at, request in enumerate(scope.requests) if request.name not in pulls.requests]
        if pulls.model.stream.last_seq < scope.messages:
            events.append(("is published", pulls.model.stream.last_seq + 1))
        answers = ("is acknowledged", "is nakked") if scope.refuses else ("is acknowledged",)
        events += [(answer, seq) for seq in pulls.queue.consumer.ack_pending for answer in answers]
        if pulls.now < T0 + scope.time_max * TICK:
            events.append(("passes", pulls.now + TICK))
        if pulls.queue.pin_id:
            events.append(("is unpinned", 0))
        if scope.pauses and not pulls.queue.paused_until:
            events.append(("is paused", 0))
        return events

    def _replay_events(self, transition: tuple[Event, ...]) -> Pulls:
        """Replay the events in ``transition`` from the initial state, and return the result."""
        pulls = Pulls(self.scope.policy, room=self.scope.capacity)
        for event in transition:
            self._apply_event(pulls, event)
        return pulls

    def _apply_event(self, pulls: Pulls, event: Event) -> None:
        what, which = event
        match what:
            case "asks":
                pulls.add_pull_request(self._get_request_with_latest_pin(pulls, which))
            case "is published":
                pulls.publish_and_compare()
            case "is acknowledged" | "is nakked":
                pulls.ack_or_nak_and_compare(which, acks=what == "is acknowledged")
            case "passes":
                pulls.advance_clock(TICK)
            case "is unpinned":
                pulls.unpin_client()
            case _:
                pulls.set_pause_and_compare(TICK // SECOND)

    def _get_request_with_latest_pin(self, pulls: Pulls, which: int) -> Asking:
        """Return the pull request at index ``which``, with the latest pin ID if the request is from a pinned client."""
        request = self.scope.requests[which]
        pin = list(pulls.pins)[-1] if request.pin and pulls.pins else ""
        return replace(request, pin=pin)

    def _intern_state(self, transition: tuple[Event, ...], pulls: Pulls) -> int:
        number = self._numbers.setdefault(pulls.state_fingerprint(), len(self._transitions))
        if number == len(self._transitions):
            self._transitions.append(transition)
            self._faults.append(pulls.fault)
            self._fresh[number] = pulls
        return number

    def violated_property(self, state: int) -> str:
        return self._faults[state]

    def explain(self, before: int, after: int) -> str:
        del before
        what, which = self._transitions[after][-1]
        match what:
            case "asks":
                return f"pull request '{self.scope.requests[which].name}' arrives"
            case "passes":
                return f"the clock advances to tick {(which - T0) // TICK}"
            case "is unpinned":
                return "the client is unpinned"
            case "is paused":
                return "the consumer is paused"
            case _:
                return f"message {which} {what}"


_ONE: Final = Asking("one", 1)
_TWO: Final = Asking("two", 2, expires=TICK)
_NO_WAIT: Final = Asking("no_wait", 1, no_wait=True)

SCOPES: Final = (
    Scope("turns: a plain, an expiring and a no_wait pull request take turns", "none", (_ONE, _TWO, _NO_WAIT)),
    Scope("room: max_ack_pending of one, with naks", "none", (_ONE, _TWO), capacity=1, refuses=True),
    Scope("pauses: the consumer can pause while a pull request for two messages waits", "none", (_TWO,), pauses=True),
    Scope(
        "overflow: pull requests with and without a backlog threshold compete",
        "overflow",
        (_ONE, Asking("backlog", 1, min_pending=2), Asking("late", 2, min_ack_pending=1, expires=TICK)),
    ),
    Scope(
        "prioritized: three pull requests with different priorities compete",
        "prioritized",
        (Asking("first", 2), Asking("second", 2, priority=1), Asking("third", 2, priority=2, expires=TICK)),
    ),
    Scope(
        "pinned: a pull request that expires competes with one from the pinned client",
        "pinned_client",
        (_TWO, Asking("again", 1, pin="pinned")),
    ),
)
LARGE_SCOPES: Final = (
    replace(SCOPES[0], name="turns, with naks", refuses=True),
    Scope(
        "pauses: the consumer can pause while two pull requests wait, and one expires",
        "none",
        (_ONE, _TWO),
        pauses=True,
    ),
    Scope(
        "pinned: three pull requests compete, and one comes from the pinned client",
        "pinned_client",
        (Asking("two", 2), Asking("other", 1, expires=TICK), Asking("again", 1, pin="pinned")),
    ),
)
_ORDER: Final = "refjs.core.consumer.priority_order"
_NO_THRESHOLD: Final = CodeChange(_ORDER, "Overflow.head", "self._meets_threshold(*priority_options) and", "")
_ONE_PRIORITY: Final = CodeChange(
    _ORDER, "Prioritized._queue_for_request", "self._lines[request.priority_options.priority]", "self._lines[0]"
)
_NO_PIN: Final = CodeChange(
    _ORDER, "Pinned.head", "(self._named if self.pin else self._nameless).head()", "self._nameless.head()"
)
MUTANTS: Final = (
    replace(SCOPES[3], name="overflow thresholds are ignored", bug=(_NO_THRESHOLD,)),
    replace(SCOPES[4], name="request priorities are ignored", bug=(_ONE_PRIORITY,)),
    replace(SCOPES[5], name="the client's pin is ignored", bug=(_NO_PIN,)),
)
"""Bugs in the priority policies, through which a message goes to the wrong pull request (C5)."""
