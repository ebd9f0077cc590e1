"""Reading a run of consecutive messages, which costs much less than reading each message alone.

A run may end early: at the end of an index page, or before a message that cannot be read. Nothing here reports damage.
The caller then fetches the next message alone. That read loads the next index page, or reports the damage.
"""

from refjs.core.stream.store import MessageStore
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq


def list_run(store: MessageStore, start: Seq, most: int) -> list[StoredMessage]:
    """Return the stored messages from ``start`` on, without reading the disk. At most ``most`` sequences are tried."""
    pages, chains = store.pages, store.chains
    if pages is None or start >= pages.end:
        cached = store.cached
        return [cached[seq] for seq in range(start, min(start + most, store.last_seq + 1)) if seq in cached]
    messages: list[StoredMessage] = []
    seq = start
    for number, header_size, size, ts, location, _, _ in pages.loaded_rows_from(start, most):
        chain = chains[number]
        if chain is not None:
            message = StoredMessage(seq, ts, chain.subject, header_size, store)
            message.size, message.location = size, location
            messages.append(message)
        seq += 1
    return messages


def read_run_bodies(store: MessageStore, messages: list[StoredMessage]) -> list[StoredMessage]:
    """Load the bodies of messages that ``list_run`` returned. Return the messages before the first unreadable one."""
    if store.body_store is None or not messages or messages[0].seq in store.cached:
        return messages
    count = 0
    for body in store.body_store.read_intact([message.location for message in messages]):
        message = messages[count]
        if len(body) != message.size:  # The record has been erased.
            break
        message.set_body(body)
        count += 1
    return messages[:count]
