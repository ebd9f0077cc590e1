"""The format version of a whole store, and the location of a standalone server's metadata log.

A marker file names the store's format. Versions 0.1.0 and 0.2.0 know no marker, and would treat the logs of a later
format as damaged. The marker is therefore named like a metadata log and a Raft log that are encrypted with an unknown
key, which makes those versions refuse to start before they change any file.

Version 0.4.0 changed two rules without a new kind of log entry (``Replica.applies_format_5``), so an entry alone does
not show which rules it had. A second marker therefore records that the store skipped that version. Each log of such a
store knows where its older entries end.

No file of the store is directly in its root directory, because nats-server deletes such files when it starts.

See docs/internals/storage.md.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from refjs.core.storage.cipher import Cipher, Keyring, WrongKey
from refjs.core.storage.disk import Disk, DiskError, Unreadable
from refjs.core.storage.encrypted_log import EncryptedFile

FORMAT: Final = 11
"""A release raises the format by at most one (docs/internals/contributing.md)."""
MARKERS: Final = "meta~format.d/"
STANDALONE_META: Final = "meta.d/"
"""The directory of a standalone server's metadata log. An account name cannot contain a dot, so there is no clash."""
_MARKER: Final = f"{MARKERS}log~"
_FORMAT_OF_0_3_0: Final = 5
_FROM_FORMAT_5: Final = f"{MARKERS}from~5"
_FORMAT_5_END: Final = "format~5~"
_PURPOSE: Final = "meta"
_TEXT: Final = b"This store has format %d. Earlier versions of refjs cannot open it.\n"


def write_format_marker(disk: Disk, *, is_new: bool) -> None:
    """Mark the store with the current format. Raise ``WrongKey`` if the store has a later format.

    Unless the store ``is_new``, the marker is made durable before this function returns.
    """
    marked = [name.removeprefix(_MARKER) for name in disk.list(_MARKER)]
    latest = max([int(each) for each in marked if each.isascii() and each.isdigit()], default=0)
    if latest > FORMAT:
        raise WrongKey(f"the store was written by a later version of refjs (format {latest}, supported: {FORMAT})")
    if latest == FORMAT:
        return
    if latest <= _FORMAT_OF_0_3_0 and (latest or not is_new):
        disk.append(_FROM_FORMAT_5, b"This store was migrated from format 5 or an earlier format.\n")
        disk.sync_now()
    if is_new:
        with suppress(DiskError):  # The first write of real data reports the error.
            disk.append(f"{_MARKER}{FORMAT}", _TEXT % FORMAT)
    else:
        disk.append(f"{_MARKER}{FORMAT}", _TEXT % FORMAT)
        disk.sync_now()


def is_migrated_from_format_5(disk: Disk) -> bool:
    """Return whether 0.3.0 or an earlier version has used the store, and 0.4.0 has not replayed its entries."""
    return bool(disk.list(_FROM_FORMAT_5))


def find_format_5_end(disk: Disk, group: str, index: int, term: int) -> tuple[int, int]:
    """Return the last index and term that a Raft log had at its first opening after a migration from format 5.

    ``index`` and ``term`` describe the present end of the log. The first call records them in the name of a file, where
    a flipped bit in the data cannot change them.
    """
    prefix = f"{group}/{_FORMAT_5_END}"
    for name in disk.list(prefix):
        numbers = name.removeprefix(prefix).split("~")
        if all(each.isascii() and each.isdigit() for each in numbers):
            return int(numbers[0]), int(numbers[-1])
    disk.replace(f"{prefix}{index}~{term}", b"1")
    return index, term


def has_standalone_meta_log(disk: Disk) -> bool:
    """Return whether the store has a standalone server's metadata log, in any format and under any key."""
    return any(name.startswith(STANDALONE_META) or _is_legacy_log(name) for name in disk.list(_PURPOSE))


def _is_legacy_log(name: str) -> bool:
    return "/" not in name and name.endswith(".log")


def open_standalone_meta_log(disk: Disk, keys: Keyring) -> tuple[str, Cipher | None]:
    """Return the file name and the cipher of a standalone server's metadata log, after migrating an earlier format.

    Raise ``WrongKey``, without changing any file, if the store needs another key or a later version.
    """
    files = disk.list(_PURPOSE)
    former = [name for name in files if _is_legacy_log(name)]
    log = EncryptedFile(disk, keys, _PURPOSE, stem=f"{STANDALONE_META}log")
    log.check()
    if former and not any(name.startswith(STANDALONE_META) for name in files):
        EncryptedFile(disk, keys, _PURPOSE, stem=_PURPOSE, suffix=".log").check()
    write_format_marker(disk, is_new=all(name.startswith(MARKERS) for name in files))
    for name in former:
        _move_legacy_log(disk, name, f"{STANDALONE_META}log{name.removeprefix(_PURPOSE).removesuffix('.log')}", files)
    return log.open_with_current_key()


def _move_legacy_log(disk: Disk, old: str, new: str, files: list[str]) -> None:
    """Move a metadata log of formats 1 to 4. If ``new`` exists and differs from ``old``, both files are kept."""
    try:
        if new not in files:
            disk.replace(new, disk.read(old))
        elif disk.read(new) != disk.read(old):
            return
    except Unreadable:
        if new in files:
            return
        disk.link(old, new)
    disk.sync_now()
    disk.remove(old)
    disk.sync_now()
