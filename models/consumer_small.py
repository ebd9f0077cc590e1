"""Exhaustive model check of the production ``Replica`` and its consumers, in small configurations.

The model explores every order of deliveries, acks, naks and ack timeouts, including late and duplicate acks. The model
checks that no unacknowledged message is lost, that delivery counts are exact, and that retention removes each message
at the right time. Pull requests, crashes and proposals from a deposed leader are not modelled.

The stream already contains all of its messages in the initial state. A client may respond to any delivery at any time
and any number of times, so the model needs no network state. The model's clock advances one tick at a time, up to a
configured limit.

The result of applying an entry to a replica state is computed once and then cached. Each step restores the replica from
a snapshot and serialises it again, so recovery is checked as well.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final, final

from refjs.core.consumer.consumer import SHORTEST_WAIT_NS, Applied, Consumer
from refjs.core.consumer.entries import (
    Acknowledge,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Terminate,
)
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica.entries import CreateConsumer, ForConsumer, GroupCodec, GroupEntry
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import DeleteMessage, Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, Retention, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.profile import DEFAULT
from refjs.core.types.units import Nanos, Seq
from refjs.models.explorer import Model

PROPERTY_IDS: Final = {
    "C2": "each delivery has the next consumer sequence and the correct delivery count",
    "C3": "the ack floor never decreases, and it covers only acknowledged, exhausted or removed messages",
    "C4": "an unacknowledged message is ack pending, undelivered or exhausted (partial check)",
    "C5": "no new delivery exceeds max_ack_pending (partial check)",
    "C6": "an explicitly acknowledged message is not redelivered",
    "W1": "a work queue keeps a message exactly until it is acknowledged",
    "W2": "an interest stream keeps a message exactly until every consumer has acknowledged it",
}
ASSERTIONS: Final = "CHECK"
"""The property ID that is reported when an assertion fails, for example in ``Replica.check_invariants``."""

TICK: Final[Nanos] = SHORTEST_WAIT_NS
"""The length of one clock tick, which equals the shortest ack wait that a consumer supports."""
ACK_WAIT: Final[Nanos] = 2 * TICK
NAMES: Final = ("c", "d")


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The bounds of an exploration, which determine the size of its state space."""

    name: str
    messages: int = 2
    sends_max: int = 3
    time_max: int = 4
    consumers: int = 1
    acks: AckPolicy = AckPolicy.EXPLICIT
    max_deliver: int = -1
    max_ack_pending: int = -1
    retention: Retention = Retention.LIMITS
    extends: bool = False
    terminates: bool = False
    deletes: bool = False
    mutant: str = ""


@final
@dataclass(frozen=True, slots=True)
class Client:
    """A client's record of the messages that it received and acked, and of those that reached ``max_deliver``."""

    sent: tuple[Seq, ...] = ()
    acked: frozenset[Seq] = frozenset()
    given_up: frozenset[Seq] = frozenset()
    floor: tuple[Seq, Seq] = (0, 0)


@final
@dataclass(frozen=True, slots=True)
class State:
    """One state of the model. ``replica`` is the ID of a replica state, and ``fault`` names any violated property."""

    replica: int
    now: Nanos
    clients: tuple[Client, ...]
    deleted: frozenset[Seq] = frozenset()
    fault: str = ""
    step: str = field(default="", compare=False)


@final
@dataclass(frozen=True, slots=True)
class View:
    """A consumer's ack floor, its undelivered or ack-pending messages, and its number of pending acks."""

    floor: tuple[Seq, Seq]
    open: frozenset[Seq]
    pending: int


@final
class Known:
    """One replica state, with its snapshot, a read-only ``Replica`` and the values that the checks need."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.replica = Replica.restore(data, DEFAULT)
        self.stored = frozenset(message.seq for message in self.replica.stream.store.messages())
        self.views = [self._summarize_consumer(consumer) for consumer in self.replica.consumers.values()]
        try:
            self.replica.check_invariants()
            self.valid = True
        except AssertionError:
            self.valid = False

    def _summarize_consumer(self, consumer: Consumer) -> View:
        open_here = [seq for seq in self.stored if seq in consumer.pending or seq >= consumer.next_seq]
        floor = (consumer.ack_floor.consumer_seq, consumer.ack_floor.stream_seq)
        return View(floor, frozenset(open_here), len(consumer.pending))


@final
class ConsumerModel(Model[State]):
    """The model of one stream and its consumers within a scope."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self._codec = GroupCodec()
        self._numbers: dict[bytes, int] = {}
        self._known: list[Known] = []
        self._applied: dict[tuple[int, bytes], tuple[int, Applied | None]] = {}

    def initial(self) -> State:
        scope = self.scope
        stream = StreamConfig(name="S", subjects=["s"], retention=scope.retention, duplicate_window=1)
        consumer = ConsumerConfig(ack_policy=scope.acks, ack_wait=ACK_WAIT, max_deliver=scope.max_deliver)
        consumer.max_ack_pending = scope.max_ack_pending
        replica = Replica(stream, 0, DEFAULT)
        for name in NAMES[: scope.consumers]:
            replica.apply(CreateConsumer(name, encode_config(consumer), 0))
        for _ in range(scope.messages):
            replica.apply(Publish(b"s", 0, b"", 0))
        return State(self._intern_state(replica.snapshot()), 0, (Client(),) * scope.consumers)

    # -- steps --------------------------------------------------------------------------------------------------

    def successors(self, state: State) -> list[State]:
        if state.fault:
            return []
        found: list[State] = []
        for which, name in enumerate(NAMES[: self.scope.consumers]):
            found += self._states_after_delivery(state, which, name)
            found += self._states_after_client_responses(state, which, name)
        if state.now < self.scope.time_max * TICK:
            found.append(self._advance_clock(state))
        if self.scope.deletes:
            seqs = [seq for seq in range(1, self.scope.messages + 1) if seq not in state.deleted]
            found += [self._delete_message(state, seq) for seq in seqs]
        return [successor for successor in found if successor != state]

    def _states_after_delivery(self, state: State, which: int, name: str) -> list[State]:
        """Return the states after the consumer delivers its next message, or its next two messages at once."""
        return [self._deliver_next(state, which, name, most) for most in (1, 2)]

    def _deliver_next(self, state: State, which: int, name: str, most: int) -> State:
        replica = self._known[state.replica].replica
        order, seqs = DeliveryOrder(replica.consumers[name], replica.stream.store, state.now), list[Seq]()
        message = order.peek()
        while message is not None and len(seqs) < min(most, self.scope.sends_max - len(state.clients[which].sent)):
            order.take()
            seqs.append(message.seq)
            message = order.peek()
        after = state
        for seq in order.exhausted:
            after = self._apply_and_record_deliveries(after, which, name, ExhaustDeliveries(seq, state.now))
        after = self._apply_and_record_deliveries(
            after, which, name, Deliver(seqs, state.now, replica.consumers[name].revision)
        )
        return replace(after, step=f"consumer {name} delivers messages {seqs}")

    def _states_after_client_responses(self, state: State, which: int, name: str) -> list[State]:
        """Return the states after each possible client response to each earlier delivery."""
        found: list[State] = []
        for index, seq in enumerate(state.clients[which].sent):
            consumer_seq = index + 1
            entries: list[tuple[str, ConsumerEntry]] = [
                ("acks", Acknowledge(seq, consumer_seq, state.now)),
                ("naks", Nak(seq, 0, state.now)),
            ]
            if self.scope.extends:
                entries.append(("extends the ack wait of", InProgress(seq, state.now)))
            if self.scope.terminates:
                entries.append(("terminates", Terminate(seq, consumer_seq, state.now)))
            for verb, entry in entries:
                after = self._apply_and_record_deliveries(state, which, name, entry, by_client=True)
                found.append(replace(after, step=f"client {name} {verb} message {seq} (delivery {consumer_seq})"))
        return found

    def _advance_clock(self, state: State) -> State:
        after = replace(state, now=state.now + TICK)
        for which, name in enumerate(NAMES[: self.scope.consumers]):
            for entry in self._build_clock_tick_entries(after, name):
                after = self._apply_and_record_deliveries(after, which, name, entry)
        return replace(after, step=f"the clock advances to tick {after.now // TICK}")

    def _build_clock_tick_entries(self, state: State, name: str) -> list[ConsumerEntry]:
        """Return the log entries to propose after the clock advances by one tick.

        If the scope injects a bug, the returned entries deliberately mishandle each expired ack wait.
        """
        if not self.scope.mutant:
            return [AdvanceTime(state.now)]
        pending = self._known[state.replica].replica.consumers[name].pending.items()
        late = [(seq, held.consumer_seq) for seq, held in pending if held.deadline <= state.now]
        if self.scope.mutant == "settles on timeout":
            return [Acknowledge(seq, consumer_seq, state.now) for seq, consumer_seq in late]
        return [ExhaustDeliveries(seq, state.now) for seq, _ in late]

    def _delete_message(self, state: State, seq: Seq) -> State:
        number, _ = self._apply_entry(state.replica, DeleteMessage(seq, state.now))
        after = replace(state, replica=number, deleted=state.deleted | {seq})
        return replace(self._check_invariants_and_track_floors(after), step=f"message {seq} is deleted")

    def _apply_and_record_deliveries(
        self, state: State, which: int, name: str, entry: ConsumerEntry, *, by_client: bool = False
    ) -> State:
        """Apply ``entry``, and record the deliveries. If ``by_client`` is true, also record the client's acks."""
        number, applied = self._apply_entry(state.replica, ForConsumer(name, entry))
        assert applied is not None
        client, fault = state.clients[which], ""
        for delivery in applied.deliveries:
            if self.scope.acks is AckPolicy.EXPLICIT and delivery.seq in client.acked:
                fault = "C6"
            sent = (*client.sent, delivery.seq)
            if (delivery.consumer_seq, delivery.deliveries) != (len(sent), sent.count(delivery.seq)):
                fault = "C2"
            client = replace(client, sent=sent)
        said: list[Seq] = []
        if by_client and isinstance(entry, Acknowledge | Terminate):
            below = {seq for seq in client.sent[: entry.consumer_seq] if seq <= entry.seq}
            said = sorted(below) if self.scope.acks is AckPolicy.ALL else [entry.seq]
        client = replace(client, acked=client.acked.union(said), given_up=client.given_up.union(applied.exhausted))
        clients = (*state.clients[:which], client, *state.clients[which + 1 :])
        after = replace(state, replica=number, clients=clients)
        return replace(after, fault=fault) if fault else self._check_invariants_and_track_floors(after)

    def _intern_state(self, data: bytes) -> int:
        number = self._numbers.setdefault(data, len(self._known))
        if number == len(self._known):
            self._known.append(Known(data))
        return number

    def _apply_entry(self, number: int, entry: GroupEntry) -> tuple[int, Applied | None]:
        key = (number, self._codec.encode(entry))
        known = self._applied.get(key)
        if known is None:
            replica = Replica.restore(self._known[number].data, DEFAULT)
            outcome = replica.apply(entry)
            known = (self._intern_state(replica.snapshot()), outcome if isinstance(outcome, Applied) else None)
            self._applied[key] = known
        return known

    # -- properties ---------------------------------------------------------------------------------------------

    def violated_property(self, state: State) -> str:
        return state.fault

    def _check_invariants_and_track_floors(self, state: State) -> State:
        """Check the consumer invariants, and return ``state`` updated with any violation and the current ack floors."""
        known = self._known[state.replica]
        if not known.valid:
            return replace(state, fault=ASSERTIONS)
        clients: list[Client] = []
        for view, client in zip(known.views, state.clients, strict=True):
            done = client.acked | client.given_up
            spent = all(client.sent.count(seq) == self.scope.max_deliver for seq in client.given_up)
            if not spent or not known.stored - view.open <= done:
                return replace(state, fault="C4")
            if view.floor < client.floor or not set(range(1, view.floor[1] + 1)) <= done | state.deleted:
                return replace(state, fault="C3")
            if 0 < self.scope.max_ack_pending < view.pending:
                return replace(state, fault="C5")
            clients.append(client if client.floor == view.floor else replace(client, floor=view.floor))
        return replace(state, clients=tuple(clients), fault=self._find_retention_violation(state, known.stored))

    def _find_retention_violation(self, state: State, stored: frozenset[Seq]) -> str:
        if self.scope.retention is Retention.LIMITS:
            return ""
        everything = set(range(1, self.scope.messages + 1)) - state.deleted
        acked_by_all = frozenset.intersection(*[client.acked for client in state.clients])
        if stored == everything - acked_by_all:
            return ""
        return "W1" if self.scope.retention is Retention.WORK_QUEUE else "W2"

    def explain(self, before: State, after: State) -> str:
        return after.step


SCOPES: Final = (
    Scope("explicit: two messages, three deliveries"),
    Scope("room: three messages, max_ack_pending of two", messages=3, sends_max=3, max_ack_pending=2, time_max=3),
    Scope(
        "give up: a client can terminate a message, and max_deliver is 2", max_deliver=2, time_max=3, terminates=True
    ),
    Scope("once: one delivery per message", max_deliver=1, sends_max=2),
    Scope("in progress: two deliveries", extends=True, sends_max=2),
    Scope("ack all: one ack covers all earlier messages, in three deliveries", messages=3, acks=AckPolicy.ALL),
    Scope("deletions: two deliveries", deletes=True, sends_max=2),
    Scope("work queue: two deliveries", max_deliver=2, time_max=3, terminates=True, retention=Retention.WORK_QUEUE),
    Scope(
        "interest: two consumers share a stream, and no ack wait expires",
        consumers=2,
        sends_max=2,
        time_max=0,
        retention=Retention.INTEREST,
    ),
)
LARGE_SCOPES: Final = (
    Scope("in progress: a client can extend the ack wait of three deliveries", extends=True, time_max=6),
    Scope("deletions: three deliveries", deletes=True),
    Scope(
        "interest: two consumers share a stream, and two ack waits can expire",
        consumers=2,
        sends_max=2,
        retention=Retention.INTEREST,
    ),
)
MUTANTS: Final = (
    Scope("an ack timeout counts as an ack", mutant="settles on timeout"),
    Scope("an ack timeout counts as a termination", max_deliver=2, mutant="gives up on timeout"),
)
"""Two injected bugs that mishandle an ack timeout. Each bug loses a message, which violates property C4."""
