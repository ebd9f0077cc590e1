"""The metadata log of a standalone server is compacted, so it holds the current state and not the whole history."""

from typing import Final, final

import pytest

from refjs.core.replica.metadata_entries import AssignStream, MetadataCodec, RemoveStream
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.log import DurableLog
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.config import StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.plain import encode_config
from refjs.server.machine.encryption import CHACHA, ConfiguredKeys
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.failing_disk import FailingDisk
from tests.support.virtual_api import ask, connect

KIB: Final = 1 << 10
MIB: Final = 1 << 20
LARGE: Final = {"note": "x" * 20_000}
"""Metadata that makes a stream's configuration large."""


def done(client: VirtualClient, endpoint: str, body: object = None) -> dict[str, object]:
    """Send a request that must succeed."""
    answer = ask(client, endpoint, body)
    assert "error" not in answer, answer
    return answer


def come_and_go(client: VirtualClient, times: int) -> None:
    """Create and delete a stream repeatedly."""
    for _ in range(times):
        done(client, "STREAM.CREATE.T", {"name": "T", "subjects": ["t"], "metadata": LARGE})
        done(client, "STREAM.DELETE.T")


def size(disk: MemoryDisk) -> int:
    return sum(len(disk.read(name)) for name in disk.list("meta"))


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("keys", [NoKeys(), ConfiguredKeys(CHACHA, "k")])
@pytest.mark.long
def test_log_stays_small_when_streams_are_created_and_deleted(keys: Keyring) -> None:
    """The log stays small after many deletions, and the remaining streams survive every restart unchanged."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk, keys=keys)
    client = connect(server)
    done(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    done(client, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s", "hidden"]})
    sizes = []
    for _ in range(4):
        come_and_go(client, 60)
        sizes.append(size(disk))
        server.restart()
        client = connect(server)
        assert done(client, "STREAM.NAMES")["streams"] == ["S"]
        config = done(client, "STREAM.INFO.S")["config"]
        assert isinstance(config, dict)
        assert config["subjects"] == ["s", "hidden"]
    assert max(sizes) < MIB + 64_000
    assert isinstance(keys, NoKeys) or not any(b"hidden" in disk.read(name) for name in disk.list(""))


def grown(disk: Disk) -> None:
    """Write a log that is larger than the compaction threshold."""
    log, _ = DurableLog.open(disk, "meta.d/log", MetadataCodec())
    config = encode_config(StreamConfig(name="T", subjects=["t"], metadata=LARGE))
    for number in range(60):
        log.propose(AssignStream("$G", "T", config, f"$G/T-{number}", ["S"], b"", number))
        log.propose(RemoveStream("$G", "T"))


def test_oversized_log_is_compacted_at_startup() -> None:
    """A log that an earlier version did not compact is compacted immediately."""
    disk = MemoryDisk()
    grown(disk)
    assert size(disk) > MIB
    connect(VirtualServer(disk=disk))
    assert size(disk) < KIB


@final
class CrampedDisk(FailingDisk):
    """A disk that has room for a few appends, but not for a whole new file."""

    def replace(self, name: str, data: bytes) -> None:
        raise DiskError("write: no space left on device")


def test_failed_compaction_logs_a_warning_and_keeps_serving() -> None:
    """If the disk has no room for a new file, the server keeps using the old one and logs a warning."""
    disk = MemoryDisk()
    grown(disk)
    server = VirtualServer(disk=CrampedDisk(disk))
    client = connect(server)
    done(client, "STREAM.CREATE.M", {"name": "M", "subjects": ["m"], "storage": "memory"})
    assert done(client, "STREAM.NAMES")["streams"] == ["M"]
    assert size(disk) > MIB
    text = "JetStream metadata cannot be compacted: write: no space left on device"
    assert [line.text for line in server.log if line.level is Level.WARN] == [text]
