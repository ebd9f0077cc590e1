"""Summarises the state of a cluster of cores, from which the roles in actions are resolved."""

from collections.abc import Sequence
from typing import NamedTuple, final

from refjs.conform.clusters import actions
from refjs.conform.clusters.actions import OWNER, Action, Verb
from refjs.conform.clusters.servers import Cores
from refjs.core.cluster.groups.logs import META


class StreamFacts(NamedTuple):
    """A stream's servers. During a move, ``holders`` also has the servers that the stream is leaving."""

    peers: Sequence[str]
    holders: Sequence[str]
    leader: str = ""
    consumers: Sequence[str] = ()
    has_small_consumer: bool = False
    """Whether a consumer has fewer replicas than the stream, so that any of the stream's servers may have it."""


@final
class Overview:
    """The servers and streams of a cluster. While a group has no leader, its last known state is kept."""

    def __init__(self, cores: Cores) -> None:
        self._cores = cores
        self.layout = cores.layout
        self.members: list[str] = list(cores.tags)
        self.meta_leader = ""
        self.streams: dict[str, StreamFacts] = {}
        self.refresh_from_leaders()

    @property
    def running_servers(self) -> list[str]:
        """The running servers."""
        return sorted(self._cores.cluster.nodes)

    @property
    def down(self) -> list[str]:
        """The members that are not running."""
        return [each for each in self.members if each not in self.running_servers]

    def has_majority_without_leader(self) -> bool:
        """Return whether the meta group or a stream has no leader, although most of its servers are running."""
        groups = [(self.meta_leader, self.members), *((each.leader, each.peers) for each in self.streams.values())]
        return any(not leader and 2 * len({*peers} & {*self.running_servers}) > len(peers) for leader, peers in groups)

    @property
    def next_server_name(self) -> str:
        """The name for a new server."""
        return f"n{len(self._cores.tags) + 1}"

    def refresh_from_leaders(self) -> None:
        """Read the state from the leaders."""
        cluster = self._cores.cluster
        self.meta_leader = cluster.leader()
        if self.meta_leader:
            self._read_metadata()
        for name, facts in self.streams.items():
            leader = cluster.leader(f"{OWNER}/{name}-")
            jetstream = cluster.nodes[leader].broker.jetstream if leader else None
            self.streams[name] = facts._replace(leader=leader)
            if jetstream is not None:
                replica = jetstream.streams[OWNER].hosts[name].replica
                # The consumers of mirrors and sources have random names.
                named = [
                    each for each in replica.consumers.values() if not (each.config.direct or each.config.sourcing)
                ]
                configs = {each.name: each.config for each in named}
                self.streams[name] = self.streams[name]._replace(
                    consumers=sorted(configs),
                    has_small_consumer=any(0 < each.num_replicas < len(facts.peers) for each in configs.values()),
                )

    def _read_metadata(self) -> None:
        node, before = self._cores.cluster.nodes[self.meta_leader], self.streams
        assert node.broker.jetstream is not None, "every server has JetStream"
        known = node.broker.jetstream.streams[OWNER]
        self.members, self.streams = sorted(node.group(META).raft.members.everybody()), {}
        for name, each in sorted(known.assignments.items()):
            facts = StreamFacts(sorted(each.peers), sorted(each.replica_servers()))
            self.streams[name] = facts._replace(consumers=before[name].consumers) if name in before else facts

    def target_server_of_action(self, action: Action) -> str | None:
        """Return the server that an action is about, or None if no server fits, so that the action is impossible."""
        if action.do is Verb.ADD:
            return self.next_server_name
        if not action.server:
            return ""
        fitting = self.servers_with_role(action.server)
        if action.do in (Verb.START, Verb.START_EMPTY):
            fitting = [each for each in fitting if each in self.down]
        elif action.do is not Verb.REQUEST:
            fitting = [each for each in fitting if each in self.running_servers and len(self.running_servers) > 1]
        return fitting[0] if fitting else None

    def servers_with_role(self, role: str) -> list[str]:
        """Return the servers that have a role. A role may also be the name of a server."""
        roles = {
            actions.META_LEADER: [self.meta_leader] if self.meta_leader else [],
            actions.META_FOLLOWER: [each for each in self.running_servers if each != self.meta_leader],
            actions.ABSENTEE: self.down,
        }
        for name, facts in self.streams.items():
            roles[actions.LEADER + name] = [facts.leader] if facts.leader else []
            roles[actions.FOLLOWER + name] = [each for each in facts.peers if each != facts.leader]
            roles[actions.OUTSIDER + name] = [each for each in self.members if each not in facts.holders]
        return roles.get(role, [role] if role in self.members else [])
