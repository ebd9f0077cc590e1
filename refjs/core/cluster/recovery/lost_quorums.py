"""Detection of Raft groups that have lost their quorum, and the advisories that report the loss (EVT-ADV-013).

The lost-quorum advisory is repeated until the group has a quorum again. While a stream has no leader, the survivor of
two replicas serves direct gets. In an imitated release, every replica does.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.account.subscription import Subscription
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.read_lease import has_every_write
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.streams.direct_get import DirectGet, direct_get_subscriptions
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.steps import Steps
from refjs.core.types.units import SECOND, Nanos

TIMEOUT: Final[Nanos] = 10 * SECOND
"""How long a group may be without a quorum before an advisory is published (CLU-MET-005).

The lost-quorum advisory is repeated at the same interval.
"""

_ALONE: Final = (
    "JetStream has not established contact with a meta leader: most servers are offline, or this server was removed"
)


@final
class LostQuorums:
    """Marks the groups that have lost their quorum, and tracks when each loss was last reported."""

    def __init__(self, logs: ClusterLogs, roster: Roster) -> None:
        self._logs = logs
        self._roster = roster
        self._reported_at: dict[str, Nanos] = {}
        self._leaderless_streams = LeaderlessStreams(
            lambda name: name in logs.groups and _may_serve_without_leader(logs.groups[name])
        )

    def publish_advisories(self, jetstream: JetStream) -> Steps[None]:
        """Publish an advisory for each stream that has lost its quorum.

        Every remaining replica publishes its own lost-quorum advisory, because the stream has no leader to do so.
        """
        reported, self._reported_at, now = self._reported_at, {}, self._logs.now
        is_left_out = _is_leaderless(self._logs.groups[META], now) and self._roster.is_meta_leader_reported(now)
        self._logs.left_out = self._roster.peers_without_meta_leader(now) if is_left_out else set()
        for group in walk_values(self._logs.groups):
            now = self._logs.now
            is_lost = _is_quorum_lost(group, now)
            # A server that is cut off from a working cluster does not answer clients, because the other servers will.
            group.lacks_quorum = is_lost and not is_left_out
            if is_lost:
                last = reported.get(group.name)
                if last is None:
                    _reapply_entries_after_restart(group)
                if last is None or now - last >= TIMEOUT:
                    yield from self._report_lost_quorum(group, jetstream, again=last is not None)
                    last = now
                self._reported_at[group.name] = last
            yield 1
        for name in [*self._logs.groups, *self._leaderless_streams.hosts]:
            is_leaderless = name in self._logs.groups and _may_serve_without_leader(self._logs.groups[name])
            self._leaderless_streams.set_host(name, jetstream.local_replica_for_group(name) if is_leaderless else None)
            yield 1

    def _report_lost_quorum(self, group: Group, jetstream: JetStream, *, again: bool) -> Steps[None]:
        """Publish a lost-quorum advisory for a stream, or log a warning for the meta group.

        A non-voting member publishes no advisory, because it cannot know whether the group has a quorum.
        """
        raft, host = group.raft, jetstream.local_replica_for_group(group.name)
        if host is not None and raft.me in raft.peers and group.health is not ReplicaHealth.HALTED:
            yield from host.leader_advisory_publisher().publish_quorum_lost(again=again)
        elif group.name == META and not again:
            self._logs.log(Level.WARN, _ALONE)


def _may_serve_without_leader(group: Group) -> bool:
    return group.is_leaderless() and (group.lease is None or has_every_write(group.raft))


def _reapply_entries_after_restart(group: Group) -> None:
    """Apply the entries that a replica had applied before it restarted, so that it does not report an empty stream."""
    raft = group.raft
    if group.body_store is not None and group.health is ReplicaHealth.WHOLE and raft.commit < raft.last_index:
        group.learn_commit_from_journal()
        group.schedule_processing()


def _is_quorum_lost(group: Group, now: Nanos) -> bool:
    """Return whether the group has had no quorum for too long, or has not yet recovered from losing its quorum."""
    if group.lacks_quorum and not group.raft.leader:
        return True
    heard_at = (
        _last_quorum_contact(group.raft, now) if group.raft.role is Role.LEADER else group.last_leader_contact_time()
    )
    return now - heard_at >= TIMEOUT


def _is_leaderless(group: Group, now: Nanos) -> bool:
    """Return whether the group has had no known leader for at least two heartbeat intervals."""
    return not group.raft.leader and now - group.last_leader_contact_time() >= 2 * group.raft.state.config.heartbeat


def _last_quorum_contact(raft: Raft, now: Nanos) -> Nanos:
    """Return the last time at which the leader had contact with a quorum, counting the leader itself."""
    heard = [now if peer == raft.me else raft.state.progress[peer].heard_at for peer in raft.peers]
    return sorted(heard, reverse=True)[raft.state.members.quorum - 1]


@final
class LeaderlessStreams:
    """The leaderless streams for which this server serves direct gets, keyed by Raft group (CLU-RD-003).

    While a stream has a leader, only the leader responds to direct gets, so a direct get is as fresh as any other read.
    """

    def __init__(self, may_serve: Callable[[str], bool] = lambda _group: True) -> None:
        """``may_serve`` is asked for each request, because a group can get a leader at any time."""
        self._may_serve = may_serve
        self.hosts: dict[str, StreamHost] = {}
        self._subscriptions: dict[str, list[Subscription]] = {}

    def set_host(self, group: str, host: StreamHost | None) -> None:
        """Serve the direct gets of a group's stream from ``host``, or stop serving them if it is None."""
        if group in self.hosts and self.hosts[group] is not host:
            account = self.hosts.pop(group).account
            for subscription in self._subscriptions.pop(group):
                account.unsubscribe(subscription)
        if host is not None and group not in self.hosts and host.replica.stream.config.allow_direct:
            self.hosts[group] = host
            self._subscriptions[group] = direct_get_subscriptions(host.name, partial(self._serve_direct_get, group))
            host.account.add_subscriptions(self._subscriptions[group])

    def _serve_direct_get(self, group: str, message: Message) -> bool:
        """Serve a direct get. Look up the replica on each call, because installing a snapshot replaces it."""
        host = self.hosts[group]
        return (host.leading or self._may_serve(group)) and DirectGet(host, host.account).receive(message)
