"""Incremental removal of a closed connection's subscriptions, so that a large cleanup does not stall other clients."""

from collections import deque
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.types.units import Nanos

_AT_ONCE: Final = 2000
"""The maximum number of subscriptions to remove in one ``Broker.step`` call, which takes a few milliseconds."""


@final
class GradualUnsubscribe:
    """Removes the subscriptions of a closed connection in batches.

    The first batch of subscriptions is removed immediately. Each further batch has its own turn, so that the
    broker can serve other clients between batches. A message is lost if it is routed to a subscription that is waiting
    to be removed, just like any other message in flight to a disconnected client.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._timer = Timer(self._unsubscribe_next_batch)
        self._left: deque[tuple[Account, list[Subscription]]] = deque()

    def unsubscribe_in_batches(self, account: Account, subscriptions: list[Subscription]) -> None:
        """Remove ``subscriptions``, which must all belong to ``account``."""
        account.remove_subscriptions(subscriptions[:_AT_ONCE])
        if len(subscriptions) > _AT_ONCE:
            self._left.append((account, subscriptions[_AT_ONCE:]))
            self._engine.timers.set_for_next_turn(self._timer)

    def _unsubscribe_next_batch(self, _now: Nanos) -> None:
        account, subscriptions = self._left[0]
        account.remove_subscriptions(subscriptions[-_AT_ONCE:])
        del subscriptions[-_AT_ONCE:]
        if not subscriptions:
            self._left.popleft()
        if self._left:
            self._engine.timers.set_for_next_turn(self._timer)
