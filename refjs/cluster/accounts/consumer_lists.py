"""Tells the servers without a replica which consumers a stream has, so that they can list them while it is offline.

Consumers are stored in the log of their stream, and not in the metadata. A stream's leader therefore sends the changes
with each status message. The lists are kept only in memory, and a restarted server gets them from the other servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.cluster.accounts.notes import CONSUMERS, NoteReceiver, Notes
from refjs.engine.cluster_state import ConsumerList
from refjs.storage.codec import Reader, Writer
from refjs.types.config import ConsumerConfig
from refjs.types.plain import encode_config
from refjs.types.units import ServerId

if TYPE_CHECKING:
    from refjs.broker.broker import Broker
    from refjs.jetstream.streams.stream_host import StreamHost


@final
class ConsumerLists(NoteReceiver):
    """Keeps ``lists``, which has the last known consumers of each stream by the name of its Raft group."""

    def __init__(self, notes: Notes, broker: Broker, lists: dict[str, ConsumerList]) -> None:
        self._notes = notes
        self._broker = broker
        self._lists = lists
        self._sent: dict[str, dict[str, ConsumerConfig]] = {}
        """The consumers that this server has reported for each stream that it leads."""

    def send_changes(self) -> None:
        """Report the changes in the streams that this server leads and that some other server lacks."""
        jetstream, peers = self._broker.jetstream, list(self._notes.peers)
        sent, self._sent = self._sent, {}
        for streams in () if jetstream is None else jetstream.streams.values():
            for host in streams.hosts.values():
                if host.leading and any(peer not in host.assignment.peers for peer in peers):
                    self._report(host, sent.get(host.assignment.group), peers)

    def _report(self, host: StreamHost, before: dict[str, ConsumerConfig] | None, peers: list[ServerId]) -> None:
        group, consumers = host.assignment.group, host.replica.consumers
        self._sent[group] = now = {name: each.config for name, each in consumers.items() if not each.config.direct}
        if now == before:
            return
        changed = [name for name, config in now.items() if before is None or before.get(name) is not config]
        added = {name: (consumers[name].created, encode_config(now[name])) for name in changed}
        removed = [name for name in before or () if name not in now]
        self._apply(group, added, removed, is_complete=before is None)
        self._send(peers, group, added, removed, is_complete=before is None)

    def _send(
        self, peers: list[ServerId], group: str, added: ConsumerList, removed: list[str], *, is_complete: bool
    ) -> None:
        out = Writer()
        out.text(group)
        out.flag(is_complete)
        out.texts(removed)
        out.u64(len(added))
        for name, (created, config) in added.items():
            out.text(name)
            out.i64(created)
            out.blob(config)
        self._notes.send(peers, CONSUMERS, out)

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic != CONSUMERS:
            return
        group, is_complete, removed = body.text(), body.flag(), body.texts()
        added: ConsumerList = {}
        for _ in range(body.count()):
            name = body.text()
            added[name] = body.i64(), body.blob()
        if group not in self._sent:
            self._apply(group, added, removed, is_complete=is_complete)

    def _apply(self, group: str, added: ConsumerList, removed: list[str], *, is_complete: bool) -> None:
        if is_complete:
            self._lists[group] = {}
        known = self._lists.get(group)
        if known is not None:
            known.update(added)
            for name in removed:
                known.pop(name, None)

    def peer_up(self, peer: ServerId) -> None:
        """Send the lists of the streams that this server leads, and of those whose servers cannot send them."""
        jetstream, view = self._broker.jetstream, self._broker.engine.cluster_view
        for each in jetstream.assignments() if jetstream is not None and self._lists else []:
            if each.group in self._sent or (each.group in self._lists and view.all_offline(each)):
                self._send([peer], each.group, self._lists[each.group], [], is_complete=True)

    def forget_deleted(self) -> None:
        """Drop the lists of deleted streams. Call this only while the server's metadata is current."""
        jetstream = self._broker.jetstream
        if self._lists:
            groups = set() if jetstream is None else {each.group for each in jetstream.assignments()}
            for group in [group for group in self._lists if group not in groups]:
                del self._lists[group]
