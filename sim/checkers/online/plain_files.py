"""Recovers everything that the files of a store reveal to someone who has its keys (P16).

The files are not opened through the store's own code, which ignores exactly the data that matters here: unused records,
temporary files and compressed files that were never completed.
"""

import zlib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from struct import Struct
from typing import Final

from refjs.core.storage.cipher import Cipher, Keyring, WrongKey
from refjs.core.storage.codec import CorruptData, Reader
from refjs.core.storage.compressed_disk import CONTEXT, SUFFIX
from refjs.core.storage.parity import parity_size
from refjs.core.storage.records import FRAME_SIZE, OVERHEAD
from refjs.core.storage.salvage import find_intact_records
from refjs.core.storage.segments import VERSION
from refjs.core.storage.write_ahead_log import RECORD

_SEGMENT_HEADER: Final = Struct("<4sH18xQ8x")  # magic, version, checkpoint length
_TRAILER: Final = Struct("<Q")
"""Ends the checkpoint area of a segment of store format 6, and has the size of the checkpoint that precedes it."""
_LOG_HEADER: Final = Struct("<4s12xQ8x")
_FIRST_BLOCK: Final = OVERHEAD + 16
"""The offset of the first block of a compressed file, which follows the offset of its table."""
_DEFLATE: Final = 1


def read_raw_and_decoded_bytes(files: Mapping[str, bytes], keys: Keyring | None = None) -> dict[str, bytes]:
    """Return the bytes of each file, followed by everything that can be decompressed or decrypted from them.

    The names in ``files`` are relative to the store directory. The result is meant to be searched, not parsed. A file
    may be damaged or partly written. An encrypted record is revealed only if it is complete and ``keys`` has its key.
    """
    return {
        name: b"".join([data, *_extract_plaintext(name.removesuffix(".tmp"), data, keys)])
        for name, data in files.items()
    }


def _extract_plaintext(name: str, data: bytes, keys: Keyring | None) -> Iterator[bytes]:
    ciphers = _list_ciphers_for_file(name, keys)
    if name.endswith(".seg" + SUFFIX):
        name = name.removesuffix(SUFFIX)
        blocks = [_decompress_block(name, start, block, ciphers) for start, block in _find_blocks(data)]
        yield from blocks
        data = _join_block_contents(blocks)
    elif ciphers:
        for record in find_intact_records(data):
            yield _try_decrypt(record.data, [RECORD, CONTEXT.pack(_parse_segment_number(name), record.at)], ciphers)
    if ciphers:
        yield _try_decrypt(
            _extract_checkpoint(data), [b"preface", CONTEXT.pack(_parse_segment_number(name), 0)], ciphers
        )


def _list_ciphers_for_file(name: str, keys: Keyring | None) -> list[Cipher]:
    """Return the ciphers of all keys for the stream or the metadata that the file belongs to."""
    if keys is None:
        return []
    parts = [part.partition("~")[0] for part in name.split("/")]
    purposes = dict.fromkeys(["meta", parts[0], "/".join(parts[:2]), "/".join(parts[1:3])])
    ciphers = [keys.cipher(key, purpose) for key in (keys.current, *keys.former) if key for purpose in purposes]
    return [cipher for cipher in ciphers if cipher is not None]


def _try_decrypt(sealed: bytes, contexts: list[bytes], ciphers: list[Cipher]) -> bytes:
    """Return the plaintext, or empty bytes if no cipher and context fit."""
    for cipher in ciphers if sealed else []:
        for context in contexts:
            with suppress(WrongKey):
                plain = cipher.open(sealed, context)
                ciphers.insert(0, ciphers.pop(ciphers.index(cipher)))  # The next record has the same cipher.
                return plain
    return b""


def _parse_segment_number(name: str) -> int:
    number = name.rpartition("/")[2].removesuffix(".seg")
    return int(number) if number.isdigit() else 0


def _extract_checkpoint(data: bytes) -> bytes:
    """Return the stored checkpoint of a segment file or a log file."""
    if data.startswith(b"rjsg") and len(data) >= _SEGMENT_HEADER.size:
        begin, (_, version, size) = _SEGMENT_HEADER.size, _SEGMENT_HEADER.unpack_from(data)
        end = begin + size - _TRAILER.size
        if version == VERSION and begin <= end <= len(data) - _TRAILER.size:
            return data[max(begin, end - _TRAILER.unpack_from(data, end)[0]) : end]
    elif data.startswith(b"rjwl") and len(data) >= _LOG_HEADER.size:
        size = _LOG_HEADER.unpack_from(data)[1]
        begin = _LOG_HEADER.size + parity_size(size)
    else:
        return b""
    return data[begin : begin + size]


def _find_blocks(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the uncompressed offset and the data of each block, including the remains of torn and damaged blocks."""
    at = _FIRST_BLOCK
    for record in find_intact_records(data):
        if record.at > at:
            yield 0, data[at + FRAME_SIZE : record.at]
        if record.number:
            yield record.number - 1, record.data
        at = record.end
    yield 0, data[at + FRAME_SIZE :]


def _decompress_block(name: str, start: int, block: bytes, ciphers: list[Cipher]) -> bytes:
    reader = Reader(block)
    try:
        method = reader.u64s()[1]
    except CorruptData, IndexError:
        return b""
    stored = reader.read_remaining()
    stored = _try_decrypt(stored, [f"{name}@{start}".encode()], ciphers) or stored
    return _decompress_intact_prefix(stored) if method == _DEFLATE else stored


def _decompress_intact_prefix(data: bytes) -> bytes:
    """Decompress ``data`` up to its end or its first damaged byte."""
    with suppress(zlib.error):
        return zlib.decompressobj().decompress(data)
    inflater, pieces = zlib.decompressobj(), list[bytes]()
    with suppress(zlib.error):
        for at in range(len(data)):
            pieces.append(inflater.decompress(data[at : at + 1]))
    return b"".join(pieces)


def _join_block_contents(blocks: list[bytes]) -> bytes:
    """Return the contents of the blocks without their tables. The result starts with the file's header."""
    pieces: list[bytes] = []
    for block in blocks:
        with suppress(CorruptData):
            reader = Reader(block)
            count = reader.count()
            reader.column(count)
            reader.column(count)
            pieces.append(reader.read_remaining())
    return b"".join(pieces)
