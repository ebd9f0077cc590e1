"""The guarantees that refjs gives to applications and that nats-server does not give."""

from enum import StrEnum, unique
from typing import Final


@unique
class Guarantee(StrEnum):
    """A guarantee that only the release ``refjs`` gives. The simulator and the test server can switch each one off."""

    FRESH_READS = "fresh-reads"
    EXACT_CONFLICTS = "exact-conflicts"
    SEAMLESS_STEP_DOWN = "seamless-step-down"
    FAST_FAILOVER = "fast-failover"
    REPLICATED_CONSUMERS = "replicated-consumers"
    DURABLE_DEDUPLICATION = "durable-deduplication"
    DURABLE_MEMORY = "durable-memory"
    SYNCED_ACKS = "synced-acks"


ON_NATS_SERVER: Final = {
    Guarantee.FRESH_READS: "a direct get can return an old value from a follower or a partial mirror",
    Guarantee.EXACT_CONFLICTS: "a publish that conflicts with one in flight fails with error 10164 or 10158",
    Guarantee.SEAMLESS_STEP_DOWN: "a step-down fails some requests, and ends the waiting pull requests",
    Guarantee.FAST_FAILOVER: "a killed leader is replaced after 4 to 9 s, and its pull requests are lost",
    Guarantee.REPLICATED_CONSUMERS: "a consumer with one replica stops while its server is down",
    Guarantee.DURABLE_DEDUPLICATION: "a restarted server forgets the IDs of removed messages",
    Guarantee.DURABLE_MEMORY: "a memory stream loses its messages if all its servers restart",
    Guarantee.SYNCED_ACKS: "a power failure can lose acknowledged messages",
}
"""What happens without each guarantee."""
