"""What others found in released servers: where it was published, the plan that shows it, and what judges must say.

Each plan is small enough to be read: a few publishes, a few faults, and the release's own carelessness (``profiles``).
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, final

from refjs.types.units import SECOND
from sim.cluster.profiles import NATS_2_10_21, NATS_2_10_22, NATS_2_12_1, NATS_2_15, KnownBug, Profile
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
    """One published finding: where, what, in which release, by which plan, and what the judges must say of it."""

    name: str
    link: str
    story: str
    profile: Profile
    property_id: str
    says: str
    """What the property's findings say under the profile, as a regular expression."""
    faults: tuple[Fault, ...]
    publishes: tuple[Publish, ...]
    heal_ms: int
    servers: int = 3
    seed: int = 1
    """One that shows it: most need a certain leader or moment, so that a change of timing may ask for another."""
    compact_every: int = 100
    streams: tuple[AddStream, ...] = ()
    """What is created where whole servers take part, since the report is about their metadata; else Raft is alone."""
    workers: tuple[Action, ...] = ()
    """What clients do with a consumer, where the report is about one."""
    room: int = 0
    """How many values a server may hold before it has reached its limits; 0 for any number."""
    known_bug: KnownBug | None = None
    """Without which the release would not have failed here, where it is not a matter of its rules of Raft."""

    @property
    def plan(self) -> Plan:
        """What happens, whatever release the servers are."""
        clients = *self.streams, *self.workers, *self.publishes
        return Plan(self.heal_ms, self.heal_ms + 30_000, self.faults, clients=clients)


def _publishing(*times_ms: int, every_ms: int = 0, count: int = 1) -> tuple[Publish, ...]:
    """Return clients that publish ``count`` values each, beginning at each of the times."""
    return tuple(
        Publish(at, f"p{number}", count, every_ms, ids=Ids.NONE) for number, at in enumerate(times_ms, start=1)
    )


_THREE: Final = ("n1", "n2", "n3")
_TEN_SECONDS: Final = NATS_2_12_1.syncing(10 * SECOND)
_HALF_A_MINUTE: Final = NATS_2_12_1.syncing(30 * SECOND)
_ALWAYS: Final = NATS_2_12_1.syncing(0)
_OLD: Final = NATS_2_10_22.syncing(0)
_AROUND_A_CRASH: Final = _publishing(15_000, 45_000, 70_000, every_ms=700, count=3)
"""Three values that are synced, three that only a majority with a crashed server knows, and three more."""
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
        story="All servers lose power: what was acknowledged since the last sync is gone.",
        profile=_TEN_SECONDS,
        property_id="P3",
        says=r"lost on every server \(middle\)",
        faults=(PowerFailure(28_000, 1_000, _THREE),),
        publishes=_publishing(15_000, every_ms=3_500, count=8),
        heal_ms=31_000,
    ),
    Finding(
        name="rolling_power_failures",
        link=ISSUES + "7564",
        story="One server after the other loses power within the first sync_interval: there is no stream any more.",
        profile=NATS_2_12_1,
        property_id="P3",
        says=r"no server holds the stream ORDERS",
        faults=(RollingRestart(25_000, 3_000, _THREE, 300, power=True),),
        publishes=_publishing(15_000, every_ms=500, count=6),
        streams=(AddStream(0),),
        heal_ms=30_000,
    ),
    Finding(
        name="partition_and_crash",
        link=ISSUES + "7567",
        story="One server crashes, and with two that were cut off it leads the group without what was acknowledged.",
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
        story="The same with two servers paused before the crash, and the two others after it.",
        profile=_HALF_A_MINUTE,
        property_id="P3",
        says=r"alone lacks",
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
        story="After that heals, the servers disagree for ever about what the stream holds.",
        profile=_HALF_A_MINUTE,
        property_id="R11",
        says=r"part at sequence",
        faults=_CRASH_BETWEEN_PARTITIONS,
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="bit_flips",
        link=ISSUES + "7549",
        story="Two bits flip in one server's log: it goes on without what it cannot read, and its peers never notice.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"n1 alone lacks",
        faults=(BitFlips(25_000, 500, "n1", FileClass.LOGS, 2),),
        publishes=_publishing(15_000, every_ms=500, count=9),
        heal_ms=27_000,
        seed=4,
        known_bug=KnownBug.SKIP_HOLES,
    ),
    Finding(
        name="loss_by_one_bit",
        link=ISSUES + "7549",
        story="One bit flips in the last entry of a log, which ends there now; its server elects one that lags, too.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server \(middle\)",
        faults=(
            Kill(14_500, 7_500, "n3"),
            BitFlips(20_000, 500, "n1", FileClass.LOGS, 1),
            Kill(20_500, 13_000, "n2"),
        ),
        publishes=_publishing(15_000, every_ms=1_500, count=10),
        heal_ms=34_000,
        seed=4,
    ),
    Finding(
        name="spreading_damage",
        link=ISSUES + "7549",
        story="The server with the damaged log leads, and brings one whose disk is sound up without what it lost.",
        profile=NATS_2_15.syncing(0),
        property_id="P3",
        says=r"n3 alone lacks",
        faults=(
            Kill(14_500, 15_500, "n3"),
            BitFlips(20_000, 500, "n1", FileClass.LOGS, 2),
            Kill(29_500, 15_500, "n2"),
        ),
        publishes=_publishing(15_000, every_ms=300, count=10),
        heal_ms=46_000,
        seed=2,
        known_bug=KnownBug.SKIP_HOLES,
    ),
    Finding(
        name="corrupt_metadata",
        link=ISSUES + "7556",
        story="Two of five servers cannot read what streams there are, take that for none, and delete what they have.",
        profile=_ALWAYS,
        property_id="M1",
        says=r"n1 knows nothing of create stream ORDERS",
        faults=_DAMAGED_METADATA,
        publishes=_publishing(12_000, every_ms=500, count=8),
        streams=(AddStream(0, replicas=5), AddStream(17_000, "BILLS")),
        heal_ms=22_000,
        servers=5,
        seed=23,
        compact_every=2,
        known_bug=KnownBug.FORGET_SNAPSHOTS,
    ),
    Finding(
        name="no_quorum_after_damage",
        link=ISSUES + "7556",
        story="After that the stream has no quorum any more, though most servers are sound.",
        profile=_ALWAYS,
        property_id="L1",
        says=r"ORDERS-.* has no leader",
        faults=_DAMAGED_METADATA,
        publishes=_publishing(12_000, every_ms=500, count=8),
        streams=(AddStream(0), AddStream(17_000, "BILLS")),
        heal_ms=22_000,
        servers=5,
        seed=23,
        compact_every=2,
        known_bug=KnownBug.FORGET_SNAPSHOTS,
    ),
    Finding(
        name="processes_only",
        link=ISSUES + "6888",
        story="Processes end and start, nothing else, and the whole stream is gone: an empty snapshot was made.",
        profile=NATS_2_10_22,
        property_id="P3",
        says=r"no server holds the stream ORDERS",
        faults=(RollingRestart(20_000, 1_500, _THREE, 1_000),),
        publishes=_publishing(12_000, every_ms=500, count=8),
        streams=(AddStream(0),),
        heal_ms=22_000,
        known_bug=KnownBug.SNAPSHOT_UNAPPLIED,
    ),
    Finding(
        name="late_metadata",
        link=PULLS + "5700",
        story="A new leader tells what streams there are; that comes late to a server, which deletes what is newer.",
        profile=_OLD,
        property_id="M1",
        says=r"n5 knows nothing of create stream BILLS",
        faults=(Partition(15_000, 14_000, ("n4",)), Clog(15_000, 14_000, ("n5",))),
        publishes=_publishing(12_000, every_ms=500, count=8),
        streams=(AddStream(0), AddStream(25_000, "BILLS")),
        heal_ms=30_000,
        servers=5,
        seed=1,
        known_bug=KnownBug.PUSH_STATE,
    ),
    Finding(
        name="stopped_early",
        link=PULLS + "6061",
        story="A server is stopped before it has applied its log, deletes that, and then elects one that lags.",
        profile=_OLD,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Kill(14_000, 13_000, "n2"),
            Kill(20_000, 20_000, "n1"),
            Kill(20_000, 1_000, "n3"),
            LameDuck(21_050, 1_000, "n3", 500),
        ),
        publishes=_publishing(15_000, every_ms=500, count=6),
        heal_ms=41_000,
        compact_every=4,
        known_bug=KnownBug.DELETE_WHEN_STOPPED,
    ),
    Finding(
        name="abandoned_catch_up",
        link=PULLS + "5939",
        story="A catch-up fails too often, and the log is deleted: a server that lags leads, and gives numbers again.",
        profile=NATS_2_10_21.syncing(0),
        property_id="P2",
        says=r"^sequence \d was given to p2-\d and again to p3-\d",
        faults=(
            Kill(14_500, 16_000, "n3"),
            RollingRestart(17_000, 3_000, ("n1", "n2"), 500),
            Kill(30_400, 14_600, "n2"),
            Kill(36_000, 25_000, "n1"),
        ),
        publishes=_publishing(15_000, 33_000, 56_000, every_ms=500, count=3),
        heal_ms=62_000,
        seed=2,
        compact_every=4,
        known_bug=KnownBug.ABANDON_CATCH_UP,
    ),
    Finding(
        name="empty_voter",
        link=PULLS + "7038",
        story="A server comes back with an empty disk, and elects one that lags: what it had acknowledged is lost.",
        profile=_OLD,
        property_id="P3",
        says=r"^6 .* lost on every server \(prefix\)",
        faults=(Kill(14_500, 7_500, "n3"), LostDisk(20_000, 500, "n2"), Kill(20_000, 15_000, "n1")),
        publishes=_publishing(15_000, every_ms=500, count=6),
        heal_ms=36_000,
    ),
    Finding(
        name="hasty_removal",
        link=ISSUES + "7545",
        story="Members are removed before a quorum agrees: a leader that is cut off goes on alone, beside another one.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Partition(20_000, 25_000, ("n1",)),
            Reshape(21_000, 30_000, ("n1",)),
            Partition(30_000, 15_000, ("n1",), clients=True),
        ),
        publishes=_publishing(15_000, 22_000, 40_000, every_ms=700, count=3),
        heal_ms=55_000,
    ),
    Finding(
        name="second_vote",
        link="https://github.com/nats-io/nats-server/pull/7698",
        story="A vote can be given again in the same term: two servers lead in it.",
        profile=replace(_ALWAYS, rules=replace(_ALWAYS.rules, double_vote=True)),
        property_id="R1",
        says=r"both led",
        faults=(BadWeather(0, 40_000, 0, 0, 3_000_000),),
        publishes=_publishing(15_000, every_ms=500, count=3),
        heal_ms=41_000,
        seed=5,
    ),
    Finding(
        name="entry_behind_a_snapshot",
        link="https://github.com/nats-io/nats-server/pull/8321",
        story="A server that was away gets a snapshot, and never applies the entry behind it.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"n3 alone lacks 1 ",
        faults=(Kill(16_000, 16_000, "n3"), Kill(25_000, 500, "n1"), Kill(27_000, 500, "n2")),
        publishes=_publishing(15_000, every_ms=700, count=10),
        heal_ms=45_000,
        seed=5,
        compact_every=4,
        known_bug=KnownBug.SKIP_AFTER_SNAPSHOT,
    ),
    Finding(
        name="late_farewell",
        link=PULLS + "7297",
        story="A leader that was just deposed is stopped, and says farewell in the term in which another one leads.",
        profile=_OLD,
        property_id="R1",
        says=r"both led",
        faults=(StepDown(20_000, 10), LameDuck(20_050, 2_000, "n1", 500)),
        publishes=_publishing(15_000, every_ms=500, count=6),
        heal_ms=24_000,
        known_bug=KnownBug.SPEAK_WHEN_DEPOSED,
    ),
    Finding(
        name="term_moves_back",
        link=PULLS + "5684",
        story="A server has voted in a new term, lags, and goes back to the old term to be caught up.",
        profile=_OLD,
        property_id="R6",
        says=r"n3 .* went back to term 1, after 2",
        faults=(Kill(14_000, 6_000, "n3"), Kill(19_900, 15_000, "n1")),
        publishes=_publishing(15_000, every_ms=500, count=6),
        heal_ms=36_000,
        compact_every=4,
        known_bug=KnownBug.REVERT_TERM,
    ),
    Finding(
        name="deposed_catch_up",
        link=PULLS + "6072",
        story="A server that is being caught up votes, and goes on with the old leader, which commits by its copy.",
        profile=NATS_2_10_22,
        property_id="R5",
        says=r"n1 .* term 1, .* and n2 .* term 2, .* committed different entries",
        faults=(
            Kill(15_700, 4_300, "n3"),
            SlowLinks(21_000, 20_000, ("n2",), 1_500),
            Bridge(21_000, 20_000, "n3"),
        ),
        publishes=(*_publishing(15_000, every_ms=200, count=5), Publish(28_000, "p2", 1, ids=Ids.NONE)),
        heal_ms=42_000,
        seed=26,
        compact_every=4,
        known_bug=KnownBug.KEEP_OLD_CATCH_UP,
    ),
    Finding(
        name="committed_cut_off",
        link=PULLS + "7213",
        story="After a crash a server removes from its log what it knew to be committed, because its leader has less.",
        profile=_HALF_A_MINUTE,
        property_id="R7",
        says=r"of which \d+ was committed",
        faults=_CRASH_BETWEEN_PARTITIONS,
        publishes=_AROUND_A_CRASH,
        heal_ms=81_000,
        servers=5,
    ),
    Finding(
        name="writes_lost_by_a_pause",
        link=PULLS + "7594",
        story="A process stands still until a sync is due; what it had not written out yet is gone from its stream.",
        profile=_TEN_SECONDS,
        property_id="P3",
        says=r"n3 alone lacks",
        faults=(Pause(15_020, 12_000, "n3"),),
        publishes=_publishing(15_000, count=10),
        heal_ms=29_000,
        known_bug=KnownBug.SYNC_DROPS_WRITES,
    ),
    Finding(
        name="no_room_to_catch_up",
        link=PULLS + "8265",
        story="A server that was away has reached its limits: it does without what it has missed, and goes on.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"n3 alone lacks [2-9] ",
        faults=(Kill(18_500, 14_000, "n3"), RollingRestart(25_000, 4_000, ("n1", "n2"), 500)),
        publishes=(*_publishing(15_000, every_ms=1_000, count=9), Publish(40_000, "p2", 1, ids=Ids.NONE)),
        heal_ms=45_000,
        compact_every=4,
        room=3,
        known_bug=KnownBug.SKIP_CATCH_UP,
    ),
    Finding(
        name="repeated_proposals",
        link=PULLS + "8370",
        story="A leader goes on with the work of an earlier term: what it refused since then is stored after all.",
        profile=_ALWAYS,
        property_id="P4",
        says=r"holds p1-\d+ \d times in log, and it was sent 1 time",
        faults=(StepDown(15_010, 20_000, 3_000),),
        publishes=_publishing(15_000, count=10),
        heal_ms=38_000,
        known_bug=KnownBug.REPEAT_OLD_PROPOSALS,
    ),
    Finding(
        name="entry_without_quorum",
        link=PULLS + "5957",
        story="A leader is killed with an entry that no other server has, and keeps it in the place of the next one's.",
        profile=NATS_2_10_21.syncing(0),
        property_id="R11",
        says=r"part at sequence",
        faults=(Partition(17_000, 3_000, (LEADER,)), Kill(20_000, 12_000)),
        publishes=(
            *_publishing(15_000, every_ms=500, count=3),
            *(Publish(at, name, 1, ids=Ids.NONE) for name, at in (("p2", 17_500), ("p3", 34_000))),
        ),
        heal_ms=33_000,
        compact_every=4,
        known_bug=KnownBug.KEEP_LAST_ENTRY,
    ),
    Finding(
        name="restart_in_a_catch_up",
        link=PULLS + "6459",
        story="A server is stopped while it is caught up, and never fetches what it still lacked.",
        profile=_OLD,
        property_id="P3",
        says=r"n3 alone lacks",
        faults=(
            Kill(18_500, 14_000, "n3"),
            RollingRestart(25_000, 4_000, ("n1", "n2"), 500),
            Kill(36_000, 1_000, "n3"),
        ),
        publishes=_publishing(15_000, every_ms=1_000, count=9),
        heal_ms=38_000,
        compact_every=4,
        known_bug=KnownBug.QUIT_CATCH_UP,
    ),
    Finding(
        name="resurrected_members",
        link=PULLS + "7602",
        story="A server forgets that members were removed, and leads with their votes beside those that are left.",
        profile=_ALWAYS,
        property_id="P3",
        says=r"lost on every server",
        faults=(
            Reshape(18_000, 40_000, ("n1", "n2", "n3")),
            Kill(22_000, 1_000, "n1"),
            Partition(23_000, 25_000, ("n2", "n3")),
        ),
        publishes=_publishing(15_000, 36_000, 38_000, every_ms=700, count=3),
        heal_ms=60_000,
        servers=5,
        seed=3,
        known_bug=KnownBug.RECALL_MEMBERS,
    ),
    Finding(
        name="forgotten_deliveries",
        link=PULLS + "6469",
        story="The leader changes while a client works; what the client did not acknowledge never comes again.",
        profile=_OLD,
        property_id="C4",
        says=r"never acknowledged, and never delivered again",
        faults=(Kill(16_000, 3_000),),
        publishes=_publishing(14_000, every_ms=300, count=6),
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
"""Every finding, in the order of the list."""
