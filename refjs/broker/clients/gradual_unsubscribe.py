"""How subscriptions end when a client has left: some at a time, so that one that had very many holds no other up."""

from __future__ import annotations

from collections import deque
from typing import Final, final

from refjs.account.account import Account
from refjs.account.subscription import Subscription
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.types.units import Nanos

_AT_ONCE: Final = 2000
"""Takes some milliseconds."""


@final
class GradualUnsubscribe:
    """Ends the first subscriptions at once, and the others in turns of their own, a nanosecond apart.

    What is delivered to the others meanwhile is lost, as all is that was on its way to a client that has left.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._timer = Timer(self._go_on)
        self._left: deque[tuple[Account, list[Subscription]]] = deque()

    def end(self, account: Account, subscriptions: list[Subscription]) -> None:
        """End ``subscriptions``, all in ``account``."""
        account.unsubscribe_all(subscriptions[:_AT_ONCE])
        if len(subscriptions) > _AT_ONCE:
            self._left.append((account, subscriptions[_AT_ONCE:]))
            self._engine.timers.set(self._timer, self._engine.now + 1)

    def _go_on(self, now: Nanos) -> None:
        account, subscriptions = self._left[0]
        account.unsubscribe_all(subscriptions[-_AT_ONCE:])
        del subscriptions[-_AT_ONCE:]
        if not subscriptions:
            self._left.popleft()
        if self._left:
            self._engine.timers.set(self._timer, now + 1)
