"""Plays a trace on refjs while the trace is being written, and gives access to the server's state."""

from collections.abc import Mapping
from typing import Final, final

from refjs.conform.traces.play import await_pongs, receive_for_players, restart_server, send_step
from refjs.conform.traces.player import Player
from refjs.conform.traces.run import PREFIX, LocalServer
from refjs.conform.traces.setup import password_connect_fields
from refjs.conform.traces.trace import MARK, Restart, Step, Trace
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_NAME: Final = "0"
_GLOBAL_ACCOUNT: Final = "$G"


@final
class Rehearsal:
    """A refjs server and a player whose trace grows. Times are in ms since the trace began."""

    def __init__(self, profile: ReleaseBehaviour, *, has_disk: bool) -> None:
        self._server = LocalServer(profile, has_disk=has_disk)
        self._link = link = self._server.link
        self._steps: list[Step] = []
        self.player = Player(Trace(steps=self._steps, end=0), PREFIX)
        self._players = {_NAME: self.player}
        link.open(_NAME)
        link.send(_NAME, self.player.handshake_bytes({}))
        await_pongs(link, self._players, SECOND)
        self._start = link.now()
        self.player.set_start_time(self._start, 0)

    def play_step(self, step: Step) -> None:
        """Wait until ``step`` is due, perform it, and record the immediate replies."""
        self._steps.append(step)
        while self._link.now() < self.player.next_step_time():
            receive_for_players(self._link, self._players, self.player.next_step_time())
        if isinstance(step, Restart):
            restart_server(self._link, self._players, [_NAME], self._server.restart, password_connect_fields)
        else:
            send_step(self._link, _NAME, self.player, self.player.start_next_step(self._link.now()))
        self._receive_until(self._link.now())

    def remove_last_step(self) -> None:
        """Remove the latest step, which must have had no effect."""
        send_step(self._link, _NAME, self.player, self.player.discard_refused_step())
        self._steps.pop()

    def wait_until(self, at: int) -> None:
        """Let the server's timers fire until the time ``at``."""
        self._receive_until(self._start + at * MILLISECOND)

    def _receive_until(self, until: Nanos) -> None:
        while receive_for_players(self._link, self._players, until) or self._link.now() < until:
            pass

    def next_deadline(self) -> int | None:
        """Return the time of the server's next timer, rounded up."""
        due = self._server.broker.next_deadline()
        return None if due is None else -((self._start - due) // MILLISECOND)

    def get_account_streams(self, account: str) -> Mapping[str, StreamHost]:
        """Return the streams of an account, by the names that a trace uses for them."""
        jetstream = self._server.broker.jetstream
        found = (
            None
            if jetstream is None
            else jetstream.streams.get(self.player.account_of_connection(account) or _GLOBAL_ACCOUNT)
        )
        return {} if found is None else {name.replace(PREFIX, MARK): host for name, host in found.hosts.items()}
