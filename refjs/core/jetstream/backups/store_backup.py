"""Finds the messages and consumers in a backup of nats-server 2.10 to 2.14, which is a copy of its store files.

The message blocks still hold many removed messages. Only later tombstones and the index, which usually comes last, say
which ones. A restore therefore stores every message as it arrives, and removes the deleted ones at the end.
"""

import re
from bisect import bisect_right
from collections.abc import Iterator
from typing import Final, final

from refjs.core.api_json.backup import ConsumerBackup, decode_consumer_file, decode_stream_file_name
from refjs.core.jetstream.backups.seq_set import PAGE, list_ranges, mask_range
from refjs.core.jetstream.backups.store_files import MessageBlocks, StoreIndex, read_consumer_state
from refjs.core.jetstream.backups.tar_archive import TarFiles
from refjs.core.storage.codec import CorruptData
from refjs.core.types.message import StoredMessage
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import Seq

_CONFIG: Final = "meta.inf"
_INDEX: Final = "msgs/index.db"
_ERRORS: Final = "errors.txt"
_STATE: Final = "o.dat"
_BLOCK: Final = re.compile(r"msgs/([0-9]{1,10})\.blk")
_CONSUMER_FILE: Final = re.compile(r"obs/(.*)/(meta\.inf|o\.dat)", re.DOTALL)
_FILE_MAX: Final = 128 << 20
_SHOWN_MAX: Final = 300


@final
class StoreBackup(TarFiles):
    """The contents of one archive. The caller drains ``messages`` and ``consumers`` as they fill."""

    def __init__(self, stream: str) -> None:
        self._stream = stream
        self.messages: list[StoredMessage] = []
        self.consumers: list[tuple[str, ConsumerBackup, int]] = []
        """Each consumer with its name and the size of its files."""
        self._has_config = False
        self._blocks = MessageBlocks()
        self._numbers: list[int] = []
        self._index: StoreIndex | None = None
        self._unfinished: tuple[str, ConsumerBackup, int] | None = None
        """The consumer whose configuration has arrived, and whose state comes next."""
        self._name = ""
        self._is_block = False
        self._pieces: list[bytes] = []

    def begin_file(self, name: bytes, size: int) -> None:
        self._name = name.decode(errors="replace").replace("\\", "/")  # A server on Windows writes backslashes.
        block = _BLOCK.fullmatch(self._name)
        self._is_block = block is not None
        if block is not None:
            if self._numbers and int(block[1]) <= self._numbers[-1]:
                raise self._describe_damage("the block is out of order")
            self._numbers.append(int(block[1]))
        elif self._name == _INDEX:
            self._index = StoreIndex()
        elif self._name.startswith("msgs/") and self._name.endswith((".idx", ".fss")):
            raise CorruptData("the backup is from nats-server 2.9 or earlier; upgrade it to 2.10 and make a new backup")
        elif size > _FILE_MAX:
            raise self._describe_damage("the file is too large")

    def add_content(self, data: bytes) -> None:
        try:
            if self._is_block:
                self.messages += self._blocks.feed(data)
            elif self._name == _INDEX and self._index is not None:
                self._index.feed(data)
            else:
                self._pieces.append(data)
        except CorruptData as error:
            raise self._describe_damage(str(error)) from error

    def end_file(self) -> None:
        data, self._pieces = b"".join(self._pieces), []
        if self._name == _ERRORS:
            reason = go_quote(data[:_SHOWN_MAX].decode(errors="replace"))
            raise CorruptData(f"the server that made the backup could not finish it: {reason}")
        try:
            if self._is_block:
                self._blocks.end_block()
            elif self._name == _INDEX and self._index is not None:
                self._index.end()
            elif (consumer := _CONSUMER_FILE.fullmatch(self._name)) is not None:
                self._read_consumer_file(consumer[1], consumer[2], data)
        except CorruptData as error:
            raise self._describe_damage(str(error)) from error
        if self._name == _CONFIG:
            self._check_stream_name(data)

    def _describe_damage(self, reason: str) -> CorruptData:
        return CorruptData(f"damaged file {go_quote(self._name[:_SHOWN_MAX])} in the backup: {reason}")

    def _check_stream_name(self, data: bytes) -> None:
        name = decode_stream_file_name(data)
        if name is None:
            raise self._describe_damage("invalid JSON")
        if name != self._stream:
            raise CorruptData("stream names do not match")
        self._has_config = True

    def _read_consumer_file(self, name: str, file: str, data: bytes) -> None:
        unfinished, self._unfinished = self._unfinished, None
        if file == _STATE and unfinished is not None and unfinished[0] == name:
            read_consumer_state(data, unfinished[1])
            self.consumers.append((name, unfinished[1], unfinished[2] + len(data)))
        elif file == _CONFIG and unfinished is None:
            backup = decode_consumer_file(data)
            if isinstance(backup, str):
                raise CorruptData(backup)
            self._unfinished = (name, backup, len(data))
        else:
            raise CorruptData("the consumer file before it is missing")

    def finish(self) -> Seq:
        """Check that no file is missing, and return the stream's last sequence."""
        if not self._has_config or self._unfinished is not None:
            raise CorruptData(f"the backup lacks {'the state of a consumer' if self._has_config else _CONFIG}")
        index, last_seq = self._index, self._blocks.last_seq
        if index is None:
            return last_seq
        numbers = set(self._numbers)
        for block in index.blocks:
            if block.number not in numbers and block.start <= last_seq:
                raise CorruptData(f"the backup lacks msgs/{block.number}.blk")
        if index.blocks and index.blocks[-1].has_messages_after(last_seq):
            # The stream grew during the backup. A message that the backup lacks may have replaced one that it has, such
            # as the value of a key. Like nats-server, rely on the tombstones and on the stream's limits instead.
            self._index = None
            return last_seq
        return max(last_seq, index.last_seq)

    def iterate_deleted_ranges(self) -> Iterator[tuple[Seq, Seq]]:
        """Yield the ranges ``[start, end)`` in which all messages are deleted. Call ``finish`` first."""
        index = self._index
        ends = [] if index is None else [block.end for block in index.blocks]
        for base, found in self._blocks.found.pages.items():
            kept = found & ~self._blocks.tombstones.pages.get(base, 0)
            if index is not None:
                # Early releases of 2.10 send the index first, so it does not know the newest messages.
                listed = mask_range(base, index.last_seq + 1, base + PAGE)
                for at in range(bisect_right(ends, base), len(ends)):
                    block = index.blocks[at]
                    if block.start >= base + PAGE:
                        break
                    listed |= mask_range(base, block.start, block.end) & ~block.deleted.pages.get(base, 0)
                kept &= listed
            yield from list_ranges(base, found & ~kept, kept)
