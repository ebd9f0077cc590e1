"""The part of a consumer's info that every replica of its stream knows (CON-API-011, CLU-INF-001)."""

from dataclasses import replace

from refjs.core.consumer.config import replica_count
from refjs.core.consumer.consumer import Consumer
from refjs.core.types.config import StreamConfig
from refjs.core.types.group_names import public_consumer_group_name
from refjs.core.types.records import ConsumerInfo, GroupInfo
from refjs.core.types.units import Nanos


def follower_consumer_info(
    consumer: Consumer, stream: StreamConfig, group: GroupInfo | None, now: Nanos
) -> ConsumerInfo:
    """Return a consumer's info as a follower reports it, given the cluster info of the consumer's stream."""
    config = consumer.config
    if group is not None and config.num_replicas and not config.direct:  # The stream may have been scaled since.
        config = replace(config, num_replicas=replica_count(config, stream))
    return ConsumerInfo(
        stream_name=stream.name,
        name=consumer.name,
        created=consumer.created,
        config=config,
        delivered=consumer.delivered,
        ack_floor=consumer.ack_floor,
        num_ack_pending=len(consumer.pending),
        num_redelivered=len(consumer.deliveries) if config.max_deliver != 1 else 0,
        num_waiting=0,
        num_pending=0,
        ts=now,
        cluster=None if group is None or config.direct else consumer_cluster_info(consumer, stream, group),
        pause_remaining=max((config.pause_until or 0) - now, 0),
    )


def consumer_cluster_info(consumer: Consumer, stream: StreamConfig, group: GroupInfo) -> GroupInfo:
    """Return a consumer's cluster info, which lists one server for each replica that the consumer requested.

    Every server that hosts the stream also stores the consumer, even if the consumer requested fewer replicas.
    """
    limited = group.limited_to_replica_count(replica_count(consumer.config, stream))
    return replace(limited, group=public_raft_group_name(consumer, stream, limited.group)) if limited.group else limited


def public_raft_group_name(consumer: Consumer, stream: StreamConfig, stream_group: str) -> str:
    """Return a consumer's public group name, given the public name of its stream's group."""
    config = consumer.config
    return public_consumer_group_name(
        stream_group, consumer.name, replica_count(config, stream), in_memory=config.mem_storage
    )
