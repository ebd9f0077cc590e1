"""Compares what a stream's leader does with each log entry and each request with what the reference does.

The model starts from the leader's state, and then evolves on its own. The comparisons of ``online.replica_audit`` tie
the followers and each restarted server to that leader.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.consumer.consumer import Applied
from refjs.core.engine.observer import Change
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import Adopt, CreateConsumer, ForConsumer, GroupEntry
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import LostBodyError, UnreadableMessage
from refjs.core.stream.copied import Unexpected
from refjs.core.types.config import StorageKind
from refjs.core.types.message import LostMessage, Message
from refjs.core.types.units import SECOND, Nanos, Seq
from sim.checkers.online.replica_audit import Auditor
from sim.checkers.reference.applied_entries import compare_entry
from sim.checkers.reference.model import START, Compared, UnmodelledError
from sim.checkers.reference.overdue import list_overdue_timers
from sim.checkers.reference.replay import Replay
from sim.checkers.reference.response_judge import ResponseJudge
from sim.checkers.reference.serial_order import SerialOrder
from sim.checkers.reference.term import Term, Totals, can_read
from sim.histories.records import REFERENCE, EntriesJudged, Quieted
from sim.world.disk import SimDisk

MESSAGES_MAX: Final = 5_000
"""The size up to which a stream is judged. The reference keeps a plain list, so each entry costs time per message."""
_RETRY: Final = 16
"""The number of entries between two attempts to start a model."""
_UNREADABLE: Final = "an unreadable message"
_READ_ERRORS: Final = (LostBodyError, LostMessage, UnreadableMessage)
_LATE: Final[Nanos] = 4 * SECOND
_STALLED: Final[Nanos] = 10 * SECOND
"""A removal has stalled if its leader has applied no entry of it for this long."""


@final
class ReferenceJudge:
    """Judges the streams that one server leads. It is the ``Witness`` of the server's current process."""

    def __init__(self, auditor: Auditor, disk: SimDisk) -> None:
        self._history = auditor.history
        self._auditor = auditor
        self._disk = disk
        self._totals: defaultdict[str, Totals] = defaultdict(Totals)
        self._terms: dict[str, Term] = {}
        self._removed_together: defaultdict[str, list[list[Seq]]] = defaultdict(list)
        """The messages that each long entry has removed, for the streams that have no other replica to compare."""
        self._stalled: set[str] = set()
        self._broker: Broker
        self._responses: ResponseJudge

    def watch(self, broker: Broker, recover: Callable[[StreamHost], Replica] | None = None) -> None:
        """Follow the server's new process.

        A standalone server applies new entries, such as an expiry, before it can be watched. ``recover`` returns a
        stream as it was before these entries.
        """
        for term in self._terms.values():
            if term.replay is not None and term.started is not None:  # The server has stopped in the middle of it.
                with suppress(UnmodelledError, *_READ_ERRORS):
                    term.replay.apply(term.started)
                    self._removed_together[term.group].append(term.replay.removed)
        self._broker, self._terms, self._stalled = broker, {}, set()
        self._responses = ResponseJudge(broker, self._disk, self._find_term, self._record_differences)
        broker.engine.on_entry_applied, broker.engine.router.witness = self._follow_entry, self
        for group in list(self._removed_together):
            host = self._find_host(group)
            is_on_disk = host is not None and host.replica.stream.config.storage is StorageKind.FILE
            if recover is not None and host is not None and is_on_disk and not host.log.fault and can_read(self._disk):
                self._record_differences(group, 0, self._compare_interrupted_entries(group, recover(host)))
        self.start_models(broker)

    def start_models(self, broker: Broker) -> None:
        """After each turn, give a model to each stream whose leadership the server has just taken."""
        now, self._stalled = self._history.now, set()
        for streams in () if broker.jetstream is None else broker.jetstream.streams.values():
            for host in streams.hosts.values():
                term = self._terms.get(host.assignment.group)
                if term is None and not host.leading:
                    continue
                if term is None or term.replay is None or not host.leading:
                    term = self._find_term(host)
                if term is None:
                    continue
                if not host.replica.begun or not term.removed_at:
                    term.removed_at = now
                elif now - term.removed_at > _STALLED:
                    self._stalled.add(term.group)

    def record_overdue_timers(self, now: Nanos) -> None:
        """At the end of a run, record the timers that have not fired long after the faults and the latest election."""
        quieted = next(self._history.of(Quieted), None)
        if quieted is None or not can_read(self._disk) or self._disk.full:
            return
        for term in self._terms.values():
            host, is_settled = self._find_host(term.group), self._history.now > quieted.at + _LATE
            if is_settled and now > term.began + _LATE and term.replay is not None and host and host.log.leads():
                term.record(list_overdue_timers(term.replay, host.replica.stream.schedules.fired, now - _LATE))

    def record_totals(self) -> None:
        """Record how much of the server's work was judged, and each removal that it has left unfinished."""
        for group in sorted(self._stalled & self._terms.keys()):
            self._terms[group].record([("removal at the end", "an unfinished one", "all or nothing")])
        for stream, each in self._totals.items():
            counts = each.entries, each.entries - each.skipped.total(), stream, dict(each.skipped), dict(each.responses)
            self._history.add(EntriesJudged(self._history.now, self._disk.server, *counts))

    def _record_differences(self, group: str, index: int, compared: Iterable[Compared]) -> bool:
        """Record the values that differ, and return whether there are any."""
        wrong = [each for each in compared if each[1] != each[2]]
        for name, here, there in wrong:
            self._auditor.record_differences(self._disk.server, group, index, {name: here}, REFERENCE, {name: there})
        return bool(wrong)

    # -- models ---------------------------------------------------------------------------------------------------

    def _find_host(self, group: str) -> StreamHost | None:
        return None if self._broker.jetstream is None else self._broker.jetstream.local_replica_for_group(group)

    def _find_term(self, host: StreamHost | None, *, may_start: bool = True) -> Term | None:
        """Return the term of a stream that this server leads. Start its model, unless the replica is half changed."""
        if host is None:
            return None
        group = host.assignment.group
        if not host.leading:
            self._terms.pop(group, None)
            return None
        term = self._terms.get(group)
        if term is None or term.replica != id(host.replica):
            term = self._terms[group] = Term(host, self._totals[host.name], self._record_differences)
            self._responses.requests.doubt_batches()
        if term.replay is None and not term.obstacle and may_start and not (host.pause.is_on and host.pause.applies):
            self._start_model(term, host)
            self._judge_interrupted_entries(term, host)
        return term

    def _start_model(self, term: Term, host: StreamHost) -> None:
        term.replay, term.obstacle = None, ""
        if len(host.replica.stream.store) > MESSAGES_MAX:
            term.obstacle = f"more than {MESSAGES_MAX:,} messages"
        # The judge reads messages, which must not use up the reads that a fault allows.
        elif self._disk.reads_left >= 0 and len(host.replica.stream.store):
            term.obstacle = "a disk that fails reads"
        else:
            try:
                term.replay = Replay(host.replica)
            except UnmodelledError as error:
                term.obstacle = str(error)
            except _READ_ERRORS:
                term.obstacle = _UNREADABLE

    def _judge_interrupted_entries(self, term: Term, host: StreamHost) -> None:
        if term.replay is None or len(host.assignment.peers) > 1 or not can_read(self._disk):
            self._removed_together.pop(term.group, None)
        else:
            term.record(self._compare_interrupted_entries(term.group, host.replica))

    def _compare_interrupted_entries(self, group: str, replica: Replica) -> Iterator[Compared]:
        """Yield each entry that has happened in part. Forget those that a power failure has undone."""
        removals, store = self._removed_together.pop(group, []), replica.stream.store
        held, last_seq = {each.seq for each in store.messages()} if removals else set[Seq](), store.last_seq
        for seqs in removals:
            gone, left = [seq for seq in seqs if seq not in held and seq <= last_seq], held.intersection(seqs)
            if gone and left:
                yield "entry before a restart", f"removed {gone}, but not {sorted(left)}", "all or nothing"
            elif gone:
                self._removed_together[group].append(seqs)

    # -- entries --------------------------------------------------------------------------------------------------

    def on_entry_proposed(self, group: str, entry: GroupEntry) -> None:
        """Start the model of a new leader, which may apply an entry in its first turn."""
        if not isinstance(entry, ForConsumer):
            self._find_term(self._find_host(group))

    def on_long_entry_started(self, group: str, entry: GroupEntry) -> None:
        """Note an entry that a stop may interrupt."""
        if group in self._terms:
            self._terms[group].started = entry

    def _follow_entry(self, change: Change) -> None:
        host = self._find_host(change.assignment.group)
        term = self._find_term(host, may_start=False)
        if host is None or term is None:
            self._removed_together.pop(change.assignment.group, None)
            return
        term.totals.entries += 1
        was_long, term.started = term.started is not None, None
        term.note_entry(change)
        if change.removed:
            term.removed_at = self._history.now
        if isinstance(change.entry, Adopt):
            self._responses.requests.doubt_batches()
        if term.replay is None:
            term.totals.skipped[term.obstacle or "a new leader"] += 1
            term.order = SerialOrder(host, has_missed_entries=True)
            if not term.obstacle or change.position % _RETRY == 0:
                self._start_model(term, host)
        elif not self._judge_entry(term, term.replay, host, change) or len(change.replica.stream.store) > MESSAGES_MAX:
            self._start_model(term, host)
        elif was_long and len(term.replay.removed) > 1:
            self._removed_together[term.group].append(term.replay.removed)

    def _judge_entry(self, term: Term, replay: Replay, host: StreamHost, change: Change) -> bool:
        """Record any differences. Return whether the model still has the state of the replica."""
        if isinstance(change.outcome, Unexpected):  # The copy was out of order, and changed nothing.
            return True
        entry, stream = change.entry, replay.stream
        if isinstance(entry, CreateConsumer) and entry.name not in replay.consumers:
            term.totals.responses[START] += 1
        for delivery in change.outcome.deliveries if isinstance(change.outcome, Applied) else ():
            term.record(term.order.judge_read(host, stream, delivery.seq))
        try:
            is_equal = not term.record(compare_entry(change, replay))
        except UnmodelledError as error:
            term.totals.skipped[str(error)] += 1
            is_equal = False
        except _READ_ERRORS:
            term.totals.skipped[_UNREADABLE] += 1
            is_equal = False
        term.record(term.order.judge_entry(stream, change))
        return is_equal

    # -- requests -------------------------------------------------------------------------------------------------

    def on_stream_counted(self, group: str) -> None:
        """Judge a count of a stream's messages. A follower may lag anyway, so only a leader is judged."""
        host = self._find_host(group)
        term = self._find_term(host, may_start=False)
        if host is not None and term is not None and term.replay is not None:
            term.record(term.order.judge_read(host, term.replay.stream))

    def on_request(self, message: Message) -> None:
        """Remember a request until its response."""
        self._responses.requests.add(message, self._broker.engine.now)

    def on_response(self, account: str, message: Message) -> None:
        """Judge a delivery, a refusal, or the response to a read."""
        self._responses.judge_response(account, message)
