"""Carries the questions and answers of ``engine.receipts`` between the servers of a cluster (CON-DLV-011)."""

from contextlib import suppress
from typing import Final, final

from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.cluster.routes.roster import SILENCE_MAX, Roster
from refjs.core.engine.engine import Engine
from refjs.core.engine.receipts import Receipt
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.units import ServerId

_WRITTEN: Final = 0
_LOST: Final = 1
_BUFFERED: Final = 2
"""The messages wait for a slow subscriber, so the real answer can take any time."""


@final
class PeerReceipts:
    """Asks other servers whether they have passed on this server's deliveries, and answers their questions."""

    def __init__(self, engine: Engine, roster: Roster) -> None:
        self._accounts = engine.accounts
        self._receipts = engine.receipts
        self._roster = roster
        engine.receipts.ask_peer = self._send_question

    def _send_question(self, peer: str, number: int, receipt: Receipt) -> None:
        writer = Writer()
        writer.u64(number)
        writer.text(receipt.account)
        writer.write_blob_list(receipt.targets)
        self._send_note(peer, Topic.RECEIPT_REQUEST, writer)

    def _send_answer(self, peer: str, number: int, answer: int) -> None:
        writer = Writer()
        writer.u64(number)
        writer.u64(answer)
        self._send_note(peer, Topic.RECEIPT, writer)

    def _send_note(self, peer: str, topic: Topic, body: Writer) -> None:
        self._roster.send(ServerId(peer), ReplicaNote(self._roster.me, "", topic.value, body.to_bytes()))

    def receive(self, note: ReplicaNote) -> None:
        """Record an answer, or answer a question as soon as the messages before it have been written."""
        with suppress(CorruptData):
            reader = Reader(note.body)
            number = reader.u64()
            if note.topic == Topic.RECEIPT_REQUEST.value:
                self._answer_when_written(note.sender, number, reader)
            elif (answer := reader.u64()) == _BUFFERED:
                self._receipts.wait_for_answer(note.sender, number)
            else:
                self._receipts.record_answer(note.sender, number, is_lost=answer == _LOST)

    def _answer_when_written(self, peer: str, number: int, question: Reader) -> None:
        def answer(receipt: Receipt) -> None:
            self._send_answer(peer, number, _LOST if receipt.is_lost else _WRITTEN)

        receipt, account = Receipt(answer), self._accounts.get(question.text())
        receipt.on_buffered = lambda: self._send_answer(peer, number, _BUFFERED)
        if account is not None:
            receipt.add_subscribers(account, question.read_blob_list())
        receipt.peers.clear()  # The asking server asks them itself.
        self._receipts.add(receipt)

    def give_up_ignored_questions(self) -> None:
        """Give up on each server that is heard long after a question, which must have been lost with the messages."""
        for peer in self._roster.others:
            if self._receipts.has_question_before(peer, self._roster.heard_at(peer) - SILENCE_MAX):
                self._receipts.lose_peer(peer)
