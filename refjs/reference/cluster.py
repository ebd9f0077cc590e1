"""Models where a cluster keeps its streams, and which requests work while servers are down.

Each method returns when the cluster has settled, so the model has no elections and no changes in progress. An update
settles only if a majority of the stream's old servers and all of its new servers are up. The model also remembers the
tags of a server that is down, whereas a real meta leader forgets them when it restarts.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from refjs.reference.errors import ApiError
from refjs.reference.stream import PubAck

NO_PEERS: Final = ApiError(10005, "no suitable peers for placement")
UNAVAILABLE: Final = ApiError(10008, "JetStream system temporarily unavailable")
NOT_A_PEER: Final = ApiError(10040, "peer not a member")
NOT_A_SERVER: Final = ApiError(10044, "server is not a member of the cluster")
STREAM_NOT_FOUND: Final = ApiError(10059, "stream not found")
NO_REPLACEMENT: Final = ApiError(10075, "peer remap failed")
OFFLINE: Final = ApiError(10118, "stream is offline")
MOVE_AND_SCALE: Final = ApiError(10123, "can not move and scale a stream in a single update")


@dataclass
class Assignment:
    """What the meta group knows about a stream, and the stream's last sequence."""

    num_replicas: int
    tags: list[str]
    servers: list[str]
    last_seq: int = 0


class ClusterInfo(NamedTuple):
    """The sorted names of a stream's servers, and whether one of them is the leader (CLU-INF-001)."""

    servers: list[str]
    has_leader: bool


class Cluster:
    """The servers of a cluster, each with its tags, and the streams of one account."""

    def __init__(self, servers: Mapping[str, Sequence[str]]) -> None:
        self.servers = dict(servers)
        self.down: set[str] = set()
        self.waiting: set[str] = set()
        """The restarted servers that are waiting for a meta leader before they start their replicas."""
        self.streams: dict[str, Assignment] = {}
        self.preferred: Sequence[str] = ()
        """The servers that win a tie. A real cluster decides by free space, load and leadership (CLU-PLC-003)."""

    # -- servers ------------------------------------------------------------------------------------------------

    def stop(self, server: str) -> None:
        """Shut a server down. It stays a member, and its streams stay assigned to it."""
        self.down.add(server)

    def start(self, server: str) -> None:
        """Start a server again. It catches up with every group that has a leader (CLU-REC-001)."""
        self.down.discard(server)
        self.waiting = set() if self.has_quorum(self.servers) else self.waiting | {server}
        for stream in self.streams.values():  # This server may now replace one that was removed earlier.
            if len(stream.servers) < stream.num_replicas and not self.waiting:
                stream.servers = self.choose(stream.num_replicas, stream.tags, stream.servers) or stream.servers

    def has_quorum(self, group: Iterable[str]) -> bool:
        """Return whether more than half of a group's servers are up, so that the group has a leader."""
        members = set(group)
        return len(members - self.down) > len(members) / 2

    def serving(self, stream: Assignment) -> list[str]:
        """Return the servers that are running a replica of the stream."""
        return [each for each in stream.servers if each not in self.down | self.waiting]

    def has_leader(self, stream: Assignment) -> bool:
        """Return whether a quorum of the stream's replicas is running."""
        return len(self.serving(stream)) > len(stream.servers) / 2

    def remove_server(self, server: str) -> ApiError | None:
        """Remove a server for good. Its streams get another server, or else keep fewer replicas (CLU-MET-007)."""
        if server not in self.servers:
            return NOT_A_SERVER
        del self.servers[server]
        for stream in self.streams.values():
            others = [each for each in stream.servers if each != server]
            if others and server in stream.servers:
                stream.servers = self.choose(stream.num_replicas, stream.tags, others) or others
        return None

    # -- placement ----------------------------------------------------------------------------------------------

    def choose(self, count: int, tags: Sequence[str], keep: Sequence[str] = (), without: str = "") -> list[str]:
        """Return ``count`` servers that have all ``tags``, or an empty list if there are too few (CLU-PLC-001).

        The servers in ``keep`` come first, because they have the messages. Servers that are up come next. A majority
        of the chosen servers must be up or in ``keep`` (CLU-PLC-002).
        """
        suitable = [name for name, own in self.servers.items() if set(tags) <= set(own) and name != without]
        suitable.sort(key=lambda name: (name not in keep, name in self.down, name not in self.preferred))
        usable = [name for name in suitable[:count] if name in keep or name not in self.down]
        return sorted(suitable[:count]) if len(suitable) >= count and len(usable) > count / 2 else []

    def add_stream(self, name: str, num_replicas: int = 1, tags: Sequence[str] = ()) -> ApiError | None:
        """Create a stream with a new name, on servers of which a majority is up (CLU-PLC-002)."""
        if not self.has_quorum(self.servers):
            return UNAVAILABLE
        servers = self.choose(num_replicas, tags)
        if not servers:
            return NO_PEERS
        self.streams[name] = Assignment(num_replicas, list(tags), servers)
        return None

    def update_stream(self, name: str, num_replicas: int = 1, tags: Sequence[str] = ()) -> ApiError | None:
        """Scale a stream, or move it to the servers with other tags. The messages stay (CLU-CHG-001, CLU-CHG-003)."""
        if error := self._check_can_change_stream(name):
            return error
        stream = self.streams[name]
        if not self.serving(stream):
            return OFFLINE
        if tags and list(tags) != stream.tags and num_replicas != stream.num_replicas:
            return MOVE_AND_SCALE
        servers = self.choose(num_replicas, tags, stream.servers)
        if not servers:
            return NO_PEERS
        stream.num_replicas, stream.tags, stream.servers = num_replicas, list(tags), servers
        return None

    def remove_peer(self, name: str, server: str) -> ApiError | None:
        """Replace one of a stream's servers. Unlike ``remove_server``, this needs a replacement (CLU-CHG-005)."""
        if error := self._check_can_change_stream(name):
            return error
        stream = self.streams[name]
        if server not in stream.servers or server not in self.servers:
            return NOT_A_PEER
        servers = self.choose(stream.num_replicas, stream.tags, stream.servers, without=server)
        if not servers:
            return NO_REPLACEMENT
        stream.servers = servers
        return None

    def delete_stream(self, name: str) -> ApiError | None:
        """Delete a stream. Servers that are down delete their replicas when they return."""
        error = self._check_can_change_stream(name)
        if error is None:
            del self.streams[name]
        return error

    def _check_can_change_stream(self, name: str) -> ApiError | None:
        """Return why the meta leader cannot change a stream (CLU-MET-005, CLU-RD-005)."""
        if not self.has_quorum(self.servers):
            return UNAVAILABLE
        return None if name in self.streams else STREAM_NOT_FOUND

    # -- requests while servers are down ------------------------------------------------------------------------

    def stream_names(self) -> list[str] | ApiError:
        """Return the names of all streams, including offline ones. The meta leader answers (CLU-RD-001)."""
        return sorted(self.streams) if self.has_quorum(self.servers) else UNAVAILABLE

    def stream_info(self, name: str) -> ClusterInfo | ApiError:
        """Describe a stream. If no replica is running, the meta leader returns an error (CLU-RD-002, CLU-RD-004)."""
        stream = self.streams.get(name)
        if stream is None or not self.serving(stream):
            return self._check_can_change_stream(name) or OFFLINE
        return ClusterInfo(stream.servers, self.has_leader(stream))

    def purge(self, name: str) -> ApiError | None:
        """Purge a stream. Like every other request about messages or consumers, this needs the stream's leader."""
        info = self.stream_info(name)
        if isinstance(info, ApiError):
            return info
        return None if info.has_leader else UNAVAILABLE

    def publish(self, name: str) -> PubAck | None:
        """Store a message, or return None if no server responds. This needs no meta leader (CLU-PUB-001)."""
        stream = self.streams.get(name)
        if stream is None or not self.has_leader(stream):
            return None
        stream.last_seq += 1
        return PubAck(stream.last_seq)
