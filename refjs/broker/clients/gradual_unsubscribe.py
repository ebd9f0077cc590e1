"""Incremental removal of a closed connection's subscriptions, so that a large cleanup does not stall other clients."""

from __future__ import annotations

from collections import deque
from typing import Final, final

from refjs.account.account import Account
from refjs.account.subscription import Subscription
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.types.units import Nanos

_AT_ONCE: Final = 2000
"""The number of subscriptions removed per turn. Removing one batch takes a few milliseconds."""


@final
class GradualUnsubscribe:
    """Removes the first batch of subscriptions immediately and each further batch in its own turn, 1 ns later.

    Messages delivered to a subscription that awaits removal are lost, like any message in flight to a disconnected
    client.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._timer = Timer(self._go_on)
        self._left: deque[tuple[Account, list[Subscription]]] = deque()

    def end(self, account: Account, subscriptions: list[Subscription]) -> None:
        """Remove ``subscriptions``, which must all belong to ``account``."""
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
