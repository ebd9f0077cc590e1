"""Builds and sends the responses to publishes: acks, errors and the final ack of a batch."""

from __future__ import annotations

from typing import final

from refjs.account.account import Account
from refjs.api_json import answers
from refjs.engine.engine import Engine
from refjs.errors.table import ApiError
from refjs.replica.outcomes import BatchStored, GroupOutcome, PublishOutcomes
from refjs.stream import counter
from refjs.stream.entries import Duplicate, Refused, Skipped, Stored
from refjs.types.json_text import quote
from refjs.types.units import Seq, Subject


@final
class PubAcks:
    """Sends the publish acks for one stream."""

    def __init__(self, engine: Engine, account: Account, name: str) -> None:
        self._router = engine.router
        self._account = account
        self._name = name
        self._prefix = answers.pub_ack_prefix(name, engine.options.domain)
        self._awaited: dict[int, list[Subject]] = {}

    def expect(self, index: int, replies: list[Subject]) -> None:
        """Record the reply subject (possibly empty) of each message in the log entry at ``index``."""
        self._awaited[index] = replies

    def forget(self) -> None:
        """Discard all pending publish acks, because another server is now the leader."""
        self._awaited.clear()

    def take(self, index: int) -> list[Subject] | None:
        """Remove and return the reply subjects for the log entry at ``index``, or return None if there are none."""
        publishers = self._awaited.get(index)
        if publishers is not None:
            del self._awaited[index]
        return publishers

    def resolve(self, index: int, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send any pending publish acks for the log entry at ``index`` after this replica has lost leadership."""
        if not self._awaited:
            return
        outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
        for reply, each in zip(self.take(index) or (), outcomes, strict=False):
            if reply:
                self.send(reply, each, is_counter=is_counter)

    def send(self, reply: Subject, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send an ack or an error to one publisher."""
        if isinstance(outcome, Stored):
            message = outcome.message
            total = b',"val":"%b"' % (counter.value_of(message) or b"") if is_counter else b""
            self.post(reply, b"%b%d%b}" % (self._prefix, message.seq, total))
        elif isinstance(outcome, Refused):
            self.refuse(reply, outcome.error)
        elif isinstance(outcome, Duplicate):
            self.post(reply, b'%b%d,"duplicate": true}' % (self._prefix, outcome.seq))
        elif isinstance(outcome, Skipped):
            self.post(reply, b"%b%d}" % (self._prefix, outcome.seq))

    def refuse(self, reply: Subject, error: ApiError) -> None:
        """Send a publisher the error that explains why its message was not stored."""
        self.post(reply, answers.pub_refusal(self._name, error))

    def send_for_batch(self, reply: Subject, batch_id: bytes, outcome: GroupOutcome) -> None:
        """Reply to the publisher that committed an atomic batch (STR-BAT-003)."""
        if isinstance(outcome, Refused):
            self.refuse(reply, outcome.error)
        elif isinstance(outcome, BatchStored):
            self.acknowledge_batch(reply, batch_id, outcome.last_seq, outcome.count)

    def acknowledge_batch(
        self,
        reply: Subject,
        batch_id: bytes,
        last_seq: Seq,
        count: int,
        is_duplicate: bool = False,  # noqa: FBT001, FBT002 - a callback with positional arguments
    ) -> None:
        """Send the final ack for a whole batch."""
        marked = b',"duplicate": true' if is_duplicate else b""
        shown = quote(batch_id.decode(errors="replace")).encode()
        self.post(reply, b'%b%d%b,"batch":%b,"count":%d}' % (self._prefix, last_seq, marked, shown, count))

    def post(self, reply: Subject, body: bytes) -> None:
        """Send ``body`` to a publisher."""
        self._router.post(self._account, reply, b"", 0, body)
