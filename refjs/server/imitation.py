"""Takes the guarantees of refjs away from a server that was started with ``--release``.

The server has a real store, and never discards data from it on purpose. It therefore keeps the guarantees that concern
a restart or a power failure. A test server gives up those too.
"""

from collections.abc import Mapping, Sequence
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.broker.monitoring.pages import Answer
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent
from refjs.core.cluster.weakening import Weakening
from refjs.core.engine.events import Event
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Nanos

KEPT: Final = (Guarantee.DURABLE_DEDUPLICATION, Guarantee.DURABLE_MEMORY, Guarantee.SYNCED_ACKS)


def build_weakening(seed: int) -> Weakening:
    """Return the switches of a server that imitates nats-server."""
    return Weakening([each for each in Guarantee if each not in KEPT], set(), Rng(seed))


@final
class WeakenedCore:
    """A ``Machine`` that passes each event to a core through its switches."""

    def __init__(self, core: Broker | Node, weakening: Weakening) -> None:
        self._core = core
        self._weakening = weakening

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""
        return self._core.max_payload

    def step(self, event: Event, now: Nanos) -> Sequence[NodeEffect]:
        """Handle one event and return the effects to execute."""
        if isinstance(self._core, Node):
            return self.step_cluster(event, now)
        self._weakening.prepare_standalone(self._core)
        return self._core.step(event, now)

    def step_cluster(self, event: NodeEvent, now: Nanos) -> Sequence[NodeEffect]:
        """Handle one event of a clustered server."""
        assert isinstance(self._core, Node), "only a clustered server receives cluster events"
        return self._weakening.step(self._core, event, now)

    def next_deadline(self) -> Nanos | None:
        """Return the time at which the next ``DeadlineReached`` event is due."""
        return self._core.next_deadline()

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return a monitoring page."""
        return self._core.page(name, query, now)

    def label(self, conn: ConnId) -> str:
        """Return the connection's log prefix, or an empty string if the connection is unknown."""
        return self._core.label(conn)
