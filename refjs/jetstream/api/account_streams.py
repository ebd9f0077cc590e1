"""The streams of one account: all that are assigned anywhere, and the hosts of those kept on this server."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from sys import intern
from typing import TYPE_CHECKING, Final, final

from refjs.account.account import Account
from refjs.engine.server_quota import ServerQuota
from refjs.jetstream.account_quota import AccountQuota
from refjs.jetstream.api.request_order import RequestOrder
from refjs.replica.metadata_entries import AssignStream
from refjs.subject.grammar import collides
from refjs.subject.interest import Interest
from refjs.types.config import StreamConfig
from refjs.types.rng import Rng

if TYPE_CHECKING:
    from refjs.jetstream.streams.stream_host import StreamHost
    from refjs.stream.stream import Stream

_LEGIBLE_MAX: Final = 100


@final
class AccountStreams:
    """What JetStream knows of one account."""

    def __init__(self, account: Account, server: ServerQuota) -> None:
        self.account = account
        self.assignments: dict[str, AssignStream] = {}
        self.configs: dict[str, StreamConfig] = {}
        self.coming: dict[str, StreamConfig] = {}
        """New streams that are proposed here and not agreed yet: they count already."""
        self.updates: dict[str, deque[Callable[[], None]]] = {}
        """Streams of which a change is proposed here and not agreed yet, and the updates that wait for that."""
        self._captured: Interest[str] = Interest()
        self.hosts: dict[str, StreamHost] = {}
        self.quota = AccountQuota(account, self._kept, self.configs, server)
        self.offline: dict[str, str] = {}
        """Why streams are not served that are kept here (STR-CFG-038)."""
        self.offline_consumers: dict[tuple[str, str], str] = {}
        """Why consumers are not served, by stream and name."""
        self.restored: dict[str, StreamHost] = {}
        """The hosts of streams that are filled already, and about to be assigned, by group."""
        self.request_order = RequestOrder()
        self.api_total = 0
        self.api_errors = 0

    def is_hidden(self, name: str) -> bool:
        """Tell whether a stream is kept here whose files cannot be used."""
        host = self.hosts.get(name)
        return host is not None and host.log.hidden

    def assign(self, assignment: AssignStream, config: StreamConfig) -> None:
        """Note that a stream exists with ``config``, or has it now."""
        self._release(assignment.name)
        self.assignments[assignment.name] = assignment
        self.configs[assignment.name] = config
        for subject in config.subjects:
            self._captured.insert(subject.encode(), assignment.name)

    def new_group(self, name: str, rng: Rng) -> str:
        """Return a name that no other group has, and that any disk takes for a file's."""
        return intern(f"{_legible(self.account.name)}/{_legible(name)}-{rng.token(8).decode()}")  # as ``Reader.text``

    def remove(self, name: str) -> AssignStream | None:
        """Note that a stream exists no more; return what was known of it."""
        self._release(name)
        self.offline.pop(name, None)
        for key in [key for key in self.offline_consumers if key[0] == name]:
            del self.offline_consumers[key]
        self.configs.pop(name, None)
        return self.assignments.pop(name, None)

    def _release(self, name: str) -> None:
        config = self.configs.get(name)
        if config is not None:
            for subject in config.subjects:
                self._captured.remove(subject.encode(), name)

    def go_on(self, name: str, waiting: deque[Callable[[], None]]) -> None:
        """Let those go on that waited for a change of the stream, until one of them has proposed the next."""
        while waiting and name not in self.updates:
            waiting.popleft()()
        if waiting:
            self.updates[name].extend(waiting)

    def forget_proposals(self) -> int:
        """Forget what is proposed and not agreed; return how many updates waited for that, and go on no more."""
        late = sum([len(waiting) for waiting in self.updates.values()])
        self.coming.clear()
        self.updates.clear()
        return late

    def expected(self) -> dict[str, StreamConfig]:
        """Return the configurations of all streams, those that are coming among them."""
        return {**self.coming, **self.configs} if self.coming else self.configs

    def overlaps(self, config: StreamConfig) -> bool:
        """Tell whether another stream captures a subject of ``config`` (STR-CRT-005)."""
        known = self.configs.get(config.name)
        ours = [] if known is None else [subject.encode() for subject in known.subjects]
        colliding = (self._captured.patterns_colliding(subject.encode()) for subject in config.subjects)
        return any(pattern not in ours for patterns in colliding for pattern in patterns)

    def names(self, subject: str) -> list[str]:
        """Return the names of the streams that capture something of ``subject`` (empty: all), sorted (STR-INF-012)."""
        wanted = subject.encode()
        return sorted(
            name
            for name, config in self.configs.items()
            if not wanted or any(collides(wanted, captured.encode()) for captured in config.subjects)
        )

    def alternates(self, name: str) -> list[str]:
        """Return the stream and its mirrors, none where it has no mirror (STR-INF-014)."""
        mirrors = [
            each.name
            for each in self.configs.values()
            if each.mirror is not None and each.mirror.name == name and each.mirror.external is None
        ]
        return [name, *mirrors] if mirrors else []

    def _kept(self) -> list[Stream]:
        """Return the streams that are kept here, but for those that a restore counts itself."""
        return [host.replica.stream for host in self.hosts.values() if host.restoring is None]

    def consumers(self) -> int:
        """Return how many consumers the account has on this server."""
        return sum(len(host.replica.consumers) for host in self.hosts.values())


def _legible(name: str) -> str:
    """Return what of ``name`` may stand in the name of a file: clients choose it freely (STR-CFG-001)."""
    return "".join(
        char if char.isascii() and (char.isalnum() or char in "$_-") else "_" for char in name[:_LEGIBLE_MAX]
    )
