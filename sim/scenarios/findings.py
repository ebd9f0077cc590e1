"""Published nats-server bugs, each with a link, a plan that reproduces it, and the expected violation.

Each plan has only a few publishes and faults, so that it is easy to read. A profile from ``sim.deployments.profiles``
makes the servers imitate the affected release.
"""

from dataclasses import dataclass, replace
from typing import Final, final

from refjs.core.types.units import SECOND
from sim.deployments.profiles import KnownBug, Profile, build_profile
from sim.faults import (
    LEADER,
    BadWeather,
    BitFlips,
    Bridge,
    Clog,
    Fault,
    Kill,
    LameDuck,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    Reshape,
    RollingRestart,
    SlowLinks,
    StepDown,
)
from sim.plans.actions import Action, AddConsumer, AddStream, Crash, Ids, Publish, Pull
from sim.plans.plan import Plan
from sim.world.disk_corruption import FileClass

ISSUES: Final = "https://github.com/nats-io/nats-server/issues/"
PULLS: Final = "https://github.com/nats-io/nats-server/pull/"


@final
@dataclass(frozen=True, slots=True)
class Finding:
    """A published bug, the release that it affects, and a plan that reproduces it."""

    name: str
    link: str
    story: str
    profile: Profile
    property_id: str
    says: str
    """A regular expression that must match the violation text when the servers imitate the affected release."""
    faults: tuple[Fault, ...]
    publishes: tuple[Publish, ...]
    heal_ms: int
    servers: int = 3
    seed: int = 1
    """A seed that reproduces the bug.

    Most bugs depend on timing, so a timing change in the core can require a new seed.
    """
    compact_every: int = 100
    streams: tuple[AddStream, ...] = ()
    """The streams to create if reproducing the bug needs complete servers.

    If no streams are given, the plan runs only a Raft group, without JetStream.
    """
    workers: tuple[Action, ...] = ()
    """The client actions that create and use a consumer, if the bug involves consumers."""
    room: int = 0
    """The number of values that a server can store before it reaches its limit; 0 means unlimited."""
    known_bug: KnownBug | None = None
    """The imitated nats-server bug that causes the failure.

    The value is None if the failure follows from the release's normal Raft rules and fsync policy.
    """

    @property
    def plan(self) -> Plan:
        """The plan that reproduces the bug; the same plan is used for every release."""
        clients = *self.streams, *self.workers, *self.publishes
        return Plan(self.heal_ms, self.heal_ms + 30_000, self.faults, clients=clients)


def _create_publishers(*times_ms: int, every_ms: int = 0, count: int = 1) -> tuple[Publish, ...]:
    """Return one publisher for each start time, each publishing ``count`` values."""
    return tuple(
        Publish(at, f"p{number}", count, every_ms, ids=Ids.NONE) for number, at in enumerate(times_ms, start=1)
    )


_THREE: Final = ("n1", "n2", "n3")
_TEN_SECONDS: Final = build_profile("2.12.1").syncing(10 * SECOND)
_HALF_A_MINUTE: Final = build_profile("2.12.1").syncing(30 * SECOND)
_ALWAYS: Final = build_profile("2.12.1").syncing(0)
_OLD: Final = build_profile("2.10.22").syncing(0)
_AROUND_A_CRASH: Final = _create_publishers(15_000, 45_000, 70_000, every_ms=700, count=3)
"""Nine publishes in groups of three.

The first three messages are fsynced. The next three messages reach only the smallest possible majority of servers, and
one server in that majority then crashes.
"""
_CRASH_BETWEEN_PARTITIONS: Final = (
    Partition(31_000, 24_000, ("n1", "n2")),
    PowerFailure(52_000, 2_000, ("n3",)),
    Partition(54_000, 26_000, ("n4", "n5")),
)
_DAMAGED_METADATA: Final = tuple(BitFlips(20_000, 500, server, FileClass.META, 8) for server in ("n1", "n2"))

FINDINGS: Final = (
    Finding(
        name="power_failure",
        link=ISSUES + "7564",
        story="All servers lose power, and the messages acknowledged since the last fsync are lost.",
        profile=_TEN_SECONDS,
        property_id="P3",
        says=r"lost on every server \(middle\)",
        faults=(PowerFailure(28_000, 1_000, _THREE),),
        publishes=_create_publishers(15_000, every_ms=3_500, count=8),
        heal_ms=31_000,
    ),
    Finding(
        name="rolling_power_failures",
        link=ISSUES + "7564",
        story="The servers lose power one at a time before their first fsync, and the whole stream is lost.",
        profile=build_profile("2.12.1"),
        property_id="P3",
        says=r"no server holds the stream ORDERS",
        faults=(RollingRestart(25_000, 3_000, _THREE, 300, power=True),),
        publishes=_create_publishers(15_000, every_ms=500, count=6),
        streams=(AddStream(0),),
        heal_ms=30_000,
    ),
    Finding(
        name="partition_and_crash",
        link=ISSUES + "7567",
        story=(
            "One server loses acknowledged messages in a power failure. It then forms a majority with two servers "
            "that were partitioned and never received those messages."
        ),
        profile=_HALF_A_MINUTE,
        property_id="P3",
        says=r"lost on every server",
        faults=_CRASH_BETWEEN_PARTITIONS,
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="pause_and_crash",
        link=ISSUES + "7567",
        story=(
            "Two servers are paused before a third loses power, and the other two are paused afterwards. Some "
            "replicas end up without acknowledged messages."
        ),
        profile=_HALF_A_MINUTE,
        property_id="P3",
        says=r"like .+, lacks",
        faults=(
            Pause(31_000, 24_000, "n1", deaf=True),
            Pause(31_000, 24_000, "n2", deaf=True),
            PowerFailure(52_000, 2_000, ("n3",)),
            Pause(54_000, 26_000, "n4", deaf=True),
            Pause(54_000, 26_000, "n5", deaf=True),
        ),
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="split_brain_by_a_crash",
        link=ISSUES + "7567",
        story=(
            "After a power failure between two partitions, the replicas permanently disagree about the stream's "
            "contents."
        ),
        profile=_HALF_A_MINUTE,
        property_id="R11",
        says=r"at sequence \d+ as on n\d",
        faults=_CRASH_BETWEEN_PARTITIONS,
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="bit_flips",
        link=ISSUES + "7549",
        story="Two bits flip in one server's log. The server skips the unreadable entries, and its peers never notice.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"n1 alone lacks",
        faults=(BitFlips(25_000, 500, "n1", FileClass.LOGS, 2),),
        publishes=_create_publishers(15_000, every_ms=500, count=9),
        heal_ms=27_000,
        seed=4,
        known_bug=KnownBug.SKIP_HOLES,
    ),
    Finding(
        name="loss_by_one_bit",
        link=ISSUES + "7549",
        story=(
            "A bit flip destroys the last entry of one server's log. That server and a lagging server then elect a "
            "leader that lacks the entry."
        ),
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server \(middle\)",
        faults=(
            Kill(14_500, 7_500, "n3"),
            BitFlips(20_000, 500, "n1", FileClass.LOGS, 1),
            Kill(20_500, 13_000, "n2"),
        ),
        publishes=_create_publishers(15_000, every_ms=1_500, count=10),
        heal_ms=34_000,
        seed=4,
    ),
    Finding(
        name="spreading_damage",
        link=ISSUES + "7549",
        story=(
            "A server with a corrupted log becomes leader. A healthy follower catches up from that leader and also "
            "ends up without the lost messages."
        ),
        profile=build_profile("2.15").syncing(0),
        property_id="P3",
        says=r"n3, like n\d, lacks",
        faults=(
            Kill(14_500, 15_500, "n3"),
            BitFlips(20_000, 500, "n1", FileClass.LOGS, 2),
            Kill(29_500, 15_500, "n2"),
        ),
        publishes=_create_publishers(15_000, every_ms=300, count=10),
        heal_ms=46_000,
        seed=2,
        known_bug=KnownBug.SKIP_HOLES,
    ),
    Finding(
        name="corrupt_metadata",
        link=ISSUES + "7556",
        story="Two of five servers treat an unreadable metadata snapshot as empty, and delete their streams.",
        profile=_ALWAYS,
        property_id="M1",
        says=r"create stream ORDERS .* n1 did not list it",
        faults=_DAMAGED_METADATA,
        publishes=_create_publishers(12_000, every_ms=500, count=8),
        streams=(AddStream(0, replicas=5), AddStream(17_000, "BILLS")),
        heal_ms=22_000,
        servers=5,
        seed=23,
        compact_every=3,
        known_bug=KnownBug.FORGET_SNAPSHOTS,
    ),
    Finding(
        name="no_quorum_after_damage",
        link=ISSUES + "7556",
        story="After metadata corruption on two of five servers, a stream with three replicas never regains quorum.",
        profile=_ALWAYS,
        property_id="L1",
        says=r"ORDERS-.* had no leader",
        faults=_DAMAGED_METADATA,
        publishes=_create_publishers(12_000, every_ms=500, count=8),
        streams=(AddStream(0), AddStream(17_000, "BILLS")),
        heal_ms=22_000,
        servers=5,
        seed=35,
        compact_every=3,
        known_bug=KnownBug.FORGET_SNAPSHOTS,
    ),
    Finding(
        name="processes_only",
        link=ISSUES + "6888",
        story=(
            "A restarting server replaces its unapplied log with an empty snapshot, so a rolling restart deletes the "
            "whole stream."
        ),
        profile=build_profile("2.10.22"),
        property_id="P3",
        says=r"no server holds the stream ORDERS",
        faults=(RollingRestart(20_000, 1_500, _THREE, 1_000),),
        publishes=_create_publishers(12_000, every_ms=500, count=8),
        streams=(AddStream(0),),
        heal_ms=22_000,
        known_bug=KnownBug.SNAPSHOT_UNAPPLIED,
    ),
    Finding(
        name="late_metadata",
        link=PULLS + "5700",
        story=(
            "A new leader's list of streams reaches one server late, and that server deletes a stream that was "
            "created in the meantime."
        ),
        profile=_OLD,
        property_id="M1",
        says=r"create stream BILLS .* n5 did not list it",
        faults=(Kill(15_000, 14_000, "n1"), Clog(18_500, 5_500, ("n5",))),
        publishes=_create_publishers(12_000, every_ms=500, count=8),
        streams=(AddStream(0), AddStream(23_500, "BILLS")),
        heal_ms=30_000,
        servers=5,
        seed=2,
        known_bug=KnownBug.PUSH_STATE,
    ),
    Finding(
        name="stopped_early",
        link=PULLS + "6061",
        story=(
            "A server that is stopped before it has applied its log deletes the log. After restarting, the server "
            "votes for a lagging peer, and acknowledged messages are lost."
        ),
        profile=_OLD,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Kill(14_000, 13_000, "n2"),
            Kill(20_000, 20_000, "n1"),
            Kill(20_000, 1_000, "n3"),
            LameDuck(21_050, 1_000, "n3", 500),
        ),
        publishes=_create_publishers(15_000, every_ms=500, count=6),
        heal_ms=41_000,
        compact_every=4,
        known_bug=KnownBug.DELETE_WHEN_STOPPED,
    ),
    Finding(
        name="abandoned_catch_up",
        link=PULLS + "5939",
        story=(
            "A server deletes its log after repeated catch-up failures. A lagging server then becomes leader and "
            "reuses sequence numbers."
        ),
        profile=build_profile("2.10.21").syncing(0),
        property_id="P2",
        says=r"^publish p3-\d .* sequence \d, which was also given to p2-\d",
        faults=(
            Kill(14_500, 16_000, "n3"),
            RollingRestart(17_000, 3_000, ("n1", "n2"), 500),
            Kill(30_400, 14_600, "n2"),
            Kill(36_000, 25_000, "n1"),
        ),
        publishes=_create_publishers(15_000, 33_000, 56_000, every_ms=500, count=3),
        heal_ms=62_000,
        seed=2,
        compact_every=4,
        known_bug=KnownBug.ABANDON_CATCH_UP,
    ),
    Finding(
        name="empty_voter",
        link=PULLS + "7038",
        story="A server restarts with an empty disk and votes for a lagging peer, so acknowledged messages are lost.",
        profile=_OLD,
        property_id="P3",
        says=r"s, 6 .* lost on every server \(prefix\)",
        faults=(Kill(14_500, 7_500, "n3"), LostDisk(20_000, 500, "n2"), Kill(20_000, 15_000, "n1")),
        publishes=_create_publishers(15_000, every_ms=500, count=6),
        heal_ms=36_000,
    ),
    Finding(
        name="hasty_removal",
        link=ISSUES + "7545",
        story=(
            "A membership change takes effect without a quorum, so a partitioned leader keeps accepting writes while "
            "the majority elects another leader."
        ),
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Partition(20_000, 25_000, ("n1",)),
            Reshape(21_000, 30_000, ("n1",)),
            Partition(30_000, 15_000, ("n1",), clients=True),
        ),
        publishes=_create_publishers(15_000, 22_000, 40_000, every_ms=700, count=3),
        heal_ms=55_000,
    ),
    Finding(
        name="second_vote",
        link="https://github.com/nats-io/nats-server/pull/7698",
        story="A server votes twice in the same term, so two leaders are elected in that term.",
        profile=replace(_ALWAYS, rules=replace(_ALWAYS.rules, double_vote=True)),
        property_id="R1",
        says=r"became leader too",
        faults=(BadWeather(0, 40_000, 0, 0, 3_000_000),),
        publishes=_create_publishers(15_000, every_ms=500, count=3),
        heal_ms=41_000,
        seed=5,
    ),
    Finding(
        name="entry_behind_a_snapshot",
        link="https://github.com/nats-io/nats-server/pull/8321",
        story="A lagging server installs a snapshot and never applies the first entry after the snapshot.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"n3 alone lacks 1 ",
        faults=(Kill(16_000, 16_000, "n3"), Kill(25_000, 500, "n1"), Kill(27_000, 500, "n2")),
        publishes=_create_publishers(15_000, every_ms=700, count=10),
        heal_ms=45_000,
        seed=5,
        compact_every=4,
        known_bug=KnownBug.SKIP_AFTER_SNAPSHOT,
    ),
    Finding(
        name="late_farewell",
        link=PULLS + "7297",
        story=(
            "A leader is shut down just after being deposed, and sends its final message as the leader of its "
            "successor's term."
        ),
        profile=_OLD,
        property_id="R1",
        says=r"became leader too",
        faults=(StepDown(20_000, 10), LameDuck(20_050, 2_000, "n1", 500)),
        publishes=_create_publishers(15_000, every_ms=500, count=6),
        heal_ms=24_000,
        known_bug=KnownBug.SPEAK_WHEN_DEPOSED,
    ),
    Finding(
        name="term_moves_back",
        link=PULLS + "5684",
        story="A lagging server votes in a new term, and then reverts to an older term in order to catch up.",
        profile=_OLD,
        property_id="R6",
        says=r"vote of n3 .* at least term 2, .* went back to term 1",
        faults=(Kill(14_000, 6_000, "n3"), Kill(19_900, 15_000, "n1")),
        publishes=_create_publishers(15_000, every_ms=500, count=6),
        heal_ms=36_000,
        compact_every=4,
        known_bug=KnownBug.REVERT_TERM,
    ),
    Finding(
        name="deposed_catch_up",
        link=PULLS + "6072",
        story=(
            "A server votes in a new term but continues to catch up from the old leader. The old leader counts that "
            "server towards a quorum and commits a conflicting entry."
        ),
        profile=build_profile("2.10.22"),
        property_id="R5",
        says=r"\(term 2\) by n2 .* that n1 committed .* committed different entries",
        faults=(
            Kill(15_700, 4_300, "n3"),
            SlowLinks(21_000, 20_000, ("n2",), 1_500),
            Bridge(21_000, 20_000, "n3"),
        ),
        publishes=(*_create_publishers(15_000, every_ms=200, count=5), Publish(28_000, "p2", 1, ids=Ids.NONE)),
        heal_ms=42_000,
        seed=26,
        compact_every=4,
        known_bug=KnownBug.KEEP_OLD_CATCH_UP,
    ),
    Finding(
        name="committed_cut_off",
        link=PULLS + "7213",
        story="After a power failure, a server truncates committed entries because the new leader's log is shorter.",
        profile=_HALF_A_MINUTE,
        property_id="R7",
        says=r"the committed entries up to index \d+ to stay",
        faults=_CRASH_BETWEEN_PARTITIONS,
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="writes_lost_by_a_pause",
        link=PULLS + "7594",
        story="A server is paused until its next fsync is due, and its buffered writes are dropped from the stream.",
        profile=_TEN_SECONDS,
        property_id="P3",
        says=r"n3 alone lacks",
        faults=(Pause(15_020, 12_000, "n3"),),
        publishes=_create_publishers(15_000, count=10),
        heal_ms=29_000,
        known_bug=KnownBug.SYNC_DROPS_WRITES,
    ),
    Finding(
        name="no_room_to_catch_up",
        link=PULLS + "8265",
        story=(
            "A lagging server that has reached its storage limit skips the catch-up, and continues without the "
            "messages that it missed."
        ),
        profile=_ALWAYS,
        property_id="P3",
        says=r"n3 alone lacks [2-9] ",
        faults=(Kill(18_500, 14_000, "n3"), RollingRestart(25_000, 4_000, ("n1", "n2"), 500)),
        publishes=(*_create_publishers(15_000, every_ms=1_000, count=9), Publish(40_000, "p2", 1, ids=Ids.NONE)),
        heal_ms=45_000,
        compact_every=4,
        room=3,
        known_bug=KnownBug.SKIP_CATCH_UP,
    ),
    Finding(
        name="repeated_proposals",
        link=PULLS + "8370",
        story=(
            "A re-elected leader retries proposals from an earlier term, so publishes that it had rejected are "
            "stored after all."
        ),
        profile=_ALWAYS,
        property_id="P4",
        says=r"publish p1-\d+ .* at most 1 copy in log, .* held \d copies",
        faults=(StepDown(15_010, 20_000, 3_000),),
        publishes=_create_publishers(15_000, count=10),
        heal_ms=38_000,
        known_bug=KnownBug.REPEAT_OLD_PROPOSALS,
    ),
    Finding(
        name="entry_without_quorum",
        link=PULLS + "5957",
        story=(
            "A leader is killed with an unreplicated entry. After restarting, the server keeps that entry instead of "
            "the new leader's entry."
        ),
        profile=build_profile("2.10.21").syncing(0),
        property_id="R11",
        says=r"at sequence \d+ as on n\d",
        faults=(Partition(17_000, 3_000, (LEADER,)), Kill(20_000, 12_000)),
        publishes=(
            *_create_publishers(15_000, every_ms=500, count=3),
            *(Publish(at, name, 1, ids=Ids.NONE) for name, at in (("p2", 17_500), ("p3", 34_000))),
        ),
        heal_ms=33_000,
        compact_every=4,
        known_bug=KnownBug.KEEP_LAST_ENTRY,
    ),
    Finding(
        name="restart_in_a_catch_up",
        link=PULLS + "6459",
        story="A server is restarted during a catch-up and never fetches the remaining messages.",
        profile=_OLD,
        property_id="P3",
        says=r"n3 alone lacks",
        faults=(
            Kill(18_500, 14_000, "n3"),
            RollingRestart(25_000, 4_000, ("n1", "n2"), 500),
            Kill(36_000, 1_000, "n3"),
        ),
        publishes=_create_publishers(15_000, every_ms=1_000, count=9),
        heal_ms=38_000,
        compact_every=4,
        known_bug=KnownBug.QUIT_CATCH_UP,
    ),
    Finding(
        name="resurrected_members",
        link=PULLS + "7602",
        story=(
            "A restarted server forgets that two members were removed. Their votes make it leader while the "
            "remaining members have another leader."
        ),
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Reshape(18_000, 40_000, ("n1", "n2", "n3")),
            Kill(22_000, 1_000, "n1"),
            Partition(23_000, 25_000, ("n2", "n3")),
        ),
        publishes=_create_publishers(15_000, 36_000, 38_000, every_ms=700, count=3),
        heal_ms=60_000,
        servers=5,
        seed=3,
        known_bug=KnownBug.RECALL_MEMBERS,
    ),
    Finding(
        name="forgotten_deliveries",
        link=PULLS + "6469",
        story="After a leader change, messages that were delivered but not acknowledged are never redelivered.",
        profile=_OLD,
        property_id="C4",
        says=r"unacknowledged delivery .* never delivered again",
        faults=(Kill(16_000, 3_000),),
        publishes=_create_publishers(14_000, every_ms=300, count=6),
        streams=(AddStream(0),),
        workers=(
            AddConsumer(0, config={"ack_wait": 4_000_000_000}),
            Pull(0, "c1", work_ms=400),
            Crash(15_500, "c1", 500),
        ),
        heal_ms=22_000,
        known_bug=KnownBug.FORGET_DELIVERIES,
    ),
)
"""All published bugs, in the order in which the gallery lists them."""
