"""A stream leader's side of its publishers: the messages that await a log entry, and the publish acks."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.engine.router import Router
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.streams.stream_reports import encode_unstored_ack
from refjs.core.replica.entries import (
    Publishes,
)
from refjs.core.replica.outcomes import (
    GroupOutcome,
    PublishOutcomes,
)
from refjs.core.stream import counter
from refjs.core.stream.entries import (
    Publish,
    Stored,
)
from refjs.core.types.message import Message
from refjs.core.types.units import Subject

type _Propose = "Callable[[Publish | Publishes, list[Subject]], None]"


@final
class PublishBuffer:
    """The messages that a stream received in the current event loop turn and has not proposed to its log yet."""

    def __init__(self, router: Router, propose: _Propose, row_ends: Callable[[list[Publish]], list[int]]) -> None:
        """``row_ends`` splits the buffered messages into log entries, and returns the end position of each entry."""
        self._row_ends = row_ends
        self._router = router
        self._propose = propose
        self._messages: list[Publish] = []
        self._publishers: list[Subject] = []
        """The reply subject of each buffered message."""

    def add(self, message: Publish, publisher: Subject) -> None:
        """Buffer a message so that it is proposed together with the messages that immediately follow it."""
        if not self._messages:
            self._router.defer_proposal(self._propose_buffered_messages)
        self._messages.append(message)
        self._publishers.append(publisher)

    def forget(self) -> None:
        """Discard the buffered messages, for example because this server is no longer the leader."""
        self._messages, self._publishers = [], []

    def _propose_buffered_messages(self) -> None:
        messages, publishers = self._messages, self._publishers
        self._messages, self._publishers = [], []
        self.propose_rows(messages, publishers)

    def propose_rows(self, messages: list[Publish], publishers: list[Subject]) -> None:
        """Propose ``messages`` in as few entries as the log allows."""
        if len(messages) == 1:
            self._propose(messages[0], publishers)
        elif messages:
            begin = 0
            for end in self._row_ends(messages):
                row = messages[begin:end]
                self._propose(row[0] if len(row) == 1 else Publishes(row), publishers[begin:end])
                begin = end


@final
class PubAcks:
    """Sends the publish acks for one stream."""

    def __init__(self, engine: Engine, account: Account, name: str) -> None:
        self._router = engine.router
        self._account = account
        self._name = name
        self.prefix = answers.pub_ack_prefix(name, engine.options.domain)
        self._awaited: dict[int, list[Subject]] = {}

    def expect(self, index: int, replies: list[Subject]) -> None:
        """Record the reply subject (possibly empty) of each message in the log entry at ``index``."""
        self._awaited[index] = replies

    def forget(self) -> None:
        """Discard all pending publish acks, because another server is now the leader."""
        self._awaited.clear()

    def pop_reply_subjects(self, index: int) -> list[Subject] | None:
        """Remove and return the reply subjects for the log entry at ``index``, or return None if there are none."""
        publishers = self._awaited.get(index)
        if publishers is not None:
            del self._awaited[index]
        return publishers

    def send_acks_after_stepdown(self, index: int, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send any pending publish acks for the log entry at ``index`` after this replica has lost leadership."""
        if not self._awaited:
            return
        outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
        for reply, each in zip(self.pop_reply_subjects(index) or (), outcomes, strict=False):
            if reply:
                self.send(reply, each, is_counter=is_counter)

    def send(self, reply: Subject, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send an ack or an error to one publisher."""
        if isinstance(outcome, Stored):
            message = outcome.message
            total = b',"val":"%b"' % (counter.value_from_message(message) or b"") if is_counter else b""
            self.send_raw(reply, b"%b%d%b}" % (self.prefix, message.seq, total))
        elif body := encode_unstored_ack(self._name, self.prefix, outcome):
            self.send_raw(reply, body)

    def send_error(self, reply: Subject, error: ApiError) -> None:
        """Send a publisher the error that explains why its message was not stored."""
        self.send_raw(reply, answers.encode_pub_ack_error(self._name, error))

    def send_raw(self, reply: Subject, body: bytes) -> None:
        """Send ``body`` to a publisher."""
        self._router.queue_server_message(self._account, Message(reply, b"", 0, body), self._name)
