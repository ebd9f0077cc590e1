"""Finding and counting the messages of a stream by subject, time or sequence (STR-MGET, STR-DIR).

A search that can visit many subjects or messages runs in steps (``types.steps``).
"""

from collections.abc import Callable
from itertools import islice
from typing import Final

from refjs.core.stream.store import MessageStore, SubjectChain
from refjs.core.subject.filters import FilterSet
from refjs.core.subject.grammar import has_no_empty_tokens, has_wildcards, matches_tokens, tokens
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps, finish, sort_in_steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq, Subject

_FEW_CHUNKS: Final = 4
"""The work that a search spends on the subject index before it scans the messages instead."""
PAGE_WORK: Final = 128
"""The units of work that one call of ``search_next_page`` can take."""


def search_next_page(
    store: MessageStore, patterns: list[Subject], filters: FilterSet, seq: Seq
) -> tuple[StoredMessage | None, Seq]:
    """Look for the first message at or after ``seq`` that matches one of ``patterns``, in about one index page.

    Without a message, the result has the sequence at which to continue, which is beyond the last one if there is no
    match. An empty list of patterns matches every subject. ``filters`` holds the same patterns.
    """
    end = store.last_seq + 1
    if not patterns:
        return store.first_at_or_after(seq), end
    if len(patterns) == 1 and not has_wildcards(patterns[0]):
        return _search_on_subject(store, patterns[0], seq)
    beginning = literal_prefix(patterns[0]) if len(patterns) == 1 else b""

    def is_wanted(subject: Subject) -> bool:
        return subject.startswith(beginning) and filters.matches(subject)

    if seq > store.first_seq or len(patterns) > _FEW_CHUNKS:
        return search_messages(store, is_wanted, seq)
    first = store.first()
    if first is None or is_wanted(first.subject):
        return first, end
    chunks = [
        chunk
        for pattern in patterns
        for chunk in islice(store.subjects.scan(pattern, store.sizes.chunk), _FEW_CHUNKS + 1)
    ]
    if len(chunks) > _FEW_CHUNKS:
        return search_messages(store, is_wanted, seq)
    chains = store.subjects.values
    oldest = min([chains[each].oldest_seq for chunk in chunks for each in chunk if is_wanted(each)], default=0)
    return store.get(oldest) if oldest else None, end


def find_next_message(store: MessageStore, patterns: list[Subject], seq: Seq) -> Steps[StoredMessage | None]:
    """Return the first message at or after ``seq`` that matches one of ``patterns``, or of all if there is none."""
    filters = FilterSet(patterns)
    while True:
        message, seq = search_next_page(store, patterns, filters, seq)
        if message is not None or seq > store.last_seq:
            return message
        yield PAGE_WORK


def find_next_for_get(store: MessageStore, patterns: list[Subject], seq: Seq) -> Steps[StoredMessage | None]:
    """Return the first message at or after ``seq`` that matches the patterns of a get request.

    Unlike the filter of a consumer, the pattern of a get request matches a subject with an empty token (STR-TRF-006).
    """
    if not (store.subjects.odd and any(has_wildcards(each) for each in patterns)):
        return (yield from find_next_message(store, patterns, seq))

    def is_wanted(subject: Subject) -> bool:
        return any(matches_tokens(each, tokens(subject)) for each in patterns)

    while True:
        message, seq = search_messages(store, is_wanted, seq)
        if message is not None or seq > store.last_seq:
            return message
        yield PAGE_WORK


def search_messages(
    store: MessageStore, is_wanted: Callable[[Subject], bool], seq: Seq
) -> tuple[StoredMessage | None, Seq]:
    """Check the next few messages one by one, because a match is usually nearby, and then the rest of a page."""
    message, end = store.first_at_or_after(seq), store.last_seq + 1
    for _ in range(store.sizes.chunk):
        if message is None or is_wanted(message.subject):
            return message, end
        message = store.first_at_or_after(message.seq + 1)
    if message is None:
        return None, end
    numbers = store.list_subject_ids(message.seq)
    for number in dict.fromkeys(numbers):
        chain = store.chains[number]
        if chain is not None and is_wanted(chain.subject):
            return store.get(message.seq + numbers.index(number)), end
    return None, message.seq + len(numbers)


def _search_on_subject(store: MessageStore, subject: Subject, seq: Seq) -> tuple[StoredMessage | None, Seq]:
    chain, end = store.subjects.get(subject), store.last_seq + 1
    if chain is None or chain.newest_seq < seq:
        return None, end
    if chain.oldest_seq >= seq:
        return chain.oldest, end
    before = store.get(seq - 1)
    # A consumer that reads in order usually asks for the message that follows one on the same subject.
    if before is not None and before.subject == subject:
        return store.next_on_subject(before), end
    return search_messages(store, lambda each: each == subject, seq)


def literal_prefix(pattern: Subject) -> bytes:
    """Return the literal prefix of ``pattern``, which quickly rules out most subjects that do not match."""
    ends = [at for at in (pattern.find(b"*"), pattern.find(b">")) if at >= 0]
    return pattern[: min(ends)] if ends else pattern


def find_last_message(store: MessageStore, pattern: Subject) -> Steps[StoredMessage | None]:
    """Return the newest message whose subject matches ``pattern`` (STR-MGET-004)."""
    if pattern == b">":
        return store.get(store.last_seq)
    chains, newest = store.subjects.values, 0
    for chunk in store.subjects.scan(pattern, store.sizes.chunk):
        newest = max([newest, *[chains[subject].newest_seq for subject in chunk]])
        yield 1
    return store.get(newest) if newest else None


def last_matching_message(store: MessageStore, pattern: Subject) -> StoredMessage | None:
    """Return the result of ``find_last_message`` at once, which takes constant time for a literal subject."""
    if has_wildcards(pattern):
        return finish(find_last_message(store, pattern))
    chain = store.subjects.get(pattern)
    return None if chain is None else chain.newest


def select(store: MessageStore, seq: Seq, last_of: Subject, since: Nanos | None) -> StoredMessage | None:
    """Return the message that a get request selects by its last subject, by time or by sequence (STR-MGET, STR-DIR)."""
    if last_of:
        return last_matching_message(store, last_of)
    return store.get(seq) if since is None else store.first_at_or_after(first_seq_since_time(store, since))


def select_in_steps(
    store: MessageStore, seq: Seq, last_of: Subject, next_of: Subject, since: Nanos | None
) -> Steps[StoredMessage | None]:
    """Return the message that a get request selects, also if that takes a search."""
    if last_of:
        return (yield from find_last_message(store, last_of))
    if next_of:
        start = seq if since is None else first_seq_since_time(store, since)
        return (yield from find_next_for_get(store, [next_of], start))
    return select(store, seq, b"", since)


def list_last_per_subject(store: MessageStore, patterns: list[Subject], start: Seq = 0) -> Steps[list[Seq]]:
    """Return the sequence of the newest message on each matching subject, in ascending order and from ``start``.

    An empty list of patterns matches every subject.
    """
    seqs: list[Seq] = []
    chains = yield from list_matching_chains(store, patterns or [b">"])
    for chunk in split_into_chunks(chains, store.sizes.chunk):
        seqs += [chain.newest_seq for chain in chunk if chain.newest_seq >= start]
        yield 1
    return (yield from sort_in_steps(seqs, store.sizes))


def list_matching_chains(
    store: MessageStore, patterns: list[Subject], *, with_empty_tokens: bool = False
) -> Steps[list[SubjectChain]]:
    """Return the message list of each subject that matches one of ``patterns``, without duplicates."""
    chains, found, seen = store.subjects.values, list[SubjectChain](), set[Subject]()
    for pattern in patterns:
        for chunk in store.subjects.scan(pattern, store.sizes.chunk):
            subjects = (
                chunk if with_empty_tokens or not store.subjects.odd else list(filter(has_no_empty_tokens, chunk))
            )
            if len(patterns) > 1:
                subjects = [each for each in subjects if each not in seen]
                seen.update(subjects)
            found += [chains[each] for each in subjects]
            yield 2
    return found


def list_matching_seqs(store: MessageStore, pattern: Subject, end: Seq) -> Steps[list[Seq]]:
    """Return the sequences below ``end`` of the messages whose subject matches ``pattern``, in ascending order."""
    chains = yield from list_matching_chains(store, [pattern], with_empty_tokens=True)
    return (yield from _list_seqs_of_chains(store, chains, store.first_seq, end))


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


def count_matching(store: MessageStore, patterns: list[Subject], seq: Seq, *, for_get: bool = False) -> Steps[int]:
    """Return the number of messages at or after ``seq`` that match one of ``patterns``, or of all if there is none.

    With ``for_get``, the messages are those that ``find_next_for_get`` finds.
    """
    if not patterns or any(store.subjects.all_subjects_match(pattern) for pattern in patterns):
        return store.count_messages_from(seq)
    if seq > store.last_seq:
        return 0
    count, parted = 0, list[SubjectChain]()
    chains = yield from list_matching_chains(store, patterns, with_empty_tokens=for_get)
    for chunk in split_into_chunks(chains, store.sizes.chunk):
        count += sum([chain.count for chain in chunk if chain.oldest_seq >= seq])
        parted += [chain for chain in chunk if chain.oldest_seq < seq <= chain.newest_seq]
        yield 1
    numbers, is_dense = yield from _collect_subject_ids(store, parted, store.last_seq + 1 - seq)
    if not is_dense:
        return count + len((yield from _follow_chains(store, parted, seq, store.last_seq + 1)))
    while (message := store.first_at_or_after(seq)) is not None:
        page = store.list_subject_ids(message.seq)
        count, seq = count + sum(map(numbers.__contains__, page)), message.seq + len(page)
        yield 1 + len(page) // store.sizes.chunk
    return count


def _list_seqs_of_chains(store: MessageStore, chains: list[SubjectChain], start: Seq, end: Seq) -> Steps[list[Seq]]:
    numbers, is_dense = yield from _collect_subject_ids(store, chains, end - start)
    if not is_dense:
        linked = yield from _follow_chains(store, chains, start, end)
        return (yield from sort_in_steps(linked, store.sizes))
    seqs: list[Seq] = []
    while (message := store.first_at_or_after(start)) is not None and message.seq < end:
        page = store.list_subject_ids(message.seq)[: end - message.seq]
        seqs += [seq for seq, number in enumerate(page, message.seq) if number in numbers]
        start = message.seq + len(page)
        yield 1 + len(page) // store.sizes.chunk
    return seqs


def _collect_subject_ids(store: MessageStore, chains: list[SubjectChain], span: int) -> Steps[tuple[set[int], bool]]:
    """Return the IDs of ``chains``, and whether a scan of ``span`` sequences is cheaper than following the chains."""
    numbers, links = set[int](), 0
    for chunk in split_into_chunks(chains, store.sizes.chunk):
        numbers.update([chain.number for chain in chunk])
        links += sum([chain.count for chain in chunk])
        yield 1
    cost = links * (2 if store.pages is None else store.pages.page_rows)  # Each link can lead to another page on disk.
    return numbers, links > 2 * store.sizes.chunk and cost > span


def _follow_chains(store: MessageStore, chains: list[SubjectChain], start: Seq, end: Seq) -> Steps[list[Seq]]:
    seqs: list[Seq] = []
    for chain in chains:
        message: StoredMessage | None = chain.newest
        while message is not None and message.seq >= start:
            if message.seq < end:
                seqs.append(message.seq)
            yield 1 if message.seq in store.cached else 8
            message = store.previous_on_subject(message)
    return seqs
