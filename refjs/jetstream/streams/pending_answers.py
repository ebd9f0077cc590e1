"""What is owed to those who asked for a stream, or for a change of it, until its group has come so far.

Every replica notes it, and the leader of that time says it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias, final

from refjs.account.account import Account
from refjs.api_json import answers
from refjs.engine.engine import Engine
from refjs.jetstream.consumers.advisories import Advisories
from refjs.types.records import StreamInfo
from refjs.types.units import Subject

_Say: TypeAlias = Callable[[], None]


@final
class PendingAnswers:
    """The answers that one stream owes; ``info`` returns the stream as they show it."""

    def __init__(
        self, engine: Engine, account: Account, advisories: Advisories, info: Callable[[], StreamInfo]
    ) -> None:
        self._engine = engine
        self._account = account
        self._advisories = advisories
        self._info = info
        self._pending_answers: list[_Say] = []

    def created(self, reply: Subject) -> None:
        """Owe the news that the stream exists, and an answer to the request that created it."""

        def say() -> None:
            self._advisories.stream_action("create")
            self._show(reply)

        self._pending_answers.append(say)

    def shown(self, reply: Subject) -> None:
        """Owe an answer to a request to create what exists already (STR-CRT-003)."""
        self._pending_answers.append(lambda: self._show(reply))

    def updated(self, reply: Subject, kind: str) -> None:
        """Owe the news that the stream has changed, and an answer of ``kind`` to the request for that."""

        def say() -> None:
            self._advisories.stream_action("modify")
            domain = self._engine.options.domain
            self._answer(reply, answers.stream_update(self._info(), self._engine.profile, domain=domain, kind=kind))

        self._pending_answers.append(say)

    def flush(self, *, leading: bool) -> None:
        """Say everything that is owed, where this replica is ``leading``; elsewhere the leader does."""
        pending_answers, self._pending_answers = self._pending_answers, []
        if leading:
            for say in pending_answers:
                say()

    def _show(self, reply: Subject) -> None:
        self._answer(reply, answers.stream_create(self._info(), self._engine.profile))

    def _answer(self, reply: Subject, text: bytes) -> None:
        if reply:
            self._engine.router.post(self._account, reply, b"", 0, text)
        self._engine.audit.answered(self._account, reply, text)
