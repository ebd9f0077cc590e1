"""Stream and consumer settings, their defaults, and the combinations that the server rejects.

Each default in this module is the value that the server applies if the field is missing from the request. Client
libraries can have different defaults than the server. A limit of 0 or -1 means "unlimited" unless the setting's
description says otherwise. If a configuration has several errors, the validation functions return the error that
nats-server reports first.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import permutations
from typing import Final, Literal, TypeAlias

from refjs.reference.errors import ApiError
from refjs.reference.subjects import matches

MILLISECOND: Final = 1_000_000
SECOND: Final = 1_000 * MILLISECOND
MINUTE: Final = 60 * SECOND

Retention: TypeAlias = Literal["limits", "interest", "workqueue"]
Storage: TypeAlias = Literal["file", "memory"]
AckPolicy: TypeAlias = Literal["none", "all", "explicit"]
DeliverPolicy: TypeAlias = Literal["all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject"]
PriorityPolicy: TypeAlias = Literal["none", "overflow", "pinned_client", "prioritized"]


@dataclass(frozen=True)
class StreamConfig:
    """The settings of a stream (STR-CFG-006 to STR-CFG-029)."""

    name: str = "S"
    retention: Retention = "limits"
    storage: Storage = "file"
    max_msgs: int = -1
    max_bytes: int = -1
    max_age: int = 0
    max_msgs_per_subject: int = -1
    max_msg_size: int = -1
    discard: Literal["old", "new"] = "old"
    """Whether a full stream removes its oldest messages or rejects new ones."""
    discard_new_per_subject: bool = False
    """Whether the stream rejects a new message on a subject that has reached ``max_msgs_per_subject``.

    If this setting is False, the new message replaces the oldest message on that subject.
    """
    duplicate_window: int = 0
    """How long the stream remembers a ``Nats-Msg-Id`` for deduplication.

    A duplicate window of 0 selects the default, so deduplication cannot be turned off.
    """
    first_seq: int = 0
    """The sequence number to assign to the stream's first message, or 0 to start at sequence 1."""
    allow_rollup_hdrs: bool = False
    allow_msg_ttl: bool = False
    deny_delete: bool = False
    deny_purge: bool = False
    sealed: bool = False

    def window(self) -> int:
        """Return the duplicate window. The default is two minutes, or ``max_age`` if that is less (STR-CFG-018)."""
        return self.duplicate_window or min(2 * MINUTE, self.max_age or 2 * MINUTE)


def check_stream(config: StreamConfig) -> ApiError | None:
    """Return the error with which the server rejects a stream configuration, or None if it is valid (STR-CFG-041)."""
    per_subject = config.discard_new_per_subject
    problems = {
        "max age needs to be >= 100ms": 0 < config.max_age < 100 * MILLISECOND,
        "duplicates window can not be larger then max age": 0 < config.max_age < config.window(),
        "duplicates window needs to be >= 100ms": config.window() < 100 * MILLISECOND,
        "roll-ups require the purge permission": config.allow_rollup_hdrs and config.deny_purge,
        "discard new per subject requires discard new policy to be set": per_subject and config.discard != "new",
        "discard new per subject requires max msgs per subject > 0": per_subject and config.max_msgs_per_subject <= 0,
    }
    return next((ApiError(10052, text) for text, applies in problems.items() if applies), None)


def check_stream_update(old: StreamConfig, new: StreamConfig) -> ApiError | None:
    """Return the reason why a stream cannot change from ``old`` to ``new``, or None (STR-UPD-003)."""
    changes_work_queue = (old.retention == "workqueue") != (new.retention == "workqueue")
    problems = {
        "stream configuration update can not change storage type": old.storage != new.storage,
        "stream configuration update can not change retention policy to/from workqueue": changes_work_queue,
        "stream configuration update can not unseal a sealed stream": old.sealed and not new.sealed,
        "stream configuration update can not cancel deny message deletes": old.deny_delete and not new.deny_delete,
        "stream configuration update can not cancel deny purge": old.deny_purge and not new.deny_purge,
        "message TTL status can not be disabled": old.allow_msg_ttl and not new.allow_msg_ttl,
    }
    return check_stream(new) or next((ApiError(10052, text) for text, applies in problems.items() if applies), None)


def seal(config: StreamConfig) -> StreamConfig:
    """Return ``config`` with the settings that the server forces on a sealed stream (STR-UPD-004)."""
    frozen = replace(config, duplicate_window=config.window(), max_age=0, discard="new")
    return replace(frozen, deny_delete=True, deny_purge=True, allow_rollup_hdrs=False)


@dataclass(frozen=True)
class ConsumerConfig:
    """The settings of a durable pull consumer (CON-CFG-004 to CON-CFG-028)."""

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
    max_waiting: int = 512
    priority_policy: PriorityPolicy = "none"
    """With any priority policy other than "none", the model puts all pull requests in a single priority group."""
    priority_timeout: int = 2 * MINUTE

    def filters(self) -> tuple[str, ...]:
        """Return the filter patterns. An empty result means that the consumer receives every subject."""
        return (self.filter_subject,) if self.filter_subject else self.filter_subjects

    def accepts(self, subject: str) -> bool:
        """Return whether ``subject`` passes the consumer's filters (CON-CFG-010, CON-CFG-011)."""
        return not self.filters() or any(matches(pattern, subject) for pattern in self.filters())

    def wait_after(self, num_delivered: int) -> int:
        """Return how long the server waits for an ack after a message's n-th delivery (CON-ACK-011).

        If a message has been delivered more times than ``backoff`` has entries, the last entry is used.
        """
        if self.backoff:
            return self.backoff[min(num_delivered, len(self.backoff)) - 1]
        return self.ack_wait or 30 * SECOND


def check_consumer(config: ConsumerConfig, retention: Retention) -> ApiError | None:
    """Return the error with which the server rejects a consumer configuration, or None (CON-CFG-032).

    ``retention`` is the retention policy of the consumer's stream.
    """
    # The server accepts a max_deliver that equals the number of backoff values, despite the error text.
    if 0 < config.max_deliver < len(config.backoff):
        return ApiError(10116, "max deliver is required to be > length of backoff values")
    if retention == "workqueue" and config.ack_policy == "none":
        return ApiError(10084, "consumer in pull mode requires explicit ack policy on workqueue stream")
    if config.filter_subject and config.filter_subjects:
        return ApiError(10136, "consumer cannot have both FilterSubject and FilterSubjects specified")
    if any(matches(outer, inner) for outer, inner in permutations(config.filter_subjects, 2)):
        return ApiError(10138, "consumer subject filters cannot overlap")
    return _check_start(config)


def _check_start(config: ConsumerConfig) -> ApiError | None:
    """Check that the start options fit the deliver policy (CON-CFG-005)."""
    policy, has_seq, has_time = config.deliver_policy, config.opt_start_seq > 0, config.opt_start_time is not None
    problems = {
        "start sequence is not set": policy == "by_start_sequence" and not has_seq,
        "start time is not set": policy == "by_start_time" and not has_time,
        "start start sequence is also set": policy == "by_start_time" and has_seq,
        "start sequence is also set": policy != "by_start_sequence" and has_seq,
        "start time is also set": policy != "by_start_time" and has_time,
        "filter subject is not set": policy == "last_per_subject" and not config.filters(),
    }
    prefix = f"consumer delivery policy is deliver {policy.replace('_', ' ')}, but optional"
    return next((ApiError(10094, f"{prefix} {text}") for text, applies in problems.items() if applies), None)


def check_consumer_update(old: ConsumerConfig, new: ConsumerConfig) -> ApiError | None:
    """Return the reason why a consumer cannot change from ``old`` to ``new``, or None (CON-CFG-033)."""
    changes = {
        "deliver policy": old.deliver_policy != new.deliver_policy,
        "start sequence": old.opt_start_seq != new.opt_start_seq,
        "start time": old.opt_start_time != new.opt_start_time,
        "ack policy": old.ack_policy != new.ack_policy,
        "replay policy": old.replay_policy != new.replay_policy,
        "max waiting": old.max_waiting != new.max_waiting,
    }
    return next((ApiError(10012, f"{name} can not be updated") for name, changed in changes.items() if changed), None)
