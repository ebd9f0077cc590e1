"""Asserts that no client reads a message that an unfinished purge, expiry or limit is about to remove (STR-LIM-015).

The judge knows nothing of how the server makes readers wait. It watches what each stream's leader proposes, applies and
sends. A report of a stream's size reads all of its messages, and so does a publish whose outcome depends on them.

The judge wraps methods of the core, so it needs the uncompiled core.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final, final
from weakref import WeakKeyDictionary

from refjs.core.broker.monitoring import jsz
from refjs.core.broker.monitoring.assets import LocalStream
from refjs.core.errors import table
from refjs.core.jetstream.api import leader_info, stream_api
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.streams.direct_get import DirectGet
from refjs.core.jetstream.streams.expiry_timer import ExpiryTimer
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    DeleteConsumer,
    PublishBatch,
    ReleaseForConsumer,
    RemoveUnneeded,
)
from refjs.core.replica.outcomes import BatchStored, PublishOutcomes, list_rollup_purges
from refjs.core.stream.entries import (
    Expire,
    Fire,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Skipped,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import finish
from refjs.core.types.units import Nanos, Seq

_LAST_ENTRY: Final[dict[type, type]] = {
    PurgeRange: Purge,
    TrimRange: Adopt,
    TrimPerSubject: Adopt,
    RemoveUnneeded: Adopt,
    ReleaseForConsumer: DeleteConsumer,
}
"""For each kind of step, the entry that ends its removal."""
_ON_SUBJECT: Final = b"Nats-Expected-Last-Subject-Sequence"
_WITHOUT_ROOM: Final = (table.ACCOUNT_RESOURCES_EXCEEDED, table.INSUFFICIENT_RESOURCES)


@final
class _Term:
    """What one server has done since it became a stream's leader."""

    def __init__(self, host: StreamHost) -> None:
        last_seq = host.replica.stream.store.last_seq
        self.checked: tuple[Nanos, Seq] = (host.engine.now, last_seq)
        """The time of the latest expiry check that has taken effect, and the last sequence at that time."""
        self.proposed = self.checked
        self.removals: dict[type, tuple[Seq, list[Seq]]] = {}
        """For each unfinished removal, the last sequence when it began, and the older messages read since."""
        self.requested: dict[type, Seq] = {}
        """The last sequence when an unapplied entry of each kind that can begin a removal was proposed.

        A message that was still being replicated at that time is as new as one that is published during the removal.
        """
        if host.replica.revision < host.assignment.revision:
            self.removals[Adopt] = (last_seq, [])
        for last in host.replica.begun.values():  # An earlier leader has begun them.
            self.removals[type(last)] = (last_seq, [])


@final
class SteppedRemovals:
    """The judge. ``examined`` counts the reads that it has seen, and ``steps`` the steps of removals."""

    def __init__(self) -> None:
        self._terms: WeakKeyDictionary[StreamHost, _Term] = WeakKeyDictionary()
        self.examined = 0
        self.steps = 0

    def on_lead(self, host: StreamHost) -> None:
        """Begin a term. A new leader must treat everything that has expired by now as gone."""
        self._terms[host] = _Term(host)

    def on_expiry_start(self, timer: ExpiryTimer) -> None:
        """Take the time of a leader's first expiry check, which follows the turns in which it starts its consumers."""
        for host, term in self._terms.items():
            if host.expiry is timer:
                term.proposed = (host.engine.now, host.replica.stream.store.last_seq)

    def on_propose(self, host: StreamHost, entry: object, *_answer: object) -> None:
        """Take an ``Expire`` entry for a new check, unless the previous check has left messages or has its time."""
        term, stream = self._terms.get(host), host.replica.stream
        if term is not None and isinstance(entry, (BeginRemoval, *_LAST_ENTRY)):
            term.requested.setdefault(type(entry), stream.store.last_seq)
        elif term is not None and isinstance(entry, Expire):
            deadline = stream.next_deadline()
            if entry.timestamp <= term.proposed[0] or (deadline is not None and deadline <= term.proposed[0]):
                self.steps += 1
            else:
                term.proposed = (host.engine.now, stream.store.last_seq)

    def on_applied(self, host: StreamHost, _index: int, entry: object, outcome: object) -> None:
        """Assert that a part of a removal has taken no message that was read after the removal began."""
        term, store = self._terms.get(host), host.replica.stream.store
        if term is None:
            return
        began = term.requested.pop(type(entry), store.last_seq)
        if isinstance(entry, BeginRemoval):
            term.removals.setdefault(type(entry.last), (began, []))
            return
        if _depends_on_stored_messages(host, entry, outcome):
            self.on_count(host)
        kind = _LAST_ENTRY.get(type(entry), type(entry))
        if isinstance(entry, RemoveUnneeded) and host.replica.revision >= host.assignment.revision:
            kind = RemoveUnneeded  # These steps follow the deletion of a consumer, and have no last entry.
        elif isinstance(entry, DeleteConsumer):
            term.removals.pop(RemoveUnneeded, None)
        for last, (_, read) in term.removals.items():
            gone = [seq for seq in read if seq not in store]
            assert not gone or last is not kind, f"{host.name}: message {gone[0]} was read during its removal"
            read[:] = [seq for seq in read if seq not in gone]
        if type(entry) in _LAST_ENTRY:
            self.steps += 1
            term.removals.setdefault(kind, (began, []))
        else:
            term.removals.pop(kind, None)
        if isinstance(outcome, Skipped | BatchStored) and list_rollup_purges(outcome):
            term.removals.setdefault(Purge, (store.last_seq, []))
        if isinstance(entry, Expire):
            term.checked = term.proposed
        elif isinstance(entry, Adopt):  # ``max_age`` may have changed.
            term.checked = term.proposed = (0, 0)

    def on_read(self, store: MessageStore, message: StoredMessage | None) -> None:
        """Assert that a message which is being sent to a client has not expired, and remember it for ``on_applied``."""
        hosts = [each for each in self._terms if each.leading and each.replica.stream.store is store]
        if message is None or not hosts:
            return
        self.examined += 1
        host = hosts[0]
        term, config = self._terms[host], host.replica.stream.config
        checked, last_seq = term.checked
        if config.max_age and not (config.allow_msg_ttl and message.header_size) and message.seq <= last_seq:
            assert message.ts + config.max_age > checked, (
                f"{host.name}: message {message.seq} was read after it expired"
            )
        for began, read in term.removals.values():
            if message.seq <= began and message.seq in store:
                read.append(message.seq)

    def on_count(self, host: StreamHost) -> None:
        """Treat all of a stream's messages as read. A follower may lag anyway, so only a leader is judged."""
        term, config, store = self._terms.get(host), host.replica.stream.config, host.replica.stream.store
        if term is None or not host.leading or store.first_ts is None:
            return
        self.examined += 1
        checked, last_seq = term.checked
        if config.max_age and not config.allow_msg_ttl and store.first_seq <= last_seq:
            assert store.first_ts + config.max_age > checked, (
                f"{host.name}: message {store.first_seq} was read after it expired"
            )
        for began, read in term.removals.values():
            read[:] = [seq for seq in range(store.first_seq, began + 1) if seq in store]

    def on_refusal(self, host: StreamHost, _reply: object, error: object) -> None:
        """Take a refusal for lack of storage as a count of the stream's messages."""
        if error in _WITHOUT_ROOM:
            self.on_count(host)


def _depends_on_stored_messages(host: StreamHost, entry: object, outcome: object) -> bool:
    """Return whether an entry has looked up a subject's last message, has fired a schedule or has met a limit."""
    messages = [entry] if isinstance(entry, Publish) else entry.messages if isinstance(entry, PublishBatch) else []
    is_counter = host.replica.stream.config.allow_msg_counter
    outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
    return (
        isinstance(entry, Fire)
        or any(is_counter or _ON_SUBJECT in each.body[: each.header_size] for each in messages)
        or any(isinstance(each, Refused) and each.error.code == table.STREAM_STORE_FAILED.code for each in outcomes)
    )


@contextmanager
def call_first(owner: object, name: str, watch: Callable[..., object]) -> Iterator[None]:
    """Call ``watch`` with the positional arguments of each call to a function, before the function itself."""
    original = getattr(owner, name)

    def wrapper(*arguments: object, **named: object) -> object:
        watch(*arguments)
        return original(*arguments, **named)

    setattr(owner, name, wrapper)
    try:
        yield
    finally:
        setattr(owner, name, original)


@contextmanager
def judge_stepped_removals() -> Iterator[SteppedRemovals]:
    """Judge every server in this process. A violation raises ``AssertionError`` in the server's turn."""
    judge, select = SteppedRemovals(), vars(stream_api)["select_in_steps"]

    def on_get(store: MessageStore, *request: object) -> None:
        judge.on_read(store, finish(select(store, *request)))

    def on_direct_get(direct: DirectGet, _reply: object, message: StoredMessage, *_rest: object) -> None:
        judge.on_read(vars(direct)["_stream"].store, message)

    def on_delivery(consumer: ConsumerHost, message: StoredMessage, *_rest: object) -> None:
        judge.on_read(consumer.group.replica.stream.store, message)

    def on_leader_query(host: StreamHost, about: str) -> None:
        if about == leader_info.USAGE:
            judge.on_count(host)

    def on_account_page(_source: object, streams: AccountStreams, _options: object) -> None:
        for host in streams.hosts.values():
            judge.on_count(host)

    def on_totals(_members: object, streams: list[LocalStream]) -> None:
        for each in streams:
            judge.on_count(each.host)

    with ExitStack() as stack:
        stack.enter_context(call_first(StreamHost, "_start_serving", judge.on_lead))
        stack.enter_context(call_first(ExpiryTimer, "start", judge.on_expiry_start))
        stack.enter_context(call_first(StreamHost, "propose", judge.on_propose))
        stack.enter_context(call_first(StreamHost, "_on_entry_applied", judge.on_applied))
        stack.enter_context(call_first(stream_api, "select_in_steps", on_get))
        stack.enter_context(call_first(DirectGet, "_send_message", on_direct_get))
        stack.enter_context(call_first(ConsumerHost, "_build_message", on_delivery))
        stack.enter_context(call_first(StreamHost, "info", judge.on_count))
        stack.enter_context(call_first(StreamHost, "_refuse_publish", judge.on_refusal))
        stack.enter_context(call_first(leader_info, "answer_meta_query_for_stream", on_leader_query))
        stack.enter_context(call_first(jsz, "_account_json", on_account_page))
        stack.enter_context(call_first(jsz, "_add_stream_totals", on_totals))
        yield judge
