"""Moves a store of refjs from the temporary directory to the default store directory (CFG-CLI-006).

The move has three steps, and a crash at any point leaves one complete store:

1. The files are linked or copied into a staging directory, and fsynced. A list of them is written beside the store.
2. The staging directory is renamed to the store directory.
3. The old files are deleted, and then the list. After a crash, the list proves that the old files are only leftovers.
"""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from refjs.core.storage.store_format import MARKERS
from refjs.core.types.log_line import Level
from refjs.core.types.quoting import go_quote
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import LOCK
from refjs.server.machine.syncs import DIRECTORY_MODE, list_same_device_parents, open_file, sync_path
from refjs.server.store.foreign import has_refjs_data, is_account_of_nats_server, nats_server_data_warning

_STAGING: Final = "jetstream.moving"
_FORMER_FORMAT: Final = 10
"""The store format of 0.5.0, the last version that used the temporary directory by default."""


def move_former_store(former: Path, store: Path, log: Log) -> None:
    """Move the files of refjs from ``former`` to ``store``, unless a later version has used them.

    Raise ``StartError`` if the move fails, or if this server may own ``former`` and would serve something else.
    """
    if former == store or not _is_own_directory(former):
        return
    old, new, listing = go_quote(str(former)), go_quote(str(store)), store.with_name("moved-files.json")
    if warning := nats_server_data_warning(former, store):
        log.write(Level.WARN, warning)
    try:
        # A server whose former store is empty must not serve the streams that another server has moved.
        is_claimed = has_refjs_data(former) or ((former / LOCK).exists() and has_refjs_data(store))
        if not (is_claimed or listing.exists()) or _was_chosen_explicitly(former):
            return
        with _lock_store(former):
            files = _describe_files(former)
            _discard_staging(store, listing)
            if not store.exists() or not any(store.iterdir()):
                log.write_info(f"Moving the JetStream store from {old} to {new}")
                _copy_store(former, store, listing, files)
            if _are_files_listed(files, listing):
                for directory in [store.parent, *list_same_device_parents(store.parent)]:
                    with suppress(PermissionError):  # A directory above the home directory need not be readable.
                        sync_path(directory)
                _delete_store(former)
            elif is_claimed:
                choice = f"choose one with `-sd {former.parent}` or `-sd {store.parent}`, or delete the other"
                raise StartError(f"Can't start JetStream: both {old} and {new} hold a store; {choice}")
            listing.unlink(missing_ok=True)
    except OSError as error:
        why = (error.strerror or "a file cannot be copied").lower()
        text = f"cannot move the store from {old} to {new}: {why}; to use it where it is, pass `-sd {former.parent}`"
        raise StartError(f"Can't start JetStream: {text}") from error


def _was_chosen_explicitly(former: Path) -> bool:
    """Return whether a version that has another default directory has used ``former``, because of ``-sd``."""
    formats = [each.name.rpartition("~")[2] for each in (former / MARKERS).glob("log~*")]
    return any(each.isdecimal() and int(each) > _FORMER_FORMAT for each in formats)


def _is_own_directory(former: Path) -> bool:
    """Return whether ``former`` exists and belongs to this user. Any user can create it, and so plant streams."""
    try:
        return former.lstat().st_uid == os.geteuid() and former.parent.lstat().st_uid in (0, os.geteuid())
    except OSError:
        return False


@contextmanager
def _lock_store(former: Path) -> Iterator[None]:
    import fcntl  # noqa: PLC0415 - not available on Windows

    descriptor = open_file(former / LOCK, os.O_RDWR | os.O_CREAT)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except (BlockingIOError, PermissionError) as error:
            raise StartError(f"Can't start JetStream: store directory {former} is in use by another server") from error
        yield
    finally:
        os.close(descriptor)


def _list_own_entries(former: Path) -> list[Path]:
    return [each for each in sorted(former.iterdir()) if each.name != LOCK and not is_account_of_nats_server(each)]


def _describe_files(former: Path) -> dict[str, list[int]]:
    """Return the size and the modification time of each file of refjs, by its path in the store."""
    paths = [path for entry in _list_own_entries(former) for path in (entry, *entry.rglob("*")) if path.is_file()]
    return {str(path.relative_to(former)): [path.stat().st_size, path.stat().st_mtime_ns] for path in paths}


def _discard_staging(store: Path, listing: Path) -> None:
    """Undo an unfinished first step. The list goes first, because alone it would claim that the files were moved."""
    if store.with_name(_STAGING).exists():
        listing.unlink(missing_ok=True)
        sync_path(store.parent)
        shutil.rmtree(store.with_name(_STAGING))


def _copy_store(former: Path, store: Path, listing: Path, files: dict[str, list[int]]) -> None:
    staging, own = store.with_name(_STAGING), {each.name for each in _list_own_entries(former)}
    store.parent.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    try:
        shutil.copytree(
            former,
            staging,
            symlinks=True,
            copy_function=_link_or_copy_file,
            ignore=lambda directory, names: set(names) - own if Path(directory) == former else (),
        )
        listing.write_text(json.dumps(files))
        for path in [staging, *staging.rglob("*"), listing]:
            sync_path(path)
        sync_path(store.parent)
    except OSError:
        _discard_staging(store, listing)
        raise
    staging.rename(store)


def _link_or_copy_file(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # The state directory is on another file system.
        shutil.copy2(source, target)


def _are_files_listed(files: dict[str, list[int]], listing: Path) -> bool:
    """Return whether all ``files`` were moved. An earlier version of refjs may have used the old store since."""
    try:
        listed = json.loads(listing.read_text())
    except FileNotFoundError, ValueError:
        return False
    return all(listed.get(name) == facts for name, facts in files.items())


def _delete_store(former: Path) -> None:
    for entry in _list_own_entries(former):
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    (former / LOCK).unlink()
    with suppress(OSError):  # The directory still holds the files of nats-server.
        former.rmdir()
