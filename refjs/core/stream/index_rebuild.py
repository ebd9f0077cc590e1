"""Rebuilds the index pages whose copies are both unreadable, from the records of their messages.

The checkpoint says which sequences a page has and in which segments their bodies are. A log entry gives its message's
subject and timestamp. A body in a record of its own has a label with the same information.
"""

from zlib import crc32

from refjs.core.storage.body_store import LABEL, BodyStore, Survivor
from refjs.core.stream.message_index import UNKNOWN, LostPage, MessageIndex
from refjs.core.stream.store import MessageStore, SubjectChain, stored_size_for_length
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq


def body_label(message: StoredMessage, body_store: BodyStore) -> bytes:
    """Return the label to store with a copy of the message's body, or empty bytes if ``body_store`` needs none."""
    if not body_store.needs_body_labels:
        return b""
    return LABEL.pack(message.seq, message.ts, crc32(message.subject), message.header_size)


def rebuild_lost_pages(store: MessageStore, lost: list[LostPage], *, derives: bool) -> None:
    """Rebuild the pages ``lost``, and list the messages that were not found in ``store.lost``.

    ``derives`` means that the stream may store another body than a message's log entry has. If the checkpoint does
    not have a page's sequences, a deleted message can return.
    """
    pages, body_store = store.pages, store.body_store
    assert pages is not None
    assert body_store is not None
    chains = [each for each in store.chains if each is not None]
    by_checksum: dict[int, list[SubjectChain]] = {}
    for each in chains:
        by_checksum.setdefault(crc32(each.subject), []).append(each)
    expected, rows = {page.number: page.present for page in lost}, pages.page_rows

    def is_wanted(seq: Seq) -> bool:
        return store.first_seq <= seq < pages.end and bool(expected.get(seq // rows, 0) >> seq % rows & 1)

    found = body_store.find_intact_messages(
        min([each.lowest for each in lost]), max([each.highest for each in lost]), is_wanted
    )
    for page in lost:
        messages, numbers = list[StoredMessage](), list[int]()
        for seq in filter(is_wanted, range(page.number * rows, (page.number + 1) * rows)):
            survivor = found.get(seq)
            chain = (
                None if survivor is None else _find_subject_chain(store, by_checksum, seq, survivor, derives=derives)
            )
            if survivor is not None and chain is not None:
                messages.append(_rebuild_message(seq, survivor, chain))
                numbers.append(chain.number)
            elif survivor is None or page.present != UNKNOWN:
                store.lost.append(seq)
        pages.insert_rebuilt_page(messages, numbers)
    store.rebuilt = len(lost)
    for seq in store.lost:
        pages.missing.pop(seq, None)
    _rebuild_subject_chains(store, pages)
    locations = pages.locations()  # Reading all pages moves some, which must be counted before the release.
    body_store.mark_all_unused()
    for location, size in locations:
        body_store.mark_in_use(location, size)


def _find_subject_chain(
    store: MessageStore, by_checksum: dict[int, list[SubjectChain]], seq: Seq, survivor: Survivor, *, derives: bool
) -> SubjectChain | None:
    """Return the subject of a message that was found, or None if the checkpoint contradicts the record."""
    subject = survivor.subject
    if isinstance(subject, int):
        candidates = by_checksum.get(subject, [])
    else:
        chain = store.subjects.get(subject)
        candidates = [] if chain is None or (derives and survivor.may_differ) else [chain]
    matching = [each for each in candidates if each.oldest_seq <= seq <= each.newest_seq]
    return matching[0] if len(matching) == 1 else None


def _rebuild_message(seq: Seq, survivor: Survivor, chain: SubjectChain) -> StoredMessage:
    message = StoredMessage(seq, survivor.ts, chain.subject, survivor.header_size, b"")
    message.size, message.location = survivor.size, survivor.location
    return message


def _rebuild_subject_chains(store: MessageStore, pages: MessageIndex) -> None:
    """Recompute the message list of each subject, the counts and the byte total."""
    chains, store.bytes = store.chains, 0
    ahead: dict[SubjectChain, Seq] = {}
    for chain in chains:
        if chain is not None:
            chain.count = chain.oldest_seq = chain.newest_seq = 0
    for seq, row in pages.all():
        chain = chains[row.chain]
        assert chain is not None, "a subject chain exists as long as it has messages"
        if row.older != chain.newest_seq:
            pages.link_same_subject(seq, older=chain.newest_seq)
        if chain.count and ahead[chain] != seq:
            pages.link_same_subject(chain.newest_seq, newer=seq)
        chain.oldest_seq = chain.oldest_seq or seq
        chain.newest_seq, ahead[chain] = seq, row.newer
        chain.count += 1
        store.bytes += stored_size_for_length(store.storage, chain.subject, row.header_size, row.size)
    for chain, newer in ahead.items():
        if newer:
            pages.link_same_subject(chain.newest_seq, newer=0)
    for chain in chains:
        if chain is not None and chain.count == 0:
            store.remove_empty_chain(chain)
    store.update_first_seq()
