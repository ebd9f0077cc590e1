"""Tells the other servers which consumers a stream has, so that they can list them while it has no leader.

Consumers are stored in the log of their stream, and not in the metadata. A stream's leader therefore reports each new
or deleted consumer at once, and all other changes with its next status message. The lists are kept only in memory, and
a restarted server gets them from the other servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.cluster.accounts.notes import CONSUMERS, NoteReceiver, Notes
from refjs.core.engine.cluster_state import ConsumerList
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.config import ConsumerConfig
from refjs.core.types.units import ServerId

if TYPE_CHECKING:
    from refjs.core.broker.broker import Broker
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.replica.metadata_entries import AssignStream


@final
class ConsumerLists(NoteReceiver):
    """Keeps ``lists``, which has the last known consumers of each stream by the name of its Raft group."""

    def __init__(self, notes: Notes, broker: Broker, lists: dict[str, ConsumerList]) -> None:
        self._notes = notes
        self._broker = broker
        self._lists = lists
        self._sent: dict[str, dict[str, ConsumerConfig]] = {}
        """The consumers that this server has reported for each stream that it leads."""

    def send_consumer_list_changes(self) -> None:
        """Report the changes in the streams that this server leads and that some other server lacks."""
        jetstream, peers = self._broker.jetstream, list(self._notes.peers)
        sent, self._sent = self._sent, {}
        for streams in () if jetstream is None else jetstream.streams.values():
            for host in streams.hosts.values():
                if self._must_report_to_peers(host, peers):
                    self._report_consumer_changes(host, sent.get(host.assignment.group), peers)

    def flush_consumer_reports(self, noted: list[tuple[str, str, str]]) -> None:
        """Report the consumers in ``noted``, each given by account, stream and name, and empty the list."""
        jetstream, peers = self._broker.jetstream, list(self._notes.peers)
        for account, stream, name in noted:
            streams = None if jetstream is None else jetstream.streams.get(account)
            host = None if streams is None else streams.hosts.get(stream)
            if host is not None and self._must_report_to_peers(host, peers):
                self._report_consumer_changes(host, self._sent.get(host.assignment.group), peers, [name])
        noted.clear()

    def _must_report_to_peers(self, host: StreamHost, peers: list[ServerId]) -> bool:
        # Replicas trust a report more than their own log, so a stream that has been reported once is kept up to date.
        is_wanted = host.assignment.group in self._lists or any(peer not in host.assignment.peers for peer in peers)
        return host.leading and is_wanted

    def _report_consumer_changes(
        self,
        host: StreamHost,
        sent: dict[str, ConsumerConfig] | None,
        peers: list[ServerId],
        names: list[str] | None = None,
    ) -> None:
        """Report how the consumers ``names``, or else all consumers, differ from what has been ``sent``."""
        group, consumers, is_complete = host.assignment.group, host.replica.consumers, sent is None
        self._sent[group] = known = {} if sent is None else sent
        added: ConsumerList = {}
        removed: list[str] = []
        for name in [*consumers, *known] if names is None or is_complete else names:
            consumer = consumers.get(name)
            if consumer is None and known.pop(name, None) is not None:
                removed.append(name)
            elif consumer is not None and not consumer.config.direct and known.get(name) is not consumer.config:
                known[name], added[name] = consumer.config, (consumer.created, consumer.encode_config())
        if added or removed or is_complete:
            self._apply_report(group, added, removed, is_complete=is_complete)
            self._send_report(peers, group, added, removed, is_complete=is_complete)

    def _send_report(
        self, peers: list[ServerId], group: str, added: ConsumerList, removed: list[str], *, is_complete: bool
    ) -> None:
        out = Writer()
        out.text(group)
        out.write_bool(is_complete)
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
        group, is_complete, removed = body.text(), body.read_bool(), body.texts()
        added: ConsumerList = {}
        for _ in range(body.count()):
            name = body.text()
            added[name] = body.i64(), body.blob()
        # If this server still leads the stream, the note is outdated, and its next report is a complete correction.
        self._sent.pop(group, None)
        self._apply_report(group, added, removed, is_complete=is_complete)

    def _apply_report(self, group: str, added: ConsumerList, removed: list[str], *, is_complete: bool) -> None:
        if is_complete:
            self._lists[group] = {}
        known = self._lists.get(group)
        if known is not None:
            known.update(added)
            for name in removed:
                known.pop(name, None)

    def on_peer_online(self, peer: ServerId) -> None:
        """Send the lists of the streams that this server leads, and of those whose servers cannot send them."""
        jetstream = self._broker.jetstream
        for each in jetstream.assignments() if jetstream is not None and self._lists else []:
            if each.group in self._sent or (each.group in self._lists and self._must_relay_leaderless_list(each)):
                self._send_report([peer], each.group, self._lists[each.group], [], is_complete=True)

    def _must_relay_leaderless_list(self, assignment: AssignStream) -> bool:
        """Return whether a stream can have no leader, and this server must pass on the last report instead."""
        engine = self._broker.engine
        view, leads_meta = engine.cluster_view, engine.cluster_view.meta_leader() == engine.options.server_name
        return view.all_offline(assignment) or (leads_meta and not view.has_running_majority(assignment))

    def drop_deleted_streams(self) -> None:
        """Drop the lists of deleted streams. Call this only while the server's metadata is current."""
        jetstream = self._broker.jetstream
        if self._lists:
            groups = set() if jetstream is None else {each.group for each in jetstream.assignments()}
            for group in [group for group in self._lists if group not in groups]:
                del self._lists[group]
