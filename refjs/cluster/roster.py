"""The servers of the cluster, as each sees the others: who is there, who is silent, what they say of themselves."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.cluster.events import SendPeer
from refjs.cluster.messages import ServerStatus
from refjs.types.units import SECOND, Nanos, ServerId, next_beat

STATUS_INTERVAL: Final[Nanos] = 2 * SECOND
SILENCE_MAX: Final[Nanos] = 5 * SECOND
"""After so long without a word a server counts as offline."""


@final
class Roster:
    """What this server knows of the others; ``describe`` tells the present status of its own.

    What it tells them is put into ``outgoing``.
    """

    def __init__(
        self,
        me: ServerId,
        others: list[ServerId],
        describe: Callable[[], ServerStatus],
        outgoing: list[SendPeer],
        now: Nanos,
    ) -> None:
        self.me = me
        self.others: dict[ServerId, None] = dict.fromkeys(others)
        self._describe = describe
        self._statuses: dict[ServerId, ServerStatus] = {}
        self._heard: dict[ServerId, Nanos] = {}
        self.send_at = now
        """When we speak next."""
        self._last_sent = outgoing

    def found(self, server: ServerId) -> None:
        """Count a server in that can be reached, and introduce ourselves."""
        if server != self.me and server not in self.others:
            self.others[server] = None
        if server != self.me:
            self._last_sent.append(SendPeer(server, self._describe()))

    def lost(self, server: ServerId) -> None:
        """Note at once that a server cannot be reached any more."""
        self._heard.pop(server, None)

    def receive(self, status: ServerStatus, now: Nanos) -> None:
        """Take what another server says of itself."""
        self.others.setdefault(status.sender)
        self._statuses[status.sender] = status
        self._heard[status.sender] = now

    def send_status(self, now: Nanos) -> None:
        """Say how we are."""
        self.send_at = next_beat(now, STATUS_INTERVAL)
        status = self._describe()
        self._last_sent += [SendPeer(other, status) for other in self.others]

    # -- looking --------------------------------------------------------------------------------------------------

    def status(self, server: ServerId) -> ServerStatus | None:
        """Return what ``server`` said last, None where it never spoke to us."""
        return self._describe() if server == self.me else self._statuses.get(server)

    def heard_at(self, server: ServerId) -> Nanos:
        """Return when ``server`` was last heard of, 0 for never."""
        return self._heard.get(server, 0)

    def is_led(self, now: Nanos) -> bool:
        """Tell whether others have a leader of the metadata that is there."""
        return any(status.leader and self.online(status.leader, now) for status in self._present(now))

    def leaderless(self, now: Nanos) -> set[ServerId]:
        """Return the others that know no leader of the metadata."""
        return {status.sender for status in self._present(now) if not status.leader}

    def _present(self, now: Nanos) -> list[ServerStatus]:
        return [status for server, status in self._statuses.items() if self.online(server, now)]

    def serves(self, server: ServerId, account: str, now: Nanos) -> bool:
        """Tell whether ``server`` is there, and the account has JetStream on it."""
        status = self._statuses.get(server)
        return status is not None and account not in status.asleep and self.online(server, now)

    def online(self, server: ServerId, now: Nanos) -> bool:
        """Tell whether ``server`` spoke to us a moment ago."""
        return server == self.me or (server in self._heard and now - self._heard[server] <= SILENCE_MAX)
