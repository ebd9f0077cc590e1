"""Opens a store, and passes whatever has an earlier format to ``refjs.core.migration``.

No other module imports that package, and a store that has only current files never loads it.
"""

# ruff: noqa: PLC0415 - the migration is imported lazily

from contextlib import suppress
from typing import Final

from refjs.core.storage.body_store import BodyStore
from refjs.core.storage.cipher import Cipher, Keyring
from refjs.core.storage.codec import Reader
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.encrypted_log import EncryptedFile
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.storage.segments import Segments
from refjs.core.storage.store_format import (
    CONVERTING,
    FORMAT,
    FROM_FORMAT_5,
    MARKERS,
    STANDALONE_META,
    find_stored_format,
    is_old_metadata_log,
    write_format_marker,
)
from refjs.core.types.release_behaviour import ReleaseBehaviour

_META: Final = "meta"


def open_store(disk: HeadroomDisk, *, has_raft_logs: bool) -> None:
    """Give a store the current format. Raise ``WrongKey``, without changing any file, if it has a later one."""
    markers = disk.list(MARKERS)
    stored_format = find_stored_format(markers)
    if stored_format == FORMAT and CONVERTING not in markers:
        return
    if stored_format or has_raft_logs or has_standalone_meta_log(disk) or disk.list("streams/"):
        from refjs.core.migration.stores import convert_store

        convert_store(disk, stored_format, [""] if has_raft_logs else [_META, "streams/"])
    else:
        with suppress(DiskError):  # The first write of real data reports the error.
            write_format_marker(disk)


def has_standalone_meta_log(disk: Disk) -> bool:
    """Return whether the store has a standalone server's metadata log, in any format and under any key."""
    return any(name.startswith(STANDALONE_META) or is_old_metadata_log(name) for name in disk.list(_META))


def open_standalone_meta_log(disk: HeadroomDisk, keys: Keyring) -> tuple[str, Cipher | None]:
    """Open a standalone server's store, and return the file name and the cipher of its metadata log.

    Raise ``WrongKey``, without changing any file, if the store needs another key or a later version.
    """
    files = disk.list(_META)
    log = EncryptedFile(disk, keys, _META, stem=f"{STANDALONE_META}log")
    log.check()
    if any(map(is_old_metadata_log, files)) and not any(name.startswith(STANDALONE_META) for name in files):
        EncryptedFile(disk, keys, _META, stem=_META, suffix=".log").check()
    open_store(disk, has_raft_logs=bool(disk.list("_meta_/")))
    return log.open_with_current_key()


def read_old_segment_checkpoint(segments: Segments, number: int, data: bytes) -> bytes | None:
    """Translate the checkpoint of a segment of an earlier format. See ``Segments.open``."""
    from refjs.core.migration.checkpoints import read_segment_checkpoint

    return read_segment_checkpoint(segments, number, data)


def read_old_usage_counts(reader: Reader) -> Reader:
    """Translate the usage counts in a Raft snapshot of an earlier format."""
    from refjs.core.migration.checkpoints import convert_usage_counts

    return Reader(convert_usage_counts(reader))


def read_old_replica_checkpoint(data: bytes, profile: ReleaseBehaviour, body_store: BodyStore) -> bytes:
    """Translate the output of ``Replica.index`` in an earlier format."""
    from refjs.core.migration.checkpoints import convert_replica_checkpoint

    return convert_replica_checkpoint(data, profile, body_store)


def is_migrated_from_format_5(disk: Disk) -> bool:
    """Return whether the store's entries of formats 1 to 5 need their own rules (``Replica.applies_format_5``)."""
    return bool(disk.list(FROM_FORMAT_5))


def find_format_5_end(disk: Disk, group: str, index: int, term: int) -> tuple[int, int]:
    """Return the index and term of the last such entry in a Raft log that now ends at ``index``, or zeros."""
    if not is_migrated_from_format_5(disk):
        return 0, 0
    from refjs.core.migration.old_entries import read_or_record_end

    return read_or_record_end(disk, group, index, term)
