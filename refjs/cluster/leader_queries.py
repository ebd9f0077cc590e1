"""Questions that only the leaders of streams can answer, asked of all servers at once (CLU-RD-001)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias, final

from refjs.cluster.events import SendPeer
from refjs.cluster.messages import LeaderQuery, LeaderReply
from refjs.cluster.roster import Roster
from refjs.engine.cluster_view import ReplyCallback
from refjs.engine.timers import Timer, Timers
from refjs.types.units import SECOND, Nanos

TIMEOUT: Final[Nanos] = 4 * SECOND
"""How long the answers are waited for; what did not come by then is missing."""

Known: TypeAlias = Callable[[str, str], list[tuple[str, bytes]]]
"""Returns what this server knows, as the leader of some streams of an account, about a matter."""


@final
class _Question:
    """A question under way: which streams are still awaited, and what was told of the others."""

    def __init__(self, streams: list[str], callback: ReplyCallback, give_up: Callable[[Nanos], None]) -> None:
        self.awaited = dict.fromkeys(streams)
        self.known: dict[str, bytes] = {}
        self.callback = callback
        self.timer = Timer(give_up)

    def take(self, known: list[tuple[str, bytes]]) -> bool:
        """Note what was told; tell whether that was the last of it."""
        for stream, text in known:
            if stream in self.awaited:
                del self.awaited[stream]
                self.known[stream] = text
        return not self.awaited


@final
class LeaderQueries:
    """The questions of this server, and its answers to those of others: all is put into ``callback``."""

    def __init__(
        self, roster: Roster, callback: list[SendPeer], timers: Timers, known: Known, admits: Callable[[int], bool]
    ) -> None:
        """Begin without questions; ``admits`` tells whether one more may wait beside so many others."""
        self._known = known
        self._admits = admits
        self._roster = roster
        self._timers = timers
        self._number = 0
        self._open: dict[int, _Question] = {}
        self._on_reply = callback

    def ask(self, account: str, about: str, streams: list[str], callback: ReplyCallback, now: Nanos) -> None:
        """Ask all servers, this one first, for what is known of ``streams``; too many questions are dropped."""
        if not self._admits(len(self._open)):
            return
        self._number += 1
        number = self._number
        question = _Question(streams, callback, lambda _now: self._close(number))
        self._open[number] = question
        if question.take(self._known(account, about)):
            self._close(number)
            return
        self._on_reply += [
            SendPeer(other, LeaderQuery(self._roster.me, number, account, about)) for other in self._roster.others
        ]
        self._timers.set(question.timer, now + TIMEOUT)

    def receive(self, message: LeaderQuery | LeaderReply) -> None:
        """Answer a question, or take an answer to one of ours."""
        if isinstance(message, LeaderQuery):
            known = self._known(message.account, message.about)
            self._on_reply.append(SendPeer(message.sender, LeaderReply(self._roster.me, message.number, known)))
            return
        question = self._open.get(message.number)
        if question is not None and question.take(message.known):
            self._close(message.number)

    def _close(self, number: int) -> None:
        question = self._open.pop(number)
        self._timers.set(question.timer, None)
        question.callback(question.known)
