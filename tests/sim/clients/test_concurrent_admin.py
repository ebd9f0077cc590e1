"""Administrators who get in each other's way, damaged files, new keys, and accounts that lose JetStream for a while."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace as replace_struct

from refjs.jetstream.api.account_streams import AccountStreams
from refjs.jetstream.streams.stream_host import StreamHost
from refjs.replica.stream_log import StreamLog
from refjs.storage import s2
from refjs.stream import entries
from refjs.types.rng import Rng
from refjs.types.units import SECOND
from sim import SCENARIOS, Plan, run
from sim.checkers.verdict import Kind
from sim.cluster.keys import Keys
from sim.faults import DiskFull, Fault, Kill, Quota, Rekey
from sim.histories.history import History
from sim.histories.records import Delivered, Mark, Marked, VectorPlayed
from sim.plans.actions import Action, AddConsumer, AddStream, Backup, Burst, Meddle, Publish, Pull, UpdateConsumer, Work
from sim.scenarios.scenario import Cluster, Run
from sim.world import s2_blocks
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World

MEDDLING = Plan(1, 30_000, (), (Meddle(1_200, "x1", 50, 10_000, 20, wishes=5),), Setup(4, quicker=8))


def findings(outcome: Run) -> list[str]:
    return [finding for verdict in outcome.result.verdicts for finding in verdict.findings]


def busy(servers: int, *faults: Fault, more: tuple[Action, ...] = ()) -> Plan:
    """Return a plan in which a stream is published to and worked on."""
    clients = AddStream(1_200, replicas=servers), AddConsumer(1_200), Publish(0, "p1", 40, 50), Pull(0, "c1")
    return Plan(5_000, 13_000, faults, (*clients, *more), Setup(servers, quicker=8, snapshot_entries=10))


def test_what_meddling_has_left_works() -> None:
    """It is tried once the servers have had time for all that they were told."""
    outcome = run(SCENARIOS["concurrent_admin"], 1, MEDDLING)

    assert findings(outcome) == []
    assert [talk.vector for talk in outcome.history.of(VectorPlayed)] == ["meddling", "what meddling has left"]


def test_streams_that_share_a_subject_are_objected_to(monkeypatch: pytest.MonkeyPatch) -> None:
    """Where no server looks whether subjects overlap, some meddler ends with two streams that have the same."""
    monkeypatch.setattr(AccountStreams, "overlaps", lambda *_arguments: False)
    alone = Setup(1, quicker=8)
    plans = (Plan(1, 30_000, (), (Meddle(0, "x1", 50, 10_000, 20, wishes),), alone) for wishes in range(100))

    assert any(
        "alone" in finding for plan in plans for finding in findings(run(SCENARIOS["concurrent_admin"], 1, plan))
    )


@pytest.mark.parametrize(
    ("function", "words"),
    [
        ("refjs.jetstream.consumers.advisories.Advisories.stream_action", "an advisory that M1 is deleted"),
        ("refjs.jetstream.api.account_api._count", "of the account|bytes in"),
    ],
)
def test_what_is_told_after_meddling_must_be_true(function: str, words: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An advisory that is missing is objected to, and so are figures of the account that do not add up."""
    monkeypatch.setattr(function, lambda *_arguments: None)

    assert re.search(words, findings(run(SCENARIOS["concurrent_admin"], 1, MEDDLING))[0])


def test_a_deleted_stream_that_stays_in_memory_is_objected_to(monkeypatch: pytest.MonkeyPatch) -> None:
    """The finding says who still refers to it."""
    monkeypatch.setattr(StreamHost, "discard", lambda host: host.engine.shutdown_hooks.append(lambda _conn: bool(host)))

    found = findings(run(SCENARIOS["concurrent_admin"], 1, MEDDLING))

    assert any("deleted StreamHost in memory, because Engine still refers to it" in each for each in found)


@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("compressed", [False, True])
def test_a_backup_comes_back_damaged_and_whole(
    servers: int, monkeypatch: pytest.MonkeyPatch, *, compressed: bool
) -> None:
    """A server that looks at no checksum, or reads a copy wrongly, is objected to."""
    plan = busy(servers, more=(Backup(9_000, "x1", compressed=compressed, damaged=6),))
    plan = replace_struct(plan, end_ms=20_000)

    assert findings(run(SCENARIOS["fuzz"], 1, plan)) == []
    monkeypatch.setattr(s2, "_checksum" if not compressed else "decompress", lambda _data: bytes(4))
    assert "backup of ORDERS" in findings(run(SCENARIOS["fuzz"], 1, plan))[0]


@given(st.lists(st.tuples(st.binary(max_size=70), st.sampled_from((1, 2, 9, 300))), max_size=6), st.integers(0, 99))
@example([(b"ab", 40_000), (b"cdef", 1), (b"a", 70_000), (b"cdef", 1)], 0)
def test_both_readings_of_the_format_of_backups_agree(pieces: list[tuple[bytes, int]], seed: int) -> None:
    """What the simulator compresses the core reads."""
    data = b"".join(text * times for text, times in pieces)

    assert s2.S2Reader().feed(s2_blocks.compressed(s2.MARK + s2.block(data), Rng(seed))) == data


def test_a_server_that_cannot_start_on_a_full_disk_is_started_when_there_is_room() -> None:
    """That is no failure of the core."""
    meddling = Meddle(1_200, "x1", 50, 10_200, 3, wishes=361707028)
    plan = Plan(5_000, 30_000, (DiskFull(2_000, 2_000, "n1"), Kill(2_500, 100, "n1")), (meddling,), Setup(1))

    assert findings(run(SCENARIOS["concurrent_admin"], 1, plan)) == []


@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("writes", [0, 3, 9])
def test_nothing_is_lost_to_a_new_key(servers: int, writes: int) -> None:
    """Nor where the power fails while the store is written anew; no file shows a message afterwards."""
    clusters: list[Cluster] = []

    def deploy(world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]) -> Cluster:
        clusters.append(SCENARIOS["fuzz"].deploy(world, network, history, setup, actions))
        return clusters[0]

    everybody = Setup(servers).server_names
    plan = busy(servers, Rekey(2_200, 100, everybody, writes), Rekey(4_000, 100, everybody))

    outcome = run(replace(SCENARIOS["fuzz"], deploy=deploy), 1, plan)

    assert findings(outcome) == []
    assert any(mark.mark is Mark.POWER_FAILED for mark in outcome.history.of(Marked)) == (writes > 0)
    assert not any(b"p1-1" in data for host in clusters[0].hosts for data in host.disk.files("").values())


def test_a_simulated_key_opens_only_what_it_has_sealed_at_that_place() -> None:
    """So a core that takes the wrong key or the wrong place is found out."""
    keys = Keys()
    keys.renew()
    keys.renew()
    new, old = (keys.cipher(key, "S") for key in (keys.current, keys.former[0]))
    assert new is not None
    assert old is not None
    sealed = new.seal(b"text", b"here")

    assert new.open(sealed, b"here") == b"text"
    for cipher, position in ((new, b"there"), (old, b"here")):
        with pytest.raises(Exception, match="another key"):
            cipher.open(sealed, position)


@pytest.mark.parametrize("off", [("n1",), ("n1", "n2", "n3")])
def test_streams_outlive_a_time_without_jetstream(off: tuple[str, ...]) -> None:
    """They sleep on the servers where the account has none, and have everything afterwards."""
    assert findings(run(SCENARIOS["fuzz"], 1, busy(3, Quota(2_000, 1_500, 0, off=off)))) == []


def test_a_burst_that_leaves_together_is_stored_as_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    """That is the way that most messages take in a busy server, and no other client leads there."""
    rows: list[int] = []
    append = StreamLog._append_row

    def noting(log: StreamLog, row: list[entries.Publish]) -> int:
        rows.append(len(row))
        return append(log, row)

    monkeypatch.setattr(StreamLog, "_append_row", noting)
    bursts = Burst(0, "b1", 1, 50, size=7, together=True), Burst(0, "b2", 1, 50, size=9)

    assert findings(run(SCENARIOS["fuzz"], 1, busy(1, more=bursts))) == []
    assert rows == [7]


@pytest.mark.parametrize("policy", ["explicit", "all"])
def test_a_client_gives_a_message_back_again_and_again(policy: str) -> None:
    """Also to a consumer that is changed meanwhile, or for which one answer stands for all before."""
    clients = (
        AddStream(0, replicas=1),
        AddConsumer(0, config={"ack_wait": SECOND, "ack_policy": policy}),
        Publish(0, "p1", 2, 500),
        Work(0, "c1", nak_one_in=2, nak_delay_ms=300, nak_again=2),
        UpdateConsumer(900, {"description": "changed"}),
    )

    outcome = run(SCENARIOS["fuzz"], 1, Plan(1, 10_000, (), clients, Setup(1)))

    assert findings(outcome) == []
    assert [(each.seq, each.delivery) for each in outcome.history.of(Delivered)] == [
        (1, 1),
        *((2, n) for n in (1, 2, 3, 4)),
    ]


def test_a_lone_server_that_answers_before_it_has_synced_is_objected_to(monkeypatch: pytest.MonkeyPatch) -> None:
    """Though its power never fails."""
    monkeypatch.setattr("sim.world.disk.SimDisk.sync_now", lambda _disk: None)

    outcome = run(SCENARIOS["fuzz"], 1, busy(1))

    assert outcome.result.kind is Kind.SAFETY
    assert re.search("expected sequence 1 to be durable first, .* only up to sequence 0", findings(outcome)[0])


@pytest.mark.parametrize("seed", range(4))
def test_servers_go_on_with_damaged_files(seed: int) -> None:
    """Whatever is lost, none of them fails, and nothing is made up."""
    assert findings(run(SCENARIOS["corruption"], seed)) == []
