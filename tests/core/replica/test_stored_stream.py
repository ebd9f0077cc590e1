"""A standalone server's stream files: data is either recovered or reported as lost, and is never wrong."""

import re
from typing import Final

import pytest

from refjs.core.consumer.entries import Deliver
from refjs.core.engine.events import DiskSynced, Event, Received, SyncDisk
from refjs.core.engine.options import BrokerOptions
from refjs.core.replica.entries import CreateConsumer, ForConsumer, PublishBatch, Publishes
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.body_store import REDUNDANT
from refjs.core.storage.disk import Disk
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.records import FRAME_SIZE
from refjs.core.stream import paging
from refjs.core.stream.entries import DeleteMessage, Publish, Purge
from refjs.core.types.config import AckPolicy, ConsumerConfig, StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.wire import client as wire
from refjs.core.wire.parser import Parser
from refjs.testing.virtual import VirtualServer
from tests.support.failing_disk import FailingDisk
from tests.support.virtual_api import ask, connect

HOME: Final = "streams/S"
CONFIG: Final = StreamConfig(name="S", subjects=["s.>"])


def opened(disk: MemoryDisk) -> StreamLog:
    log = StreamLog(disk, HOME, "'S'", None)
    log.open(CONFIG, 1, DEFAULT)
    return log


def apply(log: StreamLog) -> None:
    for _, entry in log.take_committed():
        log.replica.apply(entry)


def publish(log: StreamLog, number: int, body: bytes = b"") -> None:
    log.propose(Publish(b"s.%d" % (number % 3), 0, body or b"body %d" % number, number))
    apply(log)


def held(log: StreamLog) -> dict[int, bytes]:
    """Return every message that can be read."""
    found: dict[int, bytes] = {}
    for message in log.replica.stream.store.messages():
        try:
            found[message.seq] = message.body
        except LostMessage:
            continue
    return found


def small_store(*, rolled: bool) -> tuple[MemoryDisk, dict[int, bytes]]:
    disk = MemoryDisk()
    log = opened(disk)
    for number in range(1, 9):
        publish(log, number)
        if rolled and number == 5:
            log.checkpoint()
    log.propose(DeleteMessage(3, 9))
    apply(log)
    log.flush()
    return disk, held(log)


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("rolled", [False, True])
@pytest.mark.parametrize("step", [pytest.param(1, marks=pytest.mark.slow, id="every bit"), pytest.param(29, id="some")])
def test_a_flipped_bit_is_recovered_or_reported(rolled: bool, step: int) -> None:  # noqa: FBT001 - a parameter
    """After any bit flip, no message is wrong, a missing message is reported, and the stream accepts publishes."""
    disk, before = small_store(rolled=rolled)
    for name in disk.list(HOME):
        for bit in range(0, len(disk.read(name)) * 8, step):
            broken = disk.fork()
            data = bytearray(broken.read(name))
            data[bit // 8] ^= 1 << bit % 8
            broken.replace(name, bytes(data))
            log = opened(broken)
            after = held(log)
            log.replica.check_invariants()
            wrong = {seq for seq, body in after.items() if before.get(seq, b"body 3" if seq == 3 else b"") != body}
            assert not wrong, (name, bit)
            if after != before:
                unreadable = len(after) < len(log.replica.stream.store)
                assert unreadable or any(line.level is Level.ERROR for line in log.lines), (name, bit)
            publish(log, 100)
            assert log.replica.stream.store.last_seq > max(before), (name, bit)


@pytest.mark.req("STR-SEQ-004")
def test_every_truncation_leaves_a_prefix() -> None:
    """A log cut at any byte holds the first messages, unchanged, and the next ones follow them."""
    disk, _ = small_store(rolled=False)
    (name,) = disk.list(HOME)
    whole = disk.read(name)
    for size in range(len(whole)):
        cut = disk.fork()
        cut.replace(name, whole[:size])
        log = opened(cut)
        after = held(log)
        count = log.replica.stream.store.last_seq
        assert after == {seq: b"body %d" % seq for seq in range(1, count + 1)}, size
        assert not any(line.level is Level.ERROR for line in log.lines), size
        publish(log, 50, b"new")
        log.flush()
        assert held(opened(cut)) == {**after, count + 1: b"new"}, size


@pytest.mark.req("STR-SEQ-004")
def test_batched_proposals_are_stored_as_separate_records() -> None:
    """Messages proposed together have the same bytes on disk as single ones, so damage to one loses no other."""
    messages = [Publish(b"s.%d" % (number % 3), 0, b"body %d" % number, number) for number in range(1, 9)]
    contents: list[list[bytes]] = []
    for entries in (messages, [Publishes(messages[:5]), Publishes(messages[5:])]):
        disk = MemoryDisk()
        log = opened(disk)
        assert log.can_accept_all_publishes(1, 1)
        for entry in entries:
            log.propose(entry)
            apply(log)
        log.flush()
        assert held(log) == {number: b"body %d" % number for number in range(1, 9)}
        contents.append([disk.read(name) for name in disk.list(HOME)])
    assert contents[0] == contents[1]


@pytest.mark.req("STR-SEQ-004", "STR-LIM-004", "STR-LIM-005")
@pytest.mark.parametrize(
    "limit",
    [{"max_msgs": 3}, {"max_bytes": 100}, {"max_msgs_per_subject": 3, "discard_new_per_subject": True}],
    ids=["messages", "bytes", "subject"],
)
def test_a_burst_that_fills_a_stream_uses_up_no_sequences(limit: dict[str, object]) -> None:
    """The refused messages of a burst leave no gap, also after the log has been replayed."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "discard": "new", **limit})
    for burst in (2, 4):
        client.send(wire.pub(b"s", b"x") * burst)
    for each in (client, connect(VirtualServer(disk=disk))):
        state = ask(each, "STREAM.INFO.S")["state"]
        assert (state["messages"], state["last_seq"]) == (3, 3)


def index_pages(data: bytes) -> list[int]:
    """Return the offset of each copy of a deflated index page in a segment file."""
    return [match.start() for match in re.finditer(bytes(8) + REDUNDANT + b"\x01", data)]


def large_store(count: int = 20_000) -> MemoryDisk:
    disk = MemoryDisk()
    log = opened(disk)
    for number in range(1, count + 1):
        publish(log, number)
    log.checkpoint()
    log.flush()
    return disk


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("back", [1_700_000, 1_200_000, 700_000, 500_000])
def test_index_survives_half_a_megabyte_of_corruption(back: int) -> None:
    """After half a megabyte of a file is damaged, the index still lists every message."""
    disk = large_store()
    name = disk.list(HOME)[-2]
    disk.overwrite(name, max(len(disk.read(name)) - back, 0), b"?" * 500_000)
    store = opened(disk).replica.stream.store
    assert [message.seq for message in store.messages()] == list(range(1, 20_001))


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("count", [1_000, 20_000])
def test_a_damaged_block_of_the_index_leaves_every_message_listed(count: int) -> None:
    """No damaged disk block, and no damage to half of the pages, makes a message unreachable."""
    disk = large_store(count)
    name = disk.list(HOME)[-2]
    pages, size = index_pages(disk.read(name)), len(disk.read(name))
    middle = pages[len(pages) // 2] - FRAME_SIZE
    blocks = [(at, min(at + 4096, size)) for at in range(pages[0] - 4096, size, 1_000)]
    for begin, end in [(pages[0], middle), (middle, size), *blocks]:
        damaged = disk.fork()
        damaged.overwrite(name, begin, b"?" * (end - begin))
        store = opened(damaged).replica.stream.store
        assert (len(store), store.lost) == (count, [])


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("count", [1_000, 20_000])
def test_damage_to_all_index_pages_of_a_file_loses_no_message(count: int) -> None:
    """The second copy of each index page is in the next file."""
    disk = large_store(count)
    name = disk.list(HOME)[-2]
    begin = index_pages(disk.read(name))[0] - FRAME_SIZE
    disk.overwrite(name, begin, bytes(len(disk.read(name)) - begin))
    log = opened(disk)
    assert (len(held(log)), log.replica.stream.store.rebuilt) == (count, 0)


@pytest.mark.req("STR-SEQ-004")
def test_index_pages_without_a_readable_copy_are_rebuilt_from_the_records() -> None:
    """Only a message whose own record is damaged is lost. A deleted message stays deleted."""
    disk = MemoryDisk()
    log = opened(disk)
    log.propose(CreateConsumer("C", encode_config(ConsumerConfig(durable_name="C", ack_policy=AckPolicy.EXPLICIT)), 1))
    for number in range(1, 20_001):
        publish(log, number)
    log.propose(ForConsumer("C", Deliver([1, 9_000, 12_000], 20_001, 0)))
    log.propose(DeleteMessage(5_000, 20_001))
    apply(log)
    log.checkpoint()
    log.flush()
    for name in disk.list(HOME):
        for page in index_pages(disk.read(name))[2:]:
            disk.overwrite(name, page + 40, b"?" * 100)
    name = disk.list(HOME)[-2]
    disk.overwrite(name, disk.read(name).index(b"body 9000"), b"?")

    log = opened(disk)
    left = [seq for seq in range(1, 20_001) if seq not in (5_000, 9_000)]
    assert held(log) == {seq: b"body %d" % seq for seq in left}
    log.replica.check_invariants()
    assert [line.level for line in log.lines if line.text.endswith("messages 9000 are lost")] == [Level.ERROR]
    publish(log, 20_001)
    log.flush()
    after = opened(disk)
    assert [message.seq for message in after.replica.stream.store.messages()] == [*left, 20_001]
    assert after.replica.digest() == log.replica.digest()


def test_compaction_skips_a_segment_with_a_lost_index_page() -> None:
    """The segment is left unchanged, and new messages are still stored."""
    disk = MemoryDisk()
    log = opened(disk)
    for number in range(1, 80_001):
        publish(log, number)
    log.checkpoint()
    log.flush()
    log._sparse = 1
    for name in disk.list(HOME):  # The second copies of the pages are in the next file.
        disk.replace(name, b"?" * len(disk.read(name)))

    publish(log, 80_001)
    log.flush()

    assert log._sparse == 0
    assert log.replica.stream.store.last_seq == 80_001


def test_a_restart_finds_the_same_state() -> None:
    """The stream and its consumers have the same digest after a restart, with or without a checkpoint."""
    disk = MemoryDisk()
    log = opened(disk)
    config = encode_config(ConsumerConfig(durable_name="C"))
    log.propose(CreateConsumer("C", config, 1))
    for number in range(1, 40):
        publish(log, number)
        if number % 13 == 0:
            log.checkpoint()
        log.flush()
        assert opened(disk.fork()).replica.digest() == log.replica.digest()


@pytest.mark.req("STR-SEQ-004", "STR-DUP-001")
def test_a_message_id_outlives_its_message_through_a_restart() -> None:
    """A message deleted before a restart is still a duplicate after it, for as long as the window lasts."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    publish = wire.hpub(b"s", b"NATS/1.0\r\nNats-Msg-Id: one\r\n\r\n", b"x")
    client.send(publish)
    assert ask(client, "STREAM.MSG.DELETE.S", {"seq": 1})["success"]
    server.restart()
    client = connect(server)
    client.send(publish)
    state = ask(client, "STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    assert state["last_seq"] == 1


def test_purge_reclaims_disk_space_and_keeps_the_rest_readable() -> None:
    """Purged messages leave the disk, and the remaining ones are readable after their segment is deleted."""
    disk = MemoryDisk()
    log = opened(disk)
    for number in range(1, 400):
        publish(log, number, b"%d" % number * 1000)
    log.checkpoint()
    full = sum(len(disk.read(name)) for name in disk.list(HOME))
    log.propose(Purge(b"", 0, 3, 500))
    apply(log)
    for _ in range(4):
        log.flush()
        log.checkpoint()
        log.delete_unused_segments()
    left = sum(len(disk.read(name)) for name in disk.list(HOME))
    assert left < full / 20
    assert held(opened(disk)) == {number: b"%d" % number * 1000 for number in (397, 398, 399)}


def test_a_crash_while_a_segment_is_emptied_loses_nothing() -> None:
    """Each turn moves some messages out of a sparse segment, and all are recovered after a crash at any point."""
    disk = MemoryDisk()
    log = opened(disk)
    for number in range(1, 3000):
        publish(log, number)
    log.flush()
    log.checkpoint()
    paging.spill_to_disk(log.replica.stream.store)
    log.propose(Purge(b"", 0, 250))
    apply(log)
    sparse = disk.list(HOME)[0]
    for number in range(3000, 3014):
        publish(log, number)
        log.flush()
        log.delete_unused_segments()
        assert held(opened(disk.fork())) == held(log)
        if number % 3 == 0:
            log.checkpoint()
            assert held(opened(disk.fork())) == held(log)
    assert len(held(log)) == 264
    assert sparse not in disk.list(HOME)


def words_left(disk: MemoryDisk) -> set[bytes]:
    """Return the secrets that appear in any file."""
    everything = b"".join(disk.read(name) for name in disk.list(""))
    return {word for word in (b"SECRET-1", b"SECRET-2", b"SECRET-3") if word in everything}


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("moved", [0, 1, 2, 5])
@pytest.mark.parametrize("batch", [False, True])
def test_erased_message_is_in_no_file(moved: int, batch: bool) -> None:  # noqa: FBT001 - a parameter of the test
    """Once its erasure is flushed, no file has the message, even if it was relocated or part of a batch."""
    disk = MemoryDisk()
    log = opened(disk)
    messages = [Publish(b"s.%d" % number, 0, b"SECRET-%d" % number, number) for number in (1, 2, 3)]
    for entry in [PublishBatch(messages)] if batch else messages:
        log.propose(entry)
        apply(log)
    for number in range(moved):
        publish(log, 4 + number, b"x" * 3000)  # so that the segment is emptied once these are deleted
        log.propose(DeleteMessage(4 + number, 4 + number))
        apply(log)
        log.flush()
        log.checkpoint()
    to_remove = log.replica.stream.store.get_existing_message(2)
    log.propose(DeleteMessage(2, 99))
    apply(log)
    finish(log.erase(to_remove))
    log.flush()

    assert words_left(disk) - {b"SECRET-1", b"SECRET-3"} == set()
    again = held(opened(disk))
    assert again == {1: b"SECRET-1", 3: b"SECRET-3"}


@pytest.mark.req("STR-PRG-011")
def test_full_purge_leaves_no_message_data_on_disk() -> None:
    """A full purge leaves no bodies or subjects on disk, however small the stream, and keeps the last sequence."""
    disk = MemoryDisk()
    log = opened(disk)
    for number in (1, 2):
        publish(log, number, b"SECRET-%d" % number)
    assert not log.flush()
    log.propose(Purge(b"", 0, 0))
    apply(log)
    assert log.flush(), "a sync is wanted, after which the space is given back"
    log.delete_unused_segments()

    assert words_left(disk) == set()
    assert opened(disk).replica.stream.store.last_seq == 2


@pytest.mark.req("STR-PRG-011")
@pytest.mark.parametrize("kept", [True, False])
@pytest.mark.parametrize("size", [1, 10_000])
def test_publish_right_after_a_purge_keeps_purged_data_off_disk(size: int, *, kept: bool) -> None:
    """Purged messages leave the disk even if a publish follows in the same turn, and the new message stays."""
    disk = MemoryDisk()
    log = opened(disk)
    log.propose(Publish(b"s.1", 0, b"SECRET-1", 1))
    if kept:
        apply(log)
        log.flush()
    log.propose(Purge(b"", 0, 0))
    log.propose(Publish(b"s.1", 0, b"x" * size, 2))
    apply(log)
    log.flush()
    log.delete_unused_segments()

    assert words_left(disk) == set()
    assert held(log) == held(opened(disk)) == {2: b"x" * size}


@pytest.mark.req("STR-SEQ-004", "STR-PRG-011")
def test_old_checkpoint_is_deleted_only_after_the_new_one_is_synced() -> None:
    """Neither a sync that started before the new checkpoint was written nor an unrelated sync deletes the old one."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})

    def syncs(event: Event) -> list[int]:
        return [effect.ticket for effect in server.broker.step(event, server.now) if isinstance(effect, SyncDisk)]

    def purge() -> list[int]:
        data = wire.pub(b"s", b"x") + wire.pub(b"$JS.API.STREAM.PURGE.S", b"", b"in")
        return syncs(Received(client.conn, Parser().feed(data)))

    (first,) = purge()
    durable = disk.fork()
    assert purge() == [], "one sync is under way"
    before = disk.list("")
    assert syncs(DiskSynced(first + 9)) == []
    assert disk.list("") == before
    (second,) = syncs(DiskSynced(first))
    for name in set(durable.list("")) - set(disk.list("")):
        durable.remove(name)  # and now the power fails
    state = ask(connect(VirtualServer(disk=durable)), "STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    assert state["last_seq"] == 1
    assert syncs(DiskSynced(second)) == []
    assert len(disk.list("streams/")) == 2


class _Watched(FailingDisk):
    """A disk that knows whether everything is synced."""

    is_synced = True

    def _take(self) -> Disk:
        self.is_synced = False
        return super()._take()

    def sync_now(self) -> None:
        super().sync_now()
        self.is_synced = True


@pytest.mark.req("CFG-JS-002")
def test_a_deletion_is_synced_before_it_is_answered() -> None:
    """With `sync_interval: always`, a power failure cannot bring back a stream whose deletion was acknowledged."""
    disk = _Watched(MemoryDisk())
    client = connect(VirtualServer(BrokerOptions(sync_always=True), disk=disk))
    for endpoint, body in (("CREATE", {"name": "S", "subjects": ["s"]}), ("DELETE", None)):
        assert "error" not in ask(client, f"STREAM.{endpoint}.S", body)
        assert disk.is_synced, endpoint


@pytest.mark.req("CFG-JS-005")
def test_message_lost_during_a_key_change_is_not_counted_as_pending() -> None:
    """An unreadable message is neither in the copy nor counted as pending."""
    disk = MemoryDisk()
    log = opened(disk)
    log.propose(CreateConsumer("C", encode_config(ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT)), 1))
    for number in range(1, 6):
        publish(log, number)
    log.checkpoint()
    log.checkpoint()
    for name in disk.list(HOME):
        disk.replace(name, disk.read(name).replace(b"body 4", b"BODY 4"))
    copy = StreamLog(disk, f"{HOME}~new", "'S'", None)
    copy.open(CONFIG, 1, DEFAULT)
    assert not copy.copy_from(opened(disk))
    assert sorted(held(copy)) == [1, 2, 3, 5]
    assert copy.replica.consumers["C"].num_pending == 4
    copy.replica.check_invariants()


@pytest.mark.req("STR-DEL-001")
@pytest.mark.parametrize("restarts", [False, True])
def test_deleted_stream_leaves_no_configuration_on_the_disk(*, restarts: bool) -> None:
    """The metadata log is compacted soon after a deletion, even if the server restarts first."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    client = connect(server)
    assert "error" not in ask(client, "STREAM.CREATE.S", {"name": "S", "description": "confidential"})
    assert "error" not in ask(client, "STREAM.DELETE.S")
    if restarts:
        server.restart()
    server.advance("11s")
    assert [name for name in disk.list("") if b"confidential" in disk.read(name)] == []
