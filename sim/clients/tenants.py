"""The clients of operator mode: an operator who keeps changing accounts, and users who keep trying to use them."""

from collections.abc import Callable
from functools import partial
from typing import Final, Literal, final

import msgspec

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, ErrReceived, InfoReceived, PongReceived
from sim.clients.account_audit import AccountAudit
from sim.clients.application import RETRY_NS, Application
from sim.clients.session import Answer, Caller, NoAnswer, Session, no_responders
from sim.histories.records import AccountChanged, AccountChangeSent, LoginTried
from sim.plans.actions import ADMINISTRATOR
from sim.world import realm
from sim.world.scheduler import Line

_ACCOUNTS: Final = ("red", "green", "blue")
_CHANGES: Final[tuple[Literal["open", "close", "revoke", "delete"], ...]] = (
    "open",
    "open",
    "close",
    "revoke",
    "delete",
)
_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
_PROBE_EVERY_NS: Final[Nanos] = SECOND
_PROBE_TIMEOUT_NS: Final[Nanos] = 4 * SECOND


@final
class _Server(msgspec.Struct, frozen=True):
    name: str = ""


@final
class _Confirmation(msgspec.Struct, frozen=True):
    """The response to an account change. ``data`` is None if the change failed."""

    data: object = None
    server: _Server = _Server()


@final
class Tenants:
    """Changes one account every few seconds until the faults are healed, and probes every account on every server."""

    def __init__(self, app: Application, rng: Rng, dial: Callable[[Caller, str, str], Line], until: Nanos) -> None:
        """Create the clients. ``dial`` takes a caller, a source endpoint and a server, and opens a connection."""
        self._app = app
        self._rng = rng
        self._dial = dial
        self._until = until
        self._number = 0
        self._session = Session(app.world, self, f"{ADMINISTRATOR}.accounts", app.servers, lambda: None)
        self._session.login = f',"jwt":"{realm.user_jwt(realm.SYSTEM)}"'.encode()

    def dial(self, caller: Caller, server: str) -> Line:
        """Open a connection from the administrator's network endpoint."""
        return self._dial(caller, ADMINISTRATOR, server)

    def start(self) -> None:
        """Start the operator and the users."""
        self._session.connect_with_retries()
        self._app.world.after(SECOND, self._make_random_account_change)
        self._app.world.after(SECOND, AccountAudit(self._app, self, self._rng.fork().split()).play_rounds)
        for server in self._app.servers:
            for account in _ACCOUNTS:
                probe = _Probe(self._app, self, server, account)
                self._app.world.after(self._rng.below(_PROBE_EVERY_NS), probe.probe_and_reschedule)

    def _make_random_account_change(self) -> None:
        now = self._app.history.now
        if now >= self._until:
            return
        self._number += 1
        account, change = _ACCOUNTS[self._rng.below(len(_ACCOUNTS))], _CHANGES[self._rng.below(len(_CHANGES))]
        self._app.history.add(AccountChangeSent(now, self._number, account, change))
        if change == "delete":
            self._send_account_change(b"$SYS.REQ.CLAIMS.DELETE", realm.account_deletion_jwt(account, now))
        else:
            token = realm.account_jwt(
                account, now, connections=0 if change == "close" else -1, revokes=change == "revoke"
            )
            self._send_account_change(b"$SYS.REQ.CLAIMS.UPDATE", token)

    def _send_account_change(self, subject: bytes, token: str) -> None:
        self._session.request(
            subject, token.encode(), partial(self._retry_or_send_next_change, subject, token), timeout_ns=_TIMEOUT_NS
        )

    def _retry_or_send_next_change(self, subject: bytes, token: str, answer: Answer) -> None:
        """Repeat a change until a server confirms it, and send the next change through the next server."""
        payload = b"{}" if isinstance(answer, NoAnswer) or no_responders(answer) else answer.payload
        reply = msgspec.json.decode(payload, type=_Confirmation)
        if answer is not NoAnswer.UNSENT:
            self._session.switch_to_next_server()
        if reply.data is None:
            self._app.world.after(RETRY_NS, partial(self._send_account_change, subject, token))
            return
        self._app.history.add(AccountChanged(self._app.history.now, self._number, reply.server.name))
        # JWTs have a resolution of one second, so a shorter pause could give two changes the same issue time.
        self._app.world.after(SECOND + self._rng.below(2_000) * MILLISECOND, self._make_random_account_change)


@final
class _Probe:
    """A user who stays connected to one server, and logs in again after the server has closed the connection."""

    def __init__(self, app: Application, tenants: Tenants, server: str, account: str) -> None:
        self.name = f"{account}@{server}"
        self._app = app
        self._tenants = tenants
        self._server = server
        self._account = account
        self._login = wire.connect(f'{{"verbose":false,"jwt":"{realm.user_jwt(account)}"}}'.encode())
        self._line: Line | None = None
        self._parser = ClientParser()
        self._since: Nanos | None = None
        """The time at which the unanswered attempt began, if there is one."""

    def probe_and_reschedule(self) -> None:
        """Try the server once, and schedule the next attempt."""
        now = self._app.history.now
        self._app.world.after(_PROBE_EVERY_NS, self.probe_and_reschedule)
        if self._since is not None and now - self._since < _PROBE_TIMEOUT_NS:
            return
        if self._since is not None:
            self._close_connection()
        self._since = now
        if self._line is None:
            self._parser = ClientParser()
            self._line = self._tenants.dial(self, self._server)
        else:
            self._line.send(wire.PING)

    def on_connected(self, connection: Line) -> None:
        """Do nothing, because the server starts the protocol by sending INFO."""

    def on_data_received(self, connection: Line, data: bytes) -> None:
        """Log in after INFO, and record the server's answer."""
        for event in self._parser.feed(data) if connection is self._line else []:
            if isinstance(event, InfoReceived) and b'"connect_info"' not in event.json and self._since is not None:
                connection.send(self._login + wire.PING)
            elif isinstance(event, PongReceived | ErrReceived):
                self._record_login(connection, event.text if isinstance(event, ErrReceived) else "")

    def on_disconnected(self, connection: Line) -> None:
        """Forget a connection that the server has closed."""
        if connection is self._line:
            self._line = self._since = None

    def _record_login(self, connection: Line, error: str) -> None:
        if self._since is not None:
            history = self._app.history
            history.add(LoginTried(history.now, self._since, connection.server, self._account, error))
        self._since = None
        if error:
            self._close_connection()

    def _close_connection(self) -> None:
        if self._line is not None:
            self._line.close_without_callback()
        self._line = None
