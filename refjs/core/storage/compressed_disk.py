"""A ``Disk`` that compresses completed record files, and still reads them by their uncompressed offsets.

The compressed form of the file ``<name>`` is ``<name>z``. It is a sequence of records (``storage.records``): the
offset of the table, one record for each *block* of about 32 KiB, and the table of the blocks. A damaged block loses
only its own range of the file, and one flipped bit in it is corrected. A damaged table is rebuilt from the blocks.

A block holds the numbers and the decrypted data of its records, because checksums and ciphertext do not compress. The
block has a checksum of its own and is encrypted as a whole. Reading a block encrypts and frames its records again.

The uncompressed file is removed only after the compressed file is durable. If both files exist, the compressed file is
therefore redundant and may be incomplete.
"""

from __future__ import annotations

import zlib
from bisect import bisect_right
from contextlib import suppress
from struct import Struct
from typing import Final, final

from refjs.core.storage.cipher import Cipher, WrongKey
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.storage.disk import Disk
from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    correct_flipped_bit,
    encode_record,
    next_intact_record_offset,
    parse_data_length,
    parse_record,
    salt_at_offset,
    salt_for_file,
)
from refjs.core.storage.write_ahead_log import RECORD
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes

SUFFIX: Final = "z"
CONTEXT: Final = Struct("<QQ")
"""The associated data of an encrypted record in a segment: the segment's number and the record's offset."""
_LEVEL: Final = 1
_STORED: Final = 0
_DEFLATE: Final = 1
_LOST: Final = b"\xff"
"""The filler for the range of a damaged block. Zeros would be mistaken for a torn write."""
_POINTER: Final = Struct("<QQ")  # the offset and the size of the table
_POINTER_SIZE: Final = OVERHEAD + _POINTER.size
_NOT_A_RECORD: Final = 0
"""The tag of bytes that are kept verbatim, such as a checkpoint. The tag of a record is its number plus one."""

_Names = list[str]
type _Numbers = list[int]
type _Patches = list[tuple[int, bytes]]


@final
class _Table:
    """The uncompressed and the compressed offset of each block, each followed by the end of the last block."""

    def __init__(self, starts: list[int], positions: list[int]) -> None:
        self.starts = starts
        self.positions = positions


@final
class Compression:
    """The progress of compressing the first ``size`` bytes of the file ``name``.

    The records start at offset ``begin`` and have the given ``salt``. ``segment`` is the serial with which the records
    are encrypted, or 0 for a Raft log. A record whose data starts with ``apart`` gets an uncompressed block of its own.
    """

    def __init__(self, name: str, size: int, layout: tuple[int, int], segment: int, apart: bytes) -> None:
        self.name = name
        self.size = size
        self.begin, self.salt = layout
        self.segment = segment
        self.apart = apart
        self.table = _Table([0], [_POINTER_SIZE])
        self.blocks = [bytes(_POINTER_SIZE)]
        """The data that has not been written yet. The offset of the table is filled in at the end."""

    def add_block(self, block: bytes, end: int) -> None:
        """Add a block that holds the uncompressed bytes up to offset ``end``."""
        table = self.table
        record = encode_record(
            table.starts[-1] + 1, block, salt_at_offset(salt_for_file(self.name + SUFFIX), table.positions[-1])
        )
        self.blocks.append(record)
        table.starts.append(end)
        table.positions.append(table.positions[-1] + len(record))


@final
class CompressedDisk:
    """A ``Disk`` on top of ``disk``. A compressed file is found only after ``list`` has returned its name."""

    def __init__(self, disk: Disk, cipher: Cipher | None, sizes: Sizes = DEFAULT_SIZES) -> None:
        self._disk = disk
        self._cipher = cipher
        self._block = sizes.compressed_block_bytes
        self._step = sizes.count_bytes_per_step()
        self._cached_max = max(sizes.cached_pages // 16, 1)
        self._tables: dict[str, _Table | None] = {}
        """The compressed files, each with its table if the table has been read."""
        self._cached: dict[tuple[str, int], bytes] = {}
        self.job: Compression | None = None
        """The compression that is in progress."""

    def is_compressed(self, name: str) -> bool:
        """Return whether the file ``name`` is stored in compressed form."""
        return name in self._tables

    # -- compressing --------------------------------------------------------------------------------------------

    def compress_step(self) -> None:
        """Do one step of ``job``. Raise ``CorruptData`` if the file is damaged, in which case it is left unchanged."""
        job = self.job
        assert job is not None, "a compression must be in progress"
        at = job.table.starts[-1]
        if at < job.begin:
            self._compress_bytes_before_records(job, at)
        elif at < job.size:
            self._compress_next_records(job, at)
        blocks, job.blocks = job.blocks, []
        self._disk.append(job.name + SUFFIX, b"".join(blocks))
        if job.table.starts[-1] >= job.size:
            self._finish_compression(job)

    def _finish_compression(self, job: Compression) -> None:
        writer, position, salt = Writer(), job.table.positions[-1], salt_for_file(job.name + SUFFIX)
        writer.u64(len(job.table.starts))
        writer.column(job.table.starts)
        writer.column(job.table.positions)
        table = encode_record(0, writer.to_bytes(), salt_at_offset(salt, position))
        self._disk.append(job.name + SUFFIX, table)
        self._disk.overwrite(job.name + SUFFIX, 0, encode_record(0, _POINTER.pack(position, len(table)), salt))
        self._disk.sync_now()
        self.job, self._tables[job.name] = None, None
        self._disk.remove(job.name)

    def abort_compression(self) -> None:
        """Stop the compression that is in progress, and remove its incomplete file."""
        job, self.job = self.job, None
        if job is not None:
            self._disk.remove(job.name + SUFFIX)

    def _compress_bytes_before_records(self, job: Compression, at: int) -> None:
        size = min(self._step, job.begin - at)
        data = self._disk.read_part(job.name, at, size)
        if len(data) < size:
            raise CorruptData(f"{job.name} ends at byte {at + len(data)}")
        for begin in range(0, size, self._block):
            piece = data[begin : begin + self._block]
            self._compress_and_add_block(job, [_NOT_A_RECORD], [piece], at + begin + len(piece), _DEFLATE)

    def _compress_next_records(self, job: Compression, base: int) -> None:
        salt = salt_at_offset(job.salt, base)
        first_size = parse_data_length(self._disk.read_part(job.name, base, FRAME_SIZE), salt) + OVERHEAD
        data = self._disk.read_part(job.name, base, min(max(self._step, first_size), job.size - base))
        tags, pieces, begin, at = list[int](), list[bytes](), 0, 0
        while (found := parse_record(data, at, len(data), salt)).size >= 0 and not found.problem:
            end = at + found.size + OVERHEAD
            tag, piece = found.number + 1, data[at + FRAME_SIZE : end - 1]
            if self._cipher is not None:
                try:
                    piece = self._cipher.open(piece, _record_cipher_context(job.segment, base + at))
                except WrongKey:  # An erased record is not encrypted.
                    tag, piece = _NOT_A_RECORD, data[at:end]
            is_apart = tag == 1 and piece.startswith(job.apart)
            if tags and (is_apart or max(at - begin, end - at) >= self._block):
                self._compress_and_add_block(job, tags, pieces, base + at, _DEFLATE)
                tags, pieces, begin = [], [], at
            if is_apart:
                self._compress_and_add_block(job, [tag], [piece], base + end, _STORED)
                begin = end
            else:
                tags.append(tag)
                pieces.append(piece)
            at = end
        if not at:
            raise CorruptData(f"{job.name} is damaged at byte {base}")
        if tags:
            self._compress_and_add_block(job, tags, pieces, base + at, _DEFLATE)

    def _compress_and_add_block(
        self, job: Compression, tags: _Numbers, pieces: list[bytes], end: int, method: int
    ) -> None:
        content = Writer()
        content.u64(len(tags))
        # Record numbers are consecutive, so their distance from the position in the block is constant.
        content.column([tag if tag <= 1 else tag + len(tags) - at for at, tag in enumerate(tags)])
        content.column([len(piece) for piece in pieces])
        content.write_raw_bytes(b"".join(pieces))
        data = zlib.compress(content.to_bytes(), _LEVEL) if method == _DEFLATE else content.to_bytes()
        block = Writer()
        block.u64s([end, method, job.salt, job.segment])
        start = job.table.starts[-1]
        block.write_raw_bytes(
            data if self._cipher is None else self._cipher.seal(data, _block_cipher_context(job.name, start))
        )
        job.add_block(block.to_bytes(), end)

    # -- reading ------------------------------------------------------------------------------------------------

    def read(self, name: str) -> bytes:
        """Return the uncompressed contents of the file ``name``, or empty bytes if the file does not exist."""
        return (
            self.read_part(name, 0, self._load_or_rebuild_block_table(name).starts[-1])
            if name in self._tables
            else self._disk.read(name)
        )

    def read_part(self, name: str, at: int, size: int) -> bytes:
        """Return up to ``size`` uncompressed bytes of the file ``name``, starting at offset ``at``."""
        if name not in self._tables:
            return self._disk.read_part(name, at, size)
        table, pieces = self._load_or_rebuild_block_table(name), list[bytes]()
        end, block = min(at + size, table.starts[-1]), bisect_right(table.starts, at) - 1
        while at < end:
            start = table.starts[block]
            pieces.append(self._read_block(name, table, block)[at - start : end - start])
            block += 1
            at = table.starts[block]
        return b"".join(pieces)

    def check(self, name: str, size: int) -> str:
        """Verify the checksums of a compressed file of ``size`` uncompressed bytes. Return the first problem found."""
        data, salt, at, start = self._disk.read(name + SUFFIX), salt_for_file(name + SUFFIX), _POINTER_SIZE, 0
        while start < size:
            found = parse_record(data, at, len(data), salt)
            if found.size < 0 or found.problem or found.number != start + 1:
                return f"{name}{SUFFIX} is damaged at byte {at}"
            start = _uncompressed_block_end(data, at, found.size)
            at += found.size + OVERHEAD
        return ""

    def _read_block(self, name: str, table: _Table, block: int) -> bytes:
        data = self._cached.get((name, block))
        if data is None:
            start, position = table.starts[block], table.positions[block]
            size = table.starts[block + 1] - start
            length = table.positions[block + 1] - position
            stored = self._read_record(name, position, length, start + 1)
            stored = stored or self._correct_block(name, position, length, start + 1)
            try:
                data = self._decompress_block(name, start, stored)
            except CorruptData, WrongKey, zlib.error:
                data = b""
            if len(data) != size:
                data = _LOST * size
            if len(self._cached) >= self._cached_max:
                del self._cached[next(iter(self._cached))]
            self._cached[name, block] = data
        return data

    def _read_record(self, name: str, position: int, size: int, number: int) -> bytes:
        """Return the data of a record of the compressed file, or empty bytes if the record is damaged."""
        data = self._disk.read_part(name + SUFFIX, position, size)
        found = parse_record(data, 0, len(data), salt_at_offset(salt_for_file(name + SUFFIX), position))
        is_intact = found.size >= 0 and not found.problem and found.number == number
        return data[FRAME_SIZE : FRAME_SIZE + found.size] if is_intact else b""

    def _correct_block(self, name: str, position: int, size: int, number: int) -> bytes:
        """Return a deflated block that has one flipped bit, or empty bytes. zlib's checksum verifies the correction."""
        salt = salt_at_offset(salt_for_file(name + SUFFIX), position)
        block = correct_flipped_bit(self._disk.read_part(name + SUFFIX, position, size), number, salt)
        with suppress(CorruptData):
            if block is not None and Reader(block).u64s()[1:2] == [_DEFLATE]:
                return block
        return b""

    def _decompress_block(self, name: str, at: int, block: bytes) -> bytes:
        reader, cipher = Reader(block), self._cipher
        _, method, salt, segment = reader.u64s()
        data = (
            reader.read_remaining()
            if cipher is None
            else cipher.open(reader.read_remaining(), _block_cipher_context(name, at))
        )
        content = Reader(zlib.decompress(data) if method == _DEFLATE else data)
        count = content.u64()
        tags, sizes = content.column(count), content.column(count)
        data, begin, records = content.read_remaining(), 0, list[bytes]()
        for position, tag in enumerate(tags):
            piece = data[begin : begin + sizes[position]]
            begin += len(piece)
            if tag != _NOT_A_RECORD:
                number = 0 if tag == 1 else tag - count + position - 1
                piece = piece if cipher is None else cipher.seal(piece, _record_cipher_context(segment, at))
                piece = encode_record(number, piece, salt_at_offset(salt, at))
            records.append(piece)
            at += len(piece)
        return b"".join(records)

    def _load_or_rebuild_block_table(self, name: str) -> _Table:
        table = self._tables[name]
        if table is None:
            try:
                table = self._read_block_table(name)
            except CorruptData:
                table = _rebuild_block_table(self._disk.read(name + SUFFIX), salt_for_file(name + SUFFIX))
            self._tables[name] = table
        return table

    def _read_block_table(self, name: str) -> _Table:
        """Read the table of a compressed file. Raise ``CorruptData`` if the table is damaged."""
        pointer = self._read_record(name, 0, _POINTER_SIZE, 0)
        if len(pointer) != _POINTER.size:
            raise CorruptData("the offset of the table is damaged")
        position, size = _POINTER.unpack(pointer)
        reader = Reader(self._read_record(name, position, size, 0))
        count = reader.u64()
        return _Table(reader.column(count), reader.column(count))

    # -- changing -----------------------------------------------------------------------------------------------

    def append(self, name: str, data: bytes) -> None:
        """Append ``data`` to the file ``name``, and create the file if it does not exist."""
        self._decompress_file_for_write(name)
        self._disk.append(name, data)

    def overwrite(self, name: str, at: int, data: bytes) -> None:
        """Overwrite the bytes at offset ``at`` in the file ``name`` with ``data``."""
        self._decompress_file_for_write(name)
        self._disk.overwrite(name, at, data)

    def overwrite_ranges(self, name: str, patches: _Patches) -> None:
        """Overwrite several ranges of a file. If the file is compressed, their old data is never written again."""
        if name in self._tables:
            content = bytearray(self.read(name))
            for at, data in patches:
                content[at : at + len(data)] = data
            self.replace(name, bytes(content))
        else:
            for at, data in patches:
                self.overwrite(name, at, data)

    def truncate(self, name: str, size: int) -> None:
        """Truncate the file ``name`` to ``size`` bytes."""
        self._decompress_file_for_write(name)
        self._disk.truncate(name, size)

    def replace(self, name: str, data: bytes) -> None:
        """Atomically replace the contents of the file ``name`` with ``data``."""
        self._disk.replace(name, data)
        self._discard_compressed_copy(name)

    def link(self, name: str, other: str) -> None:
        """Create ``other`` as a hard link to the uncompressed file ``name``."""
        self._decompress_file_for_write(name)
        self._disk.link(name, other)

    def remove(self, name: str) -> None:
        """Remove the file ``name`` if it exists."""
        if name not in self._tables:
            self._disk.remove(name)
        self._discard_compressed_copy(name)

    def sync_now(self) -> None:
        """Make all earlier writes durable before returning."""
        self._disk.sync_now()

    def _decompress_file_for_write(self, name: str) -> None:
        """Prepare the file ``name`` for a change, which only its uncompressed form allows."""
        if name in self._tables:
            self.replace(name, self.read(name))
        elif self.job is not None and self.job.name == name:
            self.abort_compression()

    def _discard_compressed_copy(self, name: str) -> None:
        if name in self._tables:
            del self._tables[name]
            self._cached = {}
            self._disk.remove(name + SUFFIX)
        elif self.job is not None and self.job.name == name:
            self.abort_compression()

    def list(self, prefix: str) -> _Names:
        """Return the sorted names of the files that start with ``prefix``, and remove redundant compressed files."""
        if self.job is not None and self.job.name.startswith(prefix):
            self.abort_compression()
        names = self._disk.list(prefix)
        found = {name for name in names if not name.endswith(".seg" + SUFFIX)}
        for name in [name.removesuffix(SUFFIX) for name in names if name not in found]:
            if name in found:
                self._disk.remove(name + SUFFIX)
            else:
                found.add(name)
                self._tables.setdefault(name, None)
        return sorted(found)


def _record_cipher_context(segment: int, at: int) -> bytes:
    return CONTEXT.pack(segment, at) if segment else RECORD


def _block_cipher_context(name: str, start: int) -> bytes:
    return f"{name}@{start}".encode("utf-8", "surrogatepass")


def _uncompressed_block_end(data: bytes, at: int, size: int) -> int:
    """Return the uncompressed end offset of the block in the intact record at offset ``at``."""
    return Reader(data[at + FRAME_SIZE : at + FRAME_SIZE + size]).u64s()[0]


def _rebuild_block_table(data: bytes, salt: int) -> _Table:
    """Find the intact blocks of a compressed file. Each damaged range between them is listed as one block."""
    table, at = _Table([0], [_POINTER_SIZE]), next_intact_record_offset(data, _POINTER_SIZE, len(data), salt)
    while at < len(data):
        found = parse_record(data, at, len(data), salt)
        if found.number:
            if at > table.positions[-1]:
                table.starts.append(found.number - 1)
                table.positions.append(at)
            table.starts.append(_uncompressed_block_end(data, at, found.size))
            table.positions.append(at + found.size + OVERHEAD)
        at = next_intact_record_offset(data, at + found.size + OVERHEAD, len(data), salt)
    return table
