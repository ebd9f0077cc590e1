"""The stream and consumer configurations that clients send.

The configuration fields have the same names as the JSON fields of the JetStream API, so the codec needs no translation
table. A configuration object holds the values that apply after the server has filled in defaults. ``stream.config`` and
``consumer.config`` validate combinations of values (rules STR-CFG and CON-CFG).
"""

from dataclasses import field
from enum import StrEnum, unique
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos, Seq

NOT_IN_NAME: Final = " \t\r\n\f.*>/\\"
"""The characters that are not allowed in a stream or consumer name (STR-CFG-001)."""

REQUIRED_LEVEL: Final = "_nats.req.level"
"""The metadata key for the API level that a stream or consumer requires."""
SERVER_METADATA: Final = ("_nats.ver", "_nats.level", REQUIRED_LEVEL)
"""The metadata keys that are reserved for the server (STR-CFG-037)."""


@unique
class Retention(StrEnum):
    """The retention policy, which determines when a stored message can be removed (STR-CFG-006)."""

    LIMITS = "limits"
    INTEREST = "interest"
    WORK_QUEUE = "workqueue"


@unique
class Discard(StrEnum):
    """Whether a stream at its limit discards the oldest message or rejects the new message (STR-CFG-013)."""

    OLD = "old"
    NEW = "new"


@unique
class StorageKind(StrEnum):
    """Whether a stream stores its messages in files or in memory (STR-CFG-015)."""

    FILE = "file"
    MEMORY = "memory"


@unique
class Compression(StrEnum):
    """The compression algorithm for the blocks of a file stream (STR-CFG-021)."""

    NONE = "none"
    S2 = "s2"


@unique
class PersistMode(StrEnum):
    """Whether a publish is acknowledged after the message is written, or possibly before (STR-CFG-035)."""

    DEFAULT = "default"
    ASYNC = "async"


@unique
class DeliverPolicy(StrEnum):
    """The position in the stream at which a consumer starts delivering (CON-CFG-004)."""

    ALL = "all"
    LAST = "last"
    NEW = "new"
    BY_START_SEQUENCE = "by_start_sequence"
    BY_START_TIME = "by_start_time"
    LAST_PER_SUBJECT = "last_per_subject"


@unique
class AckPolicy(StrEnum):
    """How a consumer's deliveries must be acknowledged (CON-CFG-006)."""

    NONE = "none"
    ALL = "all"
    EXPLICIT = "explicit"
    FLOW_CONTROL = "flow_control"


@unique
class ReplayPolicy(StrEnum):
    """The rate at which a consumer replays stored messages (CON-CFG-012)."""

    INSTANT = "instant"
    ORIGINAL = "original"


@unique
class PriorityPolicy(StrEnum):
    """The policy that decides which waiting pull request is served first (CON-CFG-028)."""

    NONE = "none"
    OVERFLOW = "overflow"
    PINNED_CLIENT = "pinned_client"
    PRIORITIZED = "prioritized"


@final
@dataclass(slots=True)
class Placement:
    """The constraints on which servers hold a stream, which a standalone server ignores (STR-CFG-019).

    A placement whose ``tags`` is None differs from a placement with an empty list of tags.
    """

    cluster: str = ""
    tags: list[str] | None = None
    preferred: str = ""


@final
@dataclass(slots=True)
class ConsumerLimits:
    """The default and maximum settings for a stream's consumers. A value of 0 means no limit (STR-CFG-028)."""

    inactive_threshold: Nanos = 0
    max_ack_pending: int = 0


@final
@dataclass(slots=True)
class SubjectTransform:
    """A mapping from subjects that match ``src`` to ``dest`` (STR-TRF-001).

    If ``dest`` is empty, matching subjects are left unchanged.
    """

    src: str = ""
    dest: str = ""


@final
@dataclass(slots=True)
class ExternalStream:
    """The API prefix and the delivery prefix for reaching a stream in another account or domain."""

    api: str = ""
    deliver: str = ""


@final
@dataclass(slots=True)
class SourceConsumer:
    """An existing consumer that a mirror or source uses to copy messages (STR-MIR-001)."""

    name: str = ""
    deliver_subject: str = ""


@final
@dataclass(slots=True)
class StreamSource:
    """The origin stream of a mirror or a source (STR-MIR-001, STR-SRC-001)."""

    name: str = ""
    opt_start_seq: Seq = 0
    opt_start_time: Nanos | None = None
    filter_subject: str = ""
    subject_transforms: list[SubjectTransform] = field(default_factory=list)
    external: ExternalStream | None = None
    consumer: SourceConsumer | None = None


@final
@dataclass(slots=True)
class Republish:
    """A rule that republishes stored messages whose subjects match ``src`` to ``dest`` (STR-RPB-001)."""

    src: str = ""
    dest: str = ""
    headers_only: bool = False


@final
@dataclass(slots=True)
class StreamConfig:
    """A stream's configuration. A limit of -1 means unlimited, and durations are in nanoseconds."""

    name: str = ""
    description: str = ""
    subjects: list[str] = field(default_factory=list)
    retention: Retention = Retention.LIMITS
    max_consumers: int = -1
    max_msgs: int = -1
    max_bytes: int = -1
    max_age: Nanos = 0
    max_msgs_per_subject: int = -1
    max_msg_size: int = -1
    discard: Discard = Discard.OLD
    discard_new_per_subject: bool = False
    storage: StorageKind = StorageKind.FILE
    num_replicas: int = 1
    no_ack: bool = False
    duplicate_window: Nanos = 0
    placement: Placement | None = None
    mirror: StreamSource | None = None
    sources: list[StreamSource] = field(default_factory=list)
    compression: Compression = Compression.NONE
    first_seq: Seq = 0
    subject_transform: SubjectTransform | None = None
    republish: Republish | None = None
    allow_direct: bool = False
    mirror_direct: bool = False
    sealed: bool = False
    deny_delete: bool = False
    deny_purge: bool = False
    allow_rollup_hdrs: bool = False
    allow_msg_ttl: bool = False
    subject_delete_marker_ttl: Nanos = 0
    allow_msg_counter: bool = False
    allow_atomic: bool = False
    allow_msg_schedules: bool = False
    persist_mode: PersistMode = PersistMode.DEFAULT
    allow_batched: bool = False
    consumer_limits: ConsumerLimits = field(default_factory=ConsumerLimits)
    metadata: dict[str, str] = field(default_factory=dict)


@final
@dataclass(slots=True)
class ConsumerConfig:
    """A consumer's configuration. A limit of -1 means unlimited, and durations are in nanoseconds.

    ``opt_start_time`` is None if it is not set.
    """

    durable_name: str = ""
    name: str = ""
    description: str = ""
    deliver_policy: DeliverPolicy = DeliverPolicy.ALL
    opt_start_seq: Seq = 0
    opt_start_time: Nanos | None = None
    ack_policy: AckPolicy = AckPolicy.NONE
    ack_wait: Nanos = 0
    max_deliver: int = 0
    backoff: list[Nanos] = field(default_factory=list)
    filter_subject: str = ""
    filter_subjects: list[str] = field(default_factory=list)
    replay_policy: ReplayPolicy = ReplayPolicy.INSTANT
    rate_limit_bps: int = 0
    """The delivery rate limit in bits per second, or 0 for no limit."""
    sample_freq: str = ""
    max_waiting: int = 0
    max_ack_pending: int = 0
    deliver_subject: str = ""
    deliver_group: str = ""
    flow_control: bool = False
    idle_heartbeat: Nanos = 0
    headers_only: bool = False
    max_batch: int = 0
    max_expires: Nanos = 0
    max_bytes: int = 0
    inactive_threshold: Nanos = 0
    num_replicas: int = 0
    mem_storage: bool = False
    metadata: dict[str, str] = field(default_factory=dict)
    pause_until: Nanos | None = None
    """The time until which the consumer is paused (CON-PAU-002)."""
    direct: bool = False
    """Whether the consumer is a direct consumer, which consumer listings omit (CON-API-016)."""
    sourcing: bool = False
    """Whether the consumer feeds another stream's mirror or source (CON-CFG-029)."""
    priority_groups: list[str] = field(default_factory=list)
    priority_policy: PriorityPolicy = PriorityPolicy.NONE
    priority_timeout: Nanos = 0
    """How long a pinned client can go without a pull request before it is unpinned (CON-PRI-004)."""
