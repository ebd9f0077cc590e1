"""The system events that a server publishes on ``$SYS.>`` (EVT-SYS-001 to EVT-SYS-006).

An event is published only if it has a subscriber. The timers for periodic events do not run while there are no
subscribers.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.server_info import ServerDescription
from refjs.core.engine.client_info import client_json
from refjs.core.engine.connection import Connection
from refjs.core.engine.event_header import begin_event_json
from refjs.core.engine.timers import Timer
from refjs.core.types.json_members import Members
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

Event = Callable[[Connection], Members]

_KIND: Final = "io.nats.server.advisory.v1."
_FIRST_STATSZ: Final = tuple(n * MILLISECOND for n in (250, 1_250, 3_250, 7_250, 15_250))
_STATSZ_PERIOD: Final = 10 * SECOND
_CONNS_PERIOD: Final = 30 * SECOND
_REFUSED: Final = "Authentication Failure"


@final
class SystemEvents:
    """The publisher of one server's system events."""

    def __init__(self, source: PageSource, info: ServerDescription) -> None:
        self._source = source
        self._engine = source.engine
        self._system = source.engine.accounts.system
        self._info = info
        self._statsz_subject = f"$SYS.SERVER.{source.server_id}.STATSZ".encode()
        self._statsz_timer = Timer(self._publish_periodic_statsz)
        self._conns_timer = Timer(self._publish_periodic_conns)
        self._system.observers.append(self._start_timers_on_subscribe)

    # -- clients ------------------------------------------------------------------------------------------------

    def connected(self, connection: Connection) -> None:
        """Publish the events for a connection that has joined its account (EVT-SYS-001)."""
        account = connection.account
        self._publish_connection_stats(account)
        self._publish_event_if_subscribed(f"$SYS.ACCOUNT.{account.name}.CONNECT", self._build_connect_event, connection)

    def publish_disconnect_events(self, connection: Connection) -> None:
        """Publish the events for a connection that was closed or failed authentication (EVT-SYS-002, EVT-SYS-003)."""
        account = connection.account
        if connection.reason == _REFUSED:
            self._publish_event_if_subscribed(
                f"$SYS.SERVER.{self._source.server_id}.CLIENT.AUTH.ERR", self._build_disconnect_event, connection
            )
            self._publish_event_if_subscribed(
                "$SYS.ACCOUNT.CLIENT.AUTH.ERR", self._build_disconnect_event, connection, account
            )
        elif connection.connected:
            self._publish_connection_stats(account)
        self._publish_event_if_subscribed(
            f"$SYS.ACCOUNT.{account.name}.DISCONNECT", self._build_disconnect_event, connection
        )

    def _build_connect_event(self, connection: Connection) -> Members:
        members = self._build_common_event_fields("client_connect")
        members.add_raw_json("client", client_json(connection, rtt=False))
        return members

    def _build_disconnect_event(self, connection: Connection) -> Members:
        members = self._build_common_event_fields("client_disconnect")
        members.add_raw_json("client", client_json(connection))
        members.add_raw_json("sent", f'{{"msgs":{connection.in_msgs},"bytes":{connection.in_bytes}}}')
        members.add_raw_json("received", f'{{"msgs":{connection.out_msgs},"bytes":{connection.out_bytes}}}')
        members.text("reason", connection.reason)
        return members

    # -- accounts -----------------------------------------------------------------------------------------------

    def account_conns_json(self, account: Account) -> str:
        """Return an account's connection statistics, for a system event or a CONNS response (EVT-SYS-004)."""
        from refjs.core.broker.monitoring.accounts import add_account_stats  # noqa: PLC0415 - loaded on demand

        return add_account_stats(
            self._source, account, self._build_common_event_fields("account_connections")
        ).to_json()

    def _publish_connection_stats(self, account: Account) -> None:
        """Publish the connection statistics of an account, unless it is the global account."""
        if account is self._engine.accounts.default:
            return
        for subject in (f"$SYS.SERVER.ACCOUNT.{account.name}.CONNS", f"$SYS.ACCOUNT.{account.name}.SERVER.CONNS"):
            if self._system.has_interest(subject.encode()):
                self._publish_in_system_account(subject.encode(), self.account_conns_json(account))

    # -- the server ---------------------------------------------------------------------------------------------

    def statsz_event_json(self) -> str:
        """Return the server's identity and statistics, for a STATSZ event or a server PING response (EVT-SYS-005)."""
        from refjs.core.broker.monitoring.varz import statsz_json  # noqa: PLC0415 - loaded on demand

        return f'{{"server":{self._info.next()},"statsz":{statsz_json(self._source)}}}'

    def publish_shutdown_or_lameduck(self, word: str) -> None:
        """Publish the server's ``SHUTDOWN`` or ``LAMEDUCK`` event (EVT-SYS-006)."""
        subject = f"$SYS.SERVER.{self._source.server_id}.{word}".encode()
        if self._system.has_interest(subject):
            self._publish_in_system_account(subject, self._info.next())

    # -- timers -------------------------------------------------------------------------------------------------

    def _start_timers_on_subscribe(self, subscription: Subscription, delta: int) -> None:
        """Start the timers for periodic events when a client of any server subscribes in the system account."""
        if delta < 0 or subscription.sink is not None:
            return
        if self._statsz_timer.deadline is None and self._system.has_interest(self._statsz_subject):
            self._set_statsz_timer()
        if self._conns_timer.deadline is None:
            self._engine.timers.set(self._conns_timer, self._engine.now + _CONNS_PERIOD)

    def _set_statsz_timer(self) -> None:
        self._engine.timers.set(
            self._statsz_timer, next_statsz_time(self._source.process.facts().started, self._engine.now)
        )

    def _publish_periodic_statsz(self, now: Nanos) -> None:
        if self._system.has_interest(self._statsz_subject):
            self._publish_in_system_account(self._statsz_subject, self.statsz_event_json())
            self._set_statsz_timer()

    def _publish_periodic_conns(self, now: Nanos) -> None:
        for account in self._source.accounts():
            if account.connections:
                self._publish_connection_stats(account)
        if self._system.connections or self._system.leafnodes or not self._engine.cluster_view.is_standalone:
            self._engine.timers.set(self._conns_timer, now + _CONNS_PERIOD)

    # -- publishing ---------------------------------------------------------------------------------------------

    def _build_common_event_fields(self, kind: str) -> Members:
        """Return the fields that are common to all system events."""
        members = begin_event_json(_KIND + kind, self._engine.rng, self._engine.now)
        members.add_raw_json("server", self._info.next())
        return members

    def _publish_event_if_subscribed(
        self, subject: str, event: Event, connection: Connection, account: Account | None = None
    ) -> None:
        """Build and publish a connection event, but only if the event's subject has a subscriber (EVT-GEN-002)."""
        target = self._system if account is None else account
        if target.has_interest(subject.encode()):
            self._engine.router.post_unheld(target, subject.encode(), b"", 0, event(connection).to_json().encode())

    def _publish_in_system_account(self, subject: bytes, text: str) -> None:
        self._engine.router.post_unheld(self._system, subject, b"", 0, text.encode())


def next_statsz_time(started: Nanos, now: Nanos) -> Nanos:
    """Return the time at which the server publishes its next STATSZ event.

    STATSZ events are published at short intervals just after startup, and every 10 s from then on.
    """
    for after in _FIRST_STATSZ:
        if started + after > now:
            return started + after
    last = started + _FIRST_STATSZ[-1]
    return last + ((now - last) // _STATSZ_PERIOD + 1) * _STATSZ_PERIOD
