"""Builds the log entries that can store delete markers, in the newest form that every server can apply."""

from __future__ import annotations

from refjs.engine.engine import Engine
from refjs.replica.entries import Adopt
from refjs.replica.metadata_entries import AssignStream
from refjs.stream.entries import Expire
from refjs.types.capability import Capability
from refjs.types.config import StreamConfig
from refjs.types.plain import decode_stream_config
from refjs.types.units import Nanos


def make_expire_entry(engine: Engine, config: StreamConfig, timestamp: Nanos) -> Expire:
    """Return the entry that removes the messages that have expired at ``timestamp``."""
    return Expire(timestamp, is_format_9=_should_use_format_9(engine, config))


def make_adopt_entry(engine: Engine, assignment: AssignStream, timestamp: Nanos) -> Adopt:
    """Return the entry that applies the configuration in ``assignment``, which also removes expired messages."""
    is_format_9 = _should_use_format_9(engine, decode_stream_config(assignment.config))
    return Adopt(assignment.config, assignment.revision, timestamp, is_format_9=is_format_9)


def _should_use_format_9(engine: Engine, config: StreamConfig) -> bool:
    # Check every server, because an older server may receive a replica of this stream during an upgrade.
    return config.subject_delete_marker_ttl > 0 and engine.cluster_view.all_understand(Capability.STORE_FORMAT_9)
