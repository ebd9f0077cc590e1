"""Asserts that an operation which a stop has interrupted has happened completely or not at all.

The judge applies each entry that may take several turns to a copy of the leader's replica, in one go. It thus learns
which messages the entry removes. A later leader, or the restarted server, must have all of them or none. If they are
gone and the entry was a step, then the request behind it must be fulfilled before anyone counts the stream's messages,
and by the end of the run. The judge does not look at ``BeginRemoval``, which is how the server achieves that.

The auditors compare the followers with the leader, and ``stepped_removals`` judges the expiry of messages. The judge
wraps methods of the core, so it needs the uncompiled core.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple, final
from weakref import WeakKeyDictionary

from refjs.core.broker.broker import Broker
from refjs.core.consumer.entries import Acknowledge, Reconfigure, Reset, Terminate
from refjs.core.jetstream.streams import incremental
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import ForConsumer, GroupEntry, Publishes, ReleaseForConsumer, RemoveUnneeded
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import Publish, Purge, PurgeRange, TrimPerSubject, TrimRange
from refjs.core.subject.grammar import matches
from refjs.core.types.units import Seq
from sim.checkers.online.stepped_removals import call_first


class _Request(NamedTuple):
    """A request that is carried out in steps."""

    text: str
    is_fulfilled: Callable[[Replica], bool]


class _Removal(NamedTuple):
    """The messages that one entry removes, and the request of which the entry is a step."""

    entry: str
    seqs: list[Seq]
    request: _Request | None


@final
class WholeOperations:
    """The judge. ``interrupted`` counts the unfulfilled requests that new leaders have found, by their kind of step."""

    def __init__(self) -> None:
        self._leaders: WeakKeyDictionary[StreamHost, None] = WeakKeyDictionary()
        self._removals: dict[str, list[_Removal]] = {}
        self._purges: dict[str, _Request] = {}
        self.interrupted = Counter[str]()

    def on_purge(self, host: StreamHost, purge: Purge, *_answer: object) -> None:
        """Remember what a purge must achieve."""
        end = min(purge.seq or 1 << 62, host.replica.stream.store.last_seq + 1)

        def is_fulfilled(replica: Replica) -> bool:
            old = [each for each in replica.stream.store.messages() if each.seq < end]
            return sum(matches(purge.subject or b">", each.subject) for each in old) <= purge.keep

        self._purges[f"{host.assignment.group} {purge.subject!r}"] = _Request("the purge", is_fulfilled)

    def on_entry(self, replica: Replica, entry: GroupEntry) -> None:
        """Find out what an entry removes that a leader is about to apply."""
        host = next((each for each in self._leaders if each.leading and each.replica is replica), None)
        if host is None or not _may_take_long(replica, entry):
            return
        copy = replica.fork()
        seqs = [message.seq for message in copy.stream.store.messages()]
        copy.apply(entry)
        if removed := [seq for seq in seqs if seq not in copy.stream.store]:
            removal = _Removal(type(entry).__name__, removed, self._find_request(host, entry))
            self._removals.setdefault(host.assignment.group, []).append(removal)

    def _find_request(self, host: StreamHost, entry: GroupEntry) -> _Request | None:
        if isinstance(entry, PurgeRange):
            return self._purges[f"{host.assignment.group} {entry.subject!r}"]
        if isinstance(entry, ReleaseForConsumer) and entry.name in host.replica.consumers:
            name, created = entry.name, host.replica.consumers[entry.name].created
            return _Request(
                f"the deletion of the consumer {name}",
                lambda replica: name not in replica.consumers or replica.consumers[name].created != created,
            )
        if isinstance(entry, TrimRange | TrimPerSubject | RemoveUnneeded):
            revision = host.replica.revision + (host.replica.revision < host.assignment.revision)
            return _Request("the update", lambda replica: replica.revision >= revision)
        return None

    def on_lead(self, host: StreamHost) -> None:
        """Assert that each entry is whole, and forget the entries that a power failure has undone."""
        self._leaders[host] = None
        store, kept = host.replica.stream.store, list[_Removal]()
        for removal in self._removals.get(host.assignment.group, ()):
            gone = [seq for seq in removal.seqs if seq not in store and seq <= store.last_seq]
            left = [seq for seq in removal.seqs if seq in store]
            assert not (gone and left), f"{host.name}: {removal.entry} has removed {gone}, but not {left}"
            if gone:
                kept.append(removal)
        self._removals[host.assignment.group] = kept
        self.interrupted.update({each.entry for each in self._list_unfulfilled(host)})

    def _list_unfulfilled(self, host: StreamHost) -> list[_Removal]:
        removals = self._removals.get(host.assignment.group, ())
        return [each for each in removals if each.request and not each.request.is_fulfilled(host.replica)]

    def on_count(self, host: StreamHost) -> None:
        """Assert that a leader has fulfilled every request that has removed a message."""
        for removal in self._list_unfulfilled(host) if host.leading and host.log.leads() else ():
            assert removal.request is not None
            raise AssertionError(f"{host.name}: {removal.request.text} has removed {removal.seqs}, but is unfinished")

    def on_end(self, _history: object, brokers: dict[str, Broker], *_rest: object) -> None:
        """Judge the leaders on the servers that are still running."""
        engines = [broker.engine for broker in brokers.values()]
        for host in self._leaders:
            if host.engine in engines:
                self.on_count(host)


def _may_take_long(replica: Replica, entry: GroupEntry) -> bool:
    if isinstance(entry, ForConsumer):
        consumer = replica.consumers.get(entry.name)
        is_ack = isinstance(entry.entry, Acknowledge | Terminate)
        return consumer is not None and (
            isinstance(entry.entry, Reconfigure | Reset) or (is_ack and consumer.may_ack_many(replica.sizes.chunk))
        )
    return entry.header_size > 0 if isinstance(entry, Publish) else not isinstance(entry, Publishes)


@contextmanager
def judge_whole_operations() -> Iterator[WholeOperations]:
    """Judge every server in this process. A violation raises ``AssertionError``. The caller must call ``on_end``."""
    judge = WholeOperations()
    with ExitStack() as stack:
        stack.enter_context(call_first(incremental, "_plan_purge", judge.on_purge))
        stack.enter_context(call_first(Replica, "start_entry", judge.on_entry))
        stack.enter_context(call_first(StreamHost, "_start_serving", judge.on_lead))
        stack.enter_context(call_first(StreamHost, "info", judge.on_count))
        yield judge
