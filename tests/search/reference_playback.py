"""Plays a trace on the core one step at a time, and inspects the core between the steps."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from refjs.conform.frames import text_of
from refjs.conform.traces.play import await_pongs, hear, transmit
from refjs.conform.traces.player import Player
from refjs.conform.traces.run import PREFIX, LocalServer
from refjs.conform.traces.trace import Request, Step, Trace
from refjs.types.profile import DEFAULT
from refjs.types.units import SECOND
from refjs.wire.client import MsgReceived
from tests.search.reference_account import Publish


class Playback:
    """A standalone core in virtual time, with the trace's clients and one more client that inspects the state."""

    def __init__(self, trace: Trace) -> None:
        self._link = LocalServer(DEFAULT, has_disk=False).link
        self._inspections: list[Step] = []
        self._player = Player(trace, PREFIX)
        self._inspector = Player(Trace(steps=self._inspections, end=0), "inspector")
        self._players = {"trace": self._player, "inspector": self._inspector}
        for name, player in self._players.items():
            self._link.open(name)
            self._link.send(name, player.greeting({}))
        await_pongs(self._link, self._players, SECOND)
        self._player.begin(self.now, 0)

    @property
    def now(self) -> int:
        """The core's time, which is also the time at which it handled the latest step or inspection."""
        return self._link.now()

    def due(self) -> int:
        """Return the time of the next step, or of the end of the trace."""
        return self._player.due()

    def wait_until(self, time: int) -> None:
        """Let the core's timers fire until ``time``, and record what the clients receive."""
        while hear(self._link, self._players, time) or self.now < time:
            pass

    def play_next(self, *, separately: bool) -> Iterator[list[Publish]]:
        """Perform the next step, which must not be a restart, and yield the messages of each write after sending it.

        The copies of a message share one write unless ``separately`` is set.
        """
        self.wait_until(self.due())
        data = self._player.act(self.now)
        published = list(_split_publishes(data, next(reversed(self._player.recording.lanes), "")))
        writes = [(part, [message]) for part, message in published]
        for part, messages in writes if separately and len(writes) > 1 else [(data, [each for _, each in published])]:
            transmit(self._link, "trace", self._player, part)
            self.wait_until(self.now)
            yield messages

    def received(self, lane: str) -> list[MsgReceived]:
        """Return the messages that a step's inbox has received so far."""
        return [each.message for each in self._player.recording.lanes.get(lane, ())]

    def inspect(self, requests: Mapping[str, Any]) -> dict[str, Any]:
        """Send API requests in one write, so that they see the same state. Both mappings are keyed by endpoint."""
        lanes, data = {}, b""
        for endpoint, body in requests.items():
            lanes[endpoint] = f"inspection{len(self._inspections)}"
            self._inspections.append(Request(at=0, lane=lanes[endpoint], subject=f"$JS.API.{endpoint}", json=body))
            data += self._inspector.act(self.now)
        transmit(self._link, "inspector", self._inspector, data)
        self.wait_until(self.now)
        heard = self._inspector.recording.lanes
        return {endpoint: json.loads(heard.pop(lane)[0].message.payload) for endpoint, lane in lanes.items()}


def _split_publishes(data: bytes, lane: str) -> Iterator[tuple[bytes, Publish]]:
    """Yield each message in ``data`` with the bytes since the previous message. ``lane`` names its reply subject."""
    start = position = 0
    while position < len(data):
        end = data.index(b"\r\n", position)
        verb, *words = text_of(data[position:end]).split(" ")
        position = end + 2
        if verb in ("PUB", "HPUB"):
            size, header_size = int(words.pop()), int(words.pop()) if verb == "HPUB" else 0
            body, position = data[position : position + size], position + size + 2
            lines = (line.partition(": ") for line in text_of(body[:header_size]).split("\r\n")[1:-2])
            headers = {name: value for name, _, value in lines}
            inbox = lane if words[-1].startswith("_INBOX.") and len(words) > 1 and words.pop() else ""
            yield data[start:position], Publish(" ".join(words), body[header_size:], headers, inbox)
            start = position
