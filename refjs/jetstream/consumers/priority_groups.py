"""Priority groups as the leader serves them: which request is next, which client is pinned (CON-PRI).

Like the requests themselves this is volatile: a new leader pins anew, and the client that was pinned learns it by
status 423.
"""

from __future__ import annotations

from typing import Final, final

from refjs.api_json.delivery_requests import PullDemand
from refjs.consumer.consumer import Consumer
from refjs.consumer.priority_order import LAST_PRIORITY, Overflow, Pinned, Prioritized
from refjs.consumer.request_queue import PriorityOptions, PullRequest, WaitQueue
from refjs.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.types.config import PriorityPolicy
from refjs.types.records import PinnedClient
from refjs.types.rng import Rng
from refjs.types.units import Nanos

_PIN_SIZE: Final = 22


@final
class Pin:
    """The client that is pinned; it stays so when the consumer gets another policy (CON-PRI-004)."""

    def __init__(self) -> None:
        self.name = ""
        """Empty where no client is pinned."""
        self.group = ""
        self.since: Nanos = 0
        self.until: Nanos = 0
        """When it must have asked again."""


def policy_of(consumer: Consumer, pin: Pin) -> PriorityPolicy:
    """Return the policy by which ``consumer`` is served now."""
    return PriorityPolicy.PINNED_CLIENT if pin.name else consumer.config.priority_policy


def priority_options_of(demand: PullDemand) -> PriorityOptions:
    """Return what a request says of itself, in case the policy asks for it, now or later (CON-PRI-007)."""
    return PriorityOptions(
        demand.group,
        min_pending=demand.min_pending,
        min_ack_pending=demand.min_ack_pending,
        priority=demand.priority if demand.is_json else LAST_PRIORITY,
        pin=demand.id,
    )


@final
class PriorityGroups:
    """Whose turn it is among the waiting requests of a consumer.

    A client that is pinned is served alone until its time is over, whatever the policy is by then (CON-PRI-004).
    """

    def __init__(self, consumer: Consumer, queue: WaitQueue, pin: Pin, rng: Rng) -> None:
        self._consumer = consumer
        self.policy = policy_of(consumer, pin)
        self._overflow = Overflow() if self.policy is PriorityPolicy.OVERFLOW else None
        self._pinned = Pinned(pin.name) if self.policy is PriorityPolicy.PINNED_CLIENT else None
        queue.order(self._overflow or self._pinned or Prioritized())
        self._pin = pin
        self._rng = rng

    # -- asking -------------------------------------------------------------------------------------------------

    def has_wrong_pin(self, demand: PullDemand, now: Nanos) -> bool:
        """Tell whether a request names another client than the pinned one, and note that the pinned one asks."""
        if self._pinned is None or not self._pinned.pin or not demand.id:
            return False
        if demand.id != self._pinned.pin:
            return True
        self._keep(now)
        return False

    def _keep(self, now: Nanos) -> None:
        """Note that the pinned client has asked."""
        self._pin.until = now + self._consumer.config.priority_timeout

    # -- serving ------------------------------------------------------------------------------------------------

    def look(self, order: DeliveryOrder) -> None:
        """Let the turns know of the message that is to be served next."""
        if self._overflow is not None:
            self._overflow.pending, self._overflow.ack_pending = order.backlog()

    def take_unpinned_requests(self) -> list[PullRequest]:
        """Return, once, the requests that were met under a name that no client has any more."""
        if self._pinned is None or not self._pinned.unpinned_requests:
            return []
        unpinned_requests, self._pinned.unpinned_requests = self._pinned.unpinned_requests, []
        return unpinned_requests

    def choose_pinned(self, head: PullRequest, now: Nanos) -> PinnedClient | None:
        """Pin the client of ``head``, the next to be served, if none is pinned and it belongs to a group."""
        pinned = self._pinned
        if pinned is None or pinned.pin or not head.priority_options.group or not self._pins():
            return None
        pinned.choose(self._rng.token(_PIN_SIZE).decode())
        self._pin.name, self._pin.group, self._pin.since = pinned.pin, head.priority_options.group, now
        self._keep(now)
        return PinnedClient(self._pin.group, pinned.pin, now)

    def pinned_name(self) -> str | None:
        """Return the name of the pinned client, "" where there is none, and None where the policy knows none."""
        return self._pinned.pin if self._pinned is not None and self._pins() else None

    def _pins(self) -> bool:
        return self._consumer.config.priority_policy is PriorityPolicy.PINNED_CLIENT

    def release(self) -> None:
        """Serve no client alone any more."""
        if self._pinned is not None:
            self._pinned.release()

    def state(self) -> PinnedClient:
        """Return which client is pinned, as info shows it (CON-PRI-006)."""
        pin = self._pin
        return PinnedClient(self._consumer.config.priority_groups[0], pin.name, pin.since if pin.name else None)
