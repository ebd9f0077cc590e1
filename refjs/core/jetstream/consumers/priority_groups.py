"""Priority groups on the leader: selecting the next pull request and tracking the pinned client (CON-PRI).

The state of a consumer's priority groups is not replicated. A leader that steps down passes its pin on. After a leader
has failed, the new leader pins a client again, and the previously pinned client receives status 423.
"""

from typing import Final, final

from refjs.core.api_json.delivery_requests import PullDemand
from refjs.core.consumer.consumer import Consumer
from refjs.core.consumer.priority_order import LAST_PRIORITY, Overflow, Pinned, Prioritized
from refjs.core.consumer.request_queue import PriorityOptions, PullRequest, WaitQueue
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.types.config import PriorityPolicy
from refjs.core.types.records import PinnedClient
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos

_PIN_SIZE: Final = 22


@final
class Pin:
    """The pinned client of a consumer.

    A pinned client stays pinned even if an update changes the consumer's priority policy (CON-PRI-004).
    """

    def __init__(self) -> None:
        self.name = ""
        """The pin ID, or an empty string if no client is pinned."""
        self.group = ""
        self.since: Nanos = 0
        self.until: Nanos = 0
        """The time at which the pin expires unless the client sends another pull request."""


def effective_policy(consumer: Consumer, pin: Pin) -> PriorityPolicy:
    """Return the priority policy in effect, which is ``pinned_client`` as long as a client is pinned."""
    return PriorityPolicy.PINNED_CLIENT if pin.name else consumer.config.priority_policy


def priority_options_of(demand: PullDemand) -> PriorityOptions:
    """Return the priority options of a pull request (CON-PRI-007).

    A pull request keeps its priority options even if the current priority policy ignores them. A consumer update can
    change the priority policy while a pull request is waiting.
    """
    return PriorityOptions(
        demand.group,
        min_pending=demand.min_pending,
        min_ack_pending=demand.min_ack_pending,
        priority=demand.priority if demand.is_json else LAST_PRIORITY,
        pin=demand.id,
    )


@final
class PriorityGroups:
    """The priority policy that orders the waiting pull requests of one consumer.

    Only the pinned client is served until its pin expires, even if an update has changed the policy (CON-PRI-004).
    """

    def __init__(self, consumer: Consumer, queue: WaitQueue, pin: Pin, rng: Rng) -> None:
        self._consumer = consumer
        self.policy = effective_policy(consumer, pin)
        self._overflow = Overflow() if self.policy is PriorityPolicy.OVERFLOW else None
        self._pinned = Pinned(pin.name) if self.policy is PriorityPolicy.PINNED_CLIENT else None
        queue.set_serving_order(self._overflow or self._pinned or Prioritized())
        self._pin = pin
        self._rng = rng

    # -- new requests -------------------------------------------------------------------------------------------

    def has_wrong_pin(self, demand: PullDemand, now: Nanos) -> bool:
        """Return whether a pull request has a pin ID that differs from the ID of the pinned client.

        A pull request with the current pin ID restarts the timeout of the pinned client.
        """
        if self._pinned is None or not self._pinned.pin or not demand.id:
            return False
        if demand.id != self._pinned.pin:
            return True
        self._renew_pin(now)
        return False

    def _renew_pin(self, now: Nanos) -> None:
        """Keep the pinned client pinned for another ``priority_timeout`` period."""
        self._pin.until = now + self._consumer.config.priority_timeout

    # -- serving ------------------------------------------------------------------------------------------------

    def update_backlog_counts(self, order: DeliveryOrder) -> None:
        """Update the backlog counts that the ``overflow`` policy uses to choose a request for the next message."""
        if self._overflow is not None:
            self._overflow.pending, self._overflow.ack_pending = order.pending_and_unacked_counts()

    def take_requests_with_stale_pin(self) -> list[PullRequest]:
        """Remove and return the pull requests that reached the front of the queue with an outdated pin ID."""
        if self._pinned is None or not self._pinned.unpinned_requests:
            return []
        unpinned_requests, self._pinned.unpinned_requests = self._pinned.unpinned_requests, []
        return unpinned_requests

    def pin_client_if_needed(self, head: PullRequest, now: Nanos) -> PinnedClient | None:
        """Pin the client that sent the request ``head``, if no client is pinned and the request specifies a group."""
        pinned = self._pinned
        if pinned is None or pinned.pin or not head.priority_options.group or not self._has_pinned_policy():
            return None
        pinned.pin_next_client(self._rng.token(_PIN_SIZE).decode())
        self._pin.name, self._pin.group, self._pin.since = pinned.pin, head.priority_options.group, now
        self._renew_pin(now)
        return PinnedClient(self._pin.group, pinned.pin, now)

    def current_pin_id(self) -> str | None:
        """Return the pin ID, an empty string if no client is pinned, or None if the policy does not pin clients."""
        return self._pinned.pin if self._pinned is not None and self._has_pinned_policy() else None

    def _has_pinned_policy(self) -> bool:
        return self._consumer.config.priority_policy is PriorityPolicy.PINNED_CLIENT

    def release(self) -> None:
        """Unpin the pinned client."""
        if self._pinned is not None:
            self._pinned.unpin_client()

    def state(self) -> PinnedClient:
        """Return the state of the priority group for consumer info (CON-PRI-006)."""
        pin = self._pin
        return PinnedClient(self._consumer.config.priority_groups[0], pin.name, pin.since if pin.name else None)
