"""Seeded faults of what clients are told, and of what they ask for beside acknowledgements."""

from __future__ import annotations

from typing import Final

from refjs.consumer.consumer import Consumer
from refjs.consumer.entries import Extend, PassTime, PutBack, Refuse
from refjs.jetstream.api import stream_api
from refjs.jetstream.api.request import ApiRequest
from refjs.jetstream.streams.stream_host import StreamHost
from refjs.replica.outcomes import ConsumerGone
from refjs.replica.replica import Replica
from refjs.stream.entries import Configure, Outcome, Purge
from refjs.stream.store import MessageStore
from refjs.stream.stream import Stream
from refjs.types.message import StoredMessage
from refjs.types.units import SECOND, Nanos, Seq, Subject
from sim.mutants.seeding import Function, Mutant
from sim.mutants.triggers import clocks_ahead
from sim.plans.actions import AddConsumer, AddStream, Publish, Work
from sim.plans.plan import Plan

_DAILY: Final = "daily_work"
_ANYTHING: Final = "anything"
_FORGETS: Final = Work(0, "w1", forget_one_in=2)


def _by_its_clock(_stamp: Function) -> Function:
    def faulty(host: StreamHost) -> Nanos:
        return host.engine.now

    return faulty


def _counts_gaps(state: Function) -> Function:
    def faulty(stream: Stream) -> object:
        found = state(stream)
        found.messages += found.num_deleted
        return found

    return faulty


def _still_counts(removed: Function) -> Function:
    def faulty(consumer: Consumer, message: StoredMessage, stamp: Nanos, *, purged: bool = False) -> object:
        before = consumer.num_pending
        found: object = removed(consumer, message, stamp, purged=purged)
        consumer.num_pending = before
        return found

    return faulty


def _at_once(put_off: Function) -> Function:
    def faulty(consumer: Consumer, entry: Refuse | PutBack) -> None:
        put_off(consumer, Refuse(entry.seq, 0, entry.stamp) if isinstance(entry, Refuse) else entry)

    return faulty


def _does_not_listen(_extend: Function) -> Function:
    def faulty(consumer: Consumer, entry: Extend) -> None:
        del consumer, entry

    return faulty


def _finds_nothing(select: Function) -> Function:
    def faulty(store: MessageStore, seq: Seq, last_of: Subject, *others: object) -> object:
        return None if last_of and store.last_seq % 20 == 0 else select(store, seq, last_of, *others)

    return faulty


def _leaves_history(_roll_up: Function) -> Function:
    def faulty(stream: Stream, message: StoredMessage, scope: bytes) -> None:
        del stream, message, scope

    return faulty


def _forgets_limits(configure: Function) -> Function:
    def faulty(stream: Stream, entry: Configure) -> Outcome:
        kept = stream.config
        outcome: Outcome = configure(stream, entry)
        stream.config = kept
        return outcome

    return faulty


def _keeps_one_more(purge: Function) -> Function:
    def faulty(stream: Stream, entry: Purge) -> Outcome:
        keep = entry.keep + (entry.keep > 0)
        outcome: Outcome = purge(stream, Purge(entry.subject, entry.seq, keep, entry.stamp))
        return outcome

    return faulty


def _only_says_so(_delete: Function) -> Function:
    def faulty(replica: Replica, name: str) -> ConsumerGone:
        return ConsumerGone(found=name in replica.consumers)

    return faulty


def _twice(answer: Function) -> Function:
    def faulty(request: ApiRequest, *said: bytes) -> None:
        answer(request, *said)
        answer(request, *said)

    return faulty


def _never_due(_pass_time: Function) -> Function:
    def faulty(consumer: Consumer, entry: PassTime, _applied: object) -> None:
        for seq in consumer.pending.expired(entry.stamp):
            consumer.pending.restart(seq, entry.stamp + consumer.ack_wait(1))

    return faulty


MUTANTS: Final = (
    Mutant(
        "a message has the time of its leader's clock",
        "after a leader whose clock is ahead, messages are older than those before them",
        StreamHost,
        "stamp",
        _by_its_clock,
        scenario=_DAILY,
        troubles=clocks_ahead(),
    ),
    Mutant(
        "a stream counts its gaps",
        "its info has more messages than there are",
        Stream,
        "state",
        _counts_gaps,
        scenario=_DAILY,
    ),
    Mutant(
        "what was deleted is still to come",
        "`num_pending` counts messages that a purge or a delete has removed",
        Consumer,
        "removed",
        _still_counts,
        scenario=_DAILY,
    ),
    Mutant(
        "a nak's delay is not waited for",
        "a message that a client gives back for some seconds comes again at once",
        Consumer,
        "_put_off",
        _at_once,
        scenario=_DAILY,
    ),
    Mutant(
        "a sign of work is not heard",
        "a message comes again while a client is at work on it",
        Consumer,
        "_extend",
        _does_not_listen,
        scenario=_DAILY,
    ),
    Mutant(
        "a reader is told that there is nothing",
        "one in twenty reads of a key finds no value",
        stream_api,
        "select",
        _finds_nothing,
        scenario="writing",
    ),
    Mutant(
        "a key is purged, and its history stays",
        "a rollup removes nothing",
        Stream,
        "_roll_up",
        _leaves_history,
        scenario="maintenance",
    ),
    Mutant(
        "an update is granted and not kept",
        "the stream goes on with its old limits, and says so",
        Stream,
        "_configure",
        _forgets_limits,
        scenario=_DAILY,
    ),
    Mutant(
        "a purge keeps one too many",
        "asked to keep the last messages, it keeps another one",
        Stream,
        "_purge",
        _keeps_one_more,
        scenario="scripts",
    ),
    Mutant(
        "a consumer is deleted in words only",
        "its deletion is confirmed, and it goes on",
        Replica,
        "_delete_consumer",
        _only_says_so,
        scenario=_ANYTHING,
    ),
    Mutant(
        "a request is answered twice",
        "each answer of the API comes again",
        ApiRequest,
        "answer",
        _twice,
        scenario=_ANYTHING,
    ),
    Mutant(
        "an ack wait begins anew when it is over",
        "pulls run out while a message is due again",
        Consumer,
        "_pass_time",
        _never_due,
        scenario=_ANYTHING,
        clients=(AddStream(0, replicas=1), AddConsumer(0, config={"ack_wait": SECOND}), Publish(0, "p1", 3), _FORGETS),
        troubles=lambda _rng, _servers: Plan(1, 30_000),
    ),
)
"""In the order of the table."""
