"""The streams and consumers that monitoring pages attribute to this server (EVT-MON-016).

Every replica of a stream stores all of the stream's consumers. The pages still show a consumer only on the servers that
its cluster info lists, so that they agree with the JetStream API.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, final

from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.consumer.config import replica_count
from refjs.core.consumer.consumer import Consumer
from refjs.core.jetstream.consumers.consumer_info import follower_consumer_info, public_raft_group_name
from refjs.core.types.group_names import public_stream_group_name
from refjs.core.types.records import ConsumerInfo, GroupInfo, PeerInfo

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost


@final
class LocalStream:
    """A stream replica on this server, with the consumers that are shown on this server."""

    def __init__(self, source: PageSource, host: StreamHost) -> None:
        self.host = host
        self._source = source
        self._me = source.engine.options.server_name
        self._config = config = host.replica.stream.config
        self._group = group = host.cluster_info()
        self.group_name = ""
        """The public name of the stream's Raft group, or an empty string on a standalone server."""
        self.consumers: list[Consumer] = list(host.replica.consumers.values())
        if group is not None:
            self.group_name = public_stream_group_name(
                host.assignment.group, len(host.assignment.peers), config.storage
            )
            sizes = {replica_count(each.config, config) for each in self.consumers}
            here = {
                size for size in sizes if not group.leader or self._me in group.limited_to_replica_count(size).servers()
            }
            self.consumers = [each for each in self.consumers if replica_count(each.config, config) in here]

    def is_replicated(self) -> bool:
        """Return whether other servers hold the stream too."""
        return self._group is not None and self._group.group != ""

    def replicated_consumers(self) -> list[Consumer]:
        """Return the consumers that have more than one replica."""
        shared = self.consumers if self.is_replicated() else []
        return [each for each in shared if replica_count(each.config, self._config) > 1]

    def non_direct_consumer_count(self) -> int:
        """Return the number of consumers, without the direct consumers of mirrors and sources."""
        return sum([not each.config.direct for each in self.consumers])

    def consumer_raft_group_name(self, consumer: Consumer) -> str:
        """Return a consumer's public group name. The server must be part of a cluster."""
        return public_raft_group_name(consumer, self._config, self.group_name)

    def reported_cluster_info(self) -> GroupInfo:
        """Return the stream's cluster info. A standalone server names itself as the leader."""
        return (
            GroupInfo("", leader=self._me) if self._group is None else self._adjust_replicas_for_follower(self._group)
        )

    def consumer_info(self, consumer: Consumer) -> ConsumerInfo:
        """Return a consumer's info. A follower reports no pending messages and no waiting requests."""
        served = self.host.consumers.get(consumer.name)
        if served is not None:
            return served.info()
        info = follower_consumer_info(consumer, self._config, self._group, self._source.engine.now)
        info.cluster = None if info.cluster is None else self._adjust_replicas_for_follower(info.cluster)
        return info

    def _adjust_replicas_for_follower(self, group: GroupInfo) -> GroupInfo:
        """Return ``group`` with the replicas that a follower reports, which include the leader but not the follower."""
        if group.leader in ("", self._me) or not group.replicas:
            return group
        shown = group.servers()
        members: list[PeerInfo] = self._source.engine.cluster_view.members(self.host.assignment.group)
        return replace(group, replicas=[each for each in members if each.name in shown and each.name != self._me])


def local_streams(source: PageSource) -> list[LocalStream]:
    """Return the stream replicas of all accounts on this server."""
    accounts = [] if source.jetstream is None else list(source.jetstream.streams.values())
    return [LocalStream(source, host) for streams in accounts for host in streams.hosts.values()]


def ha_assets(source: PageSource) -> int:
    """Return the number of replicated streams and consumers on this clustered server, plus one for the meta group."""
    replicated = [each for each in local_streams(source) if each.is_replicated()]
    return 1 + sum([1 + len(each.replicated_consumers()) for each in replicated])
