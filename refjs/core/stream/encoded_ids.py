"""A cache of the duplicate window's encoding.

Every checkpoint writes the whole duplicate window, which can hold a million message IDs. Most message IDs in the
duplicate window are unchanged since the previous checkpoint, so their encoded bytes are cached in blocks. A checkpoint
contains exactly the same bytes with or without the cache.
"""

from collections import deque
from itertools import islice
from typing import final

from refjs.core.storage.codec import TimestampEncoder, Writer
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos, Seq

type KnownIds = dict[bytes, tuple[Nanos, Seq]]
"""The timestamp and sequence of the message that was stored with each ID."""


@final
class _Block:
    """The cached encoding of consecutive message IDs from the duplicate window.

    A cached block can be dropped after its last message ID has left the duplicate window.
    """

    __slots__ = ("count", "data", "last_id", "last_seq")

    def __init__(self, msg_ids: list[bytes], known: KnownIds) -> None:
        writer, timestamps = Writer(), TimestampEncoder()
        for msg_id in msg_ids:
            timestamp, seq = known[msg_id]
            writer.write_raw_bytes(timestamps.encode(timestamp))
            writer.blob(msg_id)
            writer.u64(seq)
        self.data = writer.to_bytes()
        self.count = len(msg_ids)
        self.last_id = msg_ids[-1]
        self.last_seq = known[self.last_id][1]

    def has_expired(self, known: KnownIds) -> bool:
        """Return whether all message IDs in this cached block have left the duplicate window.

        If a message ID expired and was then used again, the new use is recognized by its different sequence.
        """
        return self.last_id not in known or known[self.last_id][1] != self.last_seq


@final
class EncodedIds:
    """The cached encoding of a queue of message IDs, where new IDs are appended and the oldest IDs expire."""

    def __init__(self, block_size: int) -> None:
        self._block_size = block_size
        """The maximum number of IDs in a block. When the oldest IDs expire, at most one block is encoded again."""
        self._blocks: deque[_Block] = deque()

    def invalidate_cache(self) -> None:
        """Drop the cached encoding of the message IDs.

        The duplicate window must call ``invalidate_cache`` whenever it reorders message IDs or removes an ID that has
        not expired.
        """
        self._blocks.clear()

    def encode_into(self, writer: Writer, queue: deque[bytes], known: KnownIds) -> Steps[None]:
        """Append the timestamp, ID and sequence for each ID in ``queue``."""
        blocks = self._blocks
        while blocks and blocks[0].has_expired(known):
            blocks.popleft()
        if blocks:
            left = queue.index(blocks[0].last_id) + 1
            if left < blocks[0].count:
                blocks[0] = _Block(list(islice(queue, left)), known)
        new = islice(queue, sum([block.count for block in blocks]), None)
        while msg_ids := list(islice(new, self._block_size)):
            blocks.append(_Block(msg_ids, known))
            yield len(msg_ids) // 2
        for block in blocks:
            writer.write_raw_bytes(block.data)
            yield 1
