"""Earlier versions of a log file, which are kept after compaction has replaced them.

The old log files still hold the records that compaction has removed. A lagging follower can catch up from them, and
the newest one can repair a damaged log. An old log file is kept as a hard link. If the file has become a segment of the
body store (``storage.log_segments``), only the segment's name is kept, so the file does not outlive the segment.
"""

from typing import Final, final

from refjs.core.storage.compressed_disk import CompressedDisk
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.records import UNSALTED, RecordReader
from refjs.core.storage.write_ahead_log import Recovery, Wal

_REFERENCE: Final = b"segment:"
"""The prefix of a file that holds the name of a segment, relative to the group, instead of an old log file."""
_OWN_SHARE: Final = 16
"""Old log files that are not segments need extra disk space, so they get only this fraction of the allowed size."""


@final
class CompactedLog:
    """The old log files that are kept after compaction, named ``<directory>/<first index>``, oldest first.

    After a restart, only the newest of the old log files can still be used.
    """

    def __init__(self, disk: CompressedDisk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._group = directory.rpartition("/")[0] + "/"
        names = sorted(disk.list(f"{directory}/"), key=lambda name: int(name.rpartition("/")[2]))
        self._kept = {name: RecordReader(name, 0, [], 0, UNSALTED) for name in names}
        """A reader for each file in the directory. If a file only names a segment, its reader reads that segment."""

    @property
    def record_readers(self) -> list[RecordReader]:
        """The readers of the old log files, oldest first."""
        return list(self._kept.values())

    def retain_records(self, log: Wal, index: int, size: int) -> None:
        """Keep the records of ``log`` up to ``index`` before compaction replaces the log file.

        The oldest retained log files are deleted until the retained records total at most ``size`` bytes.
        """
        name = f"{self._directory}/{log.first_index}"
        if self._kept.pop(name, None) is not None:
            self._disk.remove(name)
        if log.keep_as:
            self._disk.append(name, _REFERENCE + log.keep_as.removeprefix(self._group).encode())
        else:
            self._disk.link(log.name, name)
        self._kept[name] = log.record_reader().reader_up_to(index, log.keep_as or name)
        total = sum([each.bytes_after_index(0) for each in self._kept.values()])
        own = sum([each.bytes_after_index(0) for file, each in self._kept.items() if each.name == file])
        for file, oldest in list(self._kept.items())[:-1]:
            freed = oldest.bytes_after_index(0)
            if freed and total <= size and own <= max(size // _OWN_SHARE, self._kept[name].bytes_after_index(0)):
                break
            total, own = total - freed, own - (freed if oldest.name == file else 0)
            self._delete_retained_file(file)

    def delete_old_logs(self) -> None:
        """Delete all old log files."""
        for name in list(self._kept):
            self._delete_retained_file(name)

    def _delete_retained_file(self, name: str) -> None:
        self._disk.remove(name)
        del self._kept[name]

    def rebuild_if_checkpoint_damaged(self, log: Wal, recovery: Recovery) -> Recovery:
        """Rebuild ``log`` from an old log file if the checkpoint at the start of ``log`` is damaged.

        If no repair is needed or possible, return ``recovery`` unchanged.
        """
        if recovery.damage is not None and recovery.damage.at == 0:
            for name in reversed(list(self._kept)):
                try:
                    repaired = log.recover_from_old_log(name) if self._replace_reference_with_copy(name) else None
                except Unreadable:
                    if not log.is_replaceable:
                        raise
                    continue
                if repaired is not None:
                    return repaired
        return recovery

    def _replace_reference_with_copy(self, name: str) -> bool:
        """Replace a reference with a copy of its segment. Return whether ``name`` may hold a log file.

        A copy is needed because the repaired log no longer refers to the segment, which is therefore deleted.
        """
        if self._disk.read_part(name, 0, len(_REFERENCE)) != _REFERENCE:
            return True
        segment = self._group + self._disk.read(name).removeprefix(_REFERENCE).decode("utf-8", "replace")
        # Only the newest file can precede the log, or the one before it if a crash interrupted a compaction.
        if name not in list(self._kept)[-2:] or segment not in self._disk.list(self._group):
            return False
        self._disk.replace(name, self._disk.read(segment))
        return True
