"""Concurrent administrators, damaged files, key rotation, and accounts that temporarily lose JetStream."""

import re
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace as replace_struct

from refjs.core.engine.fsync_gate import FsyncGate, Post
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage import s2
from refjs.core.stream import entries
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from sim import SCENARIOS, Plan, run
from sim.checkers.verdict import Kind
from sim.deployments.keys import Keys
from sim.faults import DiskFull, Fault, Kill, Quota, Rekey
from sim.histories.history import History
from sim.histories.records import Delivered, Mark, Marked, VectorPlayed
from sim.plans.actions import (
    Action,
    AddConsumer,
    AddStream,
    Backup,
    Burst,
    Inspect,
    Meddle,
    Publish,
    Pull,
    UpdateConsumer,
    Work,
)
from sim.scenarios.scenario import Cluster, Run
from sim.world import s2_blocks
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World
from tests.support.backups import decode_s2

MEDDLING = Plan(1, 30_000, (), (Meddle(1_200, "x1", 50, 10_000, 20, wishes=5),), Setup(4, quicker=8))


def findings(outcome: Run) -> list[str]:
    return [finding for verdict in outcome.result.verdicts for finding in verdict.findings]


def busy(servers: int, *faults: Fault, more: tuple[Action, ...] = ()) -> Plan:
    """Return a plan in which clients publish to a stream and consume from it."""
    clients = AddStream(1_200, replicas=servers), AddConsumer(1_200), Publish(0, "p1", 40, 50), Pull(0, "c1")
    return Plan(5_000, 13_000, faults, (*clients, *more), Setup(servers, quicker=8, snapshot_entries=10))


def test_streams_still_work_after_concurrent_admin_requests() -> None:
    """The streams are tested once the servers have had time to process all requests."""
    outcome = run(SCENARIOS["concurrent_admin"], 1, MEDDLING)

    assert findings(outcome) == []
    assert [talk.vector for talk in outcome.history.of(VectorPlayed)] == ["meddling", "what meddling has left"]


def test_streams_with_overlapping_subjects_are_flagged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the server's overlap check, some administrator ends up with two streams on the same subject."""
    monkeypatch.setattr(AccountStreams, "overlaps", lambda *_arguments: False)
    alone = Setup(1, quicker=8)
    plans = (Plan(1, 30_000, (), (Meddle(0, "x1", 50, 10_000, 20, wishes),), alone) for wishes in range(100))

    assert any(
        "alone" in finding for plan in plans for finding in findings(run(SCENARIOS["concurrent_admin"], 1, plan))
    )


@pytest.mark.parametrize(
    ("function", "words"),
    [
        ("refjs.core.jetstream.consumers.advisories.Advisories.stream_action", "an advisory that M1 is deleted"),
        ("refjs.core.jetstream.api.account_api._count", "of the account|bytes in"),
    ],
)
def test_missing_advisory_or_wrong_account_usage_is_flagged(
    function: str, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A missing advisory is flagged, and so are account statistics that do not add up."""
    monkeypatch.setattr(function, lambda *_arguments: None)

    assert re.search(words, findings(run(SCENARIOS["concurrent_admin"], 1, MEDDLING))[0])


def test_deleted_stream_that_stays_in_memory_is_flagged(monkeypatch: pytest.MonkeyPatch) -> None:
    """The finding names the object that still refers to the stream."""
    monkeypatch.setattr(StreamHost, "discard", lambda host: host.engine.shutdown_hooks.append(lambda _conn: bool(host)))

    found = findings(run(SCENARIOS["concurrent_admin"], 1, MEDDLING))

    assert any("deleted StreamHost in memory, because Engine still refers to it" in each for each in found)


@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("compressed", [False, True])
def test_broken_backup_checksum_or_decompression_is_flagged(
    servers: int, monkeypatch: pytest.MonkeyPatch, *, compressed: bool
) -> None:
    """Restores of damaged and intact backups pass, unless the server ignores checksums or decompresses wrongly."""
    plan = busy(servers, more=(Backup(9_000, "x1", compressed=compressed, damaged=6),))
    plan = replace_struct(plan, end_ms=20_000)

    assert findings(run(SCENARIOS["fuzz"], 1, plan)) == []
    monkeypatch.setattr(s2, "_mask_checksum" if not compressed else "decompress_block", lambda _data: bytes(4))
    assert "backup of ORDERS" in findings(run(SCENARIOS["fuzz"], 1, plan))[0]


@given(st.lists(st.tuples(st.binary(max_size=70), st.sampled_from((1, 2, 9, 300))), max_size=6), st.integers(0, 99))
@example([(b"ab", 40_000), (b"cdef", 1), (b"a", 70_000), (b"cdef", 1)], 0)
def test_core_decompresses_the_simulators_s2_blocks(pieces: list[tuple[bytes, int]], seed: int) -> None:
    """The core reads what the simulator compresses."""
    data = b"".join(text * times for text, times in pieces)

    assert decode_s2(s2_blocks.compress_blocks(s2.MARK + s2.encode_uncompressed_frame(data), Rng(seed))) == data


def test_failed_start_on_a_full_disk_is_retried_without_a_violation() -> None:
    """A server that cannot start on a full disk is started when there is space. That is not a bug in the core."""
    meddling = Meddle(1_200, "x1", 50, 10_200, 3, wishes=361707028)
    plan = Plan(5_000, 30_000, (DiskFull(2_000, 2_000, "n1"), Kill(2_500, 100, "n1")), (meddling,), Setup(1))

    assert findings(run(SCENARIOS["concurrent_admin"], 1, plan)) == []


@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("writes", [0, 3, 9])
def test_key_rotation_loses_nothing_even_with_a_power_failure(servers: int, writes: int) -> None:
    """Nothing is lost, even if the power fails while the store is rewritten. No file has a plaintext message."""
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


def test_simulated_cipher_rejects_a_wrong_key_or_position() -> None:
    """The simulated cipher detects a core that uses the wrong key or the wrong position."""
    keys = Keys()
    keys.rotate_key()
    keys.rotate_key()
    new, old = (keys.cipher(key, "S") for key in (keys.current, keys.former[0]))
    assert new is not None
    assert old is not None
    sealed = new.seal(b"text", b"here")

    assert new.open(sealed, b"here") == b"text"
    for cipher, position in ((new, b"there"), (old, b"here")):
        with pytest.raises(Exception, match="another key"):
            cipher.open(sealed, position)


@pytest.mark.parametrize("off", [("n1",), ("n1", "n2", "n3")])
def test_streams_survive_jetstream_being_disabled_for_a_while(off: tuple[str, ...]) -> None:
    """Streams are dormant on servers where the account has no JetStream, and have all their messages afterwards."""
    assert findings(run(SCENARIOS["fuzz"], 1, busy(3, Quota(2_000, 1_500, 0, off=off)))) == []


def test_burst_sent_in_one_write_is_stored_as_one_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    """Most messages take this path in a busy server, and no other simulated client exercises it."""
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
def test_repeated_naks_cause_repeated_redeliveries(policy: str) -> None:
    """Each nak causes a redelivery, even if the consumer is updated meanwhile or has the ack policy ``all``."""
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


def test_standalone_server_acking_before_sync_is_flagged(monkeypatch: pytest.MonkeyPatch) -> None:
    """The early ack is flagged although the power never fails."""
    monkeypatch.setattr("refjs.core.engine.fsync_gate.FsyncGate.require_fsync", lambda *_: None)

    outcome = run(SCENARIOS["fuzz"], 1, busy(1))

    assert outcome.result.kind is Kind.SAFETY
    assert re.search("expected sequence 1 to be durable first, .* only up to sequence 0", findings(outcome)[0])


@pytest.mark.long
@pytest.mark.parametrize(
    "early", [b'"seq":', b"$JS.ACK.", b"stream_info", b""], ids=["publish ack", "delivery", "stream info", "ack"]
)
def test_reply_that_leaves_while_its_fsync_is_awaited_is_flagged(monkeypatch: pytest.MonkeyPatch, early: bytes) -> None:
    """The gate requests every fsync, but lets one kind of message pass before the fsync has completed."""
    hold_unsynced = FsyncGate.hold_unsynced

    def is_early(post: Post) -> bool:
        message = post[1][0] if isinstance(post[1], list) else post[1]
        return early in message.reply + message.body if early else not message.body

    def release_early(gate: FsyncGate, posts: list[Post], depth: int) -> list[Post]:
        return [*filter(is_early, posts), *hold_unsynced(gate, [each for each in posts if not is_early(each)], depth)]

    monkeypatch.setattr(FsyncGate, "hold_unsynced", release_early)

    outcome = run(SCENARIOS["fuzz"], 1, busy(1, more=(Inspect(0, "i1", every_ms=7),)))

    assert outcome.result.kind is Kind.SAFETY
    assert "to be durable first" in findings(outcome)[0]


@pytest.mark.parametrize("seed", range(4))
def test_servers_survive_damaged_files_without_inventing_data(seed: int) -> None:
    """Whatever is lost, no server fails and no message is invented."""
    assert findings(run(SCENARIOS["corruption"], seed)) == []
