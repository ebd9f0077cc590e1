"""On-disk storage of a stream's message bodies, either inside their log entries or as separate records."""

from collections.abc import Callable
from contextlib import suppress
from struct import Struct
from typing import Final, final

from refjs.core.replica.entries import GroupCodec, body_of_encoded_publish
from refjs.core.storage.body_store import LABEL, REDUNDANT, SEGMENT_SHIFT, BodyStore, LostBodyError, Survivor
from refjs.core.storage.cipher import WrongKey
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.log_segments import IN_ENTRY
from refjs.core.storage.segments import Segments
from refjs.core.stream.copied import MIRROR, Copied
from refjs.core.stream.entries import Publish
from refjs.core.stream.publish_headers import REWRITING_HEADERS
from refjs.core.types.units import Seq

MARK: Final = Struct("<Q")
"""The 8-byte prefix of every record in a stream's segment files.

The prefix of a log entry is the stream's last sequence before the entry. The prefix of a separately stored message body
is the disk location of the record that the body was derived from, or 0. If the prefix is ``_LABELLED``, that location
and the message's label come next.
"""
MARK_SIZE: Final = 8
_NO_ORIGIN: Final = MARK.pack(0)
_LABELLED: Final = MARK.pack(1)
_LABEL_AT: Final = 2 * MARK_SIZE
_LABEL_END: Final = _LABEL_AT + LABEL.size
_OVERHEAD: Final = 40
"""The approximate number of bytes that a message occupies in a segment in addition to its body."""


@final
class StreamBodies(BodyStore):
    """The body store of a stream whose log is stored in ``segments``.

    Most message bodies are not stored a second time, but are read directly from the log entry that published them.
    """

    def __init__(self, segments: Segments) -> None:
        self.segments = segments
        self.sizes = segments.sizes
        self._codec = GroupCodec()

    @property
    def needs_body_labels(self) -> bool:
        return True

    def store_body(self, data: bytes, origin: int = 0, label: bytes = b"") -> int:
        location = self.segments.buffer_non_entry_record(
            b"".join((_LABELLED if label else b"", MARK.pack(origin), label, data))
        )
        self.mark_in_use(location, len(data))
        return location

    def store_blobs(self, pieces: list[bytes]) -> list[int]:
        locations = self.segments.buffer_unnumbered_records(pieces, _NO_ORIGIN)
        if locations:  # All of the records are in the same segment.
            self.mark_in_use(locations[0], sum(map(len, pieces)) + _OVERHEAD * (len(pieces) - 1))
        return locations

    def copy(self, location: int, label: bytes = b"") -> int:
        body, origin = self.read_body_and_origin_location(location)
        return self.store_body(body, origin, label)

    def mark_record_unindexed(self, location: int) -> None:
        self.segments.mark_for_secure_erase(location)

    def mark_all_unused_as_stray(self) -> None:
        self.segments.usage.mark_all_unused_as_stray()

    def read(self, location: int) -> bytes:
        return self.read_body_and_origin_location(location)[0]

    def read_body_and_origin_location(self, location: int) -> tuple[bytes, int]:
        """Return the body at ``location``, and the location of the record from which it was derived, or 0."""
        if location & IN_ENTRY:
            return self.segments.logs.read_message_body(location, self.segments.usage), 0
        if not location:
            raise LostBodyError("this replica has no copy of the message's data")
        try:
            index, data = self.segments.read(location)
            body = self._extract_body(index, data)
        except (CorruptData, WrongKey) as error:
            raise LostBodyError(str(error)) from error
        origin = b"" if index else data[MARK_SIZE:_LABEL_AT] if data.startswith(_LABELLED) else data[:MARK_SIZE]
        return body, int.from_bytes(origin, "little")

    def _extract_body(self, index: int, data: bytes) -> bytes:
        """Return the message body in a record. ``index`` is 0 if the record is not a log entry."""
        if index == 0:
            return data[_LABEL_END:] if data.startswith(_LABELLED) else data[MARK_SIZE:]
        body = body_of_encoded_publish(data, MARK_SIZE)
        if body is not None:
            return body
        entry = self._codec.decode(data[MARK_SIZE:])
        if not isinstance(entry, Copied):
            raise LostBodyError(f"entry {index} is not a message")
        return entry.message.body

    def read_intact(self, locations: list[int]) -> list[bytes]:
        bodies: list[bytes] = []
        segments = self.segments
        with suppress(LostBodyError, Unreadable, CorruptData):
            while (at := len(bodies)) < len(locations):
                if locations[at] & IN_ENTRY:
                    bodies += segments.logs.read_bodies_of_entry(locations, at, segments.usage)
                else:
                    bodies.append(self.read(locations[at]))  # This also reads ahead.
                    for index, data in segments.read_cached(locations, at + 1):
                        bodies.append(self._extract_body(index, data))
        return bodies

    def merge_damaged_copies(self, location: int, other: int) -> bytes:
        return self.segments.merge_damaged_record_copies(location, other)[MARK_SIZE:]

    def find_intact_messages(self, lowest: int, highest: int, is_wanted: Callable[[Seq], bool]) -> dict[Seq, Survivor]:
        found: dict[Seq, Survivor] = {}
        for number in self.segments_between(lowest, highest):
            found |= {seq: each for seq, each in self.intact_messages_in_segment(number).items() if is_wanted(seq)}
        return found

    def segments_between(self, lowest: int, highest: int) -> list[int]:
        """Return the completed segments with a number in this range, oldest first."""
        numbers = [number for number, _ in self.segments.usage.live_segments() if lowest <= number <= highest]
        return sorted(numbers, key=self.segments.names.serial_for_number)

    def intact_messages_in_segment(self, number: int) -> dict[Seq, Survivor]:
        """Return the messages in the intact records of a segment that is not a Raft log file."""
        found: dict[Seq, Survivor] = {}
        records = self.segments.read_records(number)
        next_index, last_seq = self.segments.usage.end_index_and_seq(number)
        marks = {next_index: MARK.pack(last_seq)} | {index: data[:MARK_SIZE] for _, index, data in records if index}
        strays = [(first, last) for each, first, last in self.segments.usage.stray_record_ranges() if each == number]
        # Since store format 6, which records ``next_index``, an erasure overwrites all refused publishes before it.
        erased_to = max([location for location, _, data in records if next_index and not data], default=0)
        for location, index, data in records:
            if not index and data.startswith(_LABELLED):
                seq, ts, subject, header_size = LABEL.unpack_from(data, _LABEL_AT)
                found[seq] = Survivor(location, len(data) - _LABEL_END, header_size, ts, subject)
            elif index and marks.get(index + 1) != marks[index]:  # Otherwise, the entry stored no message.
                entry, seq = self._codec.decode(data[MARK_SIZE:]), int.from_bytes(marks[index], "little") + 1
                if isinstance(entry, Copied):
                    seq = entry.seq if entry.key == MIRROR else seq
                    entry = entry.message
                # Without the next entry, a publish with headers may have been refused in favour of a damaged one.
                at = location - (number << SEGMENT_SHIFT)
                is_stray = location > erased_to and any(first <= at <= last for first, last in strays)
                if isinstance(entry, Publish) and (index + 1 in marks or not is_stray or not entry.header_size):
                    found[seq] = describe_recovered_message(entry, location)
        return found

    def compress_next_part(self) -> None:
        """Compress the next part of the oldest completed segment that is still uncompressed."""
        self.segments.compress_step(_NO_ORIGIN + REDUNDANT)

    def compress_whole_segment(self, number: int) -> None:
        """Compress the whole segment ``number``."""
        self.segments.compress_whole_segment(number, _NO_ORIGIN + REDUNDANT)

    def max_secure_delete_rewrite_size(self) -> int:
        return self.segments.max_uncompressed_size(list(self.segments.usage.used()))

    def mark_in_use(self, location: int, size: int) -> None:
        self.segments.usage.add_used_bytes(location, size + _OVERHEAD)

    def release(self, location: int, size: int) -> None:
        self.segments.usage.release_used_bytes(location, size + _OVERHEAD)

    def mark_all_unused(self) -> None:
        self.segments.usage.mark_all_unused()

    def is_fully_counted(self, number: int, sizes: list[int]) -> bool:
        """Return whether blobs of these sizes account for all bytes that are in use in the segment ``number``."""
        return sum(sizes) + _OVERHEAD * len(sizes) >= self.segments.usage.used().get(number, 0)


def describe_recovered_message(message: Publish, location: int) -> Survivor:
    """Describe the message of a log entry whose body is at ``location``."""
    may_differ = may_stored_body_differ(message)
    return Survivor(location, len(message.body), message.header_size, message.timestamp, message.subject, may_differ)


def may_stored_body_differ(message: Publish) -> bool:
    """Return whether a stream with counters, schedules or TTLs can store another body than the log entry has."""
    block = message.body[: message.header_size]
    return any(name in block for name in REWRITING_HEADERS)
