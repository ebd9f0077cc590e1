"""The bounded record of a test server's decisions.

Each kind of data has its own limit, so that heavy traffic cannot push out a rare event such as the deletion of a
consumer. The record holds no payloads and no credentials.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from heapq import merge
from typing import Final, final

from refjs.core.types.config import ConsumerConfig
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos, Seq
from refjs.explain_rules.causes import SEVERITIES, Severity

ROUTINE_MAX: Final = 50_000
"""The number of routine decisions to keep: stored messages, deliveries, acks and removals by a limit."""
RARE_MAX: Final = 10_000
"""The number of all other decisions to keep."""
WARNINGS_MAX: Final = 1_000
SUBJECTS_MAX: Final = 10_000
"""The number of subjects for which the most recent publish is kept."""
_CREATED: Final = ("file_stream_created", "memory_stream_created")
CONSUMER_CREATED: Final = ("consumer_created", "started_later")
CONSUMER_ENDED: Final = ("deleted_for_inactivity", "ordered_consumer_ended", "consumer_deleted")

type ClientKey = tuple[int, int]
"""The identity of a connection: the number of its server's start, and its connection ID."""


@final
@dataclass(slots=True)
class Decision:
    """A decision of the server, or a current condition that blocks something.

    ``cause`` is a stable identifier for programs. ``text`` describes the decision, ``rule`` is its ID in the rule
    catalogue, and ``change`` says what would lead to another decision. The remaining fields say what it concerns.
    """

    cause: str
    text: str
    rule: str = ""
    change: str = ""
    at: Nanos = 0
    account: str = ""
    stream: str = ""
    consumer: str = ""
    seqs: tuple[range, ...] = ()
    subject: str = ""
    msg_id: str = ""
    has_ttl: bool = False
    """Whether a stored message has a ``Nats-TTL`` header."""
    client: str = ""
    connection: ClientKey | None = None
    count: int = 1
    """The number of times that a client made the same mistake. ``at`` is the time of the most recent occurrence."""
    serial: int = 0
    evidence: str = ""
    """The observations behind ``text``, unless ``text`` states them itself."""
    is_inferred: bool = False
    """Whether ``text`` is a conclusion from ``evidence``, which could have another explanation."""
    command: str = ""
    """The ``nats`` command that removes the cause, if one does."""
    level: Severity | None = None
    """The severity, if it differs from the usual severity of the cause."""
    config: ConsumerConfig | None = None
    """The configuration of a consumer that was created."""
    caution: str = ""
    """What is lost by running ``command`` or by following ``change``."""
    servers: tuple[str, ...] = ()
    root: Decision | None = None
    """The cause of this finding, if the rule that made the finding knows it."""
    effects: tuple[Decision, ...] = ()

    @property
    def severity(self) -> Severity:
        """How serious the finding is."""
        return SEVERITIES.get(self.cause, Severity.NOTE) if self.level is None else self.level

    def mark_as_inferred(self, evidence: str) -> Decision:
        """Mark the decision as a conclusion from ``evidence``, and return it."""
        self.evidence, self.is_inferred = evidence, True
        return self

    @property
    def is_removal(self) -> bool:
        """Whether the decision removed the messages at ``seqs``, or acknowledged them without storing them."""
        return self.cause.startswith("removed_") or self.cause == "no_interest"

    def is_about_seq(self, seq: Seq) -> bool:
        """Return whether the decision is about the message at ``seq``."""
        return any(seq in each for each in self.seqs)

    def to_json(self) -> dict[str, object]:
        """Return the decision as a JSON object, without its empty fields."""
        fields: dict[str, object] = {
            "cause": self.cause,
            "decision": self.text,
            "time": format_time(self.at),
            "rule": self.rule,
            "change": self.change,
            "command": self.command,
            "caution": self.caution,
            "servers": list(self.servers),
            "severity": self.severity.name.lower(),
            "basis": "inferred" if self.is_inferred else "seen",
            "evidence": self.evidence,
            "account": self.account,
            "stream": self.stream,
            "consumer": self.consumer,
            "subject": self.subject,
            "client": self.client,
            "count": self.count if self.count > 1 else 0,
        }
        return {name: value for name, value in fields.items() if value}


def list_with_effects(found: list[Decision]) -> list[dict[str, object]]:
    """Return the findings as JSON. Each is followed by its effects, whose field ``effect_of`` holds its index."""
    listed: list[dict[str, object]] = []
    for each in found:
        index = len(listed)
        listed += [each.to_json(), *(effect.to_json() | {"effect_of": index} for effect in each.effects)]
    return listed


def decisions_since_creation(past: list[Decision], causes: tuple[str, ...] = _CREATED) -> list[Decision]:
    """Return the decisions from the last one with one of the ``causes``, which by default create a stream."""
    return past[max((index for index, each in enumerate(past) if each.cause in causes), default=0) :]


def single_seq_ranges(seq: Seq) -> tuple[range, ...]:
    """Return the ``seqs`` of a decision about one message."""
    return (range(seq, seq + 1),)


@final
@dataclass(slots=True)
class Delivery:
    """The most recent delivery of one message by one consumer."""

    count: int
    at: Nanos
    decision: Decision
    previous_at: Nanos = 0
    ack_wait: Nanos = 0
    deadline: Nanos = 0
    """The time at which the message is due for redelivery, or 0 if the deadline is unknown."""
    nak_delay: Nanos | None = None
    """The delay that a client requested with a nak of this delivery, or None if no client sent a nak."""
    follows_nak: bool = False
    is_acked: bool = False


@final
@dataclass(slots=True)
class Publication:
    """The most recent publish on one subject, and the clients that received it."""

    at: Nanos
    serial: int
    client: str
    reply: str
    """The reply subject, or an empty string if the message was not a request."""
    hid_echo: bool
    """Whether the publisher subscribed to the subject itself but had turned ``echo`` off."""
    had_receiver: bool = True
    """Whether any client, stream, service or other server received the message."""
    receivers: list[str] = field(default_factory=list)


def put_and_evict_oldest[Key, Value](table: OrderedDict[Key, Value], key: Key, value: Value, limit: int) -> None:
    """Store ``value`` as the newest entry of ``table``, and drop the oldest entry if the table exceeds ``limit``."""
    table[key] = value
    table.move_to_end(key)
    if len(table) > limit:
        table.popitem(last=False)


@final
class Record:
    """The recent decisions of one server or one cluster."""

    def __init__(self) -> None:
        self.routine: deque[Decision] = deque(maxlen=ROUTINE_MAX)
        self.rare: deque[Decision] = deque(maxlen=RARE_MAX)
        self.warnings: OrderedDict[tuple[str, ...], Decision] = OrderedDict()
        self.deliveries: OrderedDict[tuple[str, str, str, Seq], Delivery] = OrderedDict()
        """The most recent deliveries, by account, stream, consumer and sequence."""
        self.publications: OrderedDict[tuple[str, str], Publication] = OrderedDict()
        self.leaders: OrderedDict[str, tuple[str, Nanos]] = OrderedDict()
        """The last known leader of each Raft group, and when it was seen to replace another one."""
        self.serial = 0

    def add(self, decision: Decision, *, is_routine: bool = False) -> Decision:
        """Append a decision to the record and return it."""
        self.serial += 1
        decision.serial = self.serial
        (self.routine if is_routine else self.rare).append(decision)
        return decision

    def warn(self, mistake: Decision) -> None:
        """Record a client's mistake. Repetitions by the same client on the same consumer or subject are counted."""
        place = mistake.consumer or mistake.subject or mistake.text
        key = (mistake.cause, mistake.client, mistake.account, mistake.stream, place)
        known = self.warnings.get(key)
        self.add(mistake, is_routine=known is not None)
        if known is not None:
            mistake.count = known.count + 1
        put_and_evict_oldest(self.warnings, key, mistake, WARNINGS_MAX)

    def note_leader(self, group: str, server: str, now: Nanos) -> Nanos:
        """Remember the leader of a group. Return when a change of leader was last noticed, or 0 if none was."""
        known, since = self.leaders.get(group, (server, 0))
        put_and_evict_oldest(self.leaders, group, (server, since if known == server else now), RARE_MAX)
        return self.leaders[group][1]

    def select_decisions(self, wanted: Callable[[Decision], bool]) -> list[Decision]:
        """Return the decisions for which ``wanted`` is true, oldest first."""
        return list(merge(filter(wanted, self.routine), filter(wanted, self.rare), key=lambda each: each.serial))

    def stream_decisions(self, account: str, stream: str) -> list[Decision]:
        """Return the decisions about a stream, without those about an earlier stream that had the same name."""
        return decisions_since_creation(
            self.select_decisions(lambda each: each.stream == stream and each.account == account)
        )

    def has_dropped_decisions(self) -> bool:
        """Return whether the record has dropped any decision."""
        return self.serial > len(self.routine) + len(self.rare)
