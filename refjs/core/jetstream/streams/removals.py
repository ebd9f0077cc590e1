"""The removals that take more than one log entry, or that fall to a new leader.

A purge, an update, an expiry and a consumer's deletion are one entry each, which pauses the stream if it takes long
(``stream_pause``). Version 0.6.0 removed messages in advance, after a ``BeginRemoval`` entry that names the last entry.
That entry removes whatever the steps have left.
"""

from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.streams.rare_entries import ServedStream
from refjs.core.replica.entries import Adopt, BeginRemoval, DeleteConsumer, ReleaseForConsumer, RemoveUnneeded
from refjs.core.types.config import Retention
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import Steps


def delete_consumer(host: ServedStream, name: str, answer: Answer) -> None:
    """Delete a consumer, and the messages that an interest stream keeps only for it."""
    replica, store = host.replica, host.replica.stream.store
    is_shared = replica.stream.config.retention is Retention.INTEREST and len(replica.consumers) > 1
    if not (is_shared and store.subjects.odd) or replica.has_other_filters(name):
        host.propose(DeleteConsumer(name), answer)
        return
    # A plain ``DeleteConsumer`` would ignore the others' interest in a subject with an empty token (STR-TRF-006).
    last = RemoveUnneeded(1, store.last_seq + 1)
    if host.engine.cluster_view.rules >= RULES_11:
        host.propose(BeginRemoval(last))
    host.propose(DeleteConsumer(name, keeps_messages=True), answer)
    host.propose_and_pause(last)


def finish_begun_removals(host: ServedStream) -> None:
    """Propose the last entry of each removal that an earlier leader has begun. Requests wait for these entries."""
    for last in list(host.replica.begun.values()):
        if isinstance(last, Adopt):
            host.propose_and_pause(Adopt(last.config, last.revision, host.timestamp(), rules=last.rules))
        else:
            host.propose_and_pause(last)


def remove_unmatched_messages(host: ServedStream) -> Steps[None]:
    """Remove the messages that a change to interest retention has left, although no filter matches them (STR-RET-005).

    As in nats-server, only the new leader of several replicas does so. Other unmatched messages stay, because a
    damaged log may have lost their consumer.
    """
    replica, store = host.replica, host.replica.stream.store
    if replica.stream.config.retention is not Retention.INTEREST or len(host.assignment.peers) == 1:
        return
    if (
        replica.unmatched_end <= store.first_seq
        or not replica.consumers
        or not all(each.filters for each in replica.consumers.values())
    ):
        return
    start, end = store.last_seq + 1, 0
    for chain in store.subjects.values.values():
        if not replica.consumers_for_subject(chain.subject):
            start, end = min(start, chain.oldest_seq), max(end, chain.newest_seq + 1)
        yield 1
    end = min(end, replica.unmatched_end)
    if start < end and host.leading:
        host.propose_and_pause(ReleaseForConsumer("", start, end))
