"""What a stream tells its clients off the path of a stored message: its info, other acks, and ended deliveries."""

from refjs.core.api_json import answers
from refjs.core.consumer.consumer import Delivery
from refjs.core.engine.engine import Engine
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.replica.entries import DeleteConsumer, GroupEntry, ReleaseForConsumer
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.outcomes import GroupOutcome, is_rollup
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Duplicate, Purge, PurgeRange, Refused, Skipped
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.records import StreamInfo


def build_stream_info(engine: Engine, replica: Replica, assignment: AssignStream, *, is_leader: bool) -> StreamInfo:
    """Return a stream's configuration and state, without the status of its sources (STR-INF-001)."""
    state, config = replica.stream.state(), replica.stream.config
    state.consumer_count = replica.tally.listed
    if not is_leader and engine.cluster_view.leaderless(assignment):
        # The replica gets an updated configuration only through a leader, so the metadata may have a newer one.
        config = decode_stream_config(assignment.config)
    cluster = engine.cluster_view.describe(assignment)
    return StreamInfo(config, replica.stream.created, state, engine.now, cluster=cluster)


def encode_unstored_ack(stream: str, prefix: bytes, outcome: GroupOutcome) -> bytes:
    """Return the response to a publish that was refused, a duplicate or without interest. Otherwise return nothing."""
    if isinstance(outcome, Refused):
        return answers.encode_pub_ack_error(stream, outcome.error)
    if isinstance(outcome, Duplicate):
        return b'%b%d,"duplicate": true}' % (prefix, outcome.seq)
    return b"%b%d}" % (prefix, outcome.seq) if isinstance(outcome, Skipped) else b""


def publish_terminated(
    ended_deliveries: list[tuple[str, Delivery | None]],
    consumers: dict[str, ConsumerHost],
    entry: GroupEntry,
    outcome: GroupOutcome,
) -> None:
    """Publish an advisory for each pending delivery whose message was removed, except by a purge (CON-PRG-004)."""
    purged = isinstance(entry, (Purge, PurgeRange, DeleteConsumer, ReleaseForConsumer)) or is_rollup(outcome)
    for name, ended in ended_deliveries:
        host = consumers.get(name)
        if host is not None:
            host.wake()
            if ended is not None and not purged:
                host.on_pending_message_removed(ended)
