"""The streams of one account: the cluster-wide stream assignments and the replicas hosted on this server."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from sys import intern
from typing import TYPE_CHECKING, final

from refjs.core.account.account import Account
from refjs.core.engine.server_quota import ServerQuota
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.api.request_order import RequestOrder
from refjs.core.jetstream.stream_totals import Reservations
from refjs.core.replica.metadata_entries import AssignStream, sanitize_file_name
from refjs.core.subject.grammar import is_valid_pattern, patterns_overlap
from refjs.core.subject.interest import Interest
from refjs.core.types.config import StreamConfig
from refjs.core.types.rng import Rng

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.stream.stream import Stream


@final
class AccountStreams:
    """The JetStream state of one account on this server."""

    def __init__(self, account: Account, server: ServerQuota) -> None:
        self.account = account
        self.assignments: dict[str, AssignStream] = {}
        self.quota = AccountQuota(account, self._find_local_stream, server)
        self.configs = self.quota.assigned.configs
        self.updates: dict[str, deque[Callable[[], None]]] = {}
        """The update requests that are waiting for an earlier change to the same stream to be committed, by stream
        name.
        """
        self._captured: Interest[str] = Interest()
        self.hosts: dict[str, StreamHost] = {}
        """The local replicas by stream name. Change them only with ``add_local_replica`` and ``pop_local_replica``."""
        self.hosted = Reservations()
        """The streams that have a replica on this server."""
        self.by_group: dict[str, AssignStream] = {}
        self._mirrors: dict[str, dict[str, None]] = {}
        """The names of the account's mirrors, by the name of the stream that they mirror."""
        self.offline: dict[str, str] = {}
        """The reason why each offline stream on this server cannot be served, by stream name (STR-CFG-038)."""
        self.offline_consumers: dict[tuple[str, str], str] = {}
        """The reason why each offline consumer cannot be served, by stream name and consumer name."""
        self.restored: dict[str, StreamHost] = {}
        """The streams that have been restored from a backup but are not yet in the metadata log, by group name."""
        self.request_order = RequestOrder()
        self.api_total = 0
        self.api_errors = 0

    def has_unusable_files(self, name: str) -> bool:
        """Return whether this server hosts the named stream but cannot use the stream's files."""
        host = self.hosts.get(name)
        return host is not None and host.log.hidden

    def record_assignment(self, assignment: AssignStream, config: StreamConfig) -> None:
        """Record a new or updated stream assignment and its configuration."""
        self._unindex_stream(assignment.name, _mirror_origin_name(config))
        self.assignments[assignment.name] = self.by_group[assignment.group] = assignment
        self.quota.register_stream(config)
        if assignment.name in self.hosts:
            self.hosted.set_stream(config)
        if _mirror_origin_name(config):
            self._mirrors.setdefault(_mirror_origin_name(config), {})[assignment.name] = None
        for subject in config.subjects:
            self._captured.insert(subject.encode(), assignment.name)

    def add_local_replica(self, host: StreamHost) -> None:
        """Record the local replica of an assigned stream."""
        self.hosts[host.name] = host
        self.hosted.set_stream(self.configs[host.name])
        self.quota.mark_usage_stale(host.name)

    def pop_local_replica(self, name: str) -> StreamHost | None:
        """Forget the local replica of a stream and return it, or return None if there is none."""
        self.hosted.remove_stream(name)
        self.quota.mark_usage_stale(name)
        return self.hosts.pop(name, None)

    def new_group_name(self, name: str, rng: Rng) -> str:
        """Generate a unique name for a stream's Raft group. The group name is a valid file name on any file system."""
        # Intern the group name, because ``Reader.text`` also interns the names that it decodes.
        return intern(f"{sanitize_file_name(self.account.name)}/{sanitize_file_name(name)}-{rng.token(8).decode()}")

    def remove(self, name: str) -> AssignStream | None:
        """Remove a stream from the account and return its assignment, or None if the stream is unknown."""
        self._unindex_stream(name, "")
        self.offline.pop(name, None)
        for key in [key for key in self.offline_consumers if key[0] == name]:
            del self.offline_consumers[key]
        self.quota.remove(name)
        return self.assignments.pop(name, None)

    def _unindex_stream(self, name: str, new_origin: str) -> None:
        """Remove a stream from the indexes. A mirror keeps its position if it continues to mirror ``new_origin``."""
        config = self.configs.get(name)
        if config is None:
            return
        del self.by_group[self.assignments[name].group]
        for subject in config.subjects:
            self._captured.remove(subject.encode(), name)
        origin = _mirror_origin_name(config)
        if origin and origin != new_origin:
            del self._mirrors[origin][name]
            if not self._mirrors[origin]:
                del self._mirrors[origin]

    def run_queued_updates(self, name: str, waiting: deque[Callable[[], None]]) -> None:
        """Run the queued updates of a stream in order, stopping when an update proposes another change."""
        while waiting and name not in self.updates:
            waiting.popleft()()
        if waiting:
            self.updates[name].extend(waiting)

    def discard_proposals(self) -> int:
        """Discard all uncommitted proposals, and return the number of queued updates that were dropped with them."""
        late = sum([len(waiting) for waiting in self.updates.values()])
        self.quota.proposed.clear()
        self.updates.clear()
        return late

    def overlaps(self, config: StreamConfig) -> bool:
        """Return whether the subjects in ``config`` overlap with the subjects of another stream (STR-CRT-005)."""
        known = self.configs.get(config.name)
        ours = [] if known is None else [subject.encode() for subject in known.subjects]
        colliding = (self._captured.overlapping_patterns(subject.encode()) for subject in config.subjects)
        return any(pattern not in ours for patterns in colliding for pattern in patterns)

    def has_stream_subject(self, pattern: bytes) -> bool:
        """Return whether ``pattern`` is one of the subjects of a stream."""
        return pattern in self._captured.overlapping_patterns(pattern)

    def names(self, subject: str) -> list[str]:
        """Return the sorted names of the streams whose subjects overlap with ``subject`` (STR-INF-012).

        An empty ``subject`` matches every stream.
        """
        wanted = subject.encode()
        if not wanted:
            return sorted(self.configs)
        if is_valid_pattern(wanted):
            return sorted(dict.fromkeys(self._captured.overlapping_items(wanted)))
        return sorted(
            name
            for name, config in self.configs.items()
            if any(patterns_overlap(wanted, captured.encode()) for captured in config.subjects)
        )

    def stream_and_mirror_names(self, name: str) -> list[str]:
        """Return the names of a stream and its mirrors, or an empty list if the stream has no mirrors (STR-INF-014)."""
        mirrors = self._mirrors.get(name)
        return [name, *mirrors] if mirrors else []

    def _find_local_stream(self, name: str) -> Stream | None:
        """Return the local replica of a stream, unless it is still being restored from a backup."""
        host = self.hosts.get(name)
        return None if host is None or host.restoring is not None else host.replica.stream

    def consumers(self) -> int:
        """Return the number of consumers that the account has on this server."""
        return sum(len(host.replica.consumers) for host in self.hosts.values())


def _mirror_origin_name(config: StreamConfig) -> str:
    """Return the name of the stream in the same account that ``config`` mirrors, or an empty string."""
    return config.mirror.name if config.mirror is not None and config.mirror.external is None else ""
