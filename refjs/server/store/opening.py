"""Opens the store directory of a server, unless the server would hide existing streams."""

import os

from refjs.configuration.options import ServerOptions
from refjs.core.storage.disk import DiskError
from refjs.core.types.log_line import Level
from refjs.server.default_store import find_jetstream_dir, find_temporary_store
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.store.foreign import nats_server_data_warning
from refjs.server.store.moving import move_former_store


def open_store(options: ServerOptions, log: Log) -> FileDisk:
    """Lock and return the store. Raise ``StartError`` if it is unusable or belongs to nats-server."""
    if not options.store_dir:
        move_former_store(find_temporary_store(), find_jetstream_dir(options.store_dir), log)
    warning = nats_server_data_warning(find_jetstream_dir(options.store_dir))
    if warning:
        log.write(Level.WARN, warning)
    try:
        disk = FileDisk(find_jetstream_dir(options.store_dir))
    except DiskError as error:
        advice = "" if options.store_dir else "; choose another store directory with -sd"
        raise StartError(f"Can't start JetStream: {error}{advice}") from error
    if os.name != "posix":  # Only a test server runs there.
        log.write(Level.WARN, "Storage directory cannot be locked: make sure that no other server uses it")
    return disk
