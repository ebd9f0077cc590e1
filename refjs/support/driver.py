"""Runs one broker in memory and in virtual time, for ``BrokerLink`` and ``refjs.testing.VirtualServer``."""

from typing import Final, Protocol, assert_never

from refjs.core.engine.events import (
    CheckPassword,
    CloseConnection,
    ConnectionClosed,
    ConnectionOpened,
    DeadlineReached,
    DiskSynced,
    Effect,
    Event,
    ReadingChanged,
    Received,
    Reload,
    Send,
    SyncDisk,
)
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import ConnId, Nanos
from refjs.core.wire.parser import Parser

EPOCH: Final[Nanos] = 1_700_000_000_000_000_000
"""The default start of virtual time: 2023-11-14T22:13:20Z."""

_HOST: Final = "127.0.0.1"
_FIRST_PORT: Final = 50_000


class Steps(Protocol):
    """The broker methods that the ``Driver`` class calls."""

    @property
    def max_payload(self) -> int:
        """The largest payload a client may send, in bytes."""

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        """Handle one event and return the actions that the caller must perform, such as sending data."""

    def next_deadline(self) -> Nanos | None:
        """Return the time of the broker's next timer, or None if no timer is set."""


class Driver[B: Steps, C]:
    """Passes events to a broker and performs the actions that the broker requests, such as sending data.

    ``C`` is the type that represents a client.
    """

    def __init__(self, broker: B, now: Nanos) -> None:
        self.broker = broker
        self.now = now
        self.log: list[LogLine] = []
        """The lines that the broker has logged."""
        self.clients: dict[ConnId, C] = {}
        """The open connections."""
        self.finishes_work = True
        """Whether ``turn`` also runs the later turns of a long operation. If not, ``run_next_turn`` runs each."""
        self._parsers: dict[ConnId, Parser] = {}
        self._last_id = 0

    def next_conn(self) -> ConnId:
        """Return the ID that the next connection gets."""
        return ConnId(self._last_id + 1)

    def accept(self, client: C) -> None:
        """Open a connection to the broker for ``client``."""
        conn = self.register(client)
        self.turn(ConnectionOpened(conn, _HOST, _FIRST_PORT + conn))

    def register(self, client: C) -> ConnId:
        """Give ``client`` the next connection ID. The caller tells the broker what kind of connection it is."""
        conn = self.next_conn()
        self._last_id = conn
        self.clients[conn], self._parsers[conn] = client, Parser(max_payload=self.broker.max_payload)
        return conn

    def feed(self, conn: ConnId, data: bytes) -> None:
        """Pass ``data`` to the broker as if one socket read on the connection had returned it."""
        if operations := self._parsers[conn].feed(data):
            self.turn(Received(conn, operations))

    def leave(self, conn: ConnId) -> None:
        """Close a connection from the client's side, unless it is already closed."""
        for event in self._drop_connection(conn):
            self.turn(event)

    def advance_to(self, time: Nanos) -> None:
        """Advance virtual time to ``time``, and fire each timer on the way at its scheduled time."""
        assert time >= self.now, "time does not run backwards"
        while (due := self.broker.next_deadline()) is not None and due <= time:
            self.now = max(self.now, due)
            self._run_turn(DeadlineReached())
        self.now = time

    def replace_broker(self, broker: B) -> None:
        """Replace the broker and drop all connections."""
        self.clients.clear()
        self._parsers.clear()
        self.broker = broker

    def turn(self, event: Event) -> None:
        """Pass one event to the broker and perform the actions that the broker requests.

        An fsync that the broker requests completes instantly. Work that takes several turns takes no time.
        """
        self._run_turn(event)
        while self.finishes_work and self.run_next_turn():
            pass

    def run_next_turn(self) -> bool:
        """Run a turn if the broker has work that is due now, and return whether it had."""
        due = self.broker.next_deadline()
        if due is None or due > self.now:
            return False
        self._run_turn(DeadlineReached())
        return True

    def _run_turn(self, event: Event) -> None:
        events = [event]
        for each in events:  # The list grows while effects cause further events.
            for effect in self._step_broker(each):
                if not isinstance(effect, Send):
                    events += self._perform_effect(effect)
                elif effect.conn in self.clients:
                    self._deliver_to_client(self.clients[effect.conn], effect.data)

    def _step_broker(self, event: Event) -> list[Effect]:
        return self.broker.step(event, self.now)

    def _sync_disk(self, ticket: int) -> Event:
        return DiskSynced(ticket)

    def _deliver_to_client(self, client: C, data: bytes) -> None:
        raise NotImplementedError

    def _disconnect_client(self, client: C, reason: str) -> None:
        raise NotImplementedError

    def _drop_connection(self, conn: ConnId) -> list[Event]:
        if conn not in self.clients:
            return []
        del self.clients[conn], self._parsers[conn]
        return [ConnectionClosed(conn)]

    def _perform_effect(
        self, effect: CloseConnection | ReadingChanged | SyncDisk | LogLine | Reload | CheckPassword
    ) -> list[Event]:
        match effect:
            case CloseConnection():
                if effect.conn in self.clients:
                    self._disconnect_client(self.clients[effect.conn], effect.reason)
                return self._drop_connection(effect.conn)
            case SyncDisk():
                return [self._sync_disk(effect.ticket)]
            case LogLine():
                self.log.append(effect)
            case ReadingChanged():
                pass  # The caller decides what the broker receives.
            case Reload():
                pass  # An in-memory broker has no configuration file to reload.
            case CheckPassword():
                raise AssertionError("an in-memory broker must check passwords synchronously")
            case _:
                assert_never(effect)
        return []
