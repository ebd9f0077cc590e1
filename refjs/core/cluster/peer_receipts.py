"""Carries the questions and answers of ``engine.receipts`` between the servers of a cluster (CON-DLV-011)."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import final

from refjs.core.cluster.messages import ReplicaNote
from refjs.core.cluster.replica_work import Topic
from refjs.core.cluster.roster import SILENCE_MAX, Roster
from refjs.core.engine.receipts import Receipt, Receipts
from refjs.core.storage.codec import CorruptData, Reader, encode_varint
from refjs.core.types.units import ServerId


@final
class PeerReceipts:
    """Asks other servers whether they have passed on this server's deliveries, and answers their questions."""

    def __init__(self, receipts: Receipts, roster: Roster) -> None:
        self._receipts = receipts
        self._roster = roster
        receipts.ask_peer = partial(self._send_note, Topic.RECEIPT_REQUEST)

    def _send_note(self, topic: Topic, peer: str, number: int) -> None:
        self._roster.send(ServerId(peer), ReplicaNote(self._roster.me, "", topic.value, encode_varint(number)))

    def receive(self, note: ReplicaNote) -> None:
        """Record an answer, or answer a question as soon as the messages before it have been written."""
        with suppress(CorruptData):
            number = Reader(note.body).u64()
            if note.topic == Topic.RECEIPT.value:
                self._receipts.record_answer(note.sender, number)
            else:
                self._receipts.add(Receipt(partial(self._send_note, Topic.RECEIPT, note.sender, number)))

    def give_up_ignored_questions(self) -> None:
        """Give up on each server that is heard long after a question, which must have been lost with the messages."""
        for peer in self._roster.others:
            if self._receipts.has_question_before(peer, self._roster.heard_at(peer) - SILENCE_MAX):
                self._receipts.lose_peer(peer)
