"""Plays many traces concurrently on a server, each on its own connection and its own schedule.

This module reaches the server and the clock only through a ``Link``, so it works in both real and virtual time.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.conform.connections.link import Link, TargetError
from refjs.conform.traces.player import LOST, TIMEOUTS, Player, Recording
from refjs.conform.traces.setup import Setup, merge_setups, password_connect_fields
from refjs.conform.traces.trace import (
    Restart,
    Trace,
)
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import (
    ProtocolError,
)

_GREETING_TIMEOUT: Final = 60 * SECOND
"""The timeout for connecting and cleaning up, which can be slow with many connections on a busy machine."""
_LEAD: Final = 20 * MILLISECOND
_STAGGER: Final = 12 * MILLISECOND
"""The delay between the starts of consecutive traces, which keeps their first requests from coinciding."""

type Login = Callable[[Setup, str], Mapping[str, str]]
"""A function that returns the CONNECT fields for an account of a set-up."""


type Restarter = Callable[[Restart], None]
"""A function that restarts the server and returns when the server is up again.

The planned downtime in ``Restart.takes`` applies only to servers that run in virtual time.
"""


def play(  # noqa: PLR0913 (independent options)
    link: Link,
    traces: Sequence[Trace],
    prefixes: Sequence[str],
    ahead: Nanos = 0,
    restart: Restarter | None = None,
    *,
    checks: bool = False,
    timeouts: int = TIMEOUTS,
    login: Login = password_connect_fields,
) -> list[Recording]:
    """Play ``traces`` concurrently, delete their streams, and return the messages that each trace received.

    ``ahead`` is the number of nanoseconds by which the server's clock is ahead of ``link.now()``. Each trace needs a
    different name prefix. The ``restart`` function is required if any trace restarts the server. The server is
    restarted only after all running traces have reached a restart step. With ``checks``, each step is followed by a
    PING, and the step's recorded time is the time of the server's response. ``login`` is for traces with accounts.
    ``timeouts`` is the number of missing responses for which a trace with ``checks`` waits the full time.
    """
    players = {
        prefix: Player(trace, prefix, checks=checks, timeouts=timeouts)
        for trace, prefix in zip(traces, prefixes, strict=True)
    }
    for name, player in players.items():
        link.open(name)
        link.send(name, player.handshake_bytes(link.credentials(name)))
    await_pongs(link, players, _GREETING_TIMEOUT)
    start = link.now() + _LEAD
    for index, player in enumerate(players.values()):
        player.set_start_time(start + index * _STAGGER, ahead)
    _PlayerGroup(link, players, restart, login).play_until_finished()
    for name, player in players.items():
        if not player.setup.accounts:  # Nothing can reach the streams of a trace's own accounts again.
            link.send(name, player.encode_stream_deletes())
    await_pongs(link, players, _GREETING_TIMEOUT)
    for name, player in players.items():
        close_player_connections(link, name, player)
    return [player.recording for player in players.values()]


_TAKEN: Final = -1


def _connection_name(player: str, key: str) -> str:
    return f"{player} {key}" if key else player


def _connect_client(link: Link, name: str, player: Player, key: str, login: Login) -> None:
    conn, user = (
        _connection_name(name, key),
        player.setup.login_user_for_client(player.account_of_connection(key), key.partition("/")[2]),
    )
    link.open(conn)
    link.send(conn, player.handshake_bytes(login(player.setup, user) if user else link.credentials(conn), key))


def close_player_connections(link: Link, name: str, player: Player) -> None:
    """Close all connections of the player ``name``."""
    for key in player.open_connection_keys():
        link.close(_connection_name(name, key))


def send_step(link: Link, name: str, player: Player, data: bytes, login: Login = password_connect_fields) -> None:
    """Send the bytes of a player's latest step, after closing or opening its connection if the step needs that."""
    if player.must_close:
        link.close(_connection_name(name, player.key))
    if player.must_open:
        _connect_client(link, name, player, player.key, login)
    player.must_close = player.must_open = False
    if data:
        link.send(_connection_name(name, player.key), data)


@final
class _PlayerGroup:
    """Plays many traces against one server, and sends each trace's next step when the step is due."""

    def __init__(self, link: Link, players: Mapping[str, Player], restart: Restarter | None, login: Login) -> None:
        self._link = link
        self._login = login
        self._players = players
        self._restart = restart
        self._due = {name: player.next_step_time() for name, player in players.items()}
        self._queue = [(due, name) for name, due in self._due.items()]
        heapify(self._queue)
        self._held: dict[str, None] = {}
        """The traces that have reached a restart step and are waiting for the other traces to reach one."""

    def play_until_finished(self) -> None:
        """Play until every trace has finished."""
        while self._due or self._held:
            if not self._due:
                self._restart_server()
            while self._queue and self._queue[0][0] <= self._link.now():
                due, name = heappop(self._queue)
                if self._due.get(name) == due:
                    # Mark the queue entry as used, because the trace's next step may be due at the same time.
                    self._due[name] = _TAKEN
                    self._play_next_step(name)
            if self._due:
                for name in receive_for_players(self._link, self._players, self._queue[0][0]):
                    if name in self._due:
                        self._schedule_next_step(name)

    def _play_next_step(self, name: str) -> None:
        player = self._players[name]
        if player.is_restart_next():
            del self._due[name]
            self._held[name] = None
            return
        send_step(self._link, name, player, player.start_next_step(self._link.now()), self._login)
        self._schedule_next_step(name)

    def _schedule_next_step(self, name: str) -> None:
        """Schedule a trace's next step, which supersedes any earlier queue entry for that trace."""
        player = self._players[name]
        if player.finished:
            self._due.pop(name, None)  # A trace that lost its connection while waiting for a restart has no entry.
        elif self._due.get(name) != player.next_step_time():
            self._due[name] = player.next_step_time()
            heappush(self._queue, (self._due[name], name))

    def _restart_server(self) -> None:
        """Restart the server after all traces have reached a restart step, and reconnect their clients."""
        held, self._held = self._held, {}
        restart_server(self._link, self._players, held, self._restart, self._login)
        for name in held:
            self._schedule_next_step(name)


def restart_server(
    link: Link, players: Mapping[str, Player], held: Collection[str], restart: Restarter | None, login: Login
) -> None:
    """Perform the restart step that the players in ``held`` have reached, and reconnect the clients of all players."""
    assert restart is not None, "a trace with restarts needs a restart function"
    left = link.now()
    steps = [players[name].next_restart() for name in held]
    takes, kill = max(step.takes for step in steps), any(step.kill for step in steps)
    prefixes = (players[name].recording.prefix for name in held)
    setups = [step.setup.filled(prefix) for step, prefix in zip(steps, prefixes, strict=True) if step.setup]
    restart(Restart(at=0, takes=takes, kill=kill, setup=merge_setups(setups) if setups else None))
    now = link.now()
    for name, player in players.items():
        player.recording.killed |= kill and not player.finished
        close_player_connections(link, name, player)
        player.note_restart(left, now)
        if not player.finished or not player.setup.accounts:  # The accounts of a finished trace may be gone.
            for key in player.open_connection_keys():
                _connect_client(link, name, player, key, login)
    await_pongs(link, players, _GREETING_TIMEOUT)


def await_pongs(link: Link, players: Mapping[str, Player], timeout: Nanos) -> None:
    """Wait until the server has answered every PING. Raise ``TargetError`` if ``timeout`` expires first."""
    until = link.now() + timeout
    while any(player.pending_pongs for player in players.values()):
        if link.now() >= until:
            raise TargetError("The server does not respond to PING.")
        receive_for_players(link, players, until)


def receive_for_players(link: Link, players: Mapping[str, Player], until: Nanos) -> list[str]:
    """Wait for data from the server, and pass the data to the ``Player`` of each connection.

    The wait ends at the time ``until`` if no data arrives. Returns the names of the players that received data.
    """
    heard: dict[str, None] = {}
    for arrival in link.arrivals(until):
        name, _, key = arrival.conn.partition(" ")
        heard[name] = None
        player = players[name]
        if arrival.data is None:
            player.on_connection_lost(LOST, key, link.now())
            continue
        try:
            answer = player.receive_data(arrival.data, link.now(), key)
        except (ProtocolError, ValueError) as error:
            link.close(arrival.conn)
            player.on_connection_lost(str(error), key, link.now())
            continue
        if answer:
            link.send(arrival.conn, answer)
    return list(heard)
