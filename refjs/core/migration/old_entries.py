"""Remembers where the entries of store formats 1 to 5 end in a Raft log.

Version 0.4.0 changed two rules without a new kind of log entry (``Replica.applies_format_5``), so an entry alone does
not show which rules it had. The entries cannot be applied in advance, because only a leader knows which are committed.
"""

from typing import Final

from refjs.core.storage.disk import Disk

_END: Final = "format~5~"


def read_or_record_end(disk: Disk, group: str, index: int, term: int) -> tuple[int, int]:
    """Return the last index and term that a Raft log had at its first opening after a migration from format 5.

    ``index`` and ``term`` describe the present end of the log. The first call records them in the name of a file, where
    a flipped bit in the data cannot change them.
    """
    prefix = f"{group}/{_END}"
    for name in disk.list(prefix):
        numbers = name.removeprefix(prefix).split("~")
        if all(each.isascii() and each.isdigit() for each in numbers):
            return int(numbers[0]), int(numbers[-1])
    disk.replace(f"{prefix}{index}~{term}", b"1")
    return index, term
