"""Tells the other servers which consumers a stream has, so that they can list them while it has no leader.

Consumers are stored in the log of their stream, and not in the metadata. A stream's leader therefore reports each new
or deleted consumer at once, and all other changes with its next status message. The lists are kept only in memory, and
a restarted server gets them from the other servers.

A long list is sent in parts. The receiver keeps its previous list until it has all parts, and applies the changes that
are reported meanwhile to both lists.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, final

from refjs.core.cluster.accounts.notes import CONSUMERS, CONSUMERS_PART, NoteReceiver, Notes
from refjs.core.engine.cluster_state import ConsumerList
from refjs.core.engine.jobs import JobQueue
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.config import ConsumerConfig
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import Steps
from refjs.core.types.units import ServerId

if TYPE_CHECKING:
    from refjs.core.broker.broker import Broker
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.replica.metadata_entries import AssignStream

_CONSUMER_WORK: Final = 2
"""The work of sending one consumer."""


@final
class _Report:
    """Consumers that a stream has gained or lost. A report that ``is_complete`` ends a list of all its consumers."""

    def __init__(self, group: str, added: ConsumerList, removed: list[str], *, is_complete: bool = False) -> None:
        self.group = group
        self.added = added
        self.removed = removed
        self.is_complete = is_complete


@final
class ConsumerLists(NoteReceiver):
    """Keeps ``lists``, which has the last known consumers of each stream by the name of its Raft group."""

    def __init__(self, notes: Notes, broker: Broker, lists: dict[str, ConsumerList]) -> None:
        self._notes = notes
        self._broker = broker
        self._lists = lists
        self._sent: dict[str, dict[str, ConsumerConfig]] = {}
        """The consumers that this server has reported for each stream that it leads."""
        self._unfinished: dict[str, dict[ServerId, tuple[int, ConsumerList]]] = {}
        """The number of parts and the consumers of each list that is still arriving, by group and sender."""
        self._sending = JobQueue(broker.engine.timers, broker.engine.turn)

    def send_consumer_list_changes(self) -> Steps[None]:
        """Report the changes in the streams that this server leads and that some other server lacks."""
        jetstream, limits = self._broker.jetstream, self._broker.engine.turn.limits
        unserved = dict.fromkeys(self._sent)
        for host in () if jetstream is None else jetstream.walk_local_replicas():
            group = host.assignment.group
            unserved.pop(group, None)
            names = [*host.replica.consumers, *self._sent[group]] if group in self._sent else []
            for start in range(0, len(names) or 1, limits.work):
                self._report_consumer_changes(host, names[start : start + limits.work])
                yield min(len(names) + 1, limits.work)
        for group in unserved:
            self._sent.pop(group, None)

    def flush_consumer_reports(self, noted: list[tuple[str, str, str]]) -> None:
        """Report the consumers in ``noted``, each given by account, stream and name, and empty the list."""
        jetstream = self._broker.jetstream
        for account, stream, name in noted:
            streams = None if jetstream is None else jetstream.streams.get(account)
            host = None if streams is None else streams.hosts.get(stream)
            if host is not None:
                self._report_consumer_changes(host, [name])
        noted.clear()

    def _must_report_to_peers(self, host: StreamHost) -> bool:
        # Replicas trust a report more than their own log, so a stream that has been reported once is kept up to date.
        assignment = host.assignment
        return host.leading and (
            assignment.group in self._lists or any(peer not in assignment.peers for peer in self._notes.peers)
        )

    def _report_consumer_changes(self, host: StreamHost, names: list[str]) -> None:
        """Report how the consumers ``names`` differ from what has been sent. The first report lists all consumers."""
        group, receivers = host.assignment.group, [self._notes.me, *self._notes.peers]
        if not self._must_report_to_peers(host):
            self._sent.pop(group, None)
        elif group not in self._sent:
            sent = self._sent[group] = {}
            self._sending.run(self._send_first_list(host, sent, receivers))
        else:
            report = _compare_consumers(host, self._sent[group], names)
            if report.added or report.removed:
                self._send_report(receivers, report)

    def _send_first_list(self, host: StreamHost, sent: dict[str, ConsumerConfig], to: list[ServerId]) -> Steps[None]:
        group = host.assignment.group

        def describe(names: list[str]) -> ConsumerList | None:
            if self._sent.get(group) is sent and not host.leading:
                del self._sent[group]
            if self._sent.get(group) is not sent:
                return None
            fresh: dict[str, ConsumerConfig] = {}
            added = _compare_consumers(host, fresh, names).added
            sent.update(fresh)
            return added

        yield from self._send_list(to, group, list(host.replica.consumers), describe)

    def _send_list(
        self, to: list[ServerId], group: str, names: list[str], describe: Callable[[list[str]], ConsumerList | None]
    ) -> Steps[None]:
        """Send the consumers ``names`` as a complete list, unless ``describe`` returns None for one of its parts."""
        engine = self._broker.engine
        has_parts = engine.cluster_view.rules >= RULES_11  # An older server needs the list in one note.
        size = engine.turn.limits.share(_CONSUMER_WORK) if has_parts else len(names) + 1
        for number, start in enumerate(range(0, len(names) or 1, size)):
            added = describe(names[start : start + size])
            if added is None:
                return
            report = _Report(group, added, [], is_complete=start + size >= len(names))
            self._send_report(to, report, None if len(names) <= size else number)
            yield _CONSUMER_WORK * len(added) + 1

    def _send_report(self, to: list[ServerId], report: _Report, part: int | None = None) -> None:
        if self._notes.me in to:
            self._apply_report(self._notes.me, report, part)
        out = Writer()
        if part is not None:
            out.u64(part)
        out.text(report.group)
        out.write_bool(report.is_complete)
        out.texts(report.removed)
        out.u64(len(report.added))
        for name, (created, config) in report.added.items():
            out.text(name)
            out.i64(created)
            out.blob(config)
        self._notes.send(to, CONSUMERS if part is None else CONSUMERS_PART, out)

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic not in (CONSUMERS, CONSUMERS_PART):
            return
        part = body.u64() if topic == CONSUMERS_PART else None
        group, is_complete, removed = body.text(), body.read_bool(), body.texts()
        added: ConsumerList = {}
        for _ in range(body.count()):
            name = body.text()
            added[name] = body.i64(), body.blob()
        # If this server still leads the stream, the note is outdated, and its next report is a complete correction.
        self._sent.pop(group, None)
        self._apply_report(sender, _Report(group, added, removed, is_complete=is_complete), part)

    def _apply_report(self, sender: ServerId, report: _Report, part: int | None) -> None:
        group = report.group
        if part is not None:
            self._add_part(sender, report, part)
        elif report.is_complete:
            self._lists[group] = report.added
        else:
            unfinished = self._unfinished.get(group, {}).get(sender)
            for known in (self._lists.get(group), None if unfinished is None else unfinished[1]):
                if known is not None:
                    known.update(report.added)
                    for name in report.removed:
                        known.pop(name, None)

    def _add_part(self, sender: ServerId, report: _Report, part: int) -> None:
        by_sender = self._unfinished.setdefault(report.group, {})
        count, known = by_sender.pop(sender, (0, {}))
        if not part:
            count, known = 0, {}
        if part == count:  # Otherwise, a part was lost with its route, and the sender will repeat the list.
            known.update(report.added)
            if report.is_complete:
                self._lists[report.group] = known
            else:
                by_sender[sender] = count + 1, known
        if not by_sender:
            del self._unfinished[report.group]

    def on_peer_online(self, peer: ServerId) -> None:
        """Send the lists of the streams that this server leads, and of those whose servers cannot send them."""
        if self._lists or self._sent:
            self._sending.run(self._send_known_lists(peer))

    def _send_known_lists(self, peer: ServerId) -> Steps[None]:
        jetstream = self._broker.jetstream
        for each in () if jetstream is None else jetstream.walk_assignments():
            known = self._lists.get(each.group)
            if known is not None and (each.group in self._sent or self._must_relay_leaderless_list(each)):
                yield from self._send_list([peer], each.group, list(known), partial(self._select, each.group, known))
            yield 1

    def _select(self, group: str, known: ConsumerList, names: list[str]) -> ConsumerList | None:
        """Return a part of the list ``known``, or None if a newer list has replaced it."""
        return {name: known[name] for name in names if name in known} if self._lists.get(group) is known else None

    def _must_relay_leaderless_list(self, assignment: AssignStream) -> bool:
        """Return whether a stream can have no leader, and this server must pass on the last report instead."""
        engine = self._broker.engine
        view, leads_meta = engine.cluster_view, engine.cluster_view.meta_leader() == engine.options.server_name
        return view.all_offline(assignment) or (leads_meta and not view.has_running_majority(assignment))

    def drop_deleted_streams(self) -> Steps[None]:
        """Drop the lists of deleted streams. Start this only while the server's metadata is current."""
        jetstream, deleted = self._broker.jetstream, dict.fromkeys([*self._lists, *self._unfinished])
        for each in jetstream.walk_assignments() if jetstream is not None and deleted else ():
            deleted.pop(each.group, None)
            yield 1
        for group in deleted:
            self._lists.pop(group, None)
            self._unfinished.pop(group, None)
            yield 1


def _compare_consumers(host: StreamHost, sent: dict[str, ConsumerConfig], names: list[str]) -> _Report:
    """Return how the consumers ``names`` differ from ``sent``, and bring ``sent`` up to date."""
    report = _Report(host.assignment.group, {}, [])
    for name in names:
        consumer = host.replica.consumers.get(name)
        if consumer is None and sent.pop(name, None) is not None:
            report.removed.append(name)
        elif consumer is not None and not consumer.config.direct and sent.get(name) is not consumer.config:
            sent[name], report.added[name] = consumer.config, (consumer.created, consumer.encode_config())
    return report
