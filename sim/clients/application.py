"""What all simulated clients have in common: the world they live in and the servers they know."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol, final

from refjs.types.units import MILLISECOND, SECOND, Nanos
from refjs.wire.client import MsgReceived
from sim.clients.session import Dialer, Session
from sim.histories.history import History
from sim.histories.records import Mark, Marked, Reanswered
from sim.world.scheduler import Scheduler

API_TIMEOUT_NS: Final[Nanos] = 5 * SECOND
RETRY_NS: Final[Nanos] = 250 * MILLISECOND
_TEXT_MAX: Final = 100


class Operator(Protocol):
    """Ends and starts servers where a client asks for it, as one does that looks into what a restart changes."""

    @property
    def is_standalone(self) -> bool:
        """Whether there is one server, which belongs to no cluster."""

    @property
    def has_initial_members(self) -> bool:
        """Whether the servers are those of the beginning."""

    def operate(self, server: str, *, up: bool) -> None:
        """End a server's process, or start it."""

    def unplug(self, server: str, *, wipe: bool) -> None:
        """Take a server's power away, and with ``wipe`` its disk."""


@final
@dataclass(frozen=True, slots=True)
class Application:
    """What all clients of a run share."""

    world: Scheduler
    dialer: Dialer
    history: History
    servers: tuple[str, ...]
    operator: Operator | None = None
    """None where servers are real ones."""

    def session(self, name: str, ready: Callable[[], None], first: int = 0) -> Session:
        """Return a session that begins with the server number ``first``."""
        first %= len(self.servers)
        servers, repeated = self.servers[first:] + self.servers[:first], partial(self._note_repeated, name)
        return Session(self.world, self.dialer, name, servers, ready, repeated)

    def _note_repeated(self, client: str, answer: MsgReceived) -> None:
        """Record that a request was answered again; a leader need not know what the one before it has answered."""
        if all(mark.mark is Mark.LED and mark.term <= 1 for mark in self.history.of(Marked)):
            text = (answer.headers + answer.payload).decode(errors="replace")
            self.history.add(Reanswered(self.history.now, client, text[:_TEXT_MAX]))
