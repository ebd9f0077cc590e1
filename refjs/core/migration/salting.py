"""Converts the logs and segments of store formats 1 to 4, whose checksums have no salt (``storage.records``).

Only checksums change, so the conversion needs no encryption key, and every location in an index stays valid. A checksum
that was wrong stays wrong. The ordinary recovery therefore finds the same damage as in the old file.
"""

import re
from struct import Struct
from typing import Final
from zlib import crc32

from refjs.core.storage.disk import Disk
from refjs.core.storage.parity import parity_size
from refjs.core.storage.records import FRAME_SIZE, UNSALTED, parse_data_length, salt_at_offset, salt_for_file
from refjs.core.storage.salvage import find_intact_records
from refjs.core.storage.store_format import MARKERS

SEGMENT_HEADER: Final = Struct("<4sHHQQQII")
"""Magic, version, encrypted flag, serial, first index, checkpoint length, checkpoint checksum and header checksum."""
UNSALTED_SEGMENT: Final = 1
_LOG_HEADER: Final = Struct("<4sIQQII")
"""Magic, version, first index, checkpoint length, checkpoint checksum and header checksum."""
_LOG_MAGIC: Final = b"rjwl"
_UNSALTED_LOG: Final = 2
_SALTED_LOG: Final = 3
_CHECKSUM_SIZE: Final = 4
_LOG_NAME: Final = re.compile(r"(?P<log>.+/log(~[^/.]+)?)(\.damaged)?|(?P<group>.+)/past/[0-9]+")


def is_segment(name: str) -> bool:
    """Return whether ``name`` is an uncompressed segment. Formats 1 to 4 compressed nothing."""
    return name.endswith(".seg")


def may_lack_salt(disk: Disk, name: str) -> bool:
    """Return whether a file is a log or a segment whose header is old or damaged. Only the header is read."""
    if name.startswith(MARKERS) or not (is_segment(name) or _LOG_NAME.fullmatch(name)):
        return False
    head = disk.read_part(name, 0, SEGMENT_HEADER.size)
    if _has_intact_header(head, SEGMENT_HEADER):
        return bool(SEGMENT_HEADER.unpack_from(head)[1] == UNSALTED_SEGMENT)
    if is_segment(name) and head.startswith(_LOG_MAGIC):  # The usage counts have the salt of an earlier Raft log file.
        return False
    if _has_intact_header(head, _LOG_HEADER):
        return bool(_LOG_HEADER.unpack_from(head)[1] == _UNSALTED_LOG)
    return len(head) == SEGMENT_HEADER.size


def convert_file(disk: Disk, name: str) -> None:
    """Atomically replace a file that lacks its salt. Converting a file again changes nothing."""
    if may_lack_salt(disk, name):
        old = disk.read(name)
        new = salt_segment(name, old) if is_segment(name) else _salt_log(_find_log_name(disk, name), old)
        if new != old:
            disk.replace(name, new)


def salt_segment(name: str, data: bytes) -> bytes:
    """Return a segment with salted records. Its header and its checkpoint stay as they are (``checkpoints``)."""
    begin = SEGMENT_HEADER.size
    if _has_intact_header(data, SEGMENT_HEADER):
        begin += SEGMENT_HEADER.unpack_from(data)[5]
    return data[:begin] + salt_records(data[begin:], salt_at_offset(salt_for_file(name), begin))


def _salt_log(log: str, data: bytes) -> bytes:
    magic, _, first_index, length, checksum, _ = _LOG_HEADER.unpack_from(data)
    salt, head, begin = salt_for_file(f"{log}#{first_index}"), data[: _LOG_HEADER.size], _LOG_HEADER.size
    if _has_intact_header(data, _LOG_HEADER):
        # A salt changes a CRC by a value that depends only on the length, so a damaged checkpoint stays repairable.
        checksum ^= crc32(bytes(length), salt) ^ crc32(bytes(length))
        fields = _LOG_HEADER.pack(magic, _SALTED_LOG, first_index, length, checksum, 0)[:-_CHECKSUM_SIZE]
        head = fields + _encode_checksum(fields, 0)
        begin += parity_size(length) + length if length else 0
    return head + data[len(head) : begin] + salt_records(data[begin:], salt_at_offset(salt, begin))


def _find_log_name(disk: Disk, name: str) -> str:
    """Return the name under which a log file was written. A damaged copy or an earlier file has another name now."""
    parts = _LOG_NAME.fullmatch(name)
    assert parts is not None
    if parts["log"]:
        return parts["log"]
    plain = f"{parts['group']}/log"
    return next((each.removesuffix(".damaged") for each in disk.list(plain)), plain)


def salt_records(data: bytes, salt: int) -> bytes:
    """Salt the records in ``data``, which starts with a record. ``salt`` must be ``salt_at_offset`` to that start.

    A message can contain bytes that look like a record, so the inside of an intact record is never searched. A damaged
    or torn record is found because it follows an intact one.
    """
    salted = bytearray(data)
    for at in dict.fromkeys([0, *[at for record in find_intact_records(data) for at in (record.at, record.end)]]):
        frame = data[at : at + FRAME_SIZE]
        if parse_data_length(frame, UNSALTED) >= 0:
            fields = frame[:-_CHECKSUM_SIZE]
            salted[at : at + FRAME_SIZE] = fields + _encode_checksum(fields, salt_at_offset(salt, at))
    return bytes(salted)


def _has_intact_header(data: bytes, header: Struct) -> bool:
    end = header.size - _CHECKSUM_SIZE
    return data[end : header.size] == _encode_checksum(data[:end], 0)


def _encode_checksum(data: bytes, salt: int) -> bytes:
    return crc32(data, salt).to_bytes(_CHECKSUM_SIZE, "little")
