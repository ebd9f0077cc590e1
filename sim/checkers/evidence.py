"""Indexes a history for the checkers by pairing operations with their results and grouping other records by type.

Records that only one or two checkers need are stored in time order in ``Evidence.others``. A checker calls
``Evidence.of`` to retrieve all records of one type from ``Evidence.others``.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, final

from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND, MINUTE, SECOND, Nanos, Seq
from sim.checkers.uptimes import deposed_then_reelected_spans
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
from sim.histories.unknown import UNKNOWN, Unknown
from sim.plans.actions import AddConsumer
from sim.plans.plan import BadPlanError, Plan, plan_of
from sim.world.world import NEVER

CREATIONS: Final = (Action.CREATE_STREAM, Action.CREATE_CONSUMER)
DELETIONS: Final = (Action.DELETE_STREAM, Action.DELETE_CONSUMER)
_NO_FAULTS: Final = (Mark.STARTED, Mark.TERM, Mark.LED)


@final
class Publish:  # A dataclass would be slower, because mypyc does not compile a generated ``__init__``.
    """One publish operation, with its invocation and the result that the client saw."""

    __slots__ = (
        "acknowledged",
        "attempts",
        "batch",
        "client",
        "connection",
        "duplicate",
        "effective_by",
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
        "waited_until",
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
        self.effective_by = NEVER
        """The time by which the publish has taken effect, if at all. The checkers need a bound for every outcome."""
        self.seq: Seq = 0
        self.duplicate = False
        self.attempts = 1
        self.error = ""
        self.waited_until = NEVER
        self.acknowledged = False
        """Whether the client received an ack. The outcome remains unknown if the publish outlives its stream."""
        self.outlives_stream = False
        """Whether the stream was deleted while this publish was in flight.

        A message that was in flight during a stream deletion may be in the deleted stream or in a later stream with the
        same name.
        """

    @property
    def completed(self) -> Nanos | Unknown:
        """The time at which the client learnt the outcome, or ``UNKNOWN`` if it never did."""
        return _time_or_unknown(self.effective_by)

    @property
    def ended(self) -> Nanos | Unknown:
        """The time at which the client got a response or gave up, or ``UNKNOWN`` if it was still waiting."""
        return _time_or_unknown(self.waited_until)

    @property
    def key(self) -> str:
        """The deduplication key: the message ID, or the value if the publish has no message ID."""
        return self.message_id or self.value

    def __str__(self) -> str:
        if self.outcome is Outcome.OK:
            result = f"acknowledged as {'a duplicate of ' if self.duplicate else ''}sequence {self.seq}"
        else:
            result = _format_outcome(self.outcome, self.error)
        subject = f" on {self.subject}" if self.subject else ""
        return (
            f"publish {self.value}{subject} by {self.client} ({result}, "
            f"{_format_time_span(self.invoked, self.effective_by)})"
        )


@final
@dataclass(slots=True)
class Read:
    """One read operation, with its request and its result. A sequence of 0 means that no message was found."""

    record: Reading
    outcome: Outcome = Outcome.UNKNOWN
    effective_by: Nanos = NEVER
    seq: Seq = 0
    value: str = ""

    @property
    def completed(self) -> Nanos | Unknown:
        """The time at which the client learnt the outcome, or ``UNKNOWN`` if it never did."""
        return _time_or_unknown(self.effective_by)

    @property
    def invoked(self) -> Nanos:
        """The time at which the client sent the read request."""
        return self.record.at

    def __str__(self) -> str:
        record = self.record
        wanted = f"the last message on {record.subject}" if record.subject else f"sequence {record.seq}"
        return (
            f"read of {wanted} in {record.stream} by {record.client} "
            f"({_format_time_span(self.invoked, self.effective_by)})"
        )


@final
@dataclass(slots=True)
class Request:
    """One JetStream API request and its outcome."""

    record: Requested
    outcome: Outcome = Outcome.UNKNOWN
    effective_by: Nanos = NEVER
    error: str = ""
    attempts: int = 1

    @property
    def completed(self) -> Nanos | Unknown:
        """The time at which the client learnt the outcome, or ``UNKNOWN`` if it never did."""
        return _time_or_unknown(self.effective_by)

    @property
    def invoked(self) -> Nanos:
        """The time at which the client sent the request."""
        return self.record.at

    def __str__(self) -> str:
        record = self.record
        options = {"sequence": record.seq, "filter": record.subject, "keep": record.keep, "server": record.server}
        given = ", ".join([f"{name} {value}" for name, value in options.items() if value])
        asked = f"{record.action} {record.target}{f' with {given}' if given else ''} by {record.client}"
        span = _format_time_span(self.invoked, self.effective_by)
        return f"{asked} ({_format_outcome(self.outcome, self.error)}, {span})"


@final
@dataclass(slots=True)
class Bounds:
    """The time limits that the checkers apply, such as the election deadline and the duplicate window."""

    leader_ns: Nanos = 19 * SECOND
    """The time allowed for an election: twice the longest election timeout plus a round trip (CLU-MET-004)."""
    dedup_window_ns: Nanos = 2 * MINUTE
    answer_ns: Nanos = 10 * SECOND
    """The extra time that a client gets to find a new leader if it sent its request before the election."""
    pull_ns: Nanos = 0
    """The time after which a client gives up on a pull and sends a new pull.

    A value of 0 disables the check for unanswered pulls.
    """
    floor_ns: Nanos = 0
    """The interval at which a client polls consumer info, or 0 if no client polls."""
    clock_ns: Nanos = SECOND
    """The tolerance for clock differences and for response latency when no faults are active."""


@final
@dataclass(slots=True)
class Evidence:
    """The indexed records of a history, as input for the checkers. Publishes are in invocation order."""

    publishes: dict[str, list[Publish]] = field(default_factory=dict)
    observed: dict[str, list[Observed]] = field(default_factory=dict)
    delivered: list[Delivered] = field(default_factory=list)
    repeated: list[Delivered] = field(default_factory=list)
    """The copies of deliveries that a server has repeated after a fault. They are not in ``delivered``."""
    confirmed_acks: list[AckConfirmed] = field(default_factory=list)
    floors: list[FloorSeen] = field(default_factory=list)
    marks: list[Marked] = field(default_factory=list)
    copies: dict[str, Copies] = field(default_factory=dict)
    """The streams that mirror or source another stream, by name."""
    reads: dict[str, list[Read]] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)
    placed: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The most recently recorded placement of each stream, as a tuple of server names."""
    others: dict[str, list[Record]] = field(default_factory=dict)
    servers: tuple[str, ...] = ()
    tags: dict[str, tuple[str, ...]] = field(default_factory=dict)
    consumers: tuple[str, ...] = ()
    quiet_at: Nanos | None = None
    ended_at: Nanos = 0
    bounds: Bounds = field(default_factory=Bounds)
    plan: Plan | None = None
    """The plan of a simulated run, or None if the history has no plan that this version can read."""
    created_at: dict[str, Nanos] = field(default_factory=dict)
    """When the last successful creation of each name was confirmed. A deletion does not drop this record."""

    def of[R: Record](self, kind: type[R]) -> list[R]:
        """Return the records of the given type from ``others``, in time order."""
        return [record for record in self.others.get(kind.__name__, []) if isinstance(record, kind)]

    def removals(self, stream: str) -> list[Request]:
        """Return the requests that may have removed messages, in order. A rollup publish counts as a purge."""
        asked = [each for each in self.asked(Action.DELETE, Action.PURGE) if each.record.target == stream]
        for publish in self.publishes.get(stream, []):
            if publish.rolls_up and publish.outcome is not Outcome.FAIL:
                where = Action.PURGE, stream
                record = Requested(publish.invoked, publish.client, 0, *where, seq=publish.seq, subject=publish.subject)
                asked.append(Request(record, publish.outcome, publish.effective_by))
        return sorted(asked, key=_invocation_time)

    def asked(self, *actions: Action) -> list[Request]:
        """Return the requests for any of ``actions`` that may have been executed, in order."""
        return [r for r in self.requests if r.record.action in actions and r.outcome is not Outcome.FAIL]

    def stream_terms(self, stream: str) -> StreamTerms | None:
        """Return the most recently requested configuration of a stream, or None if no request was recorded."""
        changes = self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM)
        asked = [request.record.stream for request in changes if request.record.target == stream]
        return asked[-1] if asked else None

    def possible_terms(self, stream: str, at: Nanos = NEVER) -> list[StreamTerms]:
        """Return the configurations that a stream may have at a time after the last request, by default at the end.

        The network can delay a stream update so that it arrives after an update that was sent later. A retried request
        can also have one attempt still in flight after another attempt got a response. The last confirmed configuration
        remains valid until the servers confirm a different configuration.
        """
        changes = [r for r in self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM) if r.record.target == stream]
        granted = [each for each in changes if each.outcome is Outcome.OK and each.effective_by < at]
        late = [each for each in changes if each.effective_by > changes[-1].invoked or each.attempts > 1]
        terms = [each.record.stream for each in [*granted[-1:], *late] if each.record.stream is not None]
        # Cancelling a stream move restores the stream's previous replica count and placement tags.
        if any(each.record.target == stream for each in self.asked(Action.CANCEL_MOVE)):
            before = self.all_terms(stream)
            terms += [replace(each, num_replicas=old.num_replicas, tags=old.tags) for each in terms for old in before]
        return terms

    def all_terms(self, stream: str) -> list[StreamTerms]:
        """Return every configuration ever requested for a stream. A server may briefly use an old configuration."""
        changes = self.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM)
        asked = [request.record.stream for request in changes if request.record.target == stream]
        return [terms for terms in asked if terms is not None]

    def had_wrong_clocks(self) -> bool:
        """Return whether any server's clock jumped or drifted, which makes recorded times unreliable."""
        return bool(self.clock_faults())

    def clock_faults(self) -> list[Marked]:
        """Return the records of the faults that made a clock jump or drift, and of the ends of these faults."""
        return [mark for mark in self.marks if mark.detail.startswith("clock")]

    def sent_one_way(self, stream: str) -> list[Publish]:
        """Return the publishes to a stream, except those that two different leaders may both have accepted."""
        spans = deposed_then_reelected_spans(self.marks, stream, self.bounds.leader_ns)
        publishes = self.publishes.get(stream, [])
        return [each for each in publishes if not any(begin <= each.invoked <= end for begin, end in spans)]

    def may_be_gone(self, name: str) -> bool:
        """Return whether a stream, a consumer or the consumer's stream may have been deleted and not recreated."""
        names = {name, name.partition("/")[0]}
        deleted = [request.effective_by for request in self.asked(*DELETIONS) if request.record.target in names]
        created = [r.invoked for r in self.asked(*CREATIONS) if r.record.target == name and r.outcome is Outcome.OK]
        return (bool(deleted) and max(created, default=0) <= max(deleted)) or self._may_be_deleted_as_inactive(name)

    def _may_be_deleted_as_inactive(self, name: str) -> bool:
        """Return whether a consumer of the plan may have received no pull request for its ``inactive_threshold``."""
        actions = () if self.plan is None else self.plan.clients or ()
        added = [each for each in actions if isinstance(each, AddConsumer) and f"{each.stream}/{each.consumer}" == name]
        threshold = added[0].config.get("inactive_threshold") if added else None
        if not isinstance(threshold, int) or threshold <= 0:
            return False
        # A pull request may be lost from the first fault until both the metadata group and the stream have a leader.
        begin = min((mark.at for mark in self.marks if mark.mark not in _NO_FAULTS), default=NEVER)
        end = NEVER if self.quiet_at is None else self.quiet_at + 2 * self.bounds.leader_ns
        pulls = [each.at for each in self.of(Pulled) if each.consumer == name and not begin <= each.at <= end]
        times = [added[0].at_ms * MILLISECOND, *pulls, self.ended_at]
        idle = max(later - earlier for earlier, later in pairwise(times))
        return idle + self.bounds.clock_ns >= threshold or self.had_wrong_clocks()

    def consumer_terms(self) -> dict[str, ConsumerTerms]:
        """Return the configuration from the most recent recorded create request of each consumer."""
        return {
            r.record.target: r.record.consumer
            for r in self.asked(Action.CREATE_CONSUMER)
            if r.record.consumer is not None
        }


def collect(history: History, bounds: Bounds | None = None, *, without_deleted: bool = False) -> Evidence:
    """Index a history for the checkers. An operation with no completion record has an unknown outcome.

    ``without_deleted`` drops the records of deleted streams and consumers. The checkers must ignore deleted streams and
    consumers, because a new stream or consumer can reuse the same name and sequence numbers.
    """
    evidence = Evidence(bounds=bounds or Bounds())
    with suppress(BadPlanError):
        evidence.plan = plan_of(history)
    running: dict[int, Publish | Read | Request] = {}
    for record in history.records:
        if isinstance(record, Invoked):
            publish = running[record.operation] = _publish_from_record(record)
            evidence.publishes.setdefault(record.stream, []).append(publish)
        elif isinstance(record, Completed):
            ended = running.pop(record.operation)
            _complete_operation(ended, record)
            if isinstance(ended, Request) and _may_be_repeated_delete(evidence, ended):
                ended.outcome, ended.effective_by = Outcome.UNKNOWN, NEVER
            if isinstance(ended, Request) and ended.outcome is Outcome.OK and ended.record.action in CREATIONS:
                evidence.created_at[ended.record.target] = ended.effective_by
            if (
                without_deleted
                and isinstance(ended, Request)
                and (ended.outcome is Outcome.OK or _was_deleted_by_earlier_try(ended))
            ):
                _drop_records_if_deleted(evidence, ended.record)
                _drop_deliveries_of_deleted_asset(evidence, ended)
        # Most records that are neither invocations nor completions take this fast path.
        elif type(record).__name__ in evidence.others:
            evidence.others[type(record).__name__].append(record)
        elif isinstance(record, Reading):
            read = running[record.operation] = Read(record)
            evidence.reads.setdefault(record.stream, []).append(read)
        elif isinstance(record, Requested):
            request = running[record.operation] = Request(record)
            evidence.requests.append(request)
        else:
            _store_non_operation_record(evidence, record)
    if without_deleted:
        _drop_stale_stream_infos(evidence)
        _drop_repeated_deliveries(evidence)
    return evidence


def _drop_repeated_deliveries(evidence: Evidence) -> None:
    """Count a delivery once if a server has repeated it because a fault may have lost it (CON-DLV-011).

    A delivery that an ack wait would bring again is never repeated with the same numbers, so its copy stays.
    """
    terms = evidence.consumer_terms()
    since = min((mark.at for mark in evidence.marks if mark.mark not in _NO_FAULTS), default=NEVER)
    seen: set[tuple[str, Seq, Seq, int]] = set()
    kept: list[Delivered] = []
    for each in evidence.delivered:
        numbers, own = (each.consumer, each.consumer_seq, each.seq, each.delivery), terms.get(each.consumer)
        is_last = own is not None and (own.ack_policy != "explicit" or 0 < own.max_deliver <= each.delivery)
        is_repeat = is_last and each.consumer_seq > 0 and each.at >= since and numbers in seen
        (evidence.repeated if is_repeat else kept).append(each)
        seen.add(numbers)
    evidence.delivered = kept


def _may_be_repeated_delete(evidence: Evidence, request: Request) -> bool:
    """Return whether a delete request may have failed with "not found" because the request was executed twice.

    During a leader change, one delete request can reach both the old leader and the new leader. One leader may then
    execute the deletion while the other leader replies "not found".
    """
    if request.record.action not in DELETIONS or not request.error.endswith("not found"):
        return False
    return any(mark.mark is Mark.LED and mark.at >= request.invoked for mark in evidence.marks)


def _was_deleted_by_earlier_try(request: Request) -> bool:
    """Return whether a repeated delete request found its stream gone, so that an earlier attempt took effect."""
    is_deletion = request.record.action is Action.DELETE_STREAM
    return is_deletion and request.outcome is Outcome.UNKNOWN and request.error == "stream not found"


def _invocation_time(request: Request) -> Nanos:
    return request.invoked


def _drop_records_if_deleted(evidence: Evidence, request: Requested) -> None:
    """Drop the records of a stream or consumer if ``request`` deleted it."""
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
        if each.effective_by == NEVER
        or each.record.action in DELETIONS
        or not _is_covered_by_deletion(each.record.target, gone)
    ]
    evidence.delivered = [each for each in evidence.delivered if not _is_covered_by_deletion(each.consumer, gone)]
    evidence.confirmed_acks = [
        each for each in evidence.confirmed_acks if not _is_covered_by_deletion(each.consumer, gone)
    ]
    evidence.floors = [each for each in evidence.floors if not _is_covered_by_deletion(each.consumer, gone)]
    for name, records in evidence.others.items():
        evidence.others[name] = [
            each
            for each in records
            if not (isinstance(each, Acked | Pulled) and _is_covered_by_deletion(each.consumer, gone))
            and not (isinstance(each, Sized | StreamInfoSeen) and each.stream == gone)
            and not (isinstance(each, ConsumerInfoSeen) and _is_covered_by_deletion(each.consumer, gone))
        ]


def _drop_deliveries_of_deleted_asset(evidence: Evidence, created: Request) -> None:
    """Drop the deliveries that were still in flight from a deleted stream or consumer with the same name.

    A new consumer can deliver messages before its creation is confirmed. A new stream cannot deliver messages before
    its creation is confirmed, because the stream has no consumers yet.
    """
    name = created.record.target
    since = created.invoked if "/" in name else created.effective_by
    if created.record.action in CREATIONS and any(each.record.target == name for each in evidence.asked(*DELETIONS)):
        evidence.delivered = [
            each for each in evidence.delivered if each.at >= since or not _is_covered_by_deletion(each.consumer, name)
        ]


def _drop_stale_stream_infos(evidence: Evidence) -> None:
    """Drop the stream info that was requested before a deletion was confirmed, and that arrived after it."""
    deleted = {
        each.record.target: each.effective_by for each in evidence.asked(*DELETIONS) if each.outcome is Outcome.OK
    }
    evidence.others[StreamInfoSeen.__name__] = [
        each for each in evidence.of(StreamInfoSeen) if each.since >= deleted.get(each.stream, 0)
    ]


def _is_covered_by_deletion(consumer: str, gone: str) -> bool:
    """Return whether ``gone`` is the name of the consumer or of the consumer's stream."""
    return consumer == gone or consumer.partition("/")[0] == gone


def _publish_from_record(record: Invoked) -> Publish:
    publish = Publish(record.client, record.value, record.at, record.message_id, record.subject)
    publish.expects, publish.batch, publish.connection = record.expects, record.batch, record.connection
    publish.rolls_up = record.rolls_up
    return publish


def _store_non_operation_record(evidence: Evidence, record: Record) -> None:
    """Store a history record that is neither the invocation nor the completion of a client operation."""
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


def _complete_operation(operation: Publish | Read | Request, end: Completed) -> None:
    # Most operations are publishes, and compiled code is faster when it knows the exact type.
    if isinstance(operation, Publish):
        _complete_publish(operation, end)
        return
    operation.outcome = end.outcome
    if end.outcome is not Outcome.UNKNOWN:
        operation.effective_by = end.at
    if isinstance(operation, Request):
        operation.error, operation.attempts = end.error, end.attempts
    else:
        operation.seq, operation.value = end.seq, end.value


def _complete_publish(publish: Publish, end: Completed) -> None:
    outcome = end.outcome
    publish.waited_until, publish.attempts, publish.duplicate = end.at, end.attempts, end.duplicate
    publish.acknowledged = outcome is Outcome.OK
    if publish.outlives_stream and outcome is Outcome.OK:
        return  # The message may be in a later stream with the same name.
    publish.outcome, publish.seq, publish.error = outcome, end.seq, end.error
    if outcome is not Outcome.UNKNOWN:
        publish.effective_by = end.at


def _time_or_unknown(time: Nanos) -> Nanos | Unknown:
    return time if time < NEVER else UNKNOWN


def _format_outcome(outcome: Outcome, error: str) -> str:
    word = "succeeded" if outcome is Outcome.OK else "failed" if outcome is Outcome.FAIL else "outcome unknown"
    return f"{word}: {error}" if error else word


def _format_time_span(invoked: Nanos, completed: Nanos) -> str:
    return f"{seconds(invoked)} to {seconds(completed)}" if completed < NEVER else f"sent at {seconds(invoked)}"


def describe_delivery(delivered: Delivered) -> str:
    """Name a delivery in the text of a violation."""
    message = f"{delivered.value} (sequence {delivered.seq})"
    return f"delivery of {message} from {delivered.consumer} to {delivered.client}"


def describe_pull_request(pull: Pulled) -> str:
    """Name a pull request in the text of a violation."""
    return f"pull request {pull.pull} to {pull.consumer} by {pull.client} (sent at {seconds(pull.at)})"


def describe_info_request(info: StreamInfoSeen | ConsumerInfoSeen) -> str:
    """Name a stream info or consumer info request in the text of a violation."""
    target = f"stream {info.stream}" if isinstance(info, StreamInfoSeen) else f"consumer {info.consumer}"
    return f"info request for {target} by {info.client} (sent at {seconds(info.since)})"


def describe_reported_value(info: StreamInfoSeen | ConsumerInfoSeen | FloorSeen, value: object) -> str:
    """Return the clause that says which server reported ``value``."""
    return f"{info.server or 'a server'} reported {value}"
