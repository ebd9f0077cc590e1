"""Pulls batches of messages from a consumer. Each new pull request supersedes the previous request."""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, final

from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from sim.clients.application import Application
from sim.clients.session import Session
from sim.histories.records import Pulled, PullEnded
from sim.plans.actions import Pull, Work

PULL_EXPIRES_NS: Final[Nanos] = 3 * SECOND
LATE_NS: Final[Nanos] = PULL_EXPIRES_NS + SECOND
"""How long a client waits for a pull request to end before it pulls again."""
_WRONG_PIN: Final = b"NATS/1.0 423"
_MORE_PENDING: Final = 3
"""In an overflow priority group, each client's ``min_pending`` exceeds the previous client's by this amount."""


@final
class Turn(NamedTuple):
    """A client's position in its consumer's priority group. The first client pulls without any threshold."""

    policy: str = ""
    group: str = ""
    position: int = 0

    def priority_fields_json(self, pin: str) -> str:
        """Return the priority group fields of a pull request, as a JSON fragment with a leading comma."""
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
"""The placeholder priority group position for a client whose consumer has no priority groups."""


@final
class Puller:
    """Sends pull requests for one client, and passes every received message or status to ``take``."""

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
        """The serial number of the latest pull request, to which received messages are attributed."""
        self._heard = True

    def send_pull_request(self) -> None:
        """Request the next batch."""
        if not self._session.is_connected_and_subscribed:
            return
        self._pulls += 1
        self._received = 0
        self._heard = False
        action = self._action
        inbox = self._session.replace_subscription(self._on_message)
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{action.stream}.{action.consumer}".encode()
        asked = f'{{"batch":{action.batch},"expires":{PULL_EXPIRES_NS}{self._turn.priority_fields_json(self._pin)}}}'
        self._session.publish(subject, asked.encode(), inbox)
        self.asked = self._pulls
        consumer = f"{action.stream}/{action.consumer}"
        self._app.history.add(Pulled(self._app.world.now, action.client, consumer, self._pulls, action.batch))
        self._session.call_later(LATE_NS, partial(self._on_pull_timeout, self._pulls))

    def schedule_next_pull(self, wait: Nanos) -> None:
        """Request the next batch after a delay, and cancel the timeout of the previous pull request."""
        self._pulls += 1
        self._session.call_later(wait, partial(self._pull_unless_superseded, self._pulls))

    def count_toward_batch(self) -> bool:
        """Count a received message, and return whether it completes the batch."""
        self._received += 1
        return self._received == self._action.batch

    def record_pull_end(self, message: MsgReceived) -> None:
        """Record that the server ended the pull request."""
        status = message.headers.partition(b"\r\n")[0].removeprefix(b"NATS/1.0 ")
        self._app.history.add(PullEnded(self._app.world.now, self._action.client, self.asked, status.decode()))

    def _on_message(self, message: MsgReceived) -> None:
        self._heard = True
        if self._turn.group:
            pin = headers.get(message.headers, b"Nats-Pin-Id") or b""
            self._pin = "" if message.headers.startswith(_WRONG_PIN) else pin.decode() or self._pin
        self._take(message)

    def _pull_unless_superseded(self, pulls: int) -> None:
        if pulls == self._pulls:
            self.send_pull_request()

    def _on_pull_timeout(self, pulls: int) -> None:
        """Handle a pull request that has neither completed nor expired in time.

        If the server has sent any message or status for the overdue pull request, pull again. If the server has sent no
        response at all, switch to the next server.
        """
        if pulls != self._pulls:
            return
        if self._heard:
            self.send_pull_request()
        else:
            self._session.switch_to_next_server()
