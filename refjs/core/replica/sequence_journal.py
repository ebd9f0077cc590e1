"""A journal of the stream sequences that each applied Raft entry used (docs/decisions/0035).

A Raft entry does not say which sequences its messages get, because that is decided when the entry is applied. If an
entry is damaged on every replica, the entries after it could therefore not be applied with their original sequences.
The journal records the missing facts. It is never fsynced on its own, and a replica works without it.

Each Raft log file has one journal file, which is named by the log's first index.
"""

import zlib
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple, final

from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.disk import Disk, DiskError, Unreadable
from refjs.core.storage.records import (
    FRAME_SIZE,
    OVERHEAD,
    UNSALTED,
    encode_record,
    next_intact_record_offset,
    parse_record,
    salt_for_file,
)
from refjs.core.types.units import Seq

_FIELDS: Final = 5
"""A run of entries has a first index, a length, a term, the sequence before it, and each entry's step."""


@final
class Applied(NamedTuple):
    """The term of a committed entry, and the stream's last sequence before and after the entry."""

    term: int
    before: Seq
    after: Seq


@final
class SequenceJournal:
    """The journal files in ``directory``."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self.pending: list[tuple[int, int, Seq, Seq]] = []
        """The index and the ``Applied`` fields of each entry that was applied since the last ``flush``."""

    def flush(self, first_index: int) -> None:
        """Append the new facts to the journal of the log file that starts at ``first_index``."""
        if self.pending:
            name, writer = f"{self._directory}/{first_index}", Writer()
            writer.u64s(_run_length_encode(self.pending))
            self.discard_unwritten()
            with suppress(DiskError):  # The journal is optional, and a write to the log reports a failed disk.
                self._disk.append(name, encode_record(salt_for_file(name), zlib.compress(writer.to_bytes(), 1)))

    def discard_unwritten(self) -> None:
        """Forget the facts that have not been written."""
        self.pending = []

    def read(self, first_index: int) -> dict[int, Applied]:
        """Return the readable facts about the log file that starts at ``first_index``, by entry index."""
        name = f"{self._directory}/{first_index}"
        data = self._disk.read(name)
        facts: dict[int, Applied] = {}
        at = next_intact_record_offset(data, 0, len(data), UNSALTED)
        while at < len(data):
            record = parse_record(data, at, len(data), UNSALTED)
            if record.number == salt_for_file(name):  # Otherwise, the disk has misdirected another group's write.
                runs = Reader(zlib.decompress(data[at + FRAME_SIZE : at + FRAME_SIZE + record.size])).u64s()
                for run in range(0, len(runs), _FIELDS):
                    index, count, term, before, step = runs[run : run + _FIELDS]
                    for each in range(count):
                        facts[index + each] = Applied(term, before + each * step, before + (each + 1) * step)
            at = next_intact_record_offset(data, at + record.size + OVERHEAD, len(data), UNSALTED)
        return facts

    def is_damaged(self, first_index: int) -> bool:
        """Return whether a part of the journal of the log file that starts at ``first_index`` is unreadable."""
        try:
            data, at = self._disk.read(f"{self._directory}/{first_index}"), 0
        except Unreadable:
            return True
        while at < len(data):
            record = parse_record(data, at, len(data), UNSALTED)
            if record.size < 0 or record.problem:
                return True
            at += record.size + OVERHEAD
        return False

    def has_intact_end(self, first_index: int) -> bool:
        """Return whether the newest facts about the log file that starts at ``first_index`` are readable."""
        data = self._disk.read(f"{self._directory}/{first_index}")
        end = 0
        while (at := next_intact_record_offset(data, end, len(data), UNSALTED)) < len(data):
            end = at + parse_record(data, at, len(data), UNSALTED).size + OVERHEAD
        return end == len(data)

    def log_file_start_indexes(self) -> list[int]:
        """Return the first index of each log file that has a journal."""
        names = [name.rpartition("/")[2] for name in self._disk.list(f"{self._directory}/")]
        return [int(name) for name in names if name.isascii() and name.isdigit()]

    def delete_unneeded_files(self, is_needed: Callable[[int], bool]) -> None:
        """Delete the journals whose first index does not satisfy ``is_needed``."""
        for first_index in self.log_file_start_indexes():
            if not is_needed(first_index):
                self._disk.remove(f"{self._directory}/{first_index}")


def _run_length_encode(facts: list[tuple[int, int, Seq, Seq]]) -> list[int]:
    """Combine consecutive entries that have the same term and add the same number of sequences."""
    runs: list[int] = []
    next_index = run_term = run_step = 0
    for index, term, before, after in facts:
        if index == next_index and term == run_term and after - before == run_step:
            runs[1 - _FIELDS] += 1
        elif after >= before:
            run_term, run_step = term, after - before
            runs += [index, 1, term, before, run_step]
        else:
            continue
        next_index = index + 1
    return runs
