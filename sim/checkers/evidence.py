"""A history laid out for its judges: operations paired with their ends, everything else by its class.

Records that only one or two judges look at stand in ``others``, in the order of time; a judge asks for them by ``of``.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, TypeVar, final

from msgspec.structs import replace

from refjs.types.units import MINUTE, SECOND, Nanos, Seq
from sim.checkers.uptimes import overtaken_and_back
from sim.checkers.verdict import seconds
from sim.histories.history import History
from sim.histories.records import (
    AckConfirmed,
    Acked,
    Action,
    Began,
    Completed,
    ConsumerInfoSeen,
    ConsumerTerms,
    Copies,
    Delivered,
    FloorSeen,
    Invoked,
    Mark,
    Marked,
    Observed,
    Outcome,
    Placed,
    Pulled,
    Reading,
    Record,
    Requested,
    Sized,
    StreamInfoSeen,
    StreamTerms,
)
from sim.histories.records import Ended as EndedRecord
from sim.histories.records import Quieted as QuietedRecord
from sim.world.world import NEVER

CREATIONS: Final = (Action.CREATE_STREAM, Action.CREATE_CONSUMER)
DELETIONS: Final = (Action.DELETE_STREAM, Action.DELETE_CONSUMER)

R = TypeVar("R", bound=Record)


@final
class Publish:  # no dataclass: there are many, and what makes one is not compiled
    """One publish, from its invocation to what its client learnt of it."""

    __slots__ = (
        "attempts",
        "batch",
        "client",
        "completed",
        "connection",
        "duplicate",
        "ended",
        "error",
        "expects",
        "invoked",
        "message_id",
        "outcome",
        "outlives_stream",
        "rolls_up",
        "seq",
        "subject",
        "value",
    )

    def __init__(self, client: str, value: str, invoked: Nanos, message_id: str = "", subject: str = "") -> None:
        self.client = client
        self.value = value
        self.invoked = invoked
        self.message_id = message_id
        self.subject = subject
        self.expects: Seq | None = None
        self.batch = ""
        self.connection = ""
        self.rolls_up = False
        self.outcome = Outcome.UNKNOWN
        self.completed = NEVER
        self.seq: Seq = 0
        self.duplicate = False
        self.attempts = 1
        self.error = ""
        self.ended = NEVER
        """When its client ceased to wait, even where it learnt nothing."""
        self.outlives_stream = False
        """Whether its stream was deleted while it was under way: it may be in that one, or in the next of that name."""

    @property
    def key(self) -> str:
        """What makes two publishes the same message: the message ID, or without one the value itself."""
        return self.message_id or self.value

    def __str__(self) -> str:
        reports = f" as {self.seq}{', duplicate' if self.duplicate else ''}" if self.outcome is Outcome.OK else ""
        return f"{self.value} of {self.client} ({self.outcome}{reports}, {_span(self.invoked, self.completed)})"


@final
@dataclass(slots=True)
class Read:
    """One read: what was asked for, and what it found (sequence 0 for nothing)."""

    record: Reading
    outcome: Outcome = Outcome.UNKNOWN
    completed: Nanos = NEVER
    seq: Seq = 0
    value: str = ""

    @property
    def invoked(self) -> Nanos:
        """When the client asked."""
        return self.record.at

    def __str__(self) -> str:
        found = f"{self.value} at {self.seq}" if self.seq else "nothing"
        return f"a read by {self.record.client} that found {found} ({_span(self.invoked, self.completed)})"


@final
@dataclass(slots=True)
class Request:
    """One request to the API, and what became of it."""

    record: Requested
    outcome: Outcome = Outcome.UNKNOWN
    completed: Nanos = NEVER
    error: str = ""
    attempts: int = 1

    @property
    def invoked(self) -> Nanos:
        """When the client asked."""
        return self.record.at

    def __str__(self) -> str:
        reports = f"{self.outcome}: {self.error}" if self.error else str(self.outcome)
        asked = f"{self.record.action} {self.record.target} by {self.record.client}"
        return f"{asked} ({reports}, {_span(self.invoked, self.completed)})"


@final
@dataclass(slots=True)
class Bounds:
    """What the judges allow: how long an election may take after the heal, and how long an ID is remembered."""

    leader_ns: Nanos = 19 * SECOND
    """Twice the longest election timeout and a round trip (CLU-MET-004)."""
    dedup_window_ns: Nanos = 2 * MINUTE
    answer_ns: Nanos = 10 * SECOND
    """How long a client may still wait that began to wait before there was a leader: it has to find that one."""
    pull_ns: Nanos = 0
    """After what time a client that pulls anew has waited for the last pull in vain; 0 where that says nothing."""
    floor_ns: Nanos = 0
    """How long after one answer a client asks again where a consumer stands; 0 where none does."""
    clock_ns: Nanos = SECOND
    """How far the clocks of servers and clients may be apart, and how late an answer may be, in calm weather."""


@final
@dataclass(slots=True)
class Evidence:
    """What the checkers look at; publishes are in the order of their invocation."""

    publishes: dict[str, list[Publish]] = field(default_factory=dict)
    observed: dict[str, list[Observed]] = field(default_factory=dict)
    delivered: list[Delivered] = field(default_factory=list)
    confirmed_acks: list[AckConfirmed] = field(default_factory=list)
    floors: list[FloorSeen] = field(default_factory=list)
    marks: list[Marked] = field(default_factory=list)
    copies: dict[str, Copies] = field(default_factory=dict)
    """Which streams are copies, by name."""
    reads: dict[str, list[Read]] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)
    placed: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The servers that were last chosen to keep each stream, where that was recorded."""
    others: dict[str, list[Record]] = field(default_factory=dict)
    servers: tuple[str, ...] = ()
    tags: dict[str, tuple[str, ...]] = field(default_factory=dict)
    consumers: tuple[str, ...] = ()
    quiet_at: Nanos | None = None
    ended_at: Nanos = 0
    bounds: Bounds = field(default_factory=Bounds)

    def of(self, kind: type[R]) -> list[R]:
        """Return the rarer records of one kind, in order."""
        return [record for record in self.others.get(kind.__name__, []) if isinstance(record, kind)]

    def removals(self, stream: str) -> list[Request]:
        """Return what may have removed messages, in order: deletes, purges, and publishes that roll up as purges."""
        asked = [each for each in self.asked(Action.DELETE, Action.PURGE) if each.record.target == stream]
        for publish in self.publishes.get(stream, []):
            if publish.rolls_up and publish.outcome is not Outcome.FAIL:
                where = Action.PURGE, stream
                record = Requested(publish.invoked, publish.client, 0, *where, seq=publish.seq, subject=publish.subject)
                asked.append(Request(record, publish.outcome, publish.completed))
        return sorted(asked, key=_asked_at)

    def asked(self, *actions: Action) -> list[Request]:
        """Return the requests for any of ``actions`` that may have been carried out, in order."""
        return [r for r in self.requests if r.record.action in actions and r.outcome is not Outcome.FAIL]

    def stream_terms(self, stream: str) -> StreamTerms | None:
        """Return what was last asked of the stream, or None where that was not recorded."""
        changes = self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM)
        asked = [request.record.stream for request in changes if request.record.target == stream]
        return asked[-1] if asked else None

    def possible_terms(self, stream: str) -> list[StreamTerms]:
        """Return what the stream may be like: as was asked last, or before, where that may have been heard later.

        Of several attempts at one request, one may still be on its way when another is answered.  What the servers
        granted last stands until they grant something else.
        """
        changes = [r for r in self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM) if r.record.target == stream]
        granted = [each for each in changes if each.outcome is Outcome.OK]
        late = [each for each in changes if each.completed > changes[-1].invoked or each.attempts > 1]
        terms = [each.record.stream for each in [*granted[-1:], *late] if each.record.stream is not None]
        if any(each.record.target == stream for each in self.asked(Action.CANCEL_MOVE)):  # which takes these two back
            before = self.all_terms(stream)
            terms += [replace(each, num_replicas=old.num_replicas, tags=old.tags) for each in terms for old in before]
        return terms

    def all_terms(self, stream: str) -> list[StreamTerms]:
        """Return everything that was ever asked of the stream: a server may follow old terms for a while."""
        changes = self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM)
        asked = [request.record.stream for request in changes if request.record.target == stream]
        return [terms for terms in asked if terms is not None]

    def had_wrong_clocks(self) -> bool:
        """Tell whether the clock of any server was set or ran wrong: then times say little."""
        return any(mark.detail.startswith("clock") for mark in self.marks)

    def sent_one_way(self, stream: str) -> list[Publish]:
        """Return the publishes to a stream but for those that two of its leaders may have taken, one of them late."""
        spans = overtaken_and_back(self.marks, stream, self.bounds.leader_ns)
        publishes = self.publishes.get(stream, [])
        return [each for each in publishes if not any(begin <= each.invoked <= end for begin, end in spans)]

    def may_be_gone(self, name: str) -> bool:
        """Tell whether a stream or a consumer, or its stream, may have been deleted and not created anew since."""
        names = {name, name.partition("/")[0]}
        deleted = [request.completed for request in self.asked(*DELETIONS) if request.record.target in names]
        created = [r.invoked for r in self.asked(*CREATIONS) if r.record.target == name and r.outcome is Outcome.OK]
        return bool(deleted) and max(created, default=0) <= max(deleted)

    def consumer_terms(self) -> dict[str, ConsumerTerms]:
        """Return what each consumer was last created with, where that was recorded."""
        return {
            r.record.target: r.record.consumer
            for r in self.asked(Action.CREATE_CONSUMER)
            if r.record.consumer is not None
        }


def collect(history: History, bounds: Bounds | None = None, *, without_deleted: bool = False) -> Evidence:
    """Lay out a history; an operation without an end is of unknown outcome.

    Judges look at it ``without_deleted`` streams and consumers: others may have their names, and their sequences.
    """
    evidence = Evidence(bounds=bounds or Bounds())
    running: dict[int, Publish | Read | Request] = {}
    for record in history.records:
        if isinstance(record, Invoked):
            publish = running[record.operation] = _publish(record)
            evidence.publishes.setdefault(record.stream, []).append(publish)
        elif isinstance(record, Completed):
            ended = running.pop(record.operation)
            _complete(ended, record)
            if isinstance(ended, Request) and _may_have_met_itself(evidence, ended):
                ended.outcome, ended.completed = Outcome.UNKNOWN, NEVER
            if without_deleted and isinstance(ended, Request) and ended.outcome is Outcome.OK:
                _forget(evidence, ended.record)
                _forget_late_deliveries(evidence, ended)
        elif type(record).__name__ in evidence.others:  # as most that are neither
            evidence.others[type(record).__name__].append(record)
        elif isinstance(record, Reading):
            read = running[record.operation] = Read(record)
            evidence.reads.setdefault(record.stream, []).append(read)
        elif isinstance(record, Requested):
            request = running[record.operation] = Request(record)
            evidence.requests.append(request)
        else:
            _note(evidence, record)
    return evidence


def _may_have_met_itself(evidence: Evidence, request: Request) -> bool:
    """Tell whether a deletion found nothing when leaders changed: it may have gone to two, and the first did it."""
    if request.record.action not in DELETIONS or not request.error.endswith("not found"):
        return False
    return any(mark.mark is Mark.LED and mark.at >= request.invoked for mark in evidence.marks)


def _asked_at(request: Request) -> Nanos:
    return request.invoked


def _forget(evidence: Evidence, request: Requested) -> None:
    """Drop what was told of a stream or consumer, where that is what a request has deleted."""
    if request.action not in DELETIONS:
        return
    gone = request.target
    if gone in evidence.publishes:
        evidence.publishes[gone] = [p for p in evidence.publishes[gone] if p.outcome is Outcome.UNKNOWN]
        for publish in evidence.publishes[gone]:
            publish.outlives_stream = True
    evidence.reads.pop(gone, None)
    evidence.requests = [
        each
        for each in evidence.requests
        if each.completed == NEVER or each.record.action in DELETIONS or not _is_of(each.record.target, gone)
    ]
    evidence.delivered = [each for each in evidence.delivered if not _is_of(each.consumer, gone)]
    evidence.confirmed_acks = [each for each in evidence.confirmed_acks if not _is_of(each.consumer, gone)]
    evidence.floors = [each for each in evidence.floors if not _is_of(each.consumer, gone)]
    for name, records in evidence.others.items():
        evidence.others[name] = [
            each
            for each in records
            if not (isinstance(each, Acked | Pulled) and _is_of(each.consumer, gone))
            and not (isinstance(each, Sized | StreamInfoSeen) and each.stream == gone)
            and not (isinstance(each, ConsumerInfoSeen) and _is_of(each.consumer, gone))
        ]


def _forget_late_deliveries(evidence: Evidence, created: Request) -> None:
    """Drop what was on its way to clients when the stream or consumer was deleted that had the name before.

    A new consumer may deliver before its creation is confirmed, and a new stream has none yet.
    """
    name = created.record.target
    since = created.invoked if "/" in name else created.completed
    if created.record.action in CREATIONS and any(each.record.target == name for each in evidence.asked(*DELETIONS)):
        evidence.delivered = [
            each for each in evidence.delivered if each.at >= since or not _is_of(each.consumer, name)
        ]


def _is_of(consumer: str, gone: str) -> bool:
    """Tell whether a consumer is ``gone``, or its stream is."""
    return consumer == gone or consumer.partition("/")[0] == gone


def _publish(record: Invoked) -> Publish:
    publish = Publish(record.client, record.value, record.at, record.message_id, record.subject)
    publish.expects, publish.batch, publish.connection = record.expects, record.batch, record.connection
    publish.rolls_up = record.rolls_up
    return publish


def _note(evidence: Evidence, record: Record) -> None:
    """Put aside what is no operation."""
    match record:
        case Delivered():
            evidence.delivered.append(record)
        case Observed():
            evidence.observed.setdefault(record.stream, []).append(record)
        case AckConfirmed():
            evidence.confirmed_acks.append(record)
        case FloorSeen():
            evidence.floors.append(record)
        case Marked():
            evidence.marks.append(record)
            if record.mark is Mark.JOINED:
                evidence.servers += (record.server,)
        case Copies():
            evidence.copies[record.copy] = record
        case Placed():
            evidence.placed[record.stream] = record.servers
        case Began():
            evidence.servers, evidence.tags, evidence.consumers = record.servers, record.tags, record.consumers
        case QuietedRecord():
            evidence.quiet_at = record.at
        case EndedRecord():
            evidence.ended_at = record.at
        case _:
            evidence.others[type(record).__name__] = [record]


def _complete(operation: Publish | Read | Request, end: Completed) -> None:
    if isinstance(operation, Publish):  # most are, and compiled code is quicker where it knows what it has
        _complete_publish(operation, end)
        return
    operation.outcome = end.outcome
    if end.outcome is not Outcome.UNKNOWN:
        operation.completed = end.at
    if isinstance(operation, Request):
        operation.error, operation.attempts = end.error, end.attempts
    else:
        operation.seq, operation.value = end.seq, end.value


def _complete_publish(publish: Publish, end: Completed) -> None:
    outcome = end.outcome
    publish.ended, publish.attempts, publish.duplicate = end.at, end.attempts, end.duplicate
    if publish.outlives_stream and outcome is Outcome.OK:
        return  # it may be in the next stream of that name
    publish.outcome, publish.seq, publish.error = outcome, end.seq, end.error
    if outcome is not Outcome.UNKNOWN:
        publish.completed = end.at


def _span(invoked: Nanos, completed: Nanos) -> str:
    return f"from {seconds(invoked)}" + (f" to {seconds(completed)}" if completed < NEVER else "")
