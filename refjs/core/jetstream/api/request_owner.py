"""Selection of the server that replies to a request about a stream, and of the errors it returns (CLU-RD).

Normally the stream leader replies to a request about a stream. If a stream has lost its quorum, the remaining replicas
answer STREAM.INFO and reject all other requests. If all replicas are offline or the stream does not exist, the metadata
leader replies with an error.

Every server gets a copy of a request, and a copy can arrive after its receiver has become the leader. The client's own
server therefore names one decider for a request that changes something, and the other servers ignore their copies
(CLU-RD-006).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api import offline_consumers
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.replica.metadata_entries import AssignStream

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost

_SHOWN: Final = "STREAM.INFO"
_LISTS: Final = ("CONSUMER.NAMES", "CONSUMER.LIST")
_READS: Final = (_SHOWN, "STREAM.MSG.GET", "CONSUMER.INFO", *_LISTS)
_LOOKED_UP_FIRST: Final = ("STREAM.INFO", "STREAM.PURGE", "STREAM.MSG.GET", "STREAM.MSG.DELETE", "CONSUMER.UNPIN")
"""The requests for which a cluster reports a missing stream before it reads the body."""
_GONE: Final = {"CONSUMER.INFO": table.CONSUMER_OFFLINE, "CONSUMER.CREATE": table.INSUFFICIENT_RESOURCES}
"""The requests that get an error other than "stream is offline" when all replicas of the stream are offline."""


@final
class RequestOwner:
    """Decides whether this server is the one that must reply to an API request about one of an account's streams."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams) -> None:
        self._engine = engine
        self._meta = meta
        self._streams = streams

    def is_responsible_for(self, stream: str) -> bool:
        """Return whether this server must reply to requests about ``stream``."""
        cluster_view, host = self._engine.cluster_view, self._streams.hosts.get(stream)
        if host is not None and host.leading:
            return True
        known = self._streams.assignments.get(stream)
        if known is not None and host is not None:
            if is_empty_move_target(host):  # It has no messages yet, so it leaves the reply to any server that has.
                origin = [] if known.move is None else known.move.origin
                return cluster_view.leaderless(known) and not any(cluster_view.is_online(each) for each in origin)
            return cluster_view.leaderless(known) or self._owns_unusable_stream(stream)
        speaks_for_all = self._meta.leads() or cluster_view.without_leader()
        return speaks_for_all and (known is None or cluster_view.all_offline(known))

    def server_for_meta_request(self) -> str:
        """Return the server that can decide a request about the metadata, or an empty string if none is known."""
        return self._select_usable_deciding_server(self._engine.cluster_view.meta_leader(), is_ours=self._meta.leads())

    def server_for_stream_request(self, stream: str) -> str:
        """Return the server that can decide a request about ``stream``, or an empty string if none is known."""
        known, host = self._streams.assignments.get(stream), self._streams.hosts.get(stream)
        if known is None:
            return self.server_for_meta_request()
        is_ours = (host is not None and host.leading) or self._is_stream_offline(known)
        return self._select_usable_deciding_server("" if is_ours else self._find_leader(known), is_ours=is_ours)

    def can_reject_without_leader(self, stream: str) -> bool:
        """Return whether this server may reject invalid requests itself, because ``stream`` has lost its quorum."""
        view, known = self._engine.cluster_view, self._streams.assignments.get(stream)
        if known is None or view.is_standalone or not view.meta_leader():
            return False
        return view.leaderless(known) or not view.has_running_majority(known)

    def _select_usable_deciding_server(self, leader: str, *, is_ours: bool) -> str:
        view, me = self._engine.cluster_view, self._engine.options.server_name
        if view.is_standalone:  # No other server gets a copy of the request.
            return ""
        return me if is_ours else leader if leader != me and view.is_online(leader) else ""

    def _find_leader(self, known: AssignStream) -> str:
        """Return a stream's leader. After a handover, its subscriptions arrive before its first Raft message."""
        holders, subjects = known.replica_servers(), self._streams.configs[known.name].subjects
        if len(holders) == 1:
            return holders[0]
        subject = subjects[0].encode() if subjects else b""
        members = self._streams.account.route(subject).plain if subject else []
        subscribed = {each.peer for each in members if each.subject == subject and each.peer in holders}
        return subscribed.pop() if len(subscribed) == 1 else self._engine.cluster_view.leader_of(known)

    def _is_stream_offline(self, known: AssignStream) -> bool:
        return self._engine.cluster_view.meta_leader() != "" and self._engine.cluster_view.all_offline(known)

    def offline_error(self, words: str, stream: str) -> ApiError | None:
        """Return the error with which its decider refuses a request about an offline stream, or None."""
        known = self._streams.assignments.get(stream)
        return _choose_offline_error(words) if known is not None and self._is_stream_offline(known) else None

    def _owns_unusable_stream(self, stream: str) -> bool:
        """Return whether this server is the leader or only replica of a stream that it cannot serve (STR-INF-015)."""
        leader = self._engine.cluster_view.leader_of(self._streams.assignments[stream])
        is_ours = self._streams.has_unusable_files(stream) or leader == self._engine.options.server_name
        return is_ours and stream in self._streams.offline

    def why_unable(self, words: str, stream: str, last: str) -> ApiError | None:
        """Return an error if this server cannot serve a request about a stream or consumer.

        ``words`` is the endpoint name. ``last`` is the final subject token, which is the consumer name in a consumer
        request.
        """
        host = self._streams.hosts.get(stream)
        if words in _LISTS and (host is None or not host.leading) and self._can_list_leaderless_consumers(stream):
            return None
        if host is None:
            return self._choose_unhosted_stream_error(words, stream)
        lacking = self._streams.offline_consumers.get((stream, last))
        if lacking is not None:
            return table.CONSUMER_OFFLINE_REASON.filled(lacking)
        if host.leading:
            return self._check_early_not_found(words, host, last)
        reason = self._streams.offline.get(stream)
        if reason is None and is_empty_move_target(host):
            return _choose_offline_error(words) if words in _READS else table.CLUSTER_NOT_AVAIL
        if reason is None and not self._engine.cluster_view.damaged(host.assignment):
            return None if words == _SHOWN else table.CLUSTER_NOT_AVAIL
        return table.STREAM_OFFLINE_REASON.filled(reason or "its log is damaged")

    def _check_early_not_found(self, words: str, host: StreamHost, last: str) -> ApiError | None:
        """Return the "not found" error, if any, that takes precedence over errors in the request body."""
        if host.restoring is not None:  # A stream does not exist for clients until its restore completes (STR-RST-004).
            return table.STREAM_NOT_FOUND
        is_looked_up = words == "CONSUMER.UNPIN" and not self._engine.cluster_view.is_standalone
        return table.CONSUMER_NOT_FOUND if is_looked_up and last not in host.replica.consumers else None

    def _can_list_leaderless_consumers(self, stream: str) -> bool:
        """Return whether this server can list the consumers of a stream that has no leader."""
        if stream in self._streams.offline or not self._engine.cluster_view.meta_leader():
            return False
        return offline_consumers.known_consumer_names(self._engine, self._streams, stream) is not None

    def _choose_unhosted_stream_error(self, words: str, stream: str) -> ApiError | None:
        if not self._meta.leads():
            return table.CLUSTER_NOT_AVAIL
        if stream in self._streams.assignments:
            return _choose_offline_error(words) if words in _READS else table.CLUSTER_NOT_AVAIL
        return (
            table.STREAM_NOT_FOUND
            if words in _LOOKED_UP_FIRST and not self._engine.cluster_view.is_standalone
            else None
        )


def _choose_offline_error(words: str) -> ApiError:
    return _GONE.get(words, table.STREAM_OFFLINE)


def is_empty_move_target(host: StreamHost) -> bool:
    """Return whether a stream is moving to this server, which has not received anything yet."""
    return not host.replica.revision and host.assignment.is_moving_to(host.engine.options.server_name)
