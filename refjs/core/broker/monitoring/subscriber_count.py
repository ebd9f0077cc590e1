"""The ``$SYS.DEBUG.SUBSCRIBERS`` service, which counts a subject's subscribers in the whole cluster (EVT-REQ-006)."""

from typing import Final, final

from refjs.core.account.subscription import Subscription
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.subject.grammar import is_valid_literal
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, Nanos, Subject

_TOTAL: Final = b"$SYS.DEBUG.SUBSCRIBERS"
_OF_ONE_SERVER: Final = b"$SYS.DEBUG.SUBSCRIBERS.LOCAL"
"""The subject on which the server that received a request asks the other servers for their counts."""
_TIMEOUT: Final = 500 * MILLISECOND
_INBOX_SIZE: Final = 12


@final
class SubscriberCount:
    """Responds with the number of client subscriptions on a subject, optionally in a queue group."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._system = engine.accounts.system
        self._system.subscribe(Subscription(_TOTAL, sink=self._handle_cluster_count_request, local=True))
        if not engine.cluster_view.is_standalone:
            self._system.subscribe(Subscription(_OF_ONE_SERVER, sink=self._handle_local_count_request))

    def _handle_cluster_count_request(self, request: Message) -> bool:
        if request.reply:
            servers = len([each for each in self._system.route(_OF_ONE_SERVER).plain if each.peer])
            if servers:
                _Sum(self._engine, request.reply, servers + 1).request_remote_counts(request.payload())
            else:
                self._handle_local_count_request(request)
        return True

    def _handle_local_count_request(self, request: Message) -> bool:
        words = request.payload().split()
        count = 0
        if words and is_valid_literal(words[0]):
            route = self._system.route(words[0])
            members = [m for group in route.groups for m in group] if len(words) > 1 else route.plain
            count = sum([m.client is not None and m.queue == b"".join(words[1:]) for m in members])
        if request.reply:
            self._engine.router.post_unheld(self._system, request.reply, b"", 0, b"%d" % count)
        return True


@final
class _Sum:
    """Adds up the counts of ``servers`` servers. A server that does not respond in time is left out."""

    def __init__(self, engine: Engine, reply: Subject, servers: int) -> None:
        self._engine = engine
        self._reply = reply
        self._missing = servers
        self._count = 0
        self._inbox = Subscription(
            b"$SYS._INBOX." + engine.secrets.token(_INBOX_SIZE), sink=self._add_count_and_reply_if_last
        )
        self._timer = Timer(self._send_total)

    def request_remote_counts(self, body: bytes) -> None:
        system = self._engine.accounts.system
        system.subscribe(self._inbox)
        self._engine.timers.set(self._timer, self._engine.now + _TIMEOUT)
        self._engine.router.post_unheld(system, _OF_ONE_SERVER, self._inbox.subject, 0, body)

    def _add_count_and_reply_if_last(self, response: Message) -> bool:
        digits = response.payload()[:20]
        self._count += int(digits) if digits.isdigit() else 0
        self._missing -= 1
        if not self._missing:
            self._send_total(self._engine.now)
        return True

    def _send_total(self, _now: Nanos) -> None:
        system = self._engine.accounts.system
        self._engine.timers.cancel_and_release(self._timer)
        system.unsubscribe(self._inbox)
        self._engine.router.post_unheld(system, self._reply, b"", 0, b"%d" % self._count)
