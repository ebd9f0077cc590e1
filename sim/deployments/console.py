"""The operator's API client, which acts like the ``nats`` CLI logged in to the client or system account."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from sim.clients.application import Application
from sim.clients.session import Answer, Caller, NoAnswer, Session, no_responders
from sim.deployments.configuration import OPERATOR
from sim.faults.targets import Reply
from sim.histories.records import Outcome
from sim.histories.response import read_response
from sim.plans.actions import ADMINISTRATOR
from sim.world.scheduler import Line

_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
_LOGIN: Final = f',"user":"{OPERATOR.name}","pass":"{OPERATOR.password}"'.encode()
_OF_THE_SYSTEM: Final = ("SERVER.", "META.", "ACCOUNT.")
"""The prefixes of API requests that must be sent from the system account."""


@final
class Console:
    """A JetStream API client for the simulated operator, which connects when it first sends a request."""

    def __init__(self, app: Application, dial: Callable[[Caller, str, str], Line], login: bytes = _LOGIN) -> None:
        """Create a console. ``dial`` takes a caller, a source endpoint and a server, and opens a connection."""
        self._login = login
        self._app = app
        self._dial = dial
        self._sessions: dict[bool, Session] = {}
        self._waiting: list[Callable[[], None]] = []

    def dial(self, caller: Caller, server: str) -> Line:
        """Open a connection for one of the console's sessions."""
        return self._dial(caller, ADMINISTRATOR, server)

    def request_once(self, request: str, body: dict[str, object], heard: Callable[[Reply], None]) -> None:
        """Send one request to ``$JS.API.<request>`` as soon as a connection is available, without retrying."""
        session = self._get_or_create_session(system=request.startswith(_OF_THE_SYSTEM))
        if not session.is_connected_and_subscribed:
            self._waiting.append(partial(self.request_once, request, body, heard))
            return
        subject, answered = f"$JS.API.{request}".encode(), partial(_report_outcome_or_switch_server, session, heard)
        session.request(subject, msgspec.json.encode(body) if body else b"", answered, timeout_ns=_TIMEOUT_NS)

    def _get_or_create_session(self, *, system: bool) -> Session:
        if system not in self._sessions:
            name = f"{ADMINISTRATOR}.{'system' if system else 'console'}"
            session = self._sessions[system] = Session(
                self._app.world, self, name, self._app.servers, self._send_queued_requests
            )
            session.login = self._login if system else b""
            session.connect_with_retries()
        return self._sessions[system]

    def _send_queued_requests(self) -> None:
        waiting, self._waiting = self._waiting, []
        for ask in waiting:
            ask()


def _report_outcome_or_switch_server(session: Session, heard: Callable[[Reply], None], answer: Answer) -> None:
    if answer is NoAnswer.TIMED_OUT:
        session.switch_to_next_server()
    if isinstance(answer, NoAnswer):
        heard(Reply(Outcome.UNKNOWN, answer.value))
    elif no_responders(answer):
        heard(Reply(Outcome.FAIL, "no responders"))
    elif (error := read_response(answer.payload).error) is not None:
        heard(Reply(Outcome.FAIL, error.description))
    else:
        heard(Reply(Outcome.OK))
