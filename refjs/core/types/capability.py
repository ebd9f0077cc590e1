"""The capabilities that cluster servers announce to each other, which make rolling upgrades safe.

A server closes a route that carries an unknown frame, and it cannot apply an unknown log entry. Every new kind of frame
or entry, and every new field in one, therefore needs a capability. The capabilities of 0.4.0 are required, so no code
asks for them. They are still announced, because 0.4.0 and 0.5.0 do ask.

See docs/internals/contributing.md.
"""

from enum import Enum
from typing import Final


class Capability(Enum):
    """Something that a server can read. The value is sent in the route handshake, so it must never change."""

    STORE_FORMAT_4 = "store-format-4"
    """The frames, log entries and snapshots of refjs 0.2.0."""
    MESSAGE_ORIGIN = "message-origin"
    """Interest and routed messages that name the leaf cluster they came from, and traced routed messages."""
    API_CLIENT = "api-client"
    """Routed JetStream API requests that carry the details of their client, for advisories."""
    HANDOVER = "handover"
    """The frames with which servers pause their clients while a leader steps down (``cluster.clients.handover``)."""
    ACCOUNT_STATE = "account-state"
    """The frame with which servers share account JWTs and usage (``cluster.accounts``)."""
    RESET_TO_LATEST = "reset-to-latest"
    """The log entry that resets a ``last_per_subject`` consumer (``consumer.entries.Reset.to_latest``)."""
    CONCEALED_IDS = "concealed-ids"
    """The log entries of rule set 6 (``types.rule_set``)."""
    REPLICA_NOTES = "replica-notes"
    """The frame with which replicas fetch messages and entries from each other (``ReplicaNote``)."""
    STORE_FORMAT_7 = "store-format-7"
    """The log entries of rule set 7, and ``DeleteConsumer.keeps_messages``."""
    SESSIONS = "sessions"
    """The note with pins and fast batches (``cluster.clients.handover``), and repeated pull requests."""
    DECIDERS = "deciders"
    """API requests that name the only server that may act on them (``engine.decider``)."""
    STORE_FORMAT_8 = "store-format-8"
    """The log entries of rule set 8."""
    STORE_FORMAT_9 = "store-format-9"
    """The log entries of rule set 9."""
    STORE_FORMAT_10 = "store-format-10"
    """The log entries of rule set 10."""
    STORE_FORMAT_11 = "store-format-11"
    """The log entries of rule set 11, and the metadata entry that records a rule set."""
    STORE_FORMAT_12 = "store-format-12"
    """The log entries of rule set 12, and the route frames of 0.7.0."""


type Capabilities = frozenset[Capability]

ALL_CAPABILITIES: Final[Capabilities] = frozenset(Capability)
"""The capabilities of this version of refjs."""

REQUIRED_CAPABILITIES: Final[Capabilities] = ALL_CAPABILITIES - {Capability.STORE_FORMAT_11, Capability.STORE_FORMAT_12}
"""The capabilities that this version uses without asking. A server that lacks one of them cannot join the cluster."""
