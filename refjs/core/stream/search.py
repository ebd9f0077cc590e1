"""Finding and counting the messages of a stream by subject, time or sequence (STR-MGET, STR-DIR)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from refjs.core.stream.incremental import register_message_count, take_prepared_count
from refjs.core.stream.incremental_state import Tally
from refjs.core.stream.store import MessageStore, SubjectChain
from refjs.core.subject.grammar import ANY_REST, has_no_empty_tokens, has_wildcards, matches, matches_tokens, tokens
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Nanos, Seq, Subject

_NEAR: Final = 32
"""The number of messages that a search checks one by one before it switches to a bulk scan."""
_MANY: Final = 1 << 15
"""The largest number of messages that the server counts at once instead of in several steps."""


def next_matching_message(store: MessageStore, patterns: list[Subject], seq: Seq) -> StoredMessage | None:
    """Return the first message at or after ``seq`` that matches one of ``patterns``.

    An empty list of patterns matches every subject.
    """
    if not patterns:
        return store.first_at_or_after(seq)
    if len(patterns) == 1 and not has_wildcards(patterns[0]):
        return _find_next_on_subject(store, patterns[0], seq)
    beginning = literal_prefix(patterns[0]) if len(patterns) == 1 else b""

    def is_wanted(subject: Subject) -> bool:
        return subject.startswith(beginning) and any(matches(pattern, subject) for pattern in patterns)

    if seq > store.first_seq:
        return _find_next_matching(store, is_wanted, seq)
    # Try the stream's first message before searching up to a million subjects, because the first message usually
    # matches.
    first = store.first()
    if first is None or is_wanted(first.subject):
        return first
    oldest = min([chain.oldest_seq for chain in _find_matching_chains(store, patterns)], default=0)
    return store.get(oldest) if oldest else None


def next_message_for_get(store: MessageStore, patterns: list[Subject], seq: Seq) -> StoredMessage | None:
    """Return the first message at or after ``seq`` that matches the patterns of a get request.

    Unlike the filter of a consumer, the pattern of a get request matches a subject with an empty token (STR-TRF-006).
    """
    if store.subjects.odd and any(has_wildcards(each) for each in patterns):
        return _find_next_matching(
            store, lambda subject: any(matches_tokens(each, tokens(subject)) for each in patterns), seq
        )
    return next_matching_message(store, patterns, seq)


def count_messages_for_get(store: MessageStore, patterns: list[Subject], seq: Seq) -> int:
    """Return the number of messages that ``next_message_for_get`` finds at or after ``seq``."""
    if store.subjects.odd and patterns:
        chains = {subject: chain for each in patterns for subject, chain in store.subjects.items_matching(each)}
        return store.count_messages_from(seq, list(chains.values()))
    return count_matching_from(store, patterns, seq)


def _find_next_matching(store: MessageStore, is_wanted: Callable[[Subject], bool], seq: Seq) -> StoredMessage | None:
    """Return the first message at or after ``seq`` whose subject satisfies ``is_wanted``.

    The next few messages are checked one by one before a bulk scan, because a matching message is usually nearby.
    """
    message = store.first_at_or_after(seq)
    for _ in range(_NEAR):
        if message is None or is_wanted(message.subject):
            return message
        message = store.first_at_or_after(message.seq + 1)
    return None if message is None else store.next_matching_message(message.seq, is_wanted)


def literal_prefix(pattern: Subject) -> bytes:
    """Return the literal prefix of ``pattern``, which quickly rules out most subjects that do not match."""
    ends = [at for at in (pattern.find(b"*"), pattern.find(b">")) if at >= 0]
    return pattern[: min(ends)] if ends else pattern


def _find_next_on_subject(store: MessageStore, subject: Subject, seq: Seq) -> StoredMessage | None:
    chain = store.subjects.get(subject)
    if chain is None or chain.newest_seq < seq:
        return None
    if chain.oldest_seq >= seq:
        return chain.oldest
    before = store.get(seq - 1)
    # A consumer that reads in order usually asks for the message that follows one on the same subject.
    if before is not None and before.subject == subject:
        return store.next_on_subject(before)
    return _find_next_matching(store, lambda each: each == subject, seq)


def last_matching_message(store: MessageStore, pattern: Subject) -> StoredMessage | None:
    """Return the newest message whose subject matches ``pattern`` (STR-MGET-004)."""
    if pattern == b">":
        return store.get(store.last_seq)
    literal = store.subjects.get(pattern)
    if literal is not None and not has_wildcards(pattern):
        return literal.newest
    newest = 0
    for _, chain in store.subjects.items_matching(pattern):
        newest = max(newest, chain.newest_seq)
    return store.get(newest) if newest else None


def select(
    store: MessageStore, seq: Seq, last_of: Subject, next_of: Subject, since: Nanos | None
) -> StoredMessage | None:
    """Return the message that a get request selects by subject, by time or by sequence (STR-MGET, STR-DIR)."""
    if last_of:
        return last_matching_message(store, last_of)
    if next_of:
        return next_message_for_get(store, [next_of], seq if since is None else first_seq_since_time(store, since))
    return store.get(seq) if since is None else store.first_at_or_after(first_seq_since_time(store, since))


def last_per_subject(store: MessageStore, patterns: list[Subject]) -> list[Seq]:
    """Return the sequence of the newest message on each subject that matches one of ``patterns``, in ascending order.

    An empty list of patterns matches every subject.
    """
    return sorted([chain.newest_seq for chain in _find_matching_chains(store, patterns or [b">"])])


def _find_matching_chains(store: MessageStore, patterns: list[Subject]) -> list[SubjectChain]:
    """Return the per-subject message list of each subject that matches one of ``patterns``, without duplicates.

    A subject with an empty token matches no pattern.
    """
    values = store.subjects.values
    found = [subject for each in patterns for subject in store.subjects.subjects_matching(each)]
    if len(patterns) > 1:
        found = list(dict.fromkeys(found))
    return [values[subject] for subject in (filter(has_no_empty_tokens, found) if store.subjects.odd else found)]


def first_seq_since_time(store: MessageStore, ts: Nanos) -> Seq:
    """Return the sequence of the first message stored at or after ``ts``, or ``last_seq + 1`` if there is none."""
    low, high = store.first_seq, store.last_seq + 1
    while low < high:
        middle = (low + high) // 2
        message = store.first_at_or_after(middle)
        if message is None or message.ts >= ts:
            high = middle
        else:
            low = message.seq + 1
    first = store.first_at_or_after(low)
    return store.last_seq + 1 if first is None else first.seq


def count_matching_from(store: MessageStore, patterns: list[Subject], seq: Seq, *, use_tally: bool = True) -> int:
    """Return the number of messages at or after ``seq`` that match one of ``patterns``.

    An empty list of patterns matches every subject. If ``start_registered_count`` has started counting the same
    messages in advance, the partial count is reused and then discarded, unless ``use_tally`` is false.
    """
    if not patterns or any(store.subjects.all_subjects_match(pattern) for pattern in patterns):
        return store.count_messages_from(seq)
    if ANY_REST not in patterns:
        tally = take_prepared_count(store, patterns, seq) if use_tally else None
        chains = _find_matching_chains(store, patterns)
        return (
            store.count_messages_from(seq, chains)
            if tally is None
            else tally.count + store.count_messages_from(tally.next, chains)
        )
    others = [chain for subject, chain in store.subjects.values.items() if not has_no_empty_tokens(subject)]
    return store.count_messages_from(seq) - store.count_messages_from(seq, others)


def is_count_expensive(store: MessageStore, patterns: list[Subject], seq: Seq) -> bool:
    """Return whether ``count_matching_from`` may have to scan a very large number of messages."""
    if not patterns or ANY_REST in patterns or not store.first_seq < seq < store.last_seq - _MANY:
        return False
    return not any(store.subjects.all_subjects_match(pattern) for pattern in patterns)


def start_incremental_count(store: MessageStore, patterns: list[Subject], seq: Seq) -> Tally:
    """Start an incremental count of the messages at or after ``seq`` that match ``patterns``.

    The count is not registered with the message store, so the caller must subtract any messages that are removed.
    """
    return Tally(
        patterns,
        seq,
        store.last_seq + 1,
        {each.subject: each.number for each in _find_matching_chains(store, patterns)},
    )


def start_registered_count(store: MessageStore, patterns: list[Subject], seq: Seq) -> Tally:
    """Start an incremental message count that the store adjusts whenever a message is removed.

    A later call of ``count_matching_from`` reuses the partial count and examines only the remaining messages.
    """
    tally = start_incremental_count(store, patterns, seq)
    register_message_count(store, tally)
    return tally
