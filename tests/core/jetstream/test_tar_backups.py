"""The backups of nats-server before 2.15 restore, and a damaged or hostile backup of any format leaves nothing."""

import io
import json
import struct
import tarfile
from random import Random
from typing import Any, Final

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from refjs.core.engine.options import BrokerOptions, FlowLimits
from refjs.core.jetstream.backups.backup_reader import BackupReader
from refjs.core.jetstream.backups.seq_set import PAGE, list_ranges
from refjs.core.storage import archive, s2
from refjs.core.storage.codec import encode_varint
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream import message_index
from refjs.core.stream.page_encoding import decode_page
from refjs.core.types.config import StreamConfig
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import MINUTE, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
from tests.support.backups import decode_s2
from tests.support.cluster_net import cluster
from tests.support.real_backup import BACKUP, TAR_BACKUP
from tests.support.virtual_api import ask, connect, received

type Files = dict[str, bytes]

with tarfile.open(fileobj=io.BytesIO(decode_s2(TAR_BACKUP))) as _tar:
    FILES: Final[Files] = {each.name: (_tar.extractfile(each) or io.BytesIO()).read() for each in _tar}
BLOCK: Final = "msgs/1.blk"
INDEX: Final = "msgs/index.db"


def _frame(data: bytes) -> bytes:
    return s2.MARK + s2.NO_COMPRESSION.encode_frames(data)


def _pack(files: Files, kind: bytes = tarfile.REGTYPE) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.type = len(data), kind
            tar.addfile(member, io.BytesIO(data))
    return _frame(packed.getvalue())


def _without(*names: str) -> Files:
    return {name: data for name, data in FILES.items() if name not in names}


def _record(seq: int, subject: bytes = b"a.9", data: bytes = b"") -> bytes:
    return struct.pack("<IQqH", 30 + len(subject) + len(data), seq, EPOCH, len(subject)) + subject + data + bytes(8)


def _restore(client: VirtualClient, backup: bytes, chunk: int = 1 << 20, **config: object) -> dict[str, Any]:
    answer = ask(client, "STREAM.RESTORE.S", {"config": {"name": "S", "subjects": ["a.>"], **config}, "state": {}})
    chunks = [backup[at : at + chunk] for at in range(0, len(backup), chunk)]
    for each in [*chunks, b""]:
        client.send(wire.pub(str(answer["deliver_subject"]).encode(), each, b"answer"))
    return dict(json.loads(received(client)[-1].payload))


def _list_seqs(client: VirtualClient) -> tuple[list[int], int]:
    """Return the sequences of the stream's messages, and its last sequence."""
    state: Any = ask(client, "STREAM.INFO.S", {"deleted_details": True})["state"]
    return sorted({*range(state["first_seq"], state["last_seq"] + 1)} - {*state.get("deleted", [])}), state["last_seq"]


@pytest.mark.req("STR-SNAP-006", "STR-RST-003")
@pytest.mark.parametrize(
    "backup", [TAR_BACKUP, _pack({name.replace("/", "\\"): FILES[name] for name in FILES})], ids=["Unix", "Windows"]
)
def test_tar_backup_is_restored_without_its_removed_messages(backup: bytes) -> None:
    """The messages and the consumer are restored, even into a sealed stream, and survive a restart."""
    server = VirtualServer(disk=MemoryDisk())
    assert "error" not in _restore(connect(server), backup, chunk=7, sealed=True)
    for _ in range(2):
        client = connect(server)
        assert _list_seqs(client) == ([1, 3, 5, 6, 7], 8)
        consumer = ask(client, "CONSUMER.INFO.S.C")
        assert [consumer[key] for key in ("num_ack_pending", "num_redelivered", "num_pending")] == [2, 1, 2]
        server.restart()


@pytest.mark.req("STR-SNAP-006")
@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (_without(INDEX), ([1, 3, 5, 6, 7], 8)),
        ({INDEX: FILES[INDEX], **FILES, BLOCK: FILES[BLOCK] + _record(9)}, ([1, 3, 5, 6, 7, 9], 9)),
        ({**FILES, BLOCK: _record(1, b"a.0") + _record(2, b"a.1") + _record(3, b"a.1")}, ([1, 2, 3], 3)),
    ],
    ids=["no index", "index before the blocks", "index ahead of the blocks"],
)
def test_backup_of_a_changing_stream_is_consistent(files: Files, expected: tuple[list[int], int]) -> None:
    """The index removes no message that the backup cannot replace, and the consumer gets the next new message."""
    client = connect(VirtualServer())
    _restore(client, _pack(files), max_msgs_per_subject=2)
    assert _list_seqs(client) == expected
    before: Any = ask(client, "CONSUMER.INFO.S.C")["num_pending"]
    client.send(wire.pub(b"a.new", b""))
    assert ask(client, "CONSUMER.INFO.S.C")["num_pending"] == before + 1


@pytest.mark.req("STR-SNAP-006", "STR-RST-004")
def test_every_replica_drops_the_removed_messages() -> None:
    """In a cluster, the removals are replicated before the stream becomes visible, in as many steps as they need."""
    seqs = range(1, 1500)
    block = b"".join([*map(_record, seqs), *(_record(seq | 1 << 62, b"") for seq in seqs[1::2])])
    net = cluster()
    client = net.connect("n1")
    target = client.api("STREAM.RESTORE.S", {"config": {"name": "S", "num_replicas": 3}, "state": {}})[
        "deliver_subject"
    ]
    client.request(target, _pack({**_without(INDEX), BLOCK: block}))
    assert client.store(target)["state"]["messages"] == len(seqs[::2])
    for _ in range(2):
        client.api("STREAM.LEADER.STEPDOWN.S", {})
        net.run(5 * SECOND)
        assert client.api("STREAM.INFO.S", {"deleted_details": True})["state"]["deleted"] == list(seqs[1::2])


@pytest.mark.req("STR-RST-003")
@needs_interpreted_core
def test_restore_of_many_subjects_reads_each_index_page_about_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The cache of index pages grows if the previous message on a subject is far back, and shrinks afterwards."""
    reads: list[bytes] = []

    def decode_and_count(data: bytes, row_size: int) -> bytearray:
        reads.append(data)
        return decode_page(data, row_size)

    monkeypatch.setattr(message_index, "decode_page", decode_and_count)
    sizes = Sizes(page_rows=16, cached_pages=4, cached_messages=16, write_bytes=4096)
    server, chance = VirtualServer(BrokerOptions(sizes=sizes), disk=MemoryDisk()), Random(1)
    block = b"".join(_record(seq, b"a.%d" % chance.randrange(200)) for seq in range(1, 1601))
    client = connect(server)
    assert _restore(client, _pack({**_without(INDEX), BLOCK: block}))["state"]["messages"] == 1600
    assert len(reads) < 300
    for _ in range(2):  # The cache for 200 subjects cannot hold the hundred pages for a second pass.
        reads.clear()
        for seq in range(1, 1600, 16):
            ask(client, "STREAM.MSG.GET.S", {"seq": seq})
    assert len(reads) > 90


@pytest.mark.req("STR-RST-002")
def test_removals_wait_for_the_end_of_the_upload() -> None:
    """No chunk's reply waits for the removals, which can take longer than a client's timeout for a chunk."""
    reader = BackupReader(StreamConfig(name="S"), DEFAULT)
    reader.add_chunk(TAR_BACKUP, FlowLimits().held_bytes)
    assert (reader.take_entries(0), reader.has_work()) == ([], False)
    reader.end()
    assert [type(entry).__name__ for entry in reader.take_entries(0)] == ["RestorePart", *["TrimRange"] * 2]


_DAMAGED: Final = {
    "unexpected EOF": _frame(decode_s2(TAR_BACKUP)[:-1024]),
    "archive/tar: invalid tar header": _frame(b"x" + decode_s2(TAR_BACKUP)[1:]),
    "something other than files": _pack({"meta.inf": b""}, tarfile.SYMTYPE),
    "stream names do not match": _pack({**FILES, "meta.inf": b'{"name":"T"}'}),
    "lacks meta.inf": _pack(_without("meta.inf")),
    "lacks the state of a consumer": _pack(_without("obs/C/o.dat")),
    "consumer file before it is missing": _pack(_without("obs/C/meta.inf")),
    "lacks msgs/1.blk": _pack({**_without(BLOCK), "msgs/2.blk": _record(9)}),
    'could not finish it: "Could not read\\n"': _pack({**FILES, "errors.txt": b"Could not read\n"}),
    "2.9 or earlier": _pack({"msgs/1.idx": b"", **FILES}),
    '"msgs/1.blk" in the backup: invalid record after message 8': _pack({**FILES, BLOCK: FILES[BLOCK][:-1]}),
    "message sequence 1 out of order": _pack({**FILES, "msgs/2.blk": _record(1)}),
    "block is out of order": _pack({"msgs/2.blk": b"", **FILES}),
    "invalid index": _pack({**FILES, INDEX: b"\x0b\x05" + FILES[INDEX][2:]}),
    "invalid subject": _pack({**FILES, BLOCK: _record(1, b"a 1 0\r\n\r\nPING")}),
    "invalid consumer name": _pack({name.replace("/C/", "/../../x/"): FILES[name] for name in FILES}),
    "expected state.json first": _frame(archive.MAGIC + archive.END),
}


def _list_stream_files(disk: MemoryDisk) -> list[str]:
    return [name for name in disk.list("") if not name.startswith("meta")]


@pytest.mark.req("STR-RST-002", "STR-SNAP-006")
@pytest.mark.parametrize("reason", _DAMAGED)
def test_damaged_backup_gets_its_reason_and_leaves_nothing(reason: str) -> None:
    """The error says what is wrong, and no stream and no file remain."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    before = _list_stream_files(disk)
    error = _restore(client, _DAMAGED[reason])["error"]
    assert error["err_code"] == 10062
    assert reason in error["description"]
    assert (ask(client, "STREAM.NAMES")["total"], _list_stream_files(disk)) == (0, before)


def _mutate(data: bytes, chance: Random) -> bytes:
    """Overwrite, insert or drop a few bytes. Extreme numbers are more likely than they would be by chance."""
    for _ in range(chance.randint(1, 3)):
        number = chance.choice((0, 1, 9, 1 << 31, 1 << 53, (1 << 62) - 1, (1 << 63) - 1, 1 << 63, (1 << 64) - 1))
        forms = (encode_varint(number), number.to_bytes(8, "little"), b"%d" % number, b"-%d" % number)
        new = chance.choice((*forms, b"", chance.randbytes(1), chance.randbytes(1)))
        at = chance.randrange(len(data) + 1)
        data = data[:at] + new + data[at + chance.choice((0, 1, len(new))) :]
    return data


def _mutate_backup(chance: Random) -> bytes:
    """Damage one layer of a backup, and keep the checksums of the layers around it valid."""
    name = chance.choice((BLOCK, INDEX, "obs/C/meta.inf", "obs/C/o.dat", "", ""))
    if name:
        return _pack({**FILES, name: _mutate(FILES[name], chance)})
    backup, layer = chance.choice((BACKUP, TAR_BACKUP)), chance.randrange(4)
    if layer < 2:
        return _frame(_mutate(decode_s2(backup), chance)) if layer else _mutate(backup, chance)
    records = archive.ArchiveReader().feed(decode_s2(BACKUP))
    chosen = chance.choice(records)
    chosen.body = _mutate(chosen.body, chance)
    encoded = [archive.encode_record(r.name, r.ts, r.seq, min(r.header_size, len(r.body)), r.body) for r in records]
    return _frame(b"".join([archive.MAGIC, *encoded, archive.END]))


@pytest.mark.req("STR-RST-002")
@given(st.integers(0, 1 << 32))
@example(391)  # an ack floor above the delivered sequence
@example(517)  # a message that is pending twice
@example(1317)  # a pending message of a consumer that needs no acks
@example(637)  # a delivery long before 1970
def test_mutated_backup_gives_a_working_stream_or_nothing(seed: int) -> None:
    """A restored stream delivers, stores, restarts and is backed up again. A refused one leaves no file."""
    chance, disk = Random(seed), MemoryDisk()
    server = VirtualServer(disk=disk)
    client, before = connect(server), _list_stream_files(disk)
    answer = _restore(client, _mutate_backup(chance), chance.choice((100, 1 << 20)), allow_msg_ttl=True)
    if "error" in answer:
        assert answer["error"]["err_code"] == 10062
        assert (ask(client, "STREAM.NAMES")["total"], _list_stream_files(disk)) == (0, before)
        return
    for _ in range(2):
        client.send(wire.pub(b"a.1", b"x") + wire.sub(b"to", b"2"))
        client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":9}', b"to"))
        client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"to"}'))
        server.advance(MINUTE)
        assert "error" not in ask(client, "CONSUMER.LIST.S")
        server.broker.check_invariants()
        state = ask(client, "STREAM.INFO.S")["state"]
        server.restart()
        client = connect(server)
        after: Any = ask(client, "STREAM.INFO.S")["state"]
        assert isinstance(state, dict)
        assert (after["messages"], after["last_seq"]) == (state["messages"], state["last_seq"])


@pytest.mark.req("STR-RST-002")
def test_highly_compressed_chunk_is_decoded_in_steps() -> None:
    """One step decodes one block of a chunk that holds gigabytes, and a backlog of such chunks is refused."""
    size = s2.READ_MAX
    block = encode_varint(size) + b"\x00\x00\x01\x01\x1d\x00" + (size - 5 - 65_540).to_bytes(3, "little")
    checksum = s2.encode_uncompressed_frame(bytes(size))[4:8]
    frame = b"\x00" + (len(block) + 4).to_bytes(3, "little") + checksum + block
    head = archive.encode_record(archive.STATE, 0, 0, 0, b"{}") + archive.encode_record_head(b"a", 0, 1, 0, 100 << 20)
    reader = BackupReader(StreamConfig(), DEFAULT)
    reader.add_chunk(_frame(archive.MAGIC + head) + frame * 50_000, FlowLimits().held_bytes)
    assert (reader.take_entries(0), reader.fault, reader.has_work()) == ([], "", True)
    assert len(reader._decoded) < size
    for _ in range(66):
        reader.add_chunk(frame * 50_000, FlowLimits().held_bytes)
    assert "without waiting for their replies" in reader.fault


@given(st.dictionaries(st.integers(0, 20) | st.integers(PAGE - 3, PAGE - 1), st.booleans()))
def test_ranges_cover_exactly_the_deleted_messages(is_deleted: dict[int, bool]) -> None:
    """A range may span sequences without a message, but never a message that stays."""
    deleted, kept = (sum(1 << bit for bit in is_deleted if is_deleted[bit] is wanted) for wanted in (True, False))
    covered = {seq - PAGE for start, end in list_ranges(PAGE, deleted, kept) for seq in range(start, end)}
    assert {bit: bit in covered for bit in is_deleted} == is_deleted
