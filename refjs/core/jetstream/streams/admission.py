"""The work for the few publishes that need it: cleaning their headers and checking storage limits."""

from typing import Final

from refjs.core.account.account import Account
from refjs.core.engine import message_trace
from refjs.core.engine.engine import Engine
from refjs.core.engine.request_info import without_request_info
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.disk_space import has_disk_space
from refjs.core.replica.replica import Replica
from refjs.core.stream import schedules
from refjs.core.stream.dialects import find_dialect
from refjs.core.stream.entries import Publish
from refjs.core.stream.store import stored_size
from refjs.core.types.config import Discard, StorageKind, StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.rule_set import RULES_12
from refjs.core.wire import headers

_FILE_RECORD_MAX: Final = 32 << 20
"""The maximum size of a message in file storage, measured the same way as for stream limits (STR-PUB-007)."""


def strip_headers_for_storage(block: bytes, *, is_traced: bool = False) -> bytes:
    """Remove the status, the request info header and message tracing from headers that will be stored.

    Rule STR-PUB-004 covers the removal of the status, and rule PRO-ACC-003 covers the request info header.
    """
    block = without_request_info(block)
    if is_traced or headers.has_header(block, message_trace.DEST):
        block = message_trace.with_tracing_disabled(block)
    if not block or block.startswith(headers.VERSION_LINE):
        return block
    return headers.without_status(block)


def check_storage_limits(
    engine: Engine, account: Account, quota: AccountQuota, replica: Replica, messages: list[Publish], *, is_atomic: bool
) -> ApiError | None:
    """Return an error if storing the messages would exceed the account's or the server's storage limit."""
    config = replica.stream.config
    if config.allow_msg_counter:
        messages = [replica.stream.with_counter_total(each) for each in messages]
    size = sum(stored_size(config.storage, each.subject, each.header_size, each.body) for each in messages)
    if config.allow_msg_schedules:
        size += sum([schedules.added_rollup_header_size(each) for each in messages])
    # A standalone server drops a message without interest before it checks the account's limit (STR-ACC-002).
    if not is_atomic and engine.cluster_view.is_standalone and not replica.would_retain_subject(messages[0].subject):
        return check_server_storage(engine, quota, config.storage, size)
    return check_storage_quota(engine, account, quota, config, size)


def check_storage_quota(
    engine: Engine, account: Account, quota: AccountQuota, config: StreamConfig, size: int
) -> ApiError | None:
    """Return and log an error if ``size`` more bytes would exceed the server's or the account's limit (CFG-JS-007)."""
    error = check_server_storage(engine, quota, config.storage, size)
    if error is not None or not quota.would_exceed_limit(config, size):
        return error
    text = f'JetStream {_storage_name(config.storage)} resource limits exceeded for account: "{account.name}"'
    engine.log_rate_limited(Level.WARN, text)
    return table.ACCOUNT_RESOURCES_EXCEEDED if quota.has_limits_for_replica_count(config) else table.NO_LIMITS


def check_server_storage(engine: Engine, quota: AccountQuota, storage: StorageKind, size: int) -> ApiError | None:
    """Return an error if ``size`` more bytes would fill the disk or exceed the server's limit."""
    if not has_disk_space(engine, storage, size):
        return table.INSUFFICIENT_RESOURCES
    if quota.is_server_exhausted(storage, size):
        log_server_limit_exceeded(engine, storage)
        return table.INSUFFICIENT_RESOURCES
    return None


def log_server_limit_exceeded(engine: Engine, storage: StorageKind) -> None:
    """Log that the server is over its limit for ``storage``. Repeated lines are rate limited."""
    text = f"JetStream {_storage_name(storage)} resource limits exceeded for server"
    engine.log_rate_limited(Level.ERROR, text, "resource limits of the server")


def _storage_name(storage: StorageKind) -> str:
    return "memory" if storage is StorageKind.MEMORY else "file"


def check_file_message_size(storage: StorageKind, message: Publish) -> ApiError | None:
    """Return an error if a message is too large for file storage.

    The leader checks the size before proposing a message. Replicas cannot check the size when they apply an entry,
    because logs from older refjs versions can contain oversized messages.
    """
    if storage is StorageKind.MEMORY:
        return None
    size = stored_size(storage, message.subject, message.header_size, message.body)
    return table.STREAM_STORE_FAILED.filled("message too large") if size > _FILE_RECORD_MAX else None


def check_fits_stream(engine: Engine, replica: Replica, config: StreamConfig, message: Publish) -> ApiError | None:
    """Return an error if ``discard: old`` would remove every other message, and then ``message`` (STR-SEQ-003)."""
    if config.max_bytes <= 0 or not replica.would_retain_subject(message.subject):
        return None
    if config.allow_msg_counter:
        message = replica.stream.with_counter_total(message)
    is_larger = 0 < config.max_bytes < stored_size(config.storage, message.subject, message.header_size, message.body)
    is_refused = is_larger and config.discard is Discard.OLD and engine.profile.corrects_faults
    return table.STREAM_MESSAGE_EXCEEDS_MAXIMUM if is_refused else None


def name_dialect(engine: Engine, message: Publish) -> None:
    """Let a message that is about to be proposed name the release by whose rules it applies."""
    if engine.cluster_view.rules >= RULES_12:
        message.rules, message.dialect = RULES_12, find_dialect(engine.profile)


def validate_no_interest_message(replica: Replica, message: Publish) -> ApiError | None:
    """Validate a message that an interest stream would skip, as if the stream were going to store it (STR-SEQ-002).

    Only the leader makes this check. In older logs, an invalid message of this kind uses up a sequence number.
    """
    return None if replica.would_retain_subject(message.subject) else replica.stream.check_stored_form(message)
