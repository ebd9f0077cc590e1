"""The snapshot of a test server, and its file format.

A snapshot holds data, not Python objects: the clock, the files of each server in the store format, and the canonical
encoding of each memory stream. Restoring a snapshot does not change it.

A snapshot file consists of the line ``refjs snapshot 1``, the SHA-256 hash of the rest, and the fields in the encoding
of ``refjs.core.storage.codec``.
"""

from dataclasses import dataclass
from hashlib import sha256
from typing import Final, final

from refjs.control.clock import EARLIEST, LATEST
from refjs.control.fields import ControlError
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.units import Nanos

_MAGIC: Final = b"refjs snapshot "
_HEAD: Final = _MAGIC + b"1\n"
_HASH_SIZE: Final = 32
_MEMBERS_MAX: Final = 7
DAMAGED: Final = "the snapshot is damaged or incomplete; save it again"


@final
@dataclass(frozen=True)
class Snapshot:
    """The state of a test server, without its connections and faults. ``disks`` has the files of each member."""

    now: Nanos
    frozen: bool
    disks: list[dict[str, bytes]]
    memory_streams: list[tuple[bytes, bytes]]

    @property
    def size(self) -> int:
        """The number of bytes of data in the snapshot."""
        on_disks = sum(len(data) for disk in self.disks for data in disk.values())
        return on_disks + sum(len(state) for _, state in self.memory_streams)

    def encode(self) -> bytes:
        """Return the content of the snapshot's file."""
        writer = Writer()
        writer.i64(self.now)
        writer.write_bool(self.frozen)
        writer.u64(len(self.disks))
        for disk in self.disks:
            writer.texts(list(disk))
            writer.write_blob_list(list(disk.values()))
        writer.write_blob_list([assignment for assignment, _ in self.memory_streams])
        writer.write_blob_list([state for _, state in self.memory_streams])
        body = writer.to_bytes()
        return _HEAD + sha256(body).digest() + body


def decode_snapshot_file(data: bytes) -> Snapshot:
    """Read the content of a snapshot file. Raise ``ControlError`` if it is not an intact snapshot."""
    if not data.startswith(_MAGIC):
        raise ControlError("the file is not a refjs snapshot; create one with the operations snapshot and save")
    if not data.startswith(_HEAD) and len(data) > len(_HEAD):
        raise ControlError("the snapshot has a format that this version of refjs cannot read; upgrade refjs")
    digest, body = data[len(_HEAD) : len(_HEAD) + _HASH_SIZE], data[len(_HEAD) + _HASH_SIZE :]
    if sha256(body).digest() != digest:
        raise ControlError(DAMAGED)
    try:
        reader = Reader(body)
        now, frozen = reader.i64(), reader.read_bool()
        disks = [dict(zip(reader.texts(), reader.read_blob_list(), strict=True)) for _ in range(reader.count())]
        memory_streams = list(zip(reader.read_blob_list(), reader.read_blob_list(), strict=True))
        reader.end()
    except (CorruptData, ValueError) as error:
        raise ControlError(DAMAGED) from error
    if not EARLIEST <= now <= LATEST or not 1 <= len(disks) <= _MEMBERS_MAX:
        raise ControlError(DAMAGED)
    return Snapshot(now, frozen, disks, memory_streams)
