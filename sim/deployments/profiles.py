"""Behaviour profiles for refjs and for nats-server releases, covering the differences that can lose data.

A release profile combines three kinds of setting:

- Variations of the Raft rules (``refjs.core.raft.config``), which are options of the production Raft code.
- Disk behaviour, such as delayed fsync (``sim.world.disk``).
- Known bugs in log recovery (``sim.deployments.faulty_logs``) or at runtime (``sim.deployments.faulty_replicas``),
which the simulator injects without changing production code.

The behaviour of each nats-server release is taken from public bug reports, documentation and commit messages. If the
public sources describe only the symptom of a bug, the simulated cause is our own interpretation.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum, unique
from functools import cache, partial
from typing import Final, final

from refjs.core.cluster.options import ClusterOptions
from refjs.core.raft.config import RaftRules
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import MILLISECOND, MINUTE, Nanos
from refjs.support.durations import Duration, nanoseconds
from refjs.support.release_names import REFJS, ReleaseRange, parse_release
from sim.world.disk import DiskBehaviour, SimDisk
from sim.world.settings import ServerSettings, Settings
from sim.world.setup import Setup


@unique
class KnownBug(StrEnum):
    """A known nats-server bug. The description of each bug cites its nats-server issue or pull request number."""

    SKIP_HOLES = "gloss over holes"
    """A server skips unreadable log entries and continues to use the entries after the gap (#7549)."""
    FORGET_SNAPSHOTS = "forget snapshots"
    """A server treats an unreadable snapshot as an empty snapshot (#7580)."""
    SNAPSHOT_UNAPPLIED = "snapshot what is not applied"
    """A starting server replaces a log that it has not yet applied with an empty snapshot (#5946)."""
    SKIP_AFTER_SNAPSHOT = "skip behind a snapshot"
    """A follower never applies the first entry after a snapshot received from the leader (#8321)."""
    SKIP_CATCH_UP = "skip a catch-up without room"
    """A follower at its storage limit marks the leader's snapshot as installed without fetching its content (#8265)."""
    SYNC_DROPS_WRITES = "a sync drops writes"
    """If a server is paused until its periodic fsync is due, its unflushed writes are lost (#7594)."""
    REPEAT_OLD_PROPOSALS = "repeat old proposals"
    """A server keeps the proposals that failed when it lost leadership, and submits them once re-elected (#8370)."""
    SPEAK_WHEN_DEPOSED = "speak when deposed"
    """A deposed leader that shuts down sends a final message as if it were the leader of the new term (#7297)."""
    KEEP_OLD_CATCH_UP = "keep an old catch-up"
    """A follower continues catching up from an old leader after voting in a newer term, so the old leader wrongly
    commits entries (#6072).
    """
    REVERT_TERM = "revert the term"
    """A server whose log conflicts with the leader's log reverts to the term of its last entry (#5684)."""
    KEEP_LAST_ENTRY = "keep the last entry"
    """A killed leader keeps its last unreplicated entry, although the next leader has a different entry at that index
    (#5957).
    """
    QUIT_CATCH_UP = "quit a catch-up"
    """A server that stops before fetching a snapshot's content does not resume the fetch after restarting (#6459)."""
    RECALL_MEMBERS = "recall former members"
    """A restarted server still counts removed servers as members of the group (#7602)."""
    FORGET_DELIVERIES = "forget deliveries"
    """A new leader treats messages that were delivered but not acknowledged as if they were acknowledged (#6469)."""
    PUSH_STATE = "push the state"
    """A new leader sends its state to all servers, which accept the state even if it arrives late and is stale (#5700).
    """
    DELETE_WHEN_STOPPED = "delete when stopped early"
    """A server deletes its log if it is stopped before it has finished applying the log (#6061)."""
    ABANDON_CATCH_UP = "abandon a catch-up"
    """A follower deletes its own log if the leader disappears before sending a snapshot's content (#5939)."""


@final
@dataclass(frozen=True, slots=True)
class Profile:
    """The behaviour of the servers in a Raft group. The defaults match ``refjs serve``."""

    release: str = REFJS
    rules: RaftRules = field(default_factory=partial(RaftRules, guard_empty_votes=True))
    disk_behaviour: DiskBehaviour = field(default_factory=DiskBehaviour)
    cautious: bool = True
    """Whether servers use pre-vote and leader stickiness. nats-server uses neither (NRG D4)."""
    counter_campaign: Nanos = 0
    """The time within which a server starts an election after it has refused an outdated candidate, or 0 (NRG D14)."""
    trusts_open_routes: bool = False
    """Whether a silent peer keeps its route and its subscriptions for 60 to 90 s (NRG D15)."""
    has_consumer_groups: bool = False
    """Whether each replicated consumer has a leader of its own (NRG D12, ``sim.deployments.consumer_leaders``)."""
    resumes_copying_slowly: bool = False
    """Whether a mirror or source needs 10 s to a few minutes to replace a lost consumer (NRG D17)."""
    opens_streams_at_start: bool = False
    """Whether a restarted server opens its streams before it has found a meta leader."""
    without: tuple[Guarantee, ...] = ()
    """The guarantees that the servers lack in every run. An application's servers lack more."""
    contested: bool = False
    """Whether election timeouts are nearly identical, so that elections have several candidates."""
    known_bugs: frozenset[KnownBug] = frozenset()
    compact_every: int = 100
    """The number of entries after which the log is compacted into a snapshot."""
    room: int = 0
    """The number of log values that a server can store before it reaches its storage limit, or 0 for no limit."""

    def syncing(self, every_ns: Duration) -> Profile:
        """Return a copy of this profile with a different ``sync_interval``, such as ``"10s"``.

        A plain number is interpreted as nanoseconds, and 0 means ``sync_interval: always``.
        """
        every_ns = nanoseconds(every_ns)
        rules = replace(self.rules, ack_before_sync=every_ns > 0)
        return replace(self, rules=rules, disk_behaviour=DiskBehaviour(sync_every_ns=every_ns))

    def adjust_options(self, options: ClusterOptions) -> None:
        """Make a server follow this profile. The Raft groups of nats-server do not notice a closed route."""
        options.rules, options.cautious = self.rules, self.cautious
        options.fails_over_at_once = options.confirms_reads = self.release == REFJS
        options.counter_campaign, options.trusts_open_routes = self.counter_campaign, self.trusts_open_routes

    def configured(self, sync_interval: Nanos | None) -> Profile:
        """Return the behaviour of this release with the setting ``sync_interval``, or with its default if that is None.

        refjs fsyncs every Raft entry before it acknowledges the entry, whatever the setting is.
        """
        is_refjs = self.release == REFJS and not self.disk_behaviour.sync_every_ns
        return self if sync_interval is None or is_refjs else self.syncing(sync_interval)


SAFE: Final = Profile()
"""The behaviour of refjs."""

AFFECTED_RELEASES: Final[Mapping[KnownBug, ReleaseRange]] = {
    KnownBug.SKIP_HOLES: ReleaseRange(),
    KnownBug.FORGET_SNAPSHOTS: ReleaseRange(("2.14.0",)),
    KnownBug.SNAPSHOT_UNAPPLIED: ReleaseRange(("2.10.23",)),
    KnownBug.SKIP_AFTER_SNAPSHOT: ReleaseRange(("2.12.12", "2.14.3")),
    KnownBug.SKIP_CATCH_UP: ReleaseRange(("2.12.12", "2.14.3")),
    KnownBug.SYNC_DROPS_WRITES: ReleaseRange(("2.12.3",), since="2.12.0"),
    KnownBug.REPEAT_OLD_PROPOSALS: ReleaseRange(("2.14.4",)),
    KnownBug.SPEAK_WHEN_DEPOSED: ReleaseRange(("2.11.10",)),
    KnownBug.KEEP_OLD_CATCH_UP: ReleaseRange(("2.10.23",)),
    KnownBug.REVERT_TERM: ReleaseRange(("2.10.23",)),
    KnownBug.KEEP_LAST_ENTRY: ReleaseRange(("2.10.23",)),
    KnownBug.QUIT_CATCH_UP: ReleaseRange(("2.10.26",)),
    KnownBug.RECALL_MEMBERS: ReleaseRange(("2.11.12", "2.12.3")),
    KnownBug.FORGET_DELIVERIES: ReleaseRange(("2.10.26",)),
    KnownBug.PUSH_STATE: ReleaseRange(("2.10.23",)),
    KnownBug.DELETE_WHEN_STOPPED: ReleaseRange(("2.10.23",)),
    KnownBug.ABANDON_CATCH_UP: ReleaseRange(("2.10.22",)),
}
"""The releases with each bug. A range ends at the first tag of each line whose history contains the fix."""
_TRUSTS_EMPTY_VOTERS: Final = ReleaseRange(("2.12.0",))  # #7038
_CHANGES_MEMBERS_HASTILY: Final = ReleaseRange(("2.12.3",))  # #7565
_IGNORES_RETRIES_IN_FLIGHT: Final = ReleaseRange(("2.11.0",))
"""The releases without error 10158. Later ones refuse a retry whose original is not committed yet (NRG D16)."""
_SLOW_FAILOVER: Final = Guarantee.FAST_FAILOVER, Guarantee.SEAMLESS_STEP_DOWN, Guarantee.REPLICATED_CONSUMERS


@cache
def build_profile(release: str) -> Profile:
    """Return the behaviour of a release, which ``parse_release`` reads. Raise ``ValueError`` if it is invalid."""
    release = parse_release(release)
    if release == REFJS:
        return SAFE
    rules = RaftRules(
        guard_empty_votes=not _TRUSTS_EMPTY_VOTERS.includes(release),
        hasty_changes=_CHANGES_MEMBERS_HASTILY.includes(release),
        ack_before_sync=True,
        vote_with_hole=True,
        truncate_committed=True,
    )
    return Profile(
        release,
        rules=rules,
        disk_behaviour=DiskBehaviour(sync_every_ns=2 * MINUTE),
        cautious=False,
        counter_campaign=800 * MILLISECOND,
        trusts_open_routes=True,
        has_consumer_groups=True,
        resumes_copying_slowly=True,
        opens_streams_at_start=True,
        without=(
            Guarantee.DURABLE_MEMORY,
            *_SLOW_FAILOVER,
            *(() if _IGNORES_RETRIES_IN_FLIGHT.includes(release) else [Guarantee.EXACT_CONFLICTS]),
        ),
        known_bugs=frozenset(bug for bug, affected in AFFECTED_RELEASES.items() if affected.includes(release)),
    )


@final
class ServerProfiles:
    """The current profile of each server, which depends on its release and on its ``sync_interval``."""

    def __init__(self, setup: Setup, default: Profile) -> None:
        """Start every server with the release that ``setup`` names, or with ``default`` if it names none."""
        self._first = build_profile(setup.release) if setup.release else default
        self._sync_interval = setup.sync_interval_ns
        self._initial = self._first.configured(self._sync_interval)
        self._releases: dict[str, Profile] = {}
        self._reconfigured: dict[str, Nanos] = {}
        self._current: dict[str, Profile] = {}

    def __getitem__(self, server: str) -> Profile:
        return self._current.get(server, self._initial)

    def install(self, disk: SimDisk, release: str) -> None:
        """Change the release of the server that owns ``disk``. The server keeps its ``sync_interval``."""
        self._releases[disk.server] = build_profile(release)
        self._update_profile(disk)

    def configure(self, disk: SimDisk, settings: Settings) -> None:
        """Apply the ``sync_interval`` in ``settings``, if any, to the server that owns ``disk``."""
        if isinstance(settings, ServerSettings):
            self._reconfigured[disk.server] = settings.sync_interval_ms * MILLISECOND
            self._update_profile(disk)

    def _update_profile(self, disk: SimDisk) -> None:
        interval = self._reconfigured.get(disk.server) or self._sync_interval
        profile = self._current[disk.server] = self._releases.get(disk.server, self._first).configured(interval)
        disk.adopt(profile.disk_behaviour)
