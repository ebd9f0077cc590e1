"""Stream and consumer settings, and their defaults.

Each default in this module is the value that the server applies if the field is missing from the request. Client
libraries can have different defaults than the server. A limit of 0 or -1 means "unlimited" unless the setting's
description says otherwise.
"""

from dataclasses import dataclass
from typing import Final, Literal

from refjs.reference.subjects import matches
from refjs.reference.transform import Transform

MILLISECOND: Final = 1_000_000
SECOND: Final = 1_000 * MILLISECOND
MINUTE: Final = 60 * SECOND
DEFAULT_INACTIVE_THRESHOLD: Final = 5 * SECOND
DEFAULT_ACK_WAIT: Final = 30 * SECOND

Retention = Literal["limits", "interest", "workqueue"]
Storage = Literal["file", "memory"]
AckPolicy = Literal["none", "all", "explicit", "flow_control"]
DeliverPolicy = Literal["all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject"]
PriorityPolicy = Literal["none", "overflow", "pinned_client", "prioritized"]


@dataclass(frozen=True)
class Source:
    """The origin of a mirror or source, and the messages to copy from it (STR-MIR-001, STR-SRC-001)."""

    name: str
    opt_start_seq: int = 0
    opt_start_time: int | None = None
    filter_subject: str = ""
    subject_transforms: tuple[Transform, ...] = ()
    """The source pattern of each transform is also a filter."""

    def filters(self) -> tuple[str, ...]:
        """Return the patterns of the subjects to copy."""
        return tuple(each.src or ">" for each in self.subject_transforms) or (self.filter_subject or ">",)

    def describe(self) -> str:
        """Return the text that identifies a source: its origin, its filters and its destinations."""
        destinations = [each.dest or ">" for each in self.subject_transforms] or [">"]
        return " ".join([self.name, "\f".join(self.filters()), "\f".join(destinations)])


@dataclass(frozen=True)
class Republish(Transform):
    """The subjects to republish, and where to send them."""

    headers_only: bool = False


@dataclass(frozen=True)
class ConsumerLimits:
    """The default and highest values that a stream sets for its consumers."""

    inactive_threshold: int = 0
    max_ack_pending: int = 0


@dataclass(frozen=True)
class StreamConfig:
    """The settings of a stream."""

    name: str = "S"
    retention: Retention = "limits"
    storage: Storage = "file"
    max_msgs: int = -1
    max_bytes: int = -1
    max_age: int = 0
    max_msgs_per_subject: int = -1
    max_msg_size: int = -1
    discard: Literal["old", "new"] = "old"
    """Whether a full stream removes its oldest messages or rejects new ones (STR-CFG-013)."""
    discard_new_per_subject: bool = False
    """Whether the stream rejects a new message on a subject that has reached ``max_msgs_per_subject``.

    If this setting is False, the new message replaces the oldest message on that subject.
    """
    duplicate_window: int = 0
    """How long the stream remembers a ``Nats-Msg-Id`` for deduplication.

    A duplicate window of 0 selects the default, so deduplication cannot be turned off.
    """
    first_seq: int = 0
    """The sequence number to assign to the stream's first message, or 0 to start at 1 (STR-CFG-022)."""
    allow_rollup_hdrs: bool = False
    allow_msg_ttl: bool = False
    deny_delete: bool = False
    deny_purge: bool = False
    sealed: bool = False

    # The further chapters of the guide explain the remaining settings.
    subjects: tuple[str, ...] = ()
    """The subjects that a ``Server`` routes to the stream. A lone ``JetStream`` stores every publish."""
    description: str = ""
    num_replicas: int = 1
    no_ack: bool = False
    max_consumers: int = -1
    consumer_limits: ConsumerLimits = ConsumerLimits()
    compression: Literal["none", "s2"] = "none"
    """Compression changes only what is on the disk, and not the sizes that limits count (STR-CFG-021)."""
    persist_mode: Literal["default", "async"] = "default"
    allow_direct: bool = False
    subject_delete_marker_ttl: int = 0
    allow_atomic: bool = False
    allow_batched: bool = False
    allow_msg_counter: bool = False
    allow_msg_schedules: bool = False
    subject_transform: Transform | None = None
    republish: Republish | None = None
    mirror: Source | None = None
    mirror_direct: bool = False
    sources: tuple[Source, ...] = ()

    def window(self) -> int:
        """Return the duplicate window. The default is two minutes, or ``max_age`` if that is less (STR-CFG-018).

        A mirror or a stream with sources has no default window.
        """
        return self.duplicate_window or (0 if self.origins() else min(2 * MINUTE, self.max_age or 2 * MINUTE))

    def origins(self) -> tuple[Source, ...]:
        """Return the mirror or the sources."""
        return (self.mirror,) if self.mirror else self.sources

    def captures(self, subject: str) -> bool:
        """Return whether ``subject`` belongs to the stream."""
        return any(matches(pattern, subject) for pattern in self.subjects or (">",))

    def transform(self, subject: str) -> str:
        """Return the subject under which the stream stores a message (STR-TRF-001)."""
        return (self.subject_transform.apply(subject) if self.subject_transform else None) or subject


@dataclass(frozen=True)
class ConsumerConfig:
    """The settings of a consumer, which is a durable pull consumer by default."""

    deliver_policy: DeliverPolicy = "all"
    opt_start_seq: int = 0
    opt_start_time: int | None = None
    filter_subject: str = ""
    filter_subjects: tuple[str, ...] = ()
    ack_policy: AckPolicy = "none"
    """The server's default ack policy is "none", but most client libraries send "explicit"."""
    ack_wait: int = 0
    """How long the server waits for an acknowledgement. An ack wait of 0 selects the default of 30 seconds."""
    backoff: tuple[int, ...] = ()
    """The ack waits for a message's first delivery, second delivery, and so on.

    If ``backoff`` is set, ``ack_wait`` is ignored.
    """
    max_deliver: int = -1
    """The maximum number of deliveries of one message, including the first."""
    max_ack_pending: int = 0
    """The maximum number of unacknowledged messages.

    A ``max_ack_pending`` of 0 selects the default of 1,000, and -1 means unlimited.
    """
    replay_policy: Literal["instant", "original"] = "instant"
    max_batch: int = 0
    max_waiting: int = 0
    """The maximum number of waiting pull requests. A ``max_waiting`` of 0 selects the default of 512."""
    priority_policy: PriorityPolicy = "none"
    priority_timeout: int = 2 * MINUTE
    priority_groups: tuple[str, ...] | None = None
    """The groups that pull requests may name, which share one queue. With None, requests need not name a group."""

    # The further chapters of the guide explain the remaining settings.
    description: str = ""
    num_replicas: int = 0
    max_expires: int = 0
    max_bytes: int = 0
    headers_only: bool = False
    pause_until: int | None = None
    deliver_subject: str = ""
    """The subject to which a push consumer delivers. A pull consumer has no deliver subject."""
    deliver_group: str = ""
    idle_heartbeat: int = 0
    flow_control: bool = False
    rate_limit_bps: int = 0
    durable: bool = True
    """Whether the request has a ``durable_name``. A consumer without one is ephemeral."""
    inactive_threshold: int = 0
    mem_storage: bool = False

    def filters(self) -> tuple[str, ...]:
        """Return the filter patterns. An empty result means that the consumer receives every subject."""
        return (self.filter_subject,) if self.filter_subject else self.filter_subjects

    def accepts(self, subject: str) -> bool:
        """Return whether ``subject`` passes the consumer's filters (CON-CFG-010, CON-CFG-011)."""
        if "" in subject.split("."):  # Only a transform can store a subject with an empty token (STR-TRF-006).
            return not self.filters()
        return not self.filters() or any(matches(pattern, subject) for pattern in self.filters())

    def wait_after(self, num_delivered: int) -> int:
        """Return how long the server waits for an ack after a message's n-th delivery (CON-ACK-011).

        If a message has been delivered more times than ``backoff`` has entries, the last entry is used. The
        wait is at least a millisecond, so that a backoff of 0 cannot cause endless redeliveries at one instant.
        """
        waits = self.backoff or (self.ack_wait or DEFAULT_ACK_WAIT,)
        return max(waits[min(num_delivered, len(waits)) - 1], MILLISECOND)

    def waiting_limit(self) -> int:
        """Return the maximum number of waiting pull requests."""
        return self.max_waiting if self.max_waiting > 0 else 512
