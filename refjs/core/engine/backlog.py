"""Bounds the work that a loop of internal messages can do in one turn (PRO-DLV-010).

Sources, mirrors, republishing, imports and consumers can pass a message from one stream to the next and back again
without any client. Every such loop hands the message to a service, such as a stream or a source reader. Each of these
deliveries is called a hop. A short chain of hops is ordinary work and is not delayed, however many messages it carries.
The hops of a long chain use up the turn's budget, and the rest of the chain then continues in a later turn:

- A loop through a consumer pauses because the workers are postponed. The messages wait in their streams.
- In a loop without a consumer, the messages wait in a queue. Clients still receive their copies at once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.subscription import Receiver, Subscription
from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, Nanos

if TYPE_CHECKING:
    from refjs.core.engine.request_info import RequestInfo

type Hop = "tuple[Subscription, Message, RequestInfo | None]"

SHORT_CHAIN: Final = 4
"""The number of internal messages in a row, each caused by the previous one, that the budget does not limit."""
_FREE_ROUNDS: Final = 2
"""The number of rounds of work that may reach a service in one turn before their hops are charged."""
_BUDGET: Final = 256
"""The number of hops that long chains may make in one turn."""
_BYTES_PER_HOP: Final = 1024
"""A large message costs one more hop for each multiple of this size."""
_PAUSE_MIN: Final[Nanos] = MILLISECOND
_PAUSE_MAX: Final[Nanos] = 100 * MILLISECOND
_BUSY_PER_PAUSE: Final = 4
"""The ratio of a busy turn's duration to the pause after it."""
_QUEUE_MAX: Final = 100_000


@final
class Backlog:
    """The budget of the current turn, and the messages that wait for a later turn.

    ``resume`` continues the postponed work. ``on_drop`` reports that the queue is full, which it is at ``bytes_max``.
    """

    def __init__(self, timers: Timers, resume: Callable[[], None], on_drop: Callable[[], None], bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._busy_since: Nanos = 0
        self._timers = timers
        self._resume = resume
        self._on_drop = on_drop
        self._turn_ended = Timer(self._start_pause)
        self._pause_ended = Timer(self._end_pause)
        self.is_used = False
        """Whether the current turn has made a hop or has postponed work."""
        self.is_spent = False
        """Whether the current turn has used up its budget."""
        self._left = _BUDGET
        self._rounds = 0
        self._round_has_hop = False
        self._is_postponed = False
        self._queue: deque[Hop] = deque()
        self._bytes = 0
        self._waiting: dict[Receiver | None, int] = {}
        """The number of queued messages for each service."""

    def queue_if_over_budget(
        self, subscription: Subscription, message: Message, requester: RequestInfo | None, depth: int
    ) -> bool:
        """Count a hop, and return whether it must wait. ``depth`` is the message's position in its chain."""
        self.is_used = self._round_has_hop = True
        is_long = depth > SHORT_CHAIN
        # A message must not overtake the queued messages for the same service.
        if (is_long and self.is_spent) or (self._waiting and subscription.sink in self._waiting):
            self._enqueue_or_drop_message(subscription, message, requester)
            return True
        if is_long or self._rounds >= _FREE_ROUNDS:
            self._charge_message_to_budget(message)
        return False

    def _charge_message_to_budget(self, message: Message) -> None:
        self._left -= 1 + len(message.body) // _BYTES_PER_HOP
        self.is_spent = self._left <= 0

    def _enqueue_or_drop_message(
        self, subscription: Subscription, message: Message, requester: RequestInfo | None
    ) -> None:
        # A loop that multiplies its messages would otherwise fill the server's memory.
        if len(self._queue) >= _QUEUE_MAX or self._bytes >= self._bytes_max:
            self._on_drop()
            return
        self._queue.append((subscription, message, requester))
        self._bytes += len(message.body)
        self._waiting[subscription.sink] = self._waiting.get(subscription.sink, 0) + 1

    def pop_hop_within_budget(self) -> Hop | None:
        """Remove and return the oldest queued hop, or return None if there is none or the budget is used up."""
        if self.is_spent or not self._queue:
            return None
        hop = self._queue.popleft()
        sink, message = hop[0].sink, hop[1]
        self._bytes -= len(message.body)
        self._waiting[sink] -= 1
        if not self._waiting[sink]:
            del self._waiting[sink]
        self._charge_message_to_budget(message)
        return hop

    def end_worker_round(self) -> None:
        """Note that every scheduled worker has run once. A round that reaches only clients cannot be part of a loop."""
        if self._round_has_hop:
            self._round_has_hop = False
            self._rounds += 1

    def postpone_if_over_budget(self) -> bool:
        """Return whether the workers must wait for a later turn. If so, ``resume`` is called in that turn."""
        if self.is_spent and self._rounds >= _FREE_ROUNDS:
            self._is_postponed = True
            return True
        return False

    def renew_budget_at_turn_end(self, now: Nanos, *, is_interrupted: bool = False) -> None:
        """Schedule the waiting work, and renew the budget unless an fsync or a full turn has interrupted the chains."""
        is_waiting = self._is_postponed or bool(self._queue)
        if is_waiting and self._turn_ended.deadline is None and self._pause_ended.deadline is None:
            self._busy_since = now
            self._timers.set(self._turn_ended, now + 1)
        if not is_interrupted:
            self._renew_budget()

    def _renew_budget(self) -> None:
        self._left, self._rounds = _BUDGET, 0
        self.is_used = self.is_spent = self._round_has_hop = False

    def _start_pause(self, now: Nanos) -> None:
        """Start a pause in which the server serves only other work.

        Timers fire in every kind of turn, so without a pause each client's event would also pay for the loop. The pause
        starts one turn late because the core does not know when the busy turn ended.
        """
        pause = (now - self._busy_since) // _BUSY_PER_PAUSE
        self._timers.set(self._pause_ended, now + min(max(pause, _PAUSE_MIN), _PAUSE_MAX))

    def _end_pause(self, _now: Nanos) -> None:
        self._renew_budget()
        self.is_used, self._is_postponed = True, False
        self._resume()
