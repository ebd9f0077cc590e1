"""Behaviour profiles: how refjs keeps a group, and how releases of nats-server did, as far as it cost data.

A profile is made of named switches: Raft's rules (``refjs.raft.config``), the habits of the storage below
(``sim.world.disk``), and lapses: what servers made of a damaged log when they started (``sim.cluster.faulty_logs``),
and of what they heard while they ran (``sim.cluster.faulty_replicas``).  Rules are switches of the core, since the core
decides there; a lapse is patched on from outside, so that the core need not know of it.  What each release did is taken
from its public reports, documentation and commit messages; where these tell only the effect, the cause is our reading
of them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum, unique
from functools import partial
from typing import Final, final

from refjs.raft.config import RaftRules
from refjs.testing.durations import Duration, nanoseconds
from refjs.types.units import MINUTE
from sim.world.disk import DiskBehaviour


@unique
class KnownBug(StrEnum):
    """One thing that releases of nats-server did, with the number of the change that ended it, where one did."""

    SKIP_HOLES = "gloss over holes"
    """What cannot be read in a log is taken for nothing, and what stands behind it still counts (#7549)."""
    FORGET_SNAPSHOTS = "forget snapshots"
    """A snapshot that cannot be read is taken for an empty one (#7580)."""
    SNAPSHOT_UNAPPLIED = "snapshot what is not applied"
    """A server that starts puts an empty snapshot in the place of a log that it has not applied yet (#5946)."""
    SKIP_AFTER_SNAPSHOT = "skip behind a snapshot"
    """After a leader's snapshot was installed, the first entry behind it is never applied (#8321)."""
    SKIP_CATCH_UP = "skip a catch-up without room"
    """A server that has reached its limits takes a leader's snapshot for installed, and not its content (#8265)."""
    SYNC_DROPS_WRITES = "a sync drops writes"
    """Where the process stood still until a sync is due, what it had not written out is gone from the store (#7594)."""
    REPEAT_OLD_PROPOSALS = "repeat old proposals"
    """What a server could not propose because it had just lost the lead, it proposes when it leads again (#8370)."""
    SPEAK_WHEN_DEPOSED = "speak when deposed"
    """A server that is stopped just after it lost the lead says farewell as the leader of the new term (#7297)."""
    KEEP_OLD_CATCH_UP = "keep an old catch-up"
    """A vote does not end the catch-up from an older leader, which counts what it stores as committed (#6072)."""
    REVERT_TERM = "revert the term"
    """A server whose log does not match the leader's goes back to the term of its last entry (#5684)."""
    KEEP_LAST_ENTRY = "keep the last entry"
    """An entry that only a leader had when it was killed stays where the next leader has another one (#5957)."""
    QUIT_CATCH_UP = "quit a catch-up"
    """A server that ends before it has a snapshot's content does without it when it starts again (#6459)."""
    RECALL_MEMBERS = "recall former members"
    """A server that starts again counts the members that there were before others were removed (#7602)."""
    FORGET_DELIVERIES = "forget deliveries"
    """A new leader takes for done what clients were given before and have not acknowledged (#6469)."""
    PUSH_STATE = "push the state"
    """A new leader sends all servers its state, and each takes it, however late it comes (#5700)."""
    DELETE_WHEN_STOPPED = "delete when stopped early"
    """A server that is stopped before it has applied its log deletes the log (#6061)."""
    ABANDON_CATCH_UP = "abandon a catch-up"
    """A server whose leader is gone before it has sent a snapshot's content deletes its own log (#5939)."""


@final
@dataclass(frozen=True, slots=True)
class Profile:
    """How the servers of a group behave; the defaults are refjs as it is served."""

    name: str = "safe"
    rules: RaftRules = field(default_factory=partial(RaftRules, guard_empty_votes=True))
    disk_behaviour: DiskBehaviour = field(default_factory=DiskBehaviour)
    cautious: bool = True
    """Servers ask before they campaign, and stay with a leader that they hear (NRG D4: nats-server does neither)."""
    contested: bool = False
    """Servers lose patience almost at the same time, so that elections have several candidates."""
    known_bugs: frozenset[KnownBug] = frozenset()
    compact_every: int = 100
    """After so many entries a snapshot takes the place of the log."""
    room: int = 0
    """How many values a server may hold before it has reached its limits; 0 for any number."""

    def syncing(self, every_ns: Duration) -> Profile:
        """Return this profile with another ``sync_interval``, such as ``"10s"``.

        A bare number is in nanoseconds, and 0 means ``always``.
        """
        every_ns = nanoseconds(every_ns)
        rules = replace(self.rules, ack_before_sync=every_ns > 0)
        return replace(self, rules=rules, disk_behaviour=DiskBehaviour(sync_every_ns=every_ns))


SAFE: Final = Profile()
NATS_2_15: Final = Profile(
    "nats-2.15",
    rules=RaftRules(
        guard_empty_votes=True, ack_before_sync=True, vote_with_hole=True, truncate_committed=True
    ),
    disk_behaviour=DiskBehaviour(sync_every_ns=2 * MINUTE),
    cautious=False,
    known_bugs=frozenset({KnownBug.SKIP_HOLES}),
)  # fmt: skip
NATS_2_12_1: Final = replace(
    NATS_2_15,
    name="nats-2.12.1",
    rules=replace(NATS_2_15.rules, hasty_changes=True),
    known_bugs=NATS_2_15.known_bugs
    | {
        KnownBug.FORGET_SNAPSHOTS,
        KnownBug.SKIP_AFTER_SNAPSHOT,
        KnownBug.SKIP_CATCH_UP,
        KnownBug.SYNC_DROPS_WRITES,
        KnownBug.REPEAT_OLD_PROPOSALS,
        KnownBug.RECALL_MEMBERS,
    },
)
NATS_2_10_22: Final = replace(
    NATS_2_12_1,
    name="nats-2.10.22",
    rules=replace(NATS_2_12_1.rules, guard_empty_votes=False),  # the guard came with 2.12 (#7038)
    known_bugs=NATS_2_12_1.known_bugs - {KnownBug.SYNC_DROPS_WRITES}
    | {
        KnownBug.SNAPSHOT_UNAPPLIED,
        KnownBug.SPEAK_WHEN_DEPOSED,
        KnownBug.KEEP_OLD_CATCH_UP,
        KnownBug.REVERT_TERM,
        KnownBug.PUSH_STATE,
        KnownBug.DELETE_WHEN_STOPPED,
        KnownBug.QUIT_CATCH_UP,
        KnownBug.FORGET_DELIVERIES,
    },
)
NATS_2_10_21: Final = replace(
    NATS_2_10_22,
    name="nats-2.10.21",
    known_bugs=NATS_2_10_22.known_bugs | {KnownBug.ABANDON_CATCH_UP, KnownBug.KEEP_LAST_ENTRY},
)

PROFILES: Final[Mapping[str, Profile]] = {
    profile.name: profile for profile in (SAFE, NATS_2_15, NATS_2_12_1, NATS_2_10_22, NATS_2_10_21)
}
"""Every profile by its name, from the newest to the oldest."""
