"""Queries for information that only stream leaders have, which are broadcast to all servers (CLU-RD-001)."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import LeaderQuery, LeaderReply
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_view import ReplyCallback
from refjs.core.engine.timers import Timer
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId

TIMEOUT: Final[Nanos] = 4 * SECOND
"""How long a query waits for stream leaders to respond.

A stream whose leader does not respond in time is omitted from the query's result.
"""

_FIRST_RETRY: Final[Nanos] = 20 * MILLISECOND
"""The delay before a query is repeated for streams that had no leader. The delay doubles with each attempt."""

Responses = list[tuple[str, bytes]]
Known = Callable[[str, str, Callable[[Responses], None]], None]
"""A function that answers a query about an account, with one response for each stream that this server leads.

It passes the responses to the callback in one or more parts, which may follow in later turns.
"""


@final
class _Question:
    """A pending query, with the responses received so far and the streams that have not responded."""

    def __init__(
        self, query: LeaderQuery, streams: list[str], callback: ReplyCallback, timer: Timer, deadline: Nanos
    ) -> None:
        self.query = query
        self.deadline = deadline
        self.silent: dict[ServerId, None] = {}
        """The online servers that have not replied to the latest attempt."""
        self.retry_delay: Nanos = 0
        self.awaited = dict.fromkeys(streams)
        self.known: dict[str, bytes] = {}
        self.callback = callback
        self.timer = timer

    def record_responses(self, known: list[tuple[str, bytes]]) -> bool:
        """Record the responses in ``known``. Return whether every stream has now responded."""
        for stream, text in known:
            if stream in self.awaited:
                del self.awaited[stream]
                self.known[stream] = text
        return not self.awaited


@final
class LeaderQueries:
    """Sends this server's queries to stream leaders, and responds to queries from other servers.

    Outgoing messages are appended to the list ``callback``.
    """

    def __init__(
        self, roster: Roster, callback: list[SendPeer], logs: ClusterLogs, known: Known, admits: Callable[[int], bool]
    ) -> None:
        """Start with no pending queries.

        ``admits`` takes the number of pending queries and returns whether another query is allowed.
        """
        self._known = known
        self._admits = admits
        self._roster = roster
        self._logs = logs
        self._timers = logs.timers
        self._number = 0
        self._open: dict[int, _Question] = {}
        self._on_reply = callback

    def query_leaders(self, account: str, about: str, streams: list[str], callback: ReplyCallback, now: Nanos) -> None:
        """Query this server and then all other servers about ``streams``.

        The query is dropped if too many queries are already pending.
        """
        if not self._admits(len(self._open)):
            return
        self._number += 1
        number = self._number
        query, timer = (
            LeaderQuery(self._roster.me, number, account, about),
            Timer(partial(self._send_or_finish_query, number)),
        )
        self._open[number] = _Question(query, streams, callback, timer, now + TIMEOUT)
        self._send_or_finish_query(number, now)

    def has_pending(self) -> bool:
        """Return whether any query is pending."""
        return len(self._open) > 0

    def _send_or_finish_query(self, number: int, now: Nanos) -> None:
        question = self._open[number]
        query, roster = question.query, self._roster
        if now >= question.deadline:
            self._finish_query(number)
            return
        question.silent = {each: None for each in [roster.me, *roster.others] if roster.is_online(each, now)}
        question.retry_delay = 2 * question.retry_delay or _FIRST_RETRY
        self._timers.set(question.timer, question.deadline)
        self._known(query.account, query.about, partial(self._record_reply, number, roster.me))
        if number in self._open:
            self._on_reply += [SendPeer(other, query) for other in roster.others]

    def receive(self, message: LeaderQuery | LeaderReply) -> None:
        """Respond to another server's query, or record a response to one of this server's queries."""
        if isinstance(message, LeaderQuery):
            self._known(message.account, message.about, partial(self._send_reply, message))
        else:
            self._record_reply(message.number, message.sender, message.known)

    def _record_reply(self, number: int, sender: ServerId, known: Responses) -> None:
        question = self._open.get(number)
        if question is None:
            return
        question.silent.pop(sender, None)
        if question.record_responses(known):
            self._finish_query(number)
        elif not question.silent:  # Unless more parts follow, the remaining streams are between two leaders.
            self._timers.set(question.timer, min(self._logs.now + question.retry_delay, question.deadline))

    def _send_reply(self, query: LeaderQuery, known: Responses) -> None:
        self._on_reply.append(SendPeer(query.sender, LeaderReply(self._roster.me, query.number, known)))

    def _finish_query(self, number: int) -> None:
        question = self._open.pop(number)
        self._timers.set(question.timer, None)
        question.callback(question.known)
