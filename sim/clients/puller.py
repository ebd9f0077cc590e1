"""Pulling from a consumer: one batch after the other, each in the place of whatever was asked before."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, final

from refjs.types.units import SECOND, Nanos
from refjs.wire import headers
from refjs.wire.client import MsgReceived
from sim.clients.application import Application
from sim.clients.session import Session
from sim.histories.records import Pulled, PullEnded
from sim.plans.actions import Pull, Work

PULL_EXPIRES_NS: Final[Nanos] = 3 * SECOND
LATE_NS: Final[Nanos] = PULL_EXPIRES_NS + SECOND
"""When a client pulls anew that has heard of no end."""
_WRONG_PIN: Final = b"NATS/1.0 423"
_MORE_PENDING: Final = 3
"""How many more messages must wait for each client that is to help out behind another one."""


@final
class Turn(NamedTuple):
    """Where a client stands in the priority group of its consumer: the first of them is always served."""

    policy: str = ""
    group: str = ""
    position: int = 0

    def asked(self, pin: str) -> str:
        """Return what a pull says of it, in JSON behind other fields."""
        match self.policy:
            case "overflow" if self.position:
                more = f',"min_pending":{self.position * _MORE_PENDING}'
            case "prioritized":
                more = f',"priority":{self.position}'
            case "pinned_client" if pin:
                more = f',"id":"{pin}"'
            case _:
                more = ""
        return f',"group":"{self.group}"{more}' if self.group else ""


ALONE: Final = Turn()
"""A client of a consumer without priority groups."""


@final
class Puller:
    """Pulls for one client; ``take`` is called with all that comes."""

    def __init__(
        self,
        app: Application,
        action: Pull | Work,
        session: Session,
        take: Callable[[MsgReceived], None],
        turn: Turn = ALONE,
    ) -> None:
        self._app = app
        self._action = action
        self._session = session
        self._take = take
        self._turn = turn
        self._pin = ""
        self._pulls = 0
        self._received = 0
        self.asked = 0
        """The pull that is answered now."""
        self._heard = True

    def pull(self) -> None:
        """Ask for the next batch."""
        if not self._session.usable:
            return
        self._pulls += 1
        self._received = 0
        self._heard = False
        action = self._action
        inbox = self._session.listen(self._hear)
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{action.stream}.{action.consumer}".encode()
        asked = f'{{"batch":{action.batch},"expires":{PULL_EXPIRES_NS}{self._turn.asked(self._pin)}}}'
        self._session.publish(subject, asked.encode(), inbox)
        self.asked = self._pulls
        consumer = f"{action.stream}/{action.consumer}"
        self._app.history.add(Pulled(self._app.world.now, action.client, consumer, self._pulls, action.batch))
        self._session.later(LATE_NS, partial(self._late, self._pulls))

    def pull_after(self, wait: Nanos) -> None:
        """Ask for the next batch in a while, and take no notice of the last one's end."""
        self._pulls += 1
        self._session.later(wait, partial(self._resume, self._pulls))

    def fills(self) -> bool:
        """Count a message, and tell whether the batch is full with it."""
        self._received += 1
        return self._received == self._action.batch

    def note_end(self, message: MsgReceived) -> None:
        """Record that a server has ended the pull."""
        status = message.headers.partition(b"\r\n")[0].removeprefix(b"NATS/1.0 ")
        self._app.history.add(PullEnded(self._app.world.now, self._action.client, self.asked, status.decode()))

    def _hear(self, message: MsgReceived) -> None:
        self._heard = True
        if self._turn.group:
            pin = headers.get(message.headers, b"Nats-Pin-Id") or b""
            self._pin = "" if message.headers.startswith(_WRONG_PIN) else pin.decode() or self._pin
        self._take(message)

    def _resume(self, pulls: int) -> None:
        if pulls == self._pulls:
            self.pull()

    def _late(self, pulls: int) -> None:
        """Pull again where a pull has neither been filled nor been ended; a silent server is left."""
        if pulls != self._pulls:
            return
        if self._heard:
            self.pull()
        else:
            self._session.move_on()
