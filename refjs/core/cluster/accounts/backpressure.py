"""Bounds the entries that a stream's leader has proposed and not applied yet (STR-PUB-010).

A leader cannot stop reading from a route, because the acknowledgements of its followers arrive there too. It therefore
tells the other servers when a stream's backlog is full and when it has drained. Each server pauses its own publishers.
"""

from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.cluster.accounts.notes import BACKLOG, NoteReceiver, Notes
from refjs.core.cluster.groups.group import Group
from refjs.core.engine.router import RouteTo
from refjs.core.storage.codec import Reader, Writer
from refjs.core.subject.grammar import matches
from refjs.core.types.units import ServerId, Subject

_SUBJECTS_MAX: Final = 16
"""A note names no more subjects. For a stream with more, all of the account's messages to its leader are paused."""


@final
class _RemoteBacklog:
    """The full backlog of a stream that another server leads."""

    def __init__(self, leader: ServerId, account: str, subjects: list[Subject]) -> None:
        self.leader = leader
        self.account = account
        self.subjects = subjects
        self.is_drained = False

    def persists(self) -> bool:
        """Return whether the publishers must still wait."""
        return not self.is_drained


@final
class Backpressure(NoteReceiver):
    """The full backlogs of this server's Raft groups and of those on other servers."""

    def __init__(self, notes: Notes, broker: Broker) -> None:
        self._notes = notes
        self._broker = broker
        self._flow = broker.engine.flow
        self.own: dict[str, Group] = {}
        self.remote: dict[str, _RemoteBacklog] = {}

    def report_full_backlog(self, group: Group) -> None:
        """Pause the publisher whose turn has just added to the full backlog of ``group``."""
        self._flow.backlog = group.is_backlog_undrained
        if self.own.get(group.name) is not group:
            self.own[group.name] = group
            self._notes.send(list(self._notes.peers), BACKLOG, self._encode_note(group.name, is_full=True))

    def report_drained_backlogs(self) -> None:
        """Let the publishers on other servers continue."""
        for name in [name for name, group in self.own.items() if not group.is_backlog_undrained()]:
            del self.own[name]
            self._notes.send(list(self._notes.peers), BACKLOG, self._encode_note(name, is_full=False))

    def _encode_note(self, group: str, *, is_full: bool) -> Writer:
        jetstream, body = self._broker.jetstream, Writer()
        host = jetstream.local_replica_for_group(group) if is_full and jetstream is not None else None
        subjects = [] if host is None else list(host.replica.stream.config.subjects)
        body.text(group)
        body.text("" if host is None else host.account.name)
        body.text(" ".join(subjects) if len(subjects) <= _SUBJECTS_MAX else ">")
        return body

    def check_routed_message(self, routed: RouteTo) -> None:
        """Pause the publisher of a message that goes to a stream with a full backlog."""
        for backlog in self.remote.values():
            is_same = (backlog.leader, backlog.account) == (routed.peer, routed.account)
            if is_same and any(matches(each, routed.message.target) for each in backlog.subjects):
                self._flow.backlog = backlog.persists

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic != BACKLOG:
            return
        group, account, subjects = body.text(), body.text(), body.text().encode().split()
        known = self.remote.get(group)
        if known is not None and (subjects or known.leader == sender):  # A former leader's note can arrive late.
            self.remote.pop(group).is_drained = True
        if subjects:
            self.remote[group] = _RemoteBacklog(sender, account, subjects)

    def on_peer_online(self, peer: ServerId) -> None:
        for name in self.own:
            self._notes.send([peer], BACKLOG, self._encode_note(name, is_full=True))

    def on_peer_offline(self, peer: ServerId) -> None:
        for name in [name for name, backlog in self.remote.items() if backlog.leader == peer]:
            self.remote.pop(name).is_drained = True
