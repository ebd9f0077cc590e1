"""Collects the publishes of one event loop turn, so that they share log entries."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias, final

from refjs.engine.router import Router
from refjs.replica.entries import Publishes
from refjs.stream.entries import Publish
from refjs.types.units import Subject

_Propose: TypeAlias = "Callable[[Publish | Publishes, list[Subject]], bool]"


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
            self._router.defer(self._release)
        self._messages.append(message)
        self._publishers.append(publisher)

    def forget(self) -> None:
        """Discard the buffered messages, for example because this server is no longer the leader."""
        self._messages, self._publishers = [], []

    def _release(self) -> None:
        messages, publishers = self._messages, self._publishers
        self.forget()
        if len(messages) == 1:
            self._propose(messages[0], publishers)
        elif messages:
            begin = 0
            for end in self._row_ends(messages):
                row = messages[begin:end]
                self._propose(row[0] if len(row) == 1 else Publishes(row), publishers[begin:end])
                begin = end
