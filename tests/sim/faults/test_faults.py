"""Every fault does what it says, is undone when its time is over, and says in words what it is."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import get_args

import pytest

from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim import faults
from sim.cluster.raft_group import RaftGroup
from sim.faults import Fault
from sim.histories.history import History
from sim.histories.records import Mark, Marked
from sim.plans.actions import ADMINISTRATOR, appending, clients_of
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
    """A Raft group under load with one plan of faults, to be looked at at any time."""

    faults: tuple[Fault, ...]
    servers: int = 3
    world: World = field(default_factory=lambda: World(1))

    def __post_init__(self) -> None:
        setup, actions = Setup(servers=self.servers), appending()
        clients = (ADMINISTRATOR, *clients_of(actions))
        self.network = Network(self.world, full_mesh(setup.server_names, clients, MILLISECOND), Weather())
        self.history = History(self.world)
        self.group = RaftGroup(self.world, self.network, self.history, setup, actions)
        Nemesis(self.world, self.network, self.history, self.group).follow(Plan(HEAL, 60_000, self.faults))
        self.group.start()

    def at(self, when_ms: int) -> Stage:
        """Let time pass until ``when_ms``."""
        self.world.run_until(when_ms * MILLISECOND)
        return self

    def seen(self, source: str, target: str, *, within: Nanos = 50 * MILLISECOND) -> bool:
        """Tell whether a packet that is sent now arrives in time."""
        arrived: list[int] = []
        self.network.send(source, target, partial(arrived.append, 1))
        self.world.run_until(self.world.now + within)
        return bool(arrived)

    def sees(self) -> set[str]:
        """Return which packets between servers arrive now, as ``12`` for n1 to n2."""
        names = list(self.group.servers)
        return {a[1] + b[1] for a in names for b in names if a != b and self.seen(a, b)}

    def marks(self, mark: Mark) -> list[str]:
        """Return whom a mark of the history names, in order."""
        return [record.server for record in self.history.of(Marked) if record.mark is mark]


EVERYBODY = {"12", "13", "21", "23", "31", "32"}


def test_each_fault_is_a_line_of_a_plan_and_a_sentence() -> None:
    """A plan with every kind of fault comes back from its file, and no two are described alike."""
    needed: dict[object, dict[str, object]] = {
        faults.RollingRestart: {"targets": ("n1", "n2")},
        faults.Swizzle: {"order": ("n1", "n2"), "back": ("n2", "n1")},
        faults.SlowClient: {"client": "p1"},
        faults.Upgrade: {"targets": ("n1", "n2"), "profile": Release.NATS_2_15},
        faults.Reshape: {"members": ("n1",)},
    }
    kinds = get_args(Fault)
    plan = Plan(10, 20, tuple(kind(1, 2, **needed.get(kind, {})) for kind in kinds))

    assert parse_plan(plan.dump()) == plan
    assert len({faults.describe(fault) for fault in plan.faults}) == len(kinds) == 35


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
    """While a fault of the links lasts, exactly the links that it names carry nothing in time."""
    stage = Stage((fault,))

    assert [stage.at(when).sees() for when in (BEGIN - 1000, BEGIN + 1, BEGIN + LASTING + 500)] == [
        EVERYBODY, during, EVERYBODY,
    ]  # fmt: skip


def test_in_a_ring_each_server_sees_two_others() -> None:
    """Of five servers in a ring each sees its neighbours, and no two the same majority."""
    seen = Stage((faults.Ring(BEGIN, LASTING),), servers=5).at(BEGIN + 1).sees()

    assert seen == {"12", "21", "23", "32", "34", "43", "45", "54", "51", "15"}


def test_a_clogged_link_loses_nothing() -> None:
    """What is sent while a link is clogged arrives when it is free."""
    stage, arrived = Stage((faults.Clog(BEGIN, LASTING, ("n1",)),)).at(BEGIN + 1), list[Nanos]()
    stage.network.send("n1", "n2", lambda: arrived.append(stage.world.now))
    stage.at(HEAL)

    assert [when // MILLISECOND for when in arrived] == [BEGIN + LASTING + 1]


def test_a_lame_duck_whose_grace_outlasts_the_fault_is_back_at_its_end() -> None:
    """It is ended once, and does not stay down until the heal."""
    stage = Stage((faults.LameDuck(BEGIN, 1_000, "n1", grace_ms=2_000),)).at(BEGIN + 3_000)

    assert (stage.group.servers["n1"].life, stage.marks(Mark.KILLED)) == (ProcessState.RUNNING, ["n1"])


def test_swizzled_servers_are_held_up_in_one_order_and_let_go_in_another() -> None:
    """The marks show the servers clogged in turn, and free again in the other order."""
    stage = Stage((faults.Swizzle(BEGIN, LASTING, ("n3", "n1", "n2"), ("n1", "n2", "n3")),)).at(HEAL)

    assert stage.marks(Mark.STRUCK) == ["n3", "n1", "n2"]
    assert stage.marks(Mark.MENDED) == ["n1", "n2", "n3"]
    assert stage.sees() == EVERYBODY


def test_the_heal_ends_a_swizzle_that_is_half_done() -> None:
    """Nobody is clogged after the heal, not even who would have been next."""
    stage = Stage((faults.Swizzle(HEAL - 1000, 6_000, ("n1", "n2", "n3"), ("n1", "n2", "n3")),)).at(HEAL + 10_000)

    assert stage.sees() == EVERYBODY


def test_a_slow_client_is_slow_alone() -> None:
    """What a slow client sends takes longer, and nobody else's."""
    stage = Stage((faults.SlowClient(BEGIN, LASTING, "p1", 1_000),)).at(BEGIN + 1)

    assert [stage.seen(client, "n1") for client in ("p1", "p2")] == [False, True]
    assert stage.at(BEGIN + LASTING + 1).seen("p1", "n1")


def test_who_is_paused_for_long_is_given_up() -> None:
    """What arrives in a pause waits, unless the others have given the server up."""
    heard = {}
    for deaf in (False, True):
        stage = Stage((faults.Pause(BEGIN, LASTING, "n2", deaf),)).at(BEGIN + 1)
        heard[deaf] = stage.seen("n1", "n2")
        assert stage.at(BEGIN + LASTING + 1).sees() == EVERYBODY

    assert heard == {False: True, True: False}


def test_bad_weather_passes() -> None:
    """The weather changes for everybody, and back."""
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
def test_a_process_ends_and_comes_back(fault: Fault, life: ProcessState, mark: Mark) -> None:
    """While the fault lasts the server is down or paused, afterwards it runs, and the others always do."""
    stage = Stage((fault,)).at(BEGIN + 1)

    assert [server.life for server in stage.group.hosts] == [ProcessState.RUNNING, life, ProcessState.RUNNING]
    assert stage.marks(mark) == ["n2"]
    assert {server.life for server in stage.at(BEGIN + LASTING + 1).group.hosts} == {ProcessState.RUNNING}


def test_a_lame_duck_that_is_mended_before_its_end_stays_up() -> None:
    """The heal ends every fault; what was planned for later does not happen any more."""
    stage = Stage((faults.LameDuck(HEAL - 100, LASTING, "n2", LASTING),)).at(HEAL + LASTING + 1)

    assert {server.life for server in stage.group.hosts} == {ProcessState.RUNNING}


def test_a_rolling_restart_takes_one_after_the_other() -> None:
    """Each server is down in its turn, for as long as the fault says."""
    stage = Stage((faults.RollingRestart(BEGIN, 6_000, ("n2", "n1", "n3"), 500),))
    down = [
        [server.name for server in stage.at(when).group.hosts if server.life is ProcessState.DOWN]
        for when in range(BEGIN + 400, BEGIN + 6_000, 1_000)
    ]

    assert down == [["n2"], [], ["n1"], [], ["n3"], []]


def test_a_rolling_restart_of_the_leader_leaves_alone_servers_that_are_all_down() -> None:
    """Where no server is up there is no leader to restart."""
    power = faults.PowerFailure(BEGIN, LASTING, ("n1", "n2", "n3"))
    stage = Stage((power, faults.RollingRestart(BEGIN + 100, 500, (faults.LEADER,)))).at(BEGIN + 1_000)

    assert {server.life for server in stage.group.hosts} == {ProcessState.DOWN}


def test_an_upgrade_replaces_one_after_the_other_and_lasts() -> None:
    """In between the cluster is mixed; each server follows the new rules from its restart on, after the heal, too."""
    stage = Stage((faults.Upgrade(BEGIN, 6_000, ("n2", "n3"), Release.NATS_2_15, 500),))

    def lazy(when: int) -> list[str]:
        machines = stage.at(when).group.machines
        replicas = {name: machine.replica for name, machine in machines.items()}
        return [name for name, each in replicas.items() if each and each.raft.state.config.rules.ack_before_sync]

    assert [lazy(BEGIN + after) for after in (0, 2_000, 5_000)] == [[], ["n2"], ["n2", "n3"]]
    assert lazy(HEAL + 1) == ["n2", "n3"]


def test_a_slow_process_takes_its_events_one_by_one() -> None:
    """A server that needs 10 ms for each event takes at most a hundred in a second, and all of them in the end."""
    stage = Stage((faults.SlowProcess(BEGIN, LASTING, "n2", 10_000),)).at(BEGIN + 1)
    server = stage.group.servers["n2"]
    before = server.steps
    stage.at(BEGIN + 1_001)

    assert 0 < server.steps - before <= 100
    assert stage.at(HEAL).group.servers["n2"].step_ns == 0


def test_a_full_disk_stops_a_replica_until_it_is_restarted() -> None:
    """Raft halts where the disk refuses, and goes on after the restart."""
    stage = Stage((faults.DiskFull(BEGIN, LASTING, "leader"),)).at(BEGIN + 2_000)
    halted = [name for name, machine in stage.group.machines.items() if machine.replica and machine.replica.raft.halted]

    assert len(halted) == 1
    assert stage.marks(Mark.STRUCK) == halted
    assert stage.at(HEAL).group.machines[halted[0]].replica
    assert not any(machine.replica and machine.replica.raft.halted for machine in stage.group.machines.values())


def test_a_slow_disk_syncs_late() -> None:
    """While the fault lasts a sync takes as long as it says."""
    stage, done = Stage((faults.SlowDisk(BEGIN, LASTING, "n1", 700),)).at(BEGIN + 1), list[Nanos]()
    disk = stage.group.servers["n1"].disk
    disk.sync(lambda: done.append(stage.world.now))
    stage.at(HEAL)
    disk.sync(lambda: done.append(stage.world.now))
    stage.at(HEAL + 10)

    assert [when // MILLISECOND - base for when, base in zip(done, (BEGIN, HEAL), strict=True)] == [701, 1]


def test_a_lost_disk_is_empty() -> None:
    """The machine that comes back has nothing, and gets everything from the others."""
    stage = Stage((faults.LostDisk(BEGIN, LASTING, "n1"),)).at(BEGIN + 1)
    disk = stage.group.servers["n1"].disk

    assert disk.list("") == []
    assert stage.at(HEAL).group.servers["n1"].disk.read(LOG)


def test_damage_strikes_the_files_of_its_class_only() -> None:
    """Flipped bits and a lost end change the logs, and leave the votes as they are."""
    for fault in (faults.BitFlips(BEGIN, LASTING, "n1", bits=1), faults.Truncation(BEGIN, LASTING, "n1", bytes_max=9)):
        stage = Stage((fault,)).at(BEGIN)
        disk = stage.group.servers["n1"].disk
        before = {name: disk.read(name) for name in disk.list("")}
        stage.at(BEGIN + 1)
        changed = [name for name, data in before.items() if disk.read(name) != data]

        assert changed == [LOG]
        disk.fail_power(Fate.LOST)
        assert disk.read(LOG) != before[LOG]


def test_the_last_bits_of_one_file_flip() -> None:
    """The other copy of the vote, and the log, stay as they are."""
    stage = Stage((faults.BitFlips(BEGIN, LASTING, "n1", FileClass.VOTES, bits=1, last=True),)).at(BEGIN)
    disk = stage.group.servers["n1"].disk
    before = {name: disk.read(name) for name in disk.list("")}
    stage.at(BEGIN + 1)
    (changed,) = [name for name, data in before.items() if disk.read(name) != data]

    assert "ballot" in changed
    assert disk.read(changed)[:-64] == before[changed][:-64]


def test_an_old_piece_comes_back_where_it_stood() -> None:
    """What was remembered stands there again at the end of the fault, whatever was written since."""
    stage = Stage((faults.StaleRestore(BEGIN, LASTING, "n1", FileClass.VOTES),)).at(BEGIN + 1)
    disk = stage.group.servers["n1"].disk
    old = disk.read(HARD_STATE)
    disk.replace(HARD_STATE, bytes(2 * len(old)))

    stage.world.run_until((BEGIN + LASTING) * MILLISECOND + 1)
    assert disk.read(HARD_STATE) == old + bytes(len(old))


def test_a_misdirected_write_leaves_a_gap_and_damages_another_place() -> None:
    """What the drive put elsewhere reads well until the power fails; then its place is empty, another damaged."""
    stage = Stage((faults.MisdirectedWrites(BEGIN, LASTING, "n1", 1),))
    disk = stage.at(BEGIN + 1).group.servers["n1"].disk
    before = len(disk.read(LOG))
    stage.at(BEGIN + LASTING)
    whole = disk.read(LOG)
    stage.world.run_until((BEGIN + LASTING) * MILLISECOND + 1)
    left = disk.read(LOG)

    assert any(whole[before : before + 20])
    assert not any(left[before : before + 20])
    assert left[:before] != whole[:before]  # with the seed of this world it hits the same file


def test_clocks_are_set_and_run_wrong() -> None:
    """A clock jumps and comes back, or gains time; the others stay right."""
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


def test_a_leader_that_is_asked_hands_over() -> None:
    """Somebody else leads after each request."""
    stage = Stage((faults.StepDown(BEGIN, 4_000, 2_000),)).at(BEGIN)
    leaders = [stage.group.leader(), stage.at(BEGIN + 1_500).group.leader(), stage.at(HEAL).group.leader()]

    assert all(leaders)
    assert leaders[0] != leaders[1] != leaders[2]


def test_a_group_is_reshaped_and_back() -> None:
    """The group is kept by those who were named, and afterwards by everybody."""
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
def test_a_server_is_down_until_the_last_fault_that_keeps_it_so_is_over(earlier: Fault, later: Fault) -> None:
    """Neither of two faults starts a server that the other one still keeps down."""
    stage = Stage((earlier, later))
    lives = [stage.at(when).group.servers["n2"].life for when in (BEGIN + 501, BEGIN + 3_499, BEGIN + 3_501)]

    assert lives == [ProcessState.DOWN, ProcessState.DOWN, ProcessState.RUNNING]


def test_a_server_is_paused_until_its_last_pause_is_over() -> None:
    """The end of a short pause within a long one lets nobody go on."""
    stage = Stage((faults.Pause(BEGIN, 3_000, "n2"), faults.Pause(BEGIN + 500, 1_000, "n2")))

    assert stage.at(BEGIN + 2_999).group.servers["n2"].life is ProcessState.PAUSED
    assert stage.at(BEGIN + 3_001).group.servers["n2"].life is ProcessState.RUNNING


@pytest.mark.parametrize("first_ends", [1_000, 3_000, 60_000], ids=["before", "after", "with the heal"])
def test_of_overlapping_changes_the_latest_counts_that_still_lasts(first_ends: int) -> None:
    """A clock, a disk, a processor and the weather are in the end as they were, whichever of two faults ends first."""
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
