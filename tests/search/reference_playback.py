"""Plays a trace on a server one step at a time, and inspects the server between the steps."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from refjs.conform.connections.link import Link
from refjs.conform.traces.play import await_pongs, receive_for_players, restart_server, send_step
from refjs.conform.traces.player import Player
from refjs.conform.traces.run import PREFIX, LocalServer
from refjs.conform.traces.setup import password_connect_fields
from refjs.conform.traces.trace import Request, Step, Trace, has_restarts
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from refjs.core.wire.client import PING, MsgReceived
from refjs.support.frames import decode_utf8_lossless
from tests.search.reference_account import Publish

_PING_INTERVAL: Final = 24 * 3600 * SECOND
"""The judge waits for months if a schedule is far ahead. A PING every two minutes would take most of its time."""


class Playback:
    """A standalone core in virtual time, with the trace's clients and one more client that inspects the state."""

    def __init__(self, trace: Trace) -> None:
        self._server = LocalServer(DEFAULT, has_disk=has_restarts(trace), ping_interval=_PING_INTERVAL)
        self._connect(self._server.link, Player(trace, PREFIX), 0)

    def _connect(self, link: Link, player: Player, ahead: int) -> None:
        """Open the connections. ``ahead`` is the difference between the server's clock and that of ``link``."""
        self._link, self._player, self._ahead = link, player, ahead
        self.prefix = player.recording.prefix
        self.prepared = self.acted = 0
        """The times at which the player prepared the latest step, and at which the server handled it."""
        self.unsent = b""
        """The part of the latest step that has not been written, because the judge stopped between two messages."""
        self._inspections: list[Step] = []
        self._inspector = Player(Trace(steps=self._inspections, end=0), f"inspector{self.prefix}")
        self._players = {"trace": self._player, "inspector": self._inspector}
        for name, each in self._players.items():
            link.open(name)
            link.send(name, each.handshake_bytes({}))
        await_pongs(link, self._players, 10 * SECOND)
        player.set_start_time(link.now(), ahead)

    @property
    def now(self) -> int:
        """The server's time."""
        return self._link.now() + self._ahead

    def due(self) -> int:
        """Return the time of the next step, or of the end of the trace."""
        return self._player.next_step_time() + self._ahead

    def wait_until(self, time: int) -> None:
        """Let the server's timers fire until ``time``, and record what the clients receive."""
        while receive_for_players(self._link, self._players, time - self._ahead) or self.now < time:
            pass

    def play_next(self, *, separately: bool) -> Iterator[list[Publish]]:
        """Perform the next step, which must not be a restart, and yield the messages of each write after sending it.

        The copies of a message share one write unless ``separately`` is set.
        """
        self.prepared = self.now
        data = self._player.start_next_step(self.prepared - self._ahead)
        published = list(_split_publishes(data, next(reversed(self._player.recording.lanes), "")))
        writes = [(part, [message]) for part, message in published]
        self.unsent = data
        for part, messages in writes if separately and len(writes) > 1 else [(data, [each for _, each in published])]:
            self.unsent = self.unsent[len(part) :]
            self._write(part)
            yield messages

    def _write(self, data: bytes) -> None:
        send_step(self._link, "trace", self._player, data)
        self.wait_until(self.now)
        self.acted = self.now

    def restart(self) -> int:
        """Perform the next step, which must be a restart, and return the server's downtime."""
        restart_server(self._link, {"trace": self._player}, ["trace"], self._server.restart, password_connect_fields)
        self._link.open("inspector")
        self._link.send("inspector", self._inspector.handshake_bytes({}))
        await_pongs(self._link, self._players, SECOND)
        return self._player.recording.absences[-1] * SECOND // 1000

    def received(self, lane: str) -> list[MsgReceived]:
        """Return the messages that a step's inbox or subscription has received so far."""
        return [each.message for each in self._player.recording.lanes.get(lane, ())]

    def inspect(self, requests: Mapping[str, Any]) -> dict[str, Any]:
        """Send API requests in one write, so that they see the same state. Both mappings are keyed by endpoint."""
        lanes, data = {}, b""
        for endpoint, body in requests.items():
            lanes[endpoint] = f"inspection{len(self._inspections)}"
            self._inspections.append(Request(at=0, lane=lanes[endpoint], subject=f"$JS.API.{endpoint}", json=body))
            data += self._inspector.start_next_step(self._link.now())
        send_step(self._link, "inspector", self._inspector, data)
        heard, limit = self._inspector.recording.lanes, self._link.now() + 10 * SECOND
        while not all(heard[lane] for lane in lanes.values()) and self._link.now() < limit:
            receive_for_players(self._link, self._players, limit)
        self.wait_until(self.now)
        return {endpoint: json.loads(heard.pop(lane)[0].message.payload) for endpoint, lane in lanes.items()}


def _split_publishes(data: bytes, lane: str) -> Iterator[tuple[bytes, Publish]]:
    """Yield each message in ``data`` with the bytes since the previous message. ``lane`` names its reply subject."""
    start = position = 0
    while position < len(data):
        end = data.index(b"\r\n", position)
        verb, *words = decode_utf8_lossless(data[position:end]).split(" ")
        position = end + 2
        if verb in ("PUB", "HPUB"):
            size, header_size = int(words.pop()), int(words.pop()) if verb == "HPUB" else 0
            body, position = data[position : position + size], position + size + 2
            lines = (line.partition(": ") for line in decode_utf8_lossless(body[:header_size]).split("\r\n")[1:-2])
            headers = {name: value for name, _, value in lines}
            inbox = lane if words[-1].startswith("_INBOX.") and len(words) > 1 and words.pop() else ""
            position = len(data) if data[position:] == PING else position
            yield data[start:position], Publish(" ".join(words), body[header_size:], headers, inbox)
            start = position
