"""The behaviour of each nats-server release (docs/decisions/0006, docs/spec/profiles.md).

Each intentional difference between releases has a field in ``ReleaseBehaviour``. Other modules check these fields
and never compare version numbers.
"""

from dataclasses import replace
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.digits import parse_u64

type Version = tuple[int, int, int]


@final
@dataclass(frozen=True, slots=True)
class ReleaseBehaviour:
    """The behaviour of one nats-server release."""

    release: str
    api_level: int
    """The value of ``api.level``, or 0 if the release does not report it (STR-API-020)."""
    info_api_level: int
    """The value of ``api_lvl`` in INFO, or 0 if the release does not report it (PRO-INF-003)."""
    newer_members: frozenset[str]
    """The request fields that this release does not recognize because a later release added them (STR-API-006)."""
    newer_requests: frozenset[str]
    """The API requests that this release does not respond to because a later release added them (CON-API-002)."""
    strict_json: bool
    """The server rejects a request that has an unknown field (STR-API-006)."""
    invalid_json_reason: bool
    """The error for invalid JSON includes the reason (ERR-GEN-008)."""
    checks_required_api_level: bool
    """The server enforces ``Nats-Required-Api-Level`` (STR-API-011)."""
    api_always_heard: bool
    """A request to ``$JS.API`` never gets status 503, even if it has no responder (CON-PUL-016, STR-DIR-001)."""
    no_responders_subject: bool
    """A no-responders status (503) includes the request's subject (PRO-DLV-008)."""
    dup_before_expected: bool
    """The server checks for duplicates before it checks expected sequences (STR-PUB-009)."""
    expected_subject_needs_sequence: bool
    """The server rejects ``Nats-Expected-Last-Subject-Sequence-Subject`` without an expected sequence (STR-EXP-004)."""
    rollup_passes_discard_new: bool
    """The server accepts a rollup even if its subject has reached the per-subject limit (STR-LIM-007)."""
    max_waiting_heartbeat_silent: bool
    """A pull request that has a heartbeat and exceeds ``max_waiting`` is dropped without a response (CON-PUL-011)."""
    direct_get_no_hdr: bool
    """Direct get supports ``no_hdr`` (STR-DIR-005)."""
    default_max_consumers: int
    """The consumer limit of a stream that sets no limit of its own, or 0 for unlimited (STR-CFG-007)."""
    per_message_ttl: bool
    """The release supports ``allow_msg_ttl`` and the ``Nats-TTL`` header (STR-TTL)."""
    switches_ttl_on: bool
    """An update or ``subject_delete_marker_ttl`` can enable ``allow_msg_ttl`` (STR-CFG-029, STR-CFG-030)."""
    counters: bool
    """The release supports ``allow_msg_counter`` and the ``Nats-Incr`` header (STR-CTR)."""
    atomic_batches: bool
    """The release supports ``allow_atomic`` and the ``Nats-Batch-Id`` header (STR-BAT)."""
    fast_batches: bool
    """The release supports ``allow_batched`` and the reply subjects of fast-ingest batches (STR-FST)."""
    schedules: bool
    """The release supports ``allow_msg_schedules`` and the ``Nats-Schedule`` header (STR-SCH)."""
    versioned_assets: bool
    """Streams and consumers carry the metadata ``_nats.*`` (STR-CFG-037)."""
    updates_max_consumers: bool
    """A stream update can change ``max_consumers`` (STR-UPD-003)."""
    window_of_sources: bool
    """A stream with sources gets a duplicate window even if it does not configure one (STR-DUP-005)."""
    source_reports_subject: bool
    """``Nats-Stream-Source`` includes the message's subject in the origin stream (STR-SRC-003)."""
    sources_report_origin: bool
    """``Nats-Stream-Source`` ends with the origin's identity, and stream info reports its sequence (STR-SRC-003)."""
    promotes_mirrors: bool
    """An update can turn a mirror into an ordinary stream (STR-UPD-005)."""
    refuses_stream_source: bool
    """The server rejects a client message that sets ``Nats-Stream-Source`` (STR-SRC-011)."""
    backs_up_memory: bool
    """The release can back up memory streams (STR-SNAP-003)."""
    shows_leader_since: bool
    """Cluster info shows when the leader was elected and which account carries Raft traffic (CLU-INF-001)."""
    chooses_flow_heartbeat: bool
    """A consumer with the ack policy ``flow_control`` keeps the heartbeat that it requests (CON-CFG-030)."""
    threshold_from_request: bool
    """The default ``inactive_threshold`` depends only on the request, not on an existing consumer (CON-CFG-022)."""
    keeps_work_queue_filter: bool
    """An update cannot remove the filter of a work queue consumer while another consumer exists (STR-RET-002)."""
    fast_batch_reports_quota: bool
    """An account's storage limit fails a fast batch message like any other store error (STR-FST-011)."""
    exhausts_on_timeout: bool
    """A message reaches ``max_deliver`` when its last ack wait ends, without a further pull request (CON-ACK-013)."""
    reports_reserved_replicas: bool
    """Account info counts the reserved bytes of every replica, unless the account has tiers (CLU-ACC-003)."""
    star_permits_rest: bool
    """A ``*`` in a subscribe permission matches the ``>`` of a subscription (PRO-PRM-003)."""
    shows_connect_line: bool
    """CONNECT has its own limit, ``max_connect_line``, which ``/varz`` shows with ``key_algorithms`` (PRO-OPS-012)."""
    checks_source_filter_early: bool
    """The server rejects an invalid ``filter_subject`` of a source with 10145, also in an update (STR-SRC-002)."""
    strict_jwts: bool
    """The server refuses outdated, deleted and untrusted account JWTs, and an expired operator (PRO-AUT-019, -020)."""
    corrects_faults: bool = False
    """The server avoids the wrong results that every release has. Only refjs itself does (``UNIMITATED``)."""

    def refuses_api_level(self, demanded: bytes) -> bool:
        """Return whether this release rejects a request that requires the API level ``demanded`` (STR-API-011)."""
        if not self.checks_required_api_level:
            return False
        is_signed = demanded.startswith((b"+", b"-"))
        level = parse_u64(demanded[1:] if is_signed else demanded)
        return level is None or (level > self.api_level and not demanded.startswith(b"-"))


RELEASES: Final[tuple[str, ...]] = (
    *(f"2.10.{patch}" for patch in (25, 26)),
    *(f"2.11.{patch}" for patch in range(12)),
    *(f"2.12.{patch}" for patch in range(9)),
    *(f"2.14.{patch}" for patch in range(7)),
    *(f"2.15.{patch}" for patch in range(5)),
)
"""The nats-server releases whose behaviour was measured, oldest first."""


@final
@dataclass(frozen=True, slots=True)
class Additions:
    """What one release added to the JetStream API."""

    since: Version
    api_level: int
    stream_settings: tuple[str, ...] = ()
    """Fields of ``StreamConfig``. A stream that sets one of them requires ``api_level`` (STR-CFG-038)."""
    other_fields: tuple[str, ...] = ()
    """The other fields of configurations and of message-get requests."""
    requests: tuple[str, ...] = ()


ADDITIONS: Final = (
    Additions(
        since=(2, 11, 0),
        api_level=1,
        stream_settings=("allow_msg_ttl", "subject_delete_marker_ttl"),
        other_fields=(
            "pause_until",
            "priority_groups",
            "priority_policy",
            "priority_timeout",
            "pedantic",
            "start_time",
            "batch",
            "multi_last",
            "up_to_seq",
            "up_to_time",
        ),
        requests=("CONSUMER.PAUSE", "CONSUMER.UNPIN"),
    ),
    Additions(
        since=(2, 12, 0),
        api_level=2,
        stream_settings=("allow_msg_counter", "allow_atomic", "allow_msg_schedules", "persist_mode"),
        other_fields=("no_hdr",),
    ),
    Additions(since=(2, 12, 5), api_level=3),
    Additions(
        since=(2, 14, 0),
        api_level=4,
        stream_settings=("allow_batched",),
        other_fields=("consumer",),
        requests=("CONSUMER.RESET",),
    ),
    Additions(
        since=(2, 15, 0),
        api_level=5,
        requests=("CONSUMER.PEER.REMOVE", "CONSUMER.PEER.EVACUATE", "STREAM.PEER.EVACUATE", "STREAM.CANCEL_MOVE"),
    ),
)
"""The additions since 2.10. Profiles, a stream's required API level and the conformance suite all read this table."""


def profile(release: str) -> ReleaseBehaviour:
    """Return the profile of ``release``. Raise ``ValueError`` if the release is not in ``RELEASES``."""
    if release not in RELEASES:
        raise ValueError(f"no profile for release {release!r}: known are {RELEASES[0]} to {RELEASES[-1]}")
    major, minor, patch = (int(part) for part in release.split("."))
    version = (major, minor, patch)
    level = max([each.api_level for each in ADDITIONS if each.since <= version], default=0)
    later = [each for each in ADDITIONS if each.since > version]
    unknown = frozenset([name for each in later for name in each.stream_settings + each.other_fields])
    return ReleaseBehaviour(
        release=release,
        api_level=level,
        info_api_level=level if version >= (2, 12, 0) else 0,
        newer_members=unknown,
        newer_requests=frozenset([name for each in later for name in each.requests]),
        strict_json=version >= (2, 12, 0),
        invalid_json_reason=version >= (2, 11, 0),
        checks_required_api_level=version >= (2, 12, 0),
        api_always_heard=version < (2, 10, 26),
        no_responders_subject=version >= (2, 12, 0),
        dup_before_expected=version < (2, 12, 0),
        expected_subject_needs_sequence=version >= (2, 12, 0),
        rollup_passes_discard_new=version >= (2, 14, 0),
        max_waiting_heartbeat_silent=version >= (2, 11, 5),
        direct_get_no_hdr="no_hdr" not in unknown,
        default_max_consumers=1000 if version >= (2, 15, 1) else 0,
        per_message_ttl="allow_msg_ttl" not in unknown,
        switches_ttl_on=version >= (2, 11, 2),
        counters="allow_msg_counter" not in unknown,
        atomic_batches="allow_atomic" not in unknown,
        fast_batches="allow_batched" not in unknown,
        schedules="allow_msg_schedules" not in unknown,
        versioned_assets=version >= (2, 11, 0),
        updates_max_consumers=version >= (2, 12, 5),
        window_of_sources=version < (2, 14, 0),
        source_reports_subject=version >= (2, 12, 0),
        sources_report_origin=version >= (2, 15, 0),
        promotes_mirrors=version >= (2, 12, 0),
        refuses_stream_source=version >= (2, 15, 0),
        backs_up_memory=version >= (2, 15, 0),
        shows_leader_since=version >= (2, 12, 0),
        chooses_flow_heartbeat=version >= (2, 15, 4),
        threshold_from_request=version >= (2, 15, 4),
        keeps_work_queue_filter=version >= (2, 15, 4),
        reports_reserved_replicas=version >= (2, 15, 4),
        star_permits_rest=version < (2, 15, 4),
        shows_connect_line=version >= (2, 15, 4),
        checks_source_filter_early=version >= (2, 15, 4),
        strict_jwts=version >= (2, 15, 4),
        fast_batch_reports_quota=version >= (2, 15, 4),
        exhausts_on_timeout=version >= (2, 15, 4),
    )


DEFAULT: Final = profile("2.15.4")
"""The nats-server release that refjs advertises and emulates by default."""
UNIMITATED: Final = replace(DEFAULT, corrects_faults=True)
"""The profile of a server that imitates no release. Conformance expects ``DEFAULT``."""
