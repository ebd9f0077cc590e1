"""Every fault has its documented effect, is undone when it ends, and has a readable description."""

from dataclasses import dataclass, field
from functools import partial
from typing import get_args

import pytest

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim import faults
from sim.deployments.raft_group import RaftGroup
from sim.faults import Fault
from sim.histories.history import History
from sim.histories.records import Mark, Marked
from sim.plans.actions import ADMINISTRATOR, appending, client_names
from sim.plans.nemesis import Nemesis
from sim.plans.plan import Plan, parse_plan
from sim.world.disk import Fate
from sim.world.disk_corruption import FileClass
from sim.world.network import Network, full_mesh
from sim.world.releases import Release
from sim.world.server import ProcessState
from sim.world.setup import Setup, Weather
from sim.world.world import World

BEGIN, LASTING, HEAL = 20_000, 4_000, 30_000
LOG, HARD_STATE = "raft/log", "raft/ballot.a"


@dataclass
class Stage:
    """A Raft group under load with a plan of faults, which can be inspected at any time."""

    faults: tuple[Fault, ...]
    servers: int = 3
    world: World = field(default_factory=lambda: World(1))

    def __post_init__(self) -> None:
        setup, actions = Setup(servers=self.servers), appending()
        clients = (ADMINISTRATOR, *client_names(actions))
        self.network = Network(self.world, full_mesh(setup.server_names, clients, MILLISECOND), Weather())
        self.history = History(self.world)
        self.group = RaftGroup(self.world, self.network, self.history, setup, actions)
        Nemesis(self.world, self.network, self.history, self.group).schedule_faults(Plan(HEAL, 60_000, self.faults))
        self.group.start()

    def at(self, when_ms: int) -> Stage:
        """Let time pass until ``when_ms``."""
        self.world.run_until(when_ms * MILLISECOND)
        return self

    def seen(self, source: str, target: str, *, within: Nanos = 50 * MILLISECOND) -> bool:
        """Return whether a packet that is sent now arrives in time."""
        arrived: list[int] = []
        self.network.send(source, target, partial(arrived.append, 1))
        self.world.run_until(self.world.now + within)
        return bool(arrived)

    def sees(self) -> set[str]:
        """Return the links between servers that work now, such as ``12`` for n1 to n2."""
        names = list(self.group.servers)
        return {a[1] + b[1] for a in names for b in names if a != b and self.seen(a, b)}

    def marks(self, mark: Mark) -> list[str]:
        """Return the servers that have ``mark`` in the history, in order."""
        return [record.server for record in self.history.of(Marked) if record.mark is mark]


EVERYBODY = {"12", "13", "21", "23", "31", "32"}


def test_every_fault_round_trips_and_has_a_unique_description() -> None:
    """A plan with every kind of fault survives saving and loading, and no two faults have the same description."""
    needed: dict[object, dict[str, object]] = {
        faults.RollingRestart: {"targets": ("n1", "n2")},
        faults.Swizzle: {"order": ("n1", "n2"), "back": ("n2", "n1")},
        faults.SlowClient: {"client": "p1"},
        faults.Upgrade: {"targets": ("n1", "n2"), "release": Release.NATS_2_15},
        faults.Reshape: {"members": ("n1",)},
    }
    kinds = get_args(Fault)
    plan = Plan(10, 20, tuple(kind(1, 2, **needed.get(kind, {})) for kind in kinds))

    assert parse_plan(plan.dump()) == plan
    assert len({faults.describe(fault) for fault in plan.faults}) == len(kinds) == 36


@pytest.mark.parametrize(
    ("fault", "during"),
    [
        (faults.Partition(BEGIN, LASTING, ("n1",)), {"23", "32"}),
        (faults.Partition(BEGIN, LASTING, ("n1",), hears=True), {"21", "31", "23", "32"}),
        (faults.Partition(BEGIN, LASTING, ("n1", "n2"), heard=True), {"12", "21", "13", "23"}),
        (faults.Bridge(BEGIN, LASTING, "n2"), {"12", "21", "23", "32"}),
        (faults.Clog(BEGIN, LASTING, ("n3",)), {"12", "21"}),
        (faults.SlowLinks(BEGIN, LASTING, ("n1",), 100), {"23", "32"}),
    ],
    ids=["whole", "hears", "heard", "bridge", "clog", "slow"],
)
def test_links_are_cut_and_healed(fault: Fault, during: set[str]) -> None:
    """During a network fault, exactly the affected links deliver nothing in time."""
    stage = Stage((fault,))

    assert [stage.at(when).sees() for when in (BEGIN - 1000, BEGIN + 1, BEGIN + LASTING + 500)] == [
        EVERYBODY, during, EVERYBODY,
    ]  # fmt: skip


def test_ring_partition_lets_each_server_see_only_its_neighbours() -> None:
    """In a ring of five, each server sees its two neighbours, so no two servers see the same majority."""
    seen = Stage((faults.Ring(BEGIN, LASTING),), servers=5).at(BEGIN + 1).sees()

    assert seen == {"12", "21", "23", "32", "34", "43", "45", "54", "51", "15"}


def test_a_clogged_link_loses_nothing() -> None:
    """A packet that is sent while a link is clogged arrives when the link is free again."""
    stage, arrived = Stage((faults.Clog(BEGIN, LASTING, ("n1",)),)).at(BEGIN + 1), list[Nanos]()
    stage.network.send("n1", "n2", lambda: arrived.append(stage.world.now))
    stage.at(HEAL)

    assert [when // MILLISECOND for when in arrived] == [BEGIN + LASTING + 1]


def test_lame_duck_with_a_long_grace_restarts_when_the_fault_ends() -> None:
    """The server is stopped once, and does not stay down until the heal."""
    stage = Stage((faults.LameDuck(BEGIN, 1_000, "n1", grace_ms=2_000),)).at(BEGIN + 3_000)

    assert (stage.group.servers["n1"].life, stage.marks(Mark.KILLED)) == (ProcessState.RUNNING, ["n1"])


def test_swizzle_clogs_and_releases_servers_in_different_orders() -> None:
    """The marks show that the servers are clogged in one order and released in the other."""
    stage = Stage((faults.Swizzle(BEGIN, LASTING, ("n3", "n1", "n2"), ("n1", "n2", "n3")),)).at(HEAL)

    assert stage.marks(Mark.STRUCK) == ["n3", "n1", "n2"]
    assert stage.marks(Mark.MENDED) == ["n1", "n2", "n3"]
    assert stage.sees() == EVERYBODY


def test_heal_ends_a_partly_finished_swizzle() -> None:
    """No server is clogged after the heal, not even one whose turn was still to come."""
    stage = Stage((faults.Swizzle(HEAL - 1000, 6_000, ("n1", "n2", "n3"), ("n1", "n2", "n3")),)).at(HEAL + 10_000)

    assert stage.sees() == EVERYBODY


def test_slow_client_fault_delays_only_that_client() -> None:
    """Only the slow client's packets take longer."""
    stage = Stage((faults.SlowClient(BEGIN, LASTING, "p1", 1_000),)).at(BEGIN + 1)

    assert [stage.seen(client, "n1") for client in ("p1", "p2")] == [False, True]
    assert stage.at(BEGIN + LASTING + 1).seen("p1", "n1")


def test_paused_server_receives_packets_unless_peers_disconnect() -> None:
    """Packets that arrive during a pause are queued, unless the other servers have given up on the paused one."""
    heard = {}
    for deaf in (False, True):
        stage = Stage((faults.Pause(BEGIN, LASTING, "n2", deaf),)).at(BEGIN + 1)
        heard[deaf] = stage.seen("n1", "n2")
        assert stage.at(BEGIN + LASTING + 1).sees() == EVERYBODY

    assert heard == {False: True, True: False}


def test_lossy_network_settings_are_applied_and_restored() -> None:
    """The network conditions change for all links, and are restored afterwards."""
    stage = Stage((faults.BadWeather(BEGIN, LASTING, 500_000, 100, 7),))
    calm = stage.at(BEGIN).network.weather

    assert stage.at(BEGIN + 1).network.weather == Weather(7000, 500_000, 100)
    assert stage.at(BEGIN + LASTING + 1).network.weather == calm


@pytest.mark.parametrize(
    ("fault", "life", "mark"),
    [
        (faults.Kill(BEGIN, LASTING, "n2"), ProcessState.DOWN, Mark.KILLED),
        (faults.PowerFailure(BEGIN, LASTING, ("n2",)), ProcessState.DOWN, Mark.POWER_FAILED),
        (faults.Pause(BEGIN, LASTING, "n2"), ProcessState.PAUSED, Mark.PAUSED),
        (faults.LameDuck(BEGIN, LASTING, "n2", 0), ProcessState.DOWN, Mark.KILLED),
        (faults.LostDisk(BEGIN, LASTING, "n2"), ProcessState.DOWN, Mark.POWER_FAILED),
        (faults.BitFlips(BEGIN, LASTING, "n2"), ProcessState.DOWN, Mark.KILLED),
        (faults.Truncation(BEGIN, LASTING, "n2"), ProcessState.DOWN, Mark.KILLED),
    ],
)
def test_server_is_down_or_paused_only_during_its_fault(fault: Fault, life: ProcessState, mark: Mark) -> None:
    """The server is down or paused during the fault and runs afterwards. The other servers keep running."""
    stage = Stage((fault,)).at(BEGIN + 1)

    assert [server.life for server in stage.group.hosts] == [ProcessState.RUNNING, life, ProcessState.RUNNING]
    assert stage.marks(mark) == ["n2"]
    assert {server.life for server in stage.at(BEGIN + LASTING + 1).group.hosts} == {ProcessState.RUNNING}


def test_lame_duck_interrupted_by_the_heal_stays_up() -> None:
    """The heal ends every fault and cancels the steps that were planned for later."""
    stage = Stage((faults.LameDuck(HEAL - 100, LASTING, "n2", LASTING),)).at(HEAL + LASTING + 1)

    assert {server.life for server in stage.group.hosts} == {ProcessState.RUNNING}


def test_rolling_restart_stops_one_server_at_a_time() -> None:
    """Each server is down in its turn, for as long as the fault says."""
    stage = Stage((faults.RollingRestart(BEGIN, 6_000, ("n2", "n1", "n3"), 500),))
    down = [
        [server.name for server in stage.at(when).group.hosts if server.life is ProcessState.DOWN]
        for when in range(BEGIN + 400, BEGIN + 6_000, 1_000)
    ]

    assert down == [["n2"], [], ["n1"], [], ["n3"], []]


def test_leader_restart_does_nothing_when_all_servers_are_down() -> None:
    """If no server is up, there is no leader to restart."""
    power = faults.PowerFailure(BEGIN, LASTING, ("n1", "n2", "n3"))
    stage = Stage((power, faults.RollingRestart(BEGIN + 100, 500, (faults.LEADER,)))).at(BEGIN + 1_000)

    assert {server.life for server in stage.group.hosts} == {ProcessState.DOWN}


def test_upgrade_rolls_through_the_servers_and_outlasts_the_heal() -> None:
    """The cluster is mixed meanwhile. Each server follows the new rules from its restart on, even after the heal."""
    stage = Stage((faults.Upgrade(BEGIN, 6_000, ("n2", "n3"), Release.NATS_2_15, 500),))

    def lazy(when: int) -> list[str]:
        machines = stage.at(when).group.machines
        replicas = {name: machine.replica for name, machine in machines.items()}
        return [name for name, each in replicas.items() if each and each.raft.state.config.rules.ack_before_sync]

    assert [lazy(BEGIN + after) for after in (0, 2_000, 5_000)] == [[], ["n2"], ["n2", "n3"]]
    assert lazy(HEAL + 1) == ["n2", "n3"]


def test_slow_process_fault_limits_the_event_rate() -> None:
    """A server that needs 10 ms for each event handles at most 100 a second, and is fast again after the fault."""
    stage = Stage((faults.SlowProcess(BEGIN, LASTING, "n2", 10_000),)).at(BEGIN + 1)
    server = stage.group.servers["n2"]
    before = server.steps
    stage.at(BEGIN + 1_001)

    assert 0 < server.steps - before <= 100
    assert stage.at(HEAL).group.servers["n2"].step_ns == 0


def test_a_full_disk_stops_a_replica_until_it_is_restarted() -> None:
    """Raft halts when the disk refuses a write, and continues after the restart."""
    stage = Stage((faults.DiskFull(BEGIN, LASTING, "leader"),)).at(BEGIN + 2_000)
    halted = [name for name, machine in stage.group.machines.items() if machine.replica and machine.replica.raft.halted]

    assert len(halted) == 1
    assert stage.marks(Mark.STRUCK) == halted
    assert stage.at(HEAL).group.machines[halted[0]].replica
    assert not any(machine.replica and machine.replica.raft.halted for machine in stage.group.machines.values())


def test_a_slow_disk_syncs_late() -> None:
    """During the fault, a sync takes the configured time."""
    stage, done = Stage((faults.SlowDisk(BEGIN, LASTING, "n1", 700),)).at(BEGIN + 1), list[Nanos]()
    disk = stage.group.servers["n1"].disk
    disk.sync(lambda: done.append(stage.world.now))
    stage.at(HEAL)
    disk.sync(lambda: done.append(stage.world.now))
    stage.at(HEAL + 10)

    assert [when // MILLISECOND - base for when, base in zip(done, (BEGIN, HEAL), strict=True)] == [701, 1]


def test_a_lost_disk_is_empty() -> None:
    """The machine comes back with an empty disk, and gets its log from the others."""
    stage = Stage((faults.LostDisk(BEGIN, LASTING, "n1"),)).at(BEGIN + 1)
    disk = stage.group.servers["n1"].disk

    assert disk.list("") == []
    assert stage.at(HEAL).group.servers["n1"].disk.read(LOG)


def test_damage_affects_only_the_chosen_class_of_files() -> None:
    """Bit flips and truncation change the logs and leave the vote files unchanged."""
    for fault in (faults.BitFlips(BEGIN, LASTING, "n1", bits=1), faults.Truncation(BEGIN, LASTING, "n1", bytes_max=9)):
        stage = Stage((fault,)).at(BEGIN)
        disk = stage.group.servers["n1"].disk
        before = {name: disk.read(name) for name in disk.list("")}
        stage.at(BEGIN + 1)
        changed = [name for name, data in before.items() if disk.read(name) != data]

        assert changed == [LOG]
        disk.fail_power(Fate.LOST)
        assert disk.read(LOG) != before[LOG]


def test_tail_bit_flips_change_only_the_end_of_one_vote_file() -> None:
    """The other copy of the vote, and the log, stay as they are."""
    stage = Stage((faults.BitFlips(BEGIN, LASTING, "n1", FileClass.VOTES, bits=1, last=True),)).at(BEGIN)
    disk = stage.group.servers["n1"].disk
    before = {name: disk.read(name) for name in disk.list("")}
    stage.at(BEGIN + 1)
    (changed,) = [name for name, data in before.items() if disk.read(name) != data]

    assert "ballot" in changed
    assert disk.read(changed)[:-64] == before[changed][:-64]


def test_stale_restore_puts_old_bytes_back_at_their_offset() -> None:
    """At the end of the fault, the remembered bytes are restored, whatever was written there since."""
    stage = Stage((faults.StaleRestore(BEGIN, LASTING, "n1", FileClass.VOTES),)).at(BEGIN + 1)
    disk = stage.group.servers["n1"].disk
    old = disk.read(HARD_STATE)
    disk.replace(HARD_STATE, bytes(2 * len(old)))

    stage.world.run_until((BEGIN + LASTING) * MILLISECOND + 1)
    assert disk.read(HARD_STATE) == old + bytes(len(old))


def test_a_misdirected_write_leaves_a_gap_and_damages_another_place() -> None:
    """A misdirected write reads correctly until the power fails. Then its place is empty and another is damaged."""
    stage = Stage((faults.MisdirectedWrites(BEGIN, LASTING, "n1", 1),))
    disk = stage.at(BEGIN + 1).group.servers["n1"].disk
    before = len(disk.read(LOG))
    stage.at(BEGIN + LASTING)
    whole = disk.read(LOG)
    stage.world.run_until((BEGIN + LASTING) * MILLISECOND + 1)
    left = disk.read(LOG)

    assert any(whole[before : before + 20])
    assert not any(left[before : before + 20])
    assert left[:before] != whole[:before]  # With this seed, the write hits the same file.


def test_clock_jump_and_drift_affect_only_their_server() -> None:
    """One clock jumps and is set back, another gains time, and the third stays correct."""
    jump, drift = faults.ClockJump(BEGIN, 1_000, "n1", 5_000), faults.ClockDrift(BEGIN, 2_000, "n2", 500_000)
    stage = Stage((jump, drift)).at(BEGIN)
    ahead = {name: server.now() - stage.world.now for name, server in stage.group.servers.items()}

    def gained() -> list[float]:
        return [
            round((server.now() - stage.world.now - ahead[name]) / SECOND, 1)
            for name, server in stage.group.servers.items()
        ]

    stage.at(BEGIN + 500)
    assert gained() == [5.0, 0.2, 0.0]
    stage.at(BEGIN + 3_000)
    assert gained() == [4.8, 1.0, 0.0]


def test_stepdown_fault_changes_the_leader() -> None:
    """A different server leads after each request."""
    stage = Stage((faults.StepDown(BEGIN, 4_000, 2_000),)).at(BEGIN)
    leaders = [stage.group.leader(), stage.at(BEGIN + 1_500).group.leader(), stage.at(HEAL).group.leader()]

    assert all(leaders)
    assert leaders[0] != leaders[1] != leaders[2]


def test_reshape_changes_the_voters_and_then_restores_them() -> None:
    """The named servers are the only voters during the fault, and all servers are voters afterwards."""
    stage = Stage((faults.Reshape(BEGIN, 9_000, ("n2",)),))

    def voters(when_ms: int) -> tuple[str, ...]:
        group = stage.at(when_ms).group
        replica = group.machines[group.leader() or ""].replica
        assert replica is not None
        return tuple(replica.raft.peers)

    assert [voters(when) for when in (BEGIN, BEGIN + 8_000, 50_000)] == [
        ("n1", "n2", "n3"), ("n2",), ("n1", "n2", "n3"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        (faults.Kill(BEGIN, 1_000, "n2"), faults.PowerFailure(BEGIN + 500, 3_000, ("n2",))),
        (faults.Kill(BEGIN, 3_500, "n2"), faults.Kill(BEGIN + 500, 1_000, "n2")),
        (faults.DiskFull(BEGIN, 1_000, "n2"), faults.Kill(BEGIN + 500, 3_000, "n2")),
        (faults.RollingRestart(BEGIN, 2_000, ("n2",), 1_000), faults.LostDisk(BEGIN + 500, 3_000, "n2")),
        (faults.StaleRestore(BEGIN, 1_000, "n2"), faults.BitFlips(BEGIN + 500, 3_000, "n2")),
    ],
)
def test_overlapping_faults_keep_a_server_down_until_the_last_ends(earlier: Fault, later: Fault) -> None:
    """Neither of two faults starts a server that the other one still keeps down."""
    stage = Stage((earlier, later))
    lives = [stage.at(when).group.servers["n2"].life for when in (BEGIN + 501, BEGIN + 3_499, BEGIN + 3_501)]

    assert lives == [ProcessState.DOWN, ProcessState.DOWN, ProcessState.RUNNING]


def test_overlapping_pauses_last_until_the_longest_ends() -> None:
    """The end of a short pause within a long one does not resume the server."""
    stage = Stage((faults.Pause(BEGIN, 3_000, "n2"), faults.Pause(BEGIN + 500, 1_000, "n2")))

    assert stage.at(BEGIN + 2_999).group.servers["n2"].life is ProcessState.PAUSED
    assert stage.at(BEGIN + 3_001).group.servers["n2"].life is ProcessState.RUNNING


@pytest.mark.parametrize("first_ends", [1_000, 3_000, 60_000], ids=["before", "after", "with the heal"])
def test_latest_active_fault_wins_when_settings_overlap(first_ends: int) -> None:
    """The clock, disk, processor and network return to normal, whichever of two overlapping faults ends first."""
    second_ends = 1_500
    stage = Stage(
        (
            faults.ClockDrift(BEGIN, first_ends, "n1", 200_000),
            faults.ClockDrift(BEGIN + 500, second_ends, "n1", -100_000),
            faults.SlowDisk(BEGIN, first_ends, "n1", 500),
            faults.SlowDisk(BEGIN + 500, second_ends, "n1", 200),
            faults.SlowProcess(BEGIN, first_ends, "n1", 20),
            faults.SlowProcess(BEGIN + 500, second_ends, "n1", 10),
            faults.BadWeather(BEGIN, first_ends, 20),
            faults.BadWeather(BEGIN + 500, second_ends, 10),
        )
    )

    def state(when: int) -> tuple[int, ...]:
        server = stage.at(when).group.servers["n1"]
        loss_ppm = stage.network.weather.loss_ppm
        return server.clock.drift_ppm, server.disk.sync_ns // MILLISECOND, server.step_ns // 1_000, loss_ppm

    calm, first, second = state(BEGIN), (200_000, 500, 20, 20), (-100_000, 200, 10, 10)
    assert [state(BEGIN + after) for after in (1, 501, 1_999)] == [first, second, second]
    assert state(BEGIN + 2_500) == (first if first_ends > 2_500 else calm)
    assert state(HEAL + 1) == calm
