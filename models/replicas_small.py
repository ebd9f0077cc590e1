"""Exhaustive model check of a stream and its consumer on three servers, in small configurations.

A leader change must never contradict a response that a client has already received. The model explores every order of
publishes, deliveries, acks, ack timeouts and leader changes. Several log entries can be in flight at once, and the
invariants are checked whenever an entry commits. When the leader changes, an entry in flight is either lost or
committed without a response to the client.

The model assumes that all servers agree on one log, because ``raft_small`` checks Raft itself. Each server is a
production ``Replica`` that has applied a prefix of the shared log. Each step restores the replica from a snapshot and
serialises it again.

The model has only one client. Waiting pull requests are covered by ``pull_small`` instead.
"""

from dataclasses import dataclass, field, replace
from typing import Final, final

from refjs.core.consumer.consumer import SHORTEST_WAIT_NS, Applied, Consumer
from refjs.core.consumer.entries import Acknowledge, AdvanceTime, Deliver
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica.entries import CreateConsumer, ForConsumer, GroupCodec, GroupEntry
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Duplicate, Publish, Stored
from refjs.core.types.config import AckPolicy, ConsumerConfig, Retention, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire import headers
from refjs.models.explorer import Model

PROPERTY_IDS: Final = {
    "P2": "each sequence identifies one message, whichever server is leader",
    "P3": "a message whose publish was acknowledged stays stored until a consumer acknowledges it",
    "P6": "a message ID is stored once, and every reply has its sequence, whichever server is leader",
    "C2": "each delivery has the next consumer sequence and the correct delivery count",
    "C3": "the ack floor never decreases, and it covers only acknowledged messages",
    "C4": "on the leader, an unacknowledged message is ack pending or undelivered",
    "C6": "a message is not redelivered after its ack was confirmed",
    "R11": "a replica that is restored from a snapshot after each entry equals one that applied all entries",
}
ASSERTIONS: Final = "CHECK"
"""The property ID that is reported when an assertion fails, for example in ``Replica.check_invariants``."""

ACK_WAIT: Final[Nanos] = SHORTEST_WAIT_NS
NAME: Final = "c"
SERVES_UNAPPLIED: Final = "a leader serves clients before applying its whole log"
RESPONDS_UNCOMMITTED: Final = "a leader responds before the entry is committed"


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The bounds of an exploration, which determine the size of its state space."""

    name: str
    ids: int = 2
    publishes: int = 2
    sends: int = 2
    expiries: int = 1
    changes: int = 1
    in_flight: int = 2
    retention: Retention = Retention.LIMITS
    mutant: str = ""


@final
@dataclass(frozen=True, slots=True)
class Client:
    """The responses that the client received and the acks that it sent.

    The ``sent`` field lists all deliveries, including those that never reached the client.
    """

    stored: tuple[tuple[int, Seq], ...] = ()
    sent: tuple[Seq, ...] = ()
    received: frozenset[Seq] = frozenset()
    acked: frozenset[Seq] = frozenset()
    confirmed: frozenset[Seq] = frozenset()
    floor: tuple[Seq, Seq] = (0, 0)


@final
@dataclass(frozen=True, slots=True)
class State:
    """One state of the Raft group, including the client and the uncommitted log entries.

    ``servers`` holds the ID of each server's replica state, with the leader first. ``newest`` is the ID of the state
    that a replica has after it applies all committed entries.
    """

    servers: tuple[int, ...]
    newest: int
    in_flight: tuple[bytes, ...] = ()
    client: Client = Client()
    published: int = 0
    expired: int = 0
    changed: int = 0
    fault: str = ""
    step: str = field(default="", compare=False)


@final
@dataclass(frozen=True, slots=True)
class View:
    """A consumer's ack floor, and its undelivered or ack-pending messages."""

    floor: tuple[Seq, Seq]
    open: frozenset[Seq]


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
        return View(floor, frozenset(open_here))


@final
class ReplicasModel(Model[State]):
    """The model of one replicated stream and its consumer within a scope."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self._codec = GroupCodec()
        self._numbers: dict[bytes, int] = {}
        self._known: list[Known] = []
        self._first_entries: list[tuple[bytes, ...]] = []  # The log entries that first led to each replica state.
        self._matches_replay: list[bool] = []  # For each state, whether a replay without snapshots reproduces it.
        self._applied: dict[tuple[int, bytes], tuple[int, GroupOutcome]] = {}

    def initial(self) -> State:
        first = self._intern_state(self._new_replica().snapshot(), ())
        return State((first,) * 3, first)

    def _new_replica(self) -> Replica:
        stream = StreamConfig(name="S", subjects=["s"], retention=self.scope.retention, duplicate_window=SECOND)
        replica = Replica(stream, 0, DEFAULT)
        replica.apply(
            CreateConsumer(NAME, encode_config(ConsumerConfig(ack_policy=AckPolicy.EXPLICIT, ack_wait=ACK_WAIT)), 0)
        )
        return replica

    # -- steps --------------------------------------------------------------------------------------------------

    def successors(self, state: State) -> list[State]:
        if state.fault:
            return []
        found: list[State] = []
        if len(state.in_flight) < self.scope.in_flight:
            found += self._states_after_publish(state)
            found += self._consumer_steps(state)
        if state.in_flight:
            found.append(self._commit_and_respond(state))
        for server in sorted(set(state.servers[1:]) - {state.newest}):
            others = _remove_server(state.servers[1:], server)
            servers = (state.servers[0], *sorted((*others, state.newest)))
            found.append(replace(state, servers=servers, step="a follower applies the committed entries"))
        if state.changed < self.scope.changes:
            found += self._states_after_election(state)
        return [successor for successor in found if successor != state]

    def _states_after_publish(self, state: State) -> list[State]:
        """Return the states after each possible publish, including a retry with the same message ID."""
        if state.published == self.scope.publishes:
            return []
        more = replace(state, published=state.published + 1)
        return [
            self._propose_entry(
                more, Publish(b"s", len(block), block, state.expired * ACK_WAIT), f"ID {number} is published"
            )
            for number, block in enumerate(map(_build_msg_id_headers, range(self.scope.ids)))
        ]

    def _consumer_steps(self, state: State) -> list[State]:
        """Return the states after an ack, a delivery or an ack timeout is proposed.

        At most one delivery and one ack timeout can be in flight at a time.
        """
        replica, client, now = self._known[state.servers[0]].replica, state.client, state.expired * ACK_WAIT
        entries = map(self._codec.decode, state.in_flight)
        kinds = [type(entry.entry) for entry in entries if isinstance(entry, ForConsumer)]
        found = self._states_after_ack(state)
        message = DeliveryOrder(replica.consumers[NAME], replica.stream.store, now).peek()
        if Deliver not in kinds and len(client.sent) < self.scope.sends and message is not None:
            entry = ForConsumer(NAME, Deliver([message.seq], now, replica.consumers[NAME].revision))
            found.append(self._propose_entry(state, entry, f"a delivery of message {message.seq} is proposed"))
        if AdvanceTime not in kinds and state.expired < self.scope.expiries:
            late = replace(state, expired=state.expired + 1)
            found.append(
                self._propose_entry(late, ForConsumer(NAME, AdvanceTime(now + ACK_WAIT)), "an ack wait expires")
            )
        return found

    def _states_after_ack(self, state: State) -> list[State]:
        """Return the states after the client acks any delivery that it has received, even for a second time."""
        client, found = state.client, list[State]()
        for consumer_seq in sorted(client.received):
            seq = client.sent[consumer_seq - 1]
            ack = ForConsumer(NAME, Acknowledge(seq, consumer_seq, state.expired * ACK_WAIT))
            if self._codec.encode(ack) not in state.in_flight:
                acked = replace(state, client=replace(client, acked=client.acked | {seq}))
                found.append(
                    self._propose_entry(acked, ack, f"the client acks message {seq} (delivery {consumer_seq})")
                )
        return found

    def _propose_entry(self, state: State, entry: GroupEntry, label: str) -> State:
        data = self._codec.encode(entry)
        after = replace(state, in_flight=(*state.in_flight, data), step=label)
        if self.scope.mutant == RESPONDS_UNCOMMITTED:
            number = state.newest
            for earlier in state.in_flight:
                number, _ = self._apply_entry(number, earlier)
            client, fault = self._update_and_check_client(
                state.client, data, self._apply_entry(number, data)[1], is_received=True
            )
            return replace(after, client=replace(client, sent=state.client.sent), fault=fault)
        return after

    def _commit_and_respond(self, state: State) -> State:
        """Commit the oldest entry in flight. The leader applies the entry and responds to the client."""
        after = self._commit_oldest_entry(state, is_received=True)
        after = replace(after, servers=(after.newest, *state.servers[1:]), step="an entry is committed")
        return self._check_invariants_and_track_floor(after)

    def _commit_oldest_entry(self, state: State, *, is_received: bool) -> State:
        data = state.in_flight[0]
        newest, outcome = self._apply_entry(state.newest, data)
        client, fault = self._update_and_check_client(state.client, data, outcome, is_received=is_received)
        return replace(state, newest=newest, in_flight=state.in_flight[1:], client=client, fault=fault)

    def _states_after_election(self, state: State) -> list[State]:
        """Return every state that can follow a leader change.

        Any follower can become the leader, and any prefix of the uncommitted log entries can survive.
        """
        found: list[State] = []
        after = state
        for kept in range(len(state.in_flight) + 1):
            after = self._commit_oldest_entry(after, is_received=False) if kept else after
            if after.fault:
                return [*found, after]
            for server in sorted(set(state.servers[1:])):
                leader = server if self.scope.mutant == SERVES_UNAPPLIED else after.newest
                servers = (leader, *sorted((state.servers[0], *_remove_server(state.servers[1:], server))))
                label = f"a new leader takes over and commits {kept} of the entries in flight"
                elected = replace(after, servers=servers, in_flight=(), changed=state.changed + 1, step=label)
                found.append(self._check_invariants_and_track_floor(elected))
        return found

    def _update_and_check_client(
        self, client: Client, data: bytes, outcome: GroupOutcome, *, is_received: bool
    ) -> tuple[Client, str]:
        """Return the client's state after an entry is committed, and the ID of any violated property."""
        entry = self._codec.decode(data)
        if isinstance(entry, Publish) and isinstance(outcome, Stored | Duplicate):
            number, seq = _parse_msg_id(entry), outcome.message.seq if isinstance(outcome, Stored) else outcome.seq
            if dict(client.stored).get(number, seq) != seq:
                return client, "P6"
            return (
                replace(client, stored=tuple(sorted({*client.stored, (number, seq)}))) if is_received else client
            ), ""
        assert isinstance(entry, ForConsumer)
        assert isinstance(outcome, Applied)
        for delivery in outcome.deliveries:
            sent = (*client.sent, delivery.seq)
            if delivery.seq in client.confirmed:
                return client, "C6"
            if (delivery.consumer_seq, delivery.deliveries) != (len(sent), sent.count(delivery.seq)):
                return client, "C2"
            received = client.received | {delivery.consumer_seq} if is_received else client.received
            client = replace(client, sent=sent, received=received)
        if isinstance(entry.entry, Acknowledge) and is_received:
            client = replace(client, confirmed=client.confirmed | {entry.entry.seq})
        return client, ""

    # -- replicas -----------------------------------------------------------------------------------------------

    def _apply_entry(self, number: int, data: bytes) -> tuple[int, GroupOutcome]:
        known = self._applied.get((number, data))
        if known is None:
            replica = Replica.restore(self._known[number].data, DEFAULT)
            outcome = replica.apply(self._codec.decode(data))
            after = self._intern_state(replica.snapshot(), (*self._first_entries[number], data))
            known = self._applied[number, data] = after, outcome
        return known

    def _intern_state(self, data: bytes, entries: tuple[bytes, ...]) -> int:
        number = self._numbers.setdefault(data, len(self._known))
        if number == len(self._known):
            self._known.append(Known(data))
            self._first_entries.append(entries)
            replica = self._new_replica()
            for entry in entries:
                replica.apply(self._codec.decode(entry))
            self._matches_replay.append(replica.snapshot() == data)
        return number

    # -- properties ---------------------------------------------------------------------------------------------

    def violated_property(self, state: State) -> str:
        return state.fault

    def _check_invariants_and_track_floor(self, state: State) -> State:
        """Check that the leader's state is consistent with the responses that the client has received.

        Return ``state``, updated with any violation and with the current ack floor.
        """
        if state.fault:
            return state
        known, client = self._known[state.servers[0]], state.client
        view, store = known.views[0], known.replica.stream.store
        if not known.valid:
            return replace(state, fault=ASSERTIONS)
        for number, seq in client.stored:
            message = store.get(seq)
            if message is None and (self.scope.retention is Retention.LIMITS or seq not in client.acked):
                return replace(state, fault="P3")
            if message is not None and message.body != _build_msg_id_headers(number):
                return replace(state, fault="P2")
        if not known.stored - view.open <= client.acked:
            return replace(state, fault="C4")
        if view.floor < client.floor or not set(range(1, view.floor[1] + 1)) <= client.acked:
            return replace(state, fault="C3")
        if not self._matches_replay[state.servers[0]]:
            return replace(state, fault="R11")
        return state if client.floor == view.floor else replace(state, client=replace(client, floor=view.floor))

    def explain(self, before: State, after: State) -> str:
        return after.step


def _build_msg_id_headers(number: int) -> bytes:
    """Return a message that has no payload and whose ``Nats-Msg-Id`` header is ``number``."""
    return headers.build(b"", [(b"Nats-Msg-Id", b"%d" % number)])


def _parse_msg_id(entry: Publish) -> int:
    return int(entry.body.partition(b"Nats-Msg-Id:")[2])


def _remove_server(servers: tuple[int, ...], server: int) -> tuple[int, ...]:
    at = servers.index(server)
    return (*servers[:at], *servers[at + 1 :])


SCOPES: Final = (
    Scope(
        "publishes: two messages are sent in three attempts while the leader changes twice",
        publishes=3,
        sends=0,
        expiries=0,
        changes=2,
    ),
    Scope(
        "deliveries: one message is delivered twice while the leader changes twice",
        ids=1,
        publishes=1,
        expiries=1,
        changes=2,
    ),
    Scope(
        "both: two messages are published and delivered while the leader changes once",
        sends=2,
        publishes=2,
        in_flight=1,
        expiries=0,
    ),
    Scope("work queue: one message is delivered twice", ids=1, publishes=1, retention=Retention.WORK_QUEUE),
)
LARGE_SCOPES: Final = (
    Scope("two messages are delivered twice while the leader changes once"),
    Scope(
        "one message is delivered three times while the leader changes twice",
        ids=1,
        publishes=1,
        sends=3,
        expiries=2,
        changes=2,
    ),
)
MUTANTS: Final = (
    (Scope(SERVES_UNAPPLIED, mutant=SERVES_UNAPPLIED), "P3"),
    (Scope(RESPONDS_UNCOMMITTED, mutant=RESPONDS_UNCOMMITTED), "P3"),
)
"""Leaders with an injected bug, each paired with the property that the bug violates."""
