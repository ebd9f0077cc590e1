"""The acks in a stream's Raft log, which must include every ack that a server has confirmed to a client."""

from collections.abc import Sequence
from typing import final

from refjs.core.consumer.entries import Acknowledge, AcknowledgeEach, Terminate
from refjs.core.raft.messages import Entry, EntryKind
from refjs.core.replica.entries import CreateConsumer, DeleteConsumer, ForConsumer, GroupCodec
from refjs.core.types.units import Seq


@final
class CommittedAcks:
    """The entries that one group has committed. They are decoded only at the end of a run."""

    def __init__(self) -> None:
        self._entries: list[Entry] = []
        self._is_whole = True

    def add_entries(self, entries: Sequence[Entry]) -> None:
        """Take note of the entries that the group has newly committed."""
        if entries and entries[0].index != len(self._entries) + 1:
            self._is_whole = False
        if self._is_whole:
            self._entries += entries

    def list_acked_seqs(self) -> dict[str, set[Seq]]:
        """Return the acknowledged sequences of each consumer whose whole life is in the log."""
        codec, existing, acked = GroupCodec(), set[str](), dict[str, set[Seq]]()
        for entry in self._entries if self._is_whole else ():
            match codec.decode(entry.data) if entry.kind is EntryKind.NORMAL else None:
                case CreateConsumer(name=name):
                    existing.add(name)
                case DeleteConsumer(name=name):
                    existing.discard(name)
                case ForConsumer(name=name, entry=change) if name in existing:
                    seqs = acked.setdefault(name, set())
                    if isinstance(change, AcknowledgeEach):
                        seqs.update(change.seqs)
                    elif isinstance(change, Acknowledge | Terminate):
                        seqs.add(change.seq)
        return acked
