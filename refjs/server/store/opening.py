"""Opens the store directory of a server, unless the server would hide existing streams."""

from __future__ import annotations

from contextlib import suppress

from refjs.account.config import GLOBAL
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.options import ServerOptions
from refjs.server.store.foreign import check_foreign
from refjs.storage.cipher import Keyring
from refjs.storage.disk import DiskError
from refjs.storage.store_format import has_standalone_meta
from refjs.types.log_line import Level


def open_store(options: ServerOptions, keys: Keyring, server_name: str, log: Log) -> FileDisk:
    """Lock and return the store. Raise ``StartError`` if it is unusable or belongs to nats-server."""
    warning = check_foreign(options.jetstream_dir)
    if warning:
        log.write(Level.WARN, warning)
    disk = None
    try:
        disk = FileDisk(options.jetstream_dir)
        if (options.cluster is None or not options.cluster.port) and _lacks_metadata(disk):
            _rebuild(disk, options, keys, server_name, log)
    except DiskError as error:
        if disk is not None:
            with suppress(DiskError):
                disk.close()
        raise StartError(f"Can't start JetStream: {error}") from error
    if not disk.is_locked:
        log.write(Level.WARN, "Storage directory cannot be locked: make sure that no other server uses it")
    return disk


def _lacks_metadata(disk: FileDisk) -> bool:
    """Return whether the store has standalone streams but no standalone metadata log, under any key."""
    return not has_standalone_meta(disk) and (disk.root / "streams").is_dir()


def _rebuild(disk: FileDisk, options: ServerOptions, keys: Keyring, server_name: str, log: Log) -> None:
    from refjs.server.store.rebuild import rebuild_metadata  # noqa: PLC0415 - rarely needed

    accounts = [GLOBAL, *(account.name for account in options.security.accounts)]
    count = rebuild_metadata(disk, keys, accounts, server_name)
    if count:
        text = "JetStream metadata log was missing, probably because nats-server was started on this store"
        log.write(Level.WARN, f"{text}; it was rebuilt from the files of {count} stream{'s' * (count > 1)}")
