"""Paging: moving a store's older messages from memory to disk, and saving and loading the index that finds them.

When a message is spilled to disk, its body is written to the ``BodyStore`` and a row is added to the index
``MessageStore.pages``. Spilling messages to disk does not change the logical state of the stream (docs/decisions/0020).
A ``MessageStore`` without a ``BodyStore`` keeps all of its messages in memory.
"""

from itertools import accumulate, islice, pairwise
from typing import Final

from refjs.core.storage.body_store import BodyStore
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.stream.index_rebuild import body_label, rebuild_lost_pages
from refjs.core.stream.store import MessageStore, SubjectChain
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps, split_into_chunks
from refjs.core.types.units import Subject

_CHAIN_SIZE: Final = 20
"""The bytes that a checkpoint usually has for each subject, in addition to the subject itself."""


def make_room(store: MessageStore) -> None:
    """Spill older messages to disk if the in-memory cache holds too many messages or too many bytes."""
    store.must_spill = store.pages is not None and store.pages.shrink_cache()
    sizes = store.sizes
    if store.cached_bytes > sizes.cached_bytes:
        spill_to_disk(store)
    elif len(store.cached) > sizes.cached_messages:  # Most messages stay, so that each spill finishes quickly.
        spill_to_disk(store, sizes.cached_messages - sizes.count_messages_per_step())


def allow_large_cache(store: MessageStore, *, is_allowed: bool) -> None:
    """Let the cache of index pages grow for a restore, or let ``make_room`` shrink it again."""
    if store.pages is not None:
        store.must_spill |= store.pages.may_grow_cache and not is_allowed
        store.pages.may_grow_cache = is_allowed


def spill_to_disk(store: MessageStore, keep: int = 0) -> None:
    """Move all cached messages except the newest ``keep`` messages from memory to disk."""
    pages, body_store, cached = store.pages, store.body_store, store.cached
    store.cached_bytes = 0
    if pages is None or body_store is None or len(cached) <= keep:
        return
    leaving = list(islice(cached.values(), len(cached) - keep))
    _store_bodies(body_store, leaving)
    chain: SubjectChain | None = None
    numbers: list[int] = []
    for message in leaving:
        if chain is None or chain.subject != message.subject:
            chain = store.subjects.get(message.subject)
            assert chain is not None
        numbers.append(chain.number)
    pages.subject_count = len(store.subjects.values)
    pages.append_messages(leaving, numbers)
    kept = cached.copy() if keep else {}  # A caller may still be iterating over the old dict.
    for message in leaving if keep else ():
        del kept[message.seq]
    store.cached, store.newest = kept, None


def _store_bodies(body_store: BodyStore, messages: list[StoredMessage]) -> None:
    """Ensure that the body of each message is on disk.

    If a message body was already written as part of a log entry, the body is not written a second time.
    """
    unwritten: list[StoredMessage] = []
    needs_labels = body_store.needs_body_labels
    for message in messages:
        if message.location > 0:
            body_store.mark_in_use(message.location, message.size)
        elif message.location or needs_labels:
            message.location = body_store.store_body(message.body, -message.location, body_label(message, body_store))
        else:
            unwritten.append(message)
    locations = body_store.store_blobs([message.body for message in unwritten])
    for message, location in zip(unwritten, locations, strict=True):
        message.location = location


def save_index(store: MessageStore) -> bool:
    """Write some messages or index pages to disk in advance, so that ``save_all_and_write_index`` has less to write.

    Each call either spills some messages to disk or writes some modified index pages. Return whether any data was
    written, in which case the caller should call ``save_index`` again.
    """
    if store.pages is not None and len(store.cached) > store.sizes.count_messages_per_step():
        spill_to_disk(store, len(store.cached) - store.sizes.count_messages_per_step())
        return True
    return store.pages is not None and store.pages.write_modified_pages(store.sizes.count_pages_per_step())


def save_all(store: MessageStore) -> None:
    """Write all messages and index pages. The caller then starts a segment and calls ``save_all_and_write_index``."""
    spill_to_disk(store)
    if store.pages is not None:
        store.pages.save_all()


def save_and_estimate_index_size(store: MessageStore) -> int:
    """Call ``save_all``, and return an estimate of the disk space that ``save_all_and_write_index`` then needs."""
    save_all(store)
    subjects = sum([len(chain.subject) + _CHAIN_SIZE for chain in store.chains if chain is not None])
    return subjects + (0 if store.pages is None else store.pages.measure())


def save_all_and_write_index(store: MessageStore, writer: Writer) -> None:
    """Spill every message to disk, and append the index. ``read_index`` expects ``encode_subjects`` after it."""
    spill_to_disk(store)
    pages = store.pages
    assert pages is not None, "only a store with a body store has an index"
    writer.u64(store.first_seq)
    writer.u64(store.last_seq)
    writer.write_bool(store.first_ts is not None)
    writer.i64(store.first_ts or 0)
    writer.write_bool(store.last_ts is not None)
    writer.i64(store.last_ts or 0)
    writer.u64(store.bytes)
    pages.write(writer)


def encode_subjects(store: MessageStore) -> Steps[bytes]:
    """Return the end of the index, which describes the subjects. It goes field by field, because that is faster."""
    names: list[bytes] = []
    columns: list[list[int]] = [[], [], [], [], []]
    for chunk in split_into_chunks(store.chains, store.sizes.chunk):
        chains = [chain for chain in chunk if chain is not None]
        names.append(b"".join([chain.subject for chain in chains]))
        columns[0] += [len(chain.subject) for chain in chains]
        columns[1] += [chain.number for chain in chains]
        columns[2] += [chain.count for chain in chains]
        columns[3] += [chain.oldest_seq for chain in chains]
        columns[4] += [chain.newest_seq for chain in chains]
        yield 2
    writer = Writer()
    writer.u64(len(columns[0]))
    for column in columns:
        writer.column(column)
        if column is columns[0]:
            writer.blob(b"".join(names))
        yield len(column) // store.sizes.chunk
    return writer.to_bytes()


def read_index(store: MessageStore, reader: Reader, *, derives: bool = False) -> None:
    """Load a saved message index, as encoded by ``save_all_and_write_index``, into an empty message store.

    Pages that cannot be read are rebuilt. ``derives`` has the same meaning as for ``rebuild_lost_pages``.
    """
    pages = store.pages
    assert pages is not None, "only a store with a body store has an index"
    store.first_seq, store.last_seq = reader.u64(), reader.u64()
    has_first, first_ts, has_last, last_ts = reader.read_bool(), reader.i64(), reader.read_bool(), reader.i64()
    store.first_ts, store.last_ts = first_ts if has_first else None, last_ts if has_last else None
    store.bytes = reader.u64()
    pages.read(reader)
    if pages.count and store.last_seq - pages.end > store.gaps.long_gap:
        store.gaps.add(pages.end, store.last_seq + 1, store.first_seq)
    _load_chains(store, _read_subject_chains(reader))
    pages.subject_count = len(store.subjects.values)
    lost = pages.take_lost_pages()
    if lost:
        rebuild_lost_pages(store, lost, derives=derives)


type _Chains = tuple[list[Subject], list[list[int]]]
"""The saved subjects, and four columns: their numeric IDs, message counts, oldest sequences and newest sequences."""


def _load_chains(store: MessageStore, saved: _Chains) -> None:
    """Create the message list of every subject. With many subjects, this takes most of the time of a restart."""
    subjects, (numbers, counts, oldest, newest) = saved
    chains = [
        SubjectChain(store, subject, number, first, last, count)
        for subject, number, first, last, count in zip(subjects, numbers, oldest, newest, counts, strict=True)
    ]
    store.subjects.bulk_load(subjects, chains)
    store.chains = [None] * (max(numbers, default=0) + 1)
    for chain in chains:
        store.chains[chain.number] = chain
    if len(store.chains) > len(chains) + 1:
        store.free_numbers = [number for number, each in enumerate(store.chains) if each is None and number]


def _read_subject_chains(reader: Reader) -> _Chains:
    count = reader.count()
    ends, subjects = list(accumulate(reader.column(count), initial=0)), reader.blob()
    if ends[-1] != len(subjects):
        raise CorruptData(f"the index declares {ends[-1]} bytes of subjects but holds {len(subjects)}")
    names = [subjects[begin:end] for begin, end in pairwise(ends)]
    return names, [reader.column(count) for _ in range(4)]
