"""A restart does little work for each key, and replays no entry after a graceful shutdown."""

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.engine.events import Stopping
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.subject.index import SubjectTree
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualServer
from tests.support.failing_disk import FailingDisk

_TOKENS = st.lists(st.sampled_from([b"", b"a", b"b"]), min_size=1, max_size=3)


@given(st.lists(_TOKENS.map(b".".join), unique=True))
def test_loading_a_tree_equals_setting_each_subject(subjects: list[bytes]) -> None:
    """A loaded tree lists the same subjects in the same order, and counts the same subjects with an empty token."""
    loaded, expected = SubjectTree[int](), SubjectTree[int]()
    loaded.bulk_load(subjects, list(range(len(subjects))))
    for number, subject in enumerate(subjects):
        expected.set(subject, number)
    assert (loaded.values, loaded.odd) == (expected.values, expected.odd)
    for pattern in (b">", b"*", b"*.*", b"a.>"):
        assert list(loaded.items_matching(pattern)) == list(expected.items_matching(pattern))


def _filled(disk: MemoryDisk | FailingDisk, count: int) -> VirtualServer:
    server = VirtualServer(disk=disk)
    client = server.connect()
    client.send(wire.connect(b"{}") + wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","subjects":["k.*"]}', b"r"))
    client.send(b"".join(wire.pub(b"k.%d" % number, b"value") for number in range(count)))
    return server


def _digest(server: VirtualServer) -> bytes:
    assert server.broker.jetstream is not None
    return server.broker.jetstream.streams["$G"].hosts["S"].replica.digest()


def test_shutdown_leaves_nothing_to_replay() -> None:
    """The restarted stream has the same state, and the next shutdown writes nothing for it."""
    disk = MemoryDisk()
    server = _filled(disk, 100)
    directory = disk.list("streams/")[0].rpartition("/")[0]
    before = _digest(server)
    server.broker.step(Stopping(), server.now)
    assert Segments(disk.fork(), directory).open().entries == []
    files = disk.list("")
    server.restart()
    assert _digest(server) == before
    server.broker.step(Stopping(), server.now)
    assert disk.list("") == files


def test_a_full_disk_at_shutdown_loses_nothing() -> None:
    """If the checkpoint cannot be written, the server logs the error and the next start replays the log."""
    disk = FailingDisk(MemoryDisk())
    server = _filled(disk, 100)
    before, disk.left = _digest(server), 1
    assert "JetStream cannot write" in str(server.broker.step(Stopping(), server.now))
    disk.left = -1
    server.restart()
    assert _digest(server) == before
