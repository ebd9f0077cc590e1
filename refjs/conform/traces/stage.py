"""Plays traces concurrently, and lets each trace start and finish independently of the other traces."""

from collections.abc import Mapping
from dataclasses import field
from itertools import count
from typing import Final, Protocol, final

from refjs.conform.connections.link import Link, TargetError
from refjs.conform.traces.play import close_player_connections, receive_for_players, send_step
from refjs.conform.traces.player import Player, Recording
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_POLL: Final = 8 * MILLISECOND
"""The interval at which every trace is polled, so that a trace with no incoming data can detect its timeout."""
_TIMEOUT: Final = 60 * SECOND
"""The timeout for connecting and cleaning up, which can be slow with many connections on a busy machine."""


class Performer(Protocol):
    """Decides when to send the next step of a trace."""

    player: Player

    def next_bytes_to_send(self, now: Nanos) -> bytes:
        """Return the bytes to send now, if any. After the last step, set ``player.finished`` to True."""


@final
@dataclass(slots=True)
class _Part:
    """The state of one running trace."""

    performer: Performer
    since: Nanos
    begun: bool = False


@final
@dataclass(slots=True)
class Stage:
    """Plays traces concurrently, each on its own connection to the same server.

    ``ahead`` is the number of nanoseconds by which the server's clock is ahead of ``link.now()``.
    """

    link: Link
    ahead: Nanos = 0
    _parts: dict[str, _Part] = field(default_factory=dict)
    _leaving: dict[str, Player] = field(default_factory=dict)
    _heard: Mapping[str, None] = field(default_factory=dict)
    _look: Nanos = 0
    _names: count[int] = field(default_factory=count)

    def __len__(self) -> int:
        return len(self._parts)

    def open_trace_connection(self, performer: Performer) -> str:
        """Open a connection for a trace and return its name. Raise ``TargetError`` if the server is unreachable."""
        name = f"{performer.player.recording.prefix}-{next(self._names)}"
        self.link.open(name)
        self.link.send(name, performer.player.handshake_bytes(self.link.credentials(name)))
        self._parts[name] = _Part(performer, self.link.now())
        return name

    def advance_traces(self) -> dict[str, Recording]:
        """Send the steps that are due, receive incoming data, and return the replies recorded for each finished trace.

        Raises ``TargetError`` if the server does not respond to a PING.
        """
        now = self.link.now()
        if now >= self._look:
            self._heard, self._look = dict.fromkeys([*self._parts, *self._leaving]), now + _POLL
        ended = {
            name: self._parts[name] for name in self._heard if name in self._parts and self._advance_trace(name, now)
        }
        for name, part in ended.items():
            del self._parts[name]
            self._leaving[name] = part.performer.player
            self.link.send(name, part.performer.player.encode_stream_deletes())
        for name in [name for name in self._heard if name in self._leaving]:
            if not self._leaving[name].pending_pongs:
                close_player_connections(self.link, name, self._leaving.pop(name))
        players = {name: part.performer.player for name, part in self._parts.items()} | self._leaving
        self._heard = dict.fromkeys(receive_for_players(self.link, players, self._look)) if players else {}
        return {name: part.performer.player.recording for name, part in ended.items()}

    def _advance_trace(self, name: str, now: Nanos) -> bool:
        """Advance a trace as far as possible and return whether it has finished."""
        part = self._parts[name]
        player = part.performer.player
        if not part.begun and not player.finished:
            if player.pending_pongs:
                if now > part.since + _TIMEOUT:
                    raise TargetError("The server does not respond to PING.")
                return False
            part.begun = True
            player.set_start_time(now, self.ahead)
        if not player.finished:
            send_step(self.link, name, player, part.performer.next_bytes_to_send(now))
        return player.finished

    def abort_and_clean_up(self, timeout: Nanos = _TIMEOUT) -> None:
        """Abort the running traces and wait until the server has deleted their streams."""
        until = self.link.now() + timeout
        for part in self._parts.values():
            part.performer.player.finished = True
        while (self._parts or self._leaving) and self.link.now() < until:
            self.advance_traces()
