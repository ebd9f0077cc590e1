"""The simulator's own clock, network, disks and servers behave as specified."""

import json
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.commands.plan_commands import read_plan_or_history
from sim.histories.history import BadHistoryError, History, load
from sim.histories.records import Began, Mark, Outcome
from sim.world.batched_rng import BatchedRng
from sim.world.clock import Clock
from sim.world.disk import DiskBehaviour, Fate, SimDisk
from sim.world.network import Network, between, both_ways, full_mesh
from sim.world.server import Machine, ProcessState, Server
from sim.world.setup import Weather
from sim.world.topology import Shape, build, endpoints, generate_spread, paths_from
from sim.world.world import EPOCH_NS, StuckError, World
from tests.support.saved_files import ways_to_save


class TestWorld:
    """Time and randomness."""

    def test_simulated_time_adds_up_without_rounding(self) -> None:
        """A hundred delays of one second and one nanosecond add up exactly."""
        world = World(1)
        for _ in range(100):
            world.run_until(world.now + SECOND + 1)

        assert world.now == 100 * (SECOND + 1)

    def test_run_until_excludes_actions_due_at_the_end(self) -> None:
        """Running until an instant leaves that instant's actions to the next run."""
        world, seen = World(1), list[Nanos]()
        world.at(5, lambda: seen.append(world.now))

        world.run_until(5)
        assert seen == []
        world.run_until(6)
        assert seen == [5]

    def test_endless_actions_at_one_instant_raise_an_error(self) -> None:
        """Actions that trigger one another for ever at one instant end the run with an error instead of hanging."""
        world = World(1)

        def again() -> None:
            world.after(0, again)

        world.after(7, again)
        with pytest.raises(StuckError, match="simulated time stopped advancing at 7 ns"):
            world.run_until(SECOND)

    def test_random_streams_are_independent_and_repeatable(self) -> None:
        """A stream's numbers depend on the seed and its name, and on nothing drawn elsewhere."""
        world, again, other = World(7), World(7), World(8)
        world.stream("disk").next64()

        assert world.stream("network").next64() == again.stream("network").next64()
        assert world.stream("network").next64() != world.stream("disk").next64()
        assert world.stream("network").next64() != other.stream("network").next64()


class TestClock:
    """Offsets and drift."""

    @given(st.integers(-(10**12), 10**12), st.integers(-200_000, 200_000), st.integers(0, 10**15))
    def test_clock_when_is_the_inverse_of_shows(self, offset: int, drift: int, simulated: int) -> None:
        """The inverse gives the first instant at which a clock shows a time, whatever its offset and drift."""
        clock = Clock(offset, drift)
        first = clock.simulated_time_of_reading(clock.reading_at(simulated))

        assert clock.reading_at(first) >= clock.reading_at(simulated) > clock.reading_at(first - 1)

    @given(
        st.lists(st.tuples(st.integers(-(10**11), 10**11), st.integers(-300_000, 300_000)), min_size=1, max_size=4),
        st.integers(1000, 10**11),
    )
    def test_clock_never_goes_backwards_despite_jumps_and_drift(
        self, changes: list[tuple[int, int]], passes: int
    ) -> None:
        """A clock always advances despite jumps and drift, and its inverse gives the first instant of each time."""
        clock, simulated, shown = Clock(), 0, 0
        for by, drift in changes:
            clock.jump(by, simulated)
            clock.set_drift(drift, simulated)
            simulated += passes
            assert clock.reading_at(simulated) > shown
            shown = clock.reading_at(simulated)
            first = clock.simulated_time_of_reading(shown)
            assert clock.reading_at(first) >= shown > clock.reading_at(first - 1)

    def test_accurate_clock_starts_at_the_epoch(self) -> None:
        """A clock without error shows the epoch at the beginning."""
        assert Clock().reading_at(0) == EPOCH_NS


def network(weather: Weather | None = None, *, seed: int = 1) -> tuple[World, Network]:
    """Three endpoints, each a millisecond from the others."""
    world = World(seed)
    return world, Network(world, full_mesh(["a", "b"], ["c"], MILLISECOND), weather or Weather())


class TestNetwork:
    """Packets and pipes."""

    def test_a_packet_takes_latency_and_jitter(self) -> None:
        """A packet arrives after the base latency plus at most the jitter."""
        world, net = network(Weather(jitter_ns=1000))
        arrivals: list[Nanos] = []
        for _ in range(50):
            net.send("a", "b", lambda: arrivals.append(world.now))
        world.run_until(SECOND)

        assert len(arrivals) == 50
        assert MILLISECOND <= min(arrivals) < max(arrivals) <= MILLISECOND + 1000

    @pytest.mark.parametrize("fifo", [True, False])
    def test_jitter_reorders_unless_fifo(self, fifo: bool) -> None:  # noqa: FBT001 - a parameter of the test
        """Packets on one link overtake one another exactly if the link is not FIFO."""
        world, net = network(Weather(jitter_ns=MILLISECOND, fifo=fifo))
        arrivals: list[int] = []
        for number in range(20):
            net.send("a", "b", partial(arrivals.append, number))
        world.run_until(SECOND)

        assert (arrivals == sorted(arrivals)) is fifo

    def test_loss_and_duplication_follow_their_ratios(self) -> None:
        """A link with 30 % loss and 50 % duplication delivers about 0.7 x 1.5 of its packets."""
        world, net = network(Weather(loss_ppm=300_000, duplicate_ppm=500_000))
        arrivals: list[int] = []
        for _ in range(2000):
            net.send("a", "b", lambda: arrivals.append(1))
        world.run_until(SECOND)

        assert 1900 < len(arrivals) < 2300

    def test_link_cuts_are_one_way_and_reference_counted(self) -> None:
        """A cut stops one direction only, and a link cut twice needs two heals."""
        _, net = network()
        net.cut(between(["a"], ["b"]))
        net.cut(both_ways(["a"], ["b", "c"]))
        assert [net.connected(*pair) for pair in (("a", "b"), ("b", "a"), ("b", "c"))] == [False, False, True]

        net.heal(both_ways(["a"], ["b", "c"]))
        assert [net.connected(*pair) for pair in (("a", "b"), ("b", "a"))] == [False, True]

    @given(st.integers(0, 2**32), st.integers(0, 600_000))
    def test_a_pipe_keeps_order_and_loses_nothing(self, seed: int, loss_ppm: int) -> None:
        """Whatever the links lose and however they are cut, a pipe delivers everything once and in order."""
        world, net = network(Weather(jitter_ns=5 * MILLISECOND, loss_ppm=loss_ppm, duplicate_ppm=300_000), seed=seed)
        pipe, arrivals = net.pipe("a", "b"), list[int]()
        for number in range(30):
            world.at(number * MILLISECOND, partial(pipe.send, partial(arrivals.append, number)))
        world.at(10 * MILLISECOND, lambda: net.cut([("a", "b")]))
        world.at(300 * MILLISECOND, lambda: net.heal([("a", "b")]))
        world.run_until(10**6 * SECOND)

        assert arrivals == list(range(30))

    def test_broken_pipe_drops_data_held_by_a_partition(self) -> None:
        """Data that a partition was holding back when the pipe broke is not sent after the heal."""
        world, net = network()
        pipe, arrivals = net.pipe("a", "b"), list[int]()
        net.cut([("a", "b")])
        pipe.send(lambda: arrivals.append(1))
        pipe.break_off()
        net.heal([("a", "b")])
        world.run_until(SECOND)

        assert arrivals == []

    def test_pipe_with_total_packet_loss_does_not_hang(self) -> None:
        """If every packet is lost, a pipe delivers nothing, and the run continues."""
        world, net = network(Weather(loss_ppm=1_000_000))
        arrivals = list[int]()
        net.pipe("a", "b").send(lambda: arrivals.append(1))
        world.run_until(SECOND)

        assert arrivals == []


def disk(seed: int = 1) -> tuple[World, SimDisk]:
    """A disk whose syncs take one to two milliseconds."""
    world = World(seed)
    return world, SimDisk(world, Rng(seed))


class TestDisk:
    """What a kill and a power failure leave."""

    def test_only_synced_writes_survive_a_power_failure(self) -> None:
        """A power failure leaves what was written before a sync that completed, and no more."""
        world, tested = disk()
        done: list[str] = []
        tested.append("log", b"one")
        tested.sync(lambda: done.append("first"))
        tested.append("log", b"two")
        world.run_until(SECOND)
        tested.sync(lambda: done.append("second"))

        assert tested.fail_power(Fate.LOST) == 1
        world.run_until(2 * SECOND)
        assert (tested.read("log"), done) == (b"one", ["first"])

    def test_every_kind_of_write_is_durable_after_a_sync(self) -> None:
        """Append, truncate, replace and remove survive alike once synced."""
        world, tested = disk()
        for name in ("a", "b", "c"):
            tested.append(name, b"12345")
        tested.truncate("a", 2)
        tested.replace("b", b"new")
        tested.remove("c")
        tested.sync(lambda: None)
        world.run_until(SECOND)
        tested.fail_power(Fate.LOST)

        assert [(name, tested.read(name)) for name in tested.list("")] == [("a", b"12"), ("b", b"new")]

    @given(st.integers(0, 2**32), st.sampled_from(Fate))
    def test_a_replaced_file_is_durable_on_return(self, seed: int, fate: Fate) -> None:
        """A replacement overtakes earlier writes and stays intact. A link to the old content is intact or gone."""
        _, tested = disk(seed)
        tested.append("g/log", b"old")
        tested.sync_now()
        tested.append("g/log", b" and new")
        tested.link("g/log", "g/past/1")
        tested.replace("g/log", b"snapshot")
        tested.append("g/log", b"entry")
        tested.fail_power(fate)

        assert tested.read("g/log").startswith(b"snapshot")
        assert tested.read("g/past/1") in {b"", b"old and new"}
        assert fate is not Fate.LOST or tested.list("") == ["g/log"]

    def test_replacing_a_file_makes_removals_in_its_directory_durable(self) -> None:
        """The whole directory becomes durable, so a file that was removed from it does not come back."""
        _, tested = disk()
        tested.append("g/log", b"old")
        tested.append("other/log", b"old")
        tested.sync_now()
        tested.remove("g/log")
        tested.replace("g/since", b"1")
        tested.remove("other/log")
        tested.fail_power(Fate.LOST)
        assert tested.list("") == ["g/since", "other/log"]

    def test_replaced_file_in_a_new_directory_needs_a_sync(self) -> None:
        """In a new directory, a replaced file becomes durable only with the next sync."""
        _, tested = disk()
        tested.append("other/log", b"old")
        tested.sync_now()
        tested.replace("g/log", b"lost")
        tested.fail_power(Fate.LOST)
        assert tested.list("g/") == []
        tested.replace("g/log", b"kept")
        tested.sync_now()
        tested.fail_power(Fate.LOST)
        assert tested.read("g/log") == b"kept"

    @given(st.integers(0, 2**32), st.sampled_from(Fate))
    def test_power_failure_keeps_a_prefix_of_unsynced_appends(self, seed: int, fate: Fate) -> None:
        """A power failure leaves a prefix of the unsynced appends, made of whole writes unless they are torn."""
        _, tested = disk(seed)
        for part in (b"aaaa", b"bbbb", b"cccc"):
            tested.append("log", part)
        tested.fail_power(fate)
        left = tested.read("log")

        assert b"aaaabbbbcccc".startswith(left.rstrip(b"\0") if fate is Fate.TORN else left)
        assert fate is Fate.TORN or len(left) % 4 == 0
        assert fate is not Fate.LOST or left == b""

    def test_a_torn_write_may_leave_zeros(self) -> None:
        """The file may have its new length with none or only the first of the new bytes."""
        left: set[bytes] = set()
        for seed in range(200):
            _, tested = disk(seed)
            tested.append("log", b"aa")
            tested.fail_power(Fate.TORN)
            left.add(tested.read("log"))

        assert left == {b"", b"a", b"aa", b"\0\0", b"a\0"}


@dataclass
class Metronome:
    """A node that wants to be woken every ten milliseconds of its own time, and counts."""

    period_ns: Nanos = 10 * MILLISECOND
    due: Nanos = EPOCH_NS
    seen: list[tuple[str, Nanos]] = field(default_factory=list)

    def step(self, event: str, now: Nanos) -> list[str]:
        self.seen.append((event, now))
        while self.due <= now:
            self.due += self.period_ns
        return [event.upper()]


class Bench(Machine[str]):
    """A machine that runs a metronome and records its effects."""

    def __init__(self) -> None:
        self.node = Metronome()
        self.effects: list[str] = []
        self.stops: list[bool] = []

    def boot(self, now: Nanos) -> None:
        self.node = Metronome(due=now)

    def step(self, event: str, now: Nanos) -> None:
        self.effects += self.node.step(event, now)

    def next_deadline(self) -> Nanos:
        return self.node.due

    def deadline(self) -> str:
        return "tick"

    def stopped(self, *, power: bool) -> None:
        self.stops.append(power)


def server(clock: Clock | None = None) -> tuple[World, Server[str], Bench]:
    """A started server with a metronome on it."""
    world, bench = World(1), Bench()
    tested: Server[str] = Server(world, "n1", clock=clock or Clock(), disk=SimDisk(world, Rng(1)))
    tested.install(bench)
    tested.start()
    return world, tested, bench


class TestServer:
    """Deadlines, kills, restarts and pauses."""

    def test_a_node_is_woken_at_its_deadlines(self) -> None:
        """A node is stepped at each deadline it names, on its own clock, and not otherwise."""
        world, _, bench = server(Clock(offset_ns=-12345, drift_ppm=500))
        world.run_until(SECOND)

        assert [event for event, _ in bench.node.seen] == ["tick"] * 101
        assert [now - EPOCH_NS + 12345 for _, now in bench.node.seen[:3]] == [0, 10 * MILLISECOND, 20 * MILLISECOND]

    def test_events_between_deadlines_schedule_no_extra_wakeups(self) -> None:
        """Events between two deadlines add no wakeups to the event queue."""
        world, tested, _ = server()
        world.run_until(1)
        before = world.actions
        for _ in range(100):
            tested.receive("event")

        assert world.actions == before

    def test_killed_server_gets_no_events_and_restarts_fresh(self) -> None:
        """After a kill no event and no old wakeup reaches the node; a restart boots another."""
        world, tested, bench = server()
        world.run_until(MILLISECOND)
        old, stale = bench.node, tested.receiver("stale")
        tested.kill()
        tested.receive("lost")
        world.run_until(50 * MILLISECOND)
        tested.start()
        stale()
        world.run_until(95 * MILLISECOND)

        assert [event for event, _ in old.seen] == ["tick"]
        assert [event for event, _ in bench.node.seen] == ["tick"] * 5
        assert (bench.stops, tested.life) == ([False], ProcessState.RUNNING)

    def test_paused_server_handles_its_events_after_resuming(self) -> None:
        """Events that arrive during a pause are queued in order, and deadlines fire late."""
        world, tested, bench = server()
        world.run_until(MILLISECOND)
        tested.pause()
        tested.receive("one")
        tested.receive("two")
        world.run_until(500 * MILLISECOND)
        assert bench.effects == ["TICK"]

        tested.resume()
        world.run_until(501 * MILLISECOND)
        assert bench.effects[:3] == ["TICK", "ONE", "TWO"]


class TestHistory:
    """The record of a run."""

    def test_history_round_trips_through_a_file(self, tmp_path: Path) -> None:
        """A saved history is read back with the same fingerprint."""
        world = World(3)
        history = History(world, [Began("by hand", 3, ("n1",), ("p1",))])
        operation = history.invoke("p1", "S", "v1")
        history.mark(Mark.LED, "n1", group="g", term=2)
        history.complete("p1", operation, Outcome.OK, seq=1)
        history.save(tmp_path / "run.jsonl")

        again = load(tmp_path / "run.jsonl")
        assert again.records == history.records
        assert again.fingerprint() == history.fingerprint() != History(world).fingerprint()

    def test_invalid_history_file_is_refused_with_its_line(self, tmp_path: Path) -> None:
        """The refusal names the file and the line."""
        began = '{"type":"began","scenario":"","seed":1,"servers":[],"clients":[]}'
        (tmp_path / "bad").write_text(f'{began}\n{{"type":"nonsense"}}\n')

        with pytest.raises(BadHistoryError, match=r"bad, line 2: .*nonsense"):
            load(tmp_path / "bad")
        (tmp_path / "deep").write_text(f"{began}\n{'[' * 100_000}\n")
        with pytest.raises(BadHistoryError, match=r"deep, line 2: "):
            load(tmp_path / "deep")

    def test_history_loads_with_any_encoding_and_line_endings(self, tmp_path: Path) -> None:
        """The encoding, line endings and blank lines of a history do not matter."""
        history = History(World(3), [Began("by hand, s\u2019il vous pla\u00eet", 3, ("n1",), ("p1",))])
        history.mark(Mark.LED, "n1", group="g", term=2)
        history.save(tmp_path / "run.jsonl")
        for name, data in ways_to_save((tmp_path / "run.jsonl").read_text("utf-8")):
            (tmp_path / "other.jsonl").write_bytes(data)
            assert load(tmp_path / "other.jsonl").fingerprint() == history.fingerprint(), name
            assert read_plan_or_history(tmp_path / "other.jsonl").history is not None, name
        lines = [json.dumps(json.loads(line), sort_keys=True) for line in history.lines()]
        (tmp_path / "other.jsonl").write_text("\n".join(lines))
        assert read_plan_or_history(tmp_path / "other.jsonl").fingerprint == history.fingerprint()


SERVERS, CLIENTS = ("n1", "n2", "n3", "n4"), ("p1", "p2")


class TestTopology:
    """The links between endpoints in each shape of topology."""

    @pytest.mark.parametrize("shape", Shape)
    def test_all_endpoints_reach_each_other_in_every_topology(self, shape: Shape) -> None:
        """In each shape, a packet goes from every endpoint to every other, and relays do not count as endpoints."""
        world = World(1)
        net = Network(world, build(shape, SERVERS, CLIENTS, MILLISECOND), Weather())
        everybody, arrived = (*SERVERS, *CLIENTS), list[tuple[str, str]]()
        pairs = [(a, b) for a in everybody for b in everybody if a != b]
        for pair in pairs:
            net.send(*pair, partial(arrived.append, pair))
        world.run_until(5 * SECOND)

        assert sorted(arrived) == sorted(pairs)
        assert endpoints(build(shape, SERVERS, CLIENTS, MILLISECOND)) == sorted(everybody)

    def test_latency_between_regions_is_asymmetric(self) -> None:
        """Between regions, each direction has its own latency. Servers in one region have a low latency."""
        topology = build(Shape.REGIONS, SERVERS, CLIENTS, MILLISECOND)
        there, back, near = (
            paths_from(topology, a)[b].latency_ns for a, b in (("n1", "n3"), ("n3", "n1"), ("n1", "n4"))
        )

        assert [far // MILLISECOND for far in (there, back, near)] == [111, 119, 1]

    def test_limited_bandwidth_delays_large_packets(self) -> None:
        """At 2 MB/s, two packets of 200 kB arrive a tenth of a second apart, and empty ones arrive together."""
        world = World(1)
        net = Network(world, build(Shape.HUB, SERVERS, CLIENTS, 1), Weather(jitter_ns=0))
        arrivals: list[Nanos] = []
        for size in (0, 0, 200_000, 200_000):
            net.send("n1", "n2", lambda: arrivals.append(world.now), size)
        world.run_until(SECOND)

        assert [round(when / SECOND, 3) for when in arrivals] == [0.0, 0.0, 0.1, 0.2]
        assert net.counts_bytes

    def test_extra_latency_has_the_given_mean_and_a_long_tail(self) -> None:
        """The extra latency has the given mean. It is usually lower, and occasionally several times as large."""
        dice = BatchedRng(Rng(1))
        drawn = sorted(generate_spread(dice, 1000) for _ in range(10_000))

        assert 950 < sum(drawn) / len(drawn) < 1050
        assert drawn[5_000] < 750
        assert drawn[-10] > 5_000


class TestHabits:
    """A disk under software that does not sync its writes, or that buffers them in the process."""

    def test_lazy_sync_persists_votes_at_once_and_logs_at_intervals(self) -> None:
        """A sync makes a vote durable at once. The log becomes durable at the next interval."""
        world = World(1)
        tested = SimDisk(world, Rng(1), disk_behaviour=DiskBehaviour(sync_every_ns=10 * SECOND))
        left = []
        for until in (5, 15):
            tested.replace("g/ballot.a", b"vote")
            tested.append("g/log", b"entry")
            tested.sync(lambda: None)
            world.run_until(until * SECOND)
            tested.fail_power(Fate.LOST)
            left.append((tested.read("g/ballot.a"), tested.read("g/log")))

        assert left == [(b"vote", b""), (b"vote", b"entry")]

    def test_killed_process_loses_only_its_unflushed_writes(self) -> None:
        """A killed process loses what it had not flushed, and only that."""
        world = World(1)
        tested = SimDisk(world, Rng(1), disk_behaviour=DiskBehaviour(flush_every_ns=SECOND))
        tested.append("log", b"flushed ")
        world.run_until(SECOND + 1)
        tested.append("log", b"kept back")
        assert tested.read("log") == b"flushed kept back"
        tested.end_process()

        assert tested.read("log") == b"flushed "
        tested.append("log", b"and on")
        tested.sync_now()
        tested.fail_power(Fate.LOST)
        assert tested.read("log") == b"flushed and on"
