"""The scopes of the proofs. A scope is a family of configurations, with the operations that its histories consist of.

Every theorem is proved in every scope. A single scope with all features would have too many paths.
"""

from typing import Final, Literal, NamedTuple, get_args

from refjs.models.proofs.operations import (
    Ack,
    CreateConsumer,
    Delete,
    DeleteConsumer,
    InProgress,
    Nak,
    Operation,
    Publish,
    Pull,
    Purge,
    Wait,
)
from refjs.reference.config import AckPolicy, DeliverPolicy, Retention, Storage


class Scope(NamedTuple):
    """The configurations and operations of one induction. A setting that is not named here has its default."""

    name: str
    operations: tuple[type[Operation], ...]
    unknowns: tuple[str, ...] = ()
    """The numeric settings of the stream and the consumers that can have any value."""
    subjects: tuple[str, ...] = ("a",)
    """The subjects of the messages. An empty tuple stands for any number of subjects."""
    storage: Storage = "memory"
    retention: Retention = "limits"
    discards: tuple[Literal["old", "new", "new per subject"], ...] = ("old",)
    has_ids: bool = False
    has_expectations: bool = False
    consumers: int = 0
    """The highest number of consumers."""
    ack_policies: tuple[AckPolicy, ...] = ("explicit",)
    deliver_policies: tuple[DeliverPolicy, ...] = ("all",)
    filters: tuple[tuple[str, ...], ...] = ((),)
    """The filters that a consumer can have. If there is a choice, two consumers have different ones."""

    def redelivers(self) -> bool:
        """Return whether a message can be delivered twice."""
        return Nak in self.operations


_CONSUMING: Final = (Publish, CreateConsumer, Pull, Ack)
_REDELIVERING: Final = (*_CONSUMING, Nak, Wait)

SCOPES: Final = (
    Scope(
        "limits",
        (Publish, Delete),
        ("max_msgs", "max_bytes", "max_msgs_per_subject"),
        subjects=(),
        discards=("old", "new", "new per subject"),
    ),
    Scope(
        "age",
        (Publish, Delete, Purge, Wait),
        ("max_age", "max_bytes", "max_msg_size"),
        subjects=(),
        storage="file",
        discards=("old", "new"),
    ),
    Scope(
        "duplicates",
        (Publish, Delete, Purge, Wait),
        ("duplicate_window", "max_msgs"),
        discards=("old", "new"),
        has_ids=True,
    ),
    Scope("keys", (Publish, Delete, Purge), ("max_msgs_per_subject",), subjects=(), has_expectations=True),
    Scope("retried updates", (Publish, Wait), ("duplicate_window",), has_ids=True, has_expectations=True),
    Scope(
        "replay",
        (Publish, Delete, Purge, Wait, CreateConsumer, Pull),
        subjects=("a.x", "b"),
        consumers=1,
        ack_policies=("none",),
        deliver_policies=get_args(DeliverPolicy),
        filters=((), ("a.x",), ("a.*",), ("a.*", "b")),
    ),
    Scope(
        "watchers",
        _CONSUMING,
        ("max_msgs_per_subject",),
        subjects=("a", "b"),
        consumers=1,
        deliver_policies=("last_per_subject",),
        filters=((">",),),
    ),
    Scope(
        "explicit acks",
        (*_REDELIVERING, InProgress, Delete, Purge),
        ("max_deliver", "backoff"),
        consumers=1,
    ),
    Scope(
        "ack all",
        (*_REDELIVERING, InProgress, Delete, Purge),
        ("max_deliver", "ack_wait"),
        consumers=1,
        ack_policies=("all",),
    ),
    Scope(
        "flow control",
        (*_CONSUMING, Wait, Delete, Purge),
        ("max_ack_pending", "max_msgs"),
        consumers=1,
        ack_policies=("flow_control",),
    ),
    Scope(
        "filtered acks",
        (*_CONSUMING, Delete, Purge),
        subjects=("a", "b"),
        consumers=1,
        ack_policies=("explicit", "all"),
        filters=((), ("a",)),
    ),
    Scope(
        "work queue",
        (*_REDELIVERING, DeleteConsumer, Delete, Purge),
        ("max_deliver",),
        retention="workqueue",
        consumers=1,
    ),
    Scope(
        "two workers",
        (*_CONSUMING, DeleteConsumer),
        subjects=("a", "b"),
        retention="workqueue",
        consumers=2,
        filters=(("a",), ("b",)),
    ),
    Scope(
        "interest",
        (*_REDELIVERING, DeleteConsumer, Delete),
        ("max_deliver", "max_ack_pending"),
        retention="interest",
        consumers=1,
        ack_policies=("none", "all", "explicit"),
    ),
    Scope(
        "shared interest",
        (*_CONSUMING, DeleteConsumer, Delete),
        retention="interest",
        consumers=2,
        deliver_policies=("all", "new"),
    ),
    Scope(
        "overlapping interest",
        (*_CONSUMING, DeleteConsumer),
        subjects=("a", "b"),
        retention="interest",
        consumers=2,
        filters=((), ("a",)),
    ),
)
