"""One server's view of the other servers in the cluster: their liveness and their reported status."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import PeerMessage, ServerStatus
from refjs.core.types.capability import ALL_CAPABILITIES, REQUIRED_CAPABILITIES, Capabilities
from refjs.core.types.rule_set import RuleSet, can_follow_rules
from refjs.core.types.units import SECOND, Nanos, ServerId, next_beat

STATUS_INTERVAL: Final[Nanos] = 2 * SECOND
SILENCE_MAX: Final[Nanos] = 5 * SECOND
"""A server is considered offline after this much time without a status message."""


@final
class Roster:
    """Tracks the status of the other servers and sends this server's status to them.

    ``describe`` returns this server's current status. Outgoing messages are appended to ``outgoing``. The servers in
    ``others`` are assumed to run this version of refjs until ``add_reachable_peer`` reports their capabilities.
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
        self._capabilities: dict[str, Capabilities] = dict.fromkeys([me, *others], ALL_CAPABILITIES)
        self._describe = describe
        self._statuses: dict[ServerId, ServerStatus] = {}
        self._heard: dict[ServerId, Nanos] = {}
        self.send_at = now
        """The time at which this server next sends its status."""
        self._last_sent = outgoing

    def add_reachable_peer(self, server: ServerId, capabilities: Capabilities) -> None:
        """Add a newly reachable server, and send it this server's status."""
        if server != self.me:
            self.others[server] = None
            self._capabilities[server] = capabilities
            self._last_sent.append(SendPeer(server, self._describe()))

    def mark_offline(self, server: ServerId) -> None:
        """Mark an unreachable server as offline immediately."""
        self._heard.pop(server, None)

    def receive(self, status: ServerStatus, now: Nanos) -> None:
        """Record another server's status."""
        self.others.setdefault(status.sender)
        self._statuses[status.sender] = status
        self._heard[status.sender] = now

    def send_status(self, now: Nanos) -> None:
        """Send this server's status to all other servers."""
        self.send_at = next_beat(now, STATUS_INTERVAL)
        status = self._describe()
        self._last_sent += [SendPeer(other, status) for other in self.others]

    def send(self, server: ServerId, message: PeerMessage) -> None:
        """Queue a message for another server."""
        self._last_sent.append(SendPeer(server, message))

    # -- queries --------------------------------------------------------------------------------------------------

    def status(self, server: ServerId) -> ServerStatus | None:
        """Return the latest status of ``server``, or None if it has never reported a status."""
        return self._describe() if server == self.me else self._statuses.get(server)

    def can_follow(self, server: str, rules: RuleSet) -> bool:
        """Return whether ``server`` is known to follow ``rules``, from its latest connection to this one."""
        return can_follow_rules(self._capabilities.get(server, REQUIRED_CAPABILITIES), rules)

    def heard_at(self, server: ServerId) -> Nanos:
        """Return the time of the last status message from ``server``, or 0 if none is recorded."""
        return self._heard.get(server, 0)

    def is_meta_leader_reported(self, now: Nanos) -> bool:
        """Return whether any other online server reports a meta leader that is online, other than this server.

        A follower keeps naming a leader that has stepped down until its own election timeout ends.
        """
        leaders = [status.leader for status in self._online_statuses(now) if status.leader not in ("", self.me)]
        return any(self.is_online(leader, now) for leader in leaders)

    def peers_without_meta_leader(self, now: Nanos) -> set[ServerId]:
        """Return the other online servers that report no meta leader."""
        return {status.sender for status in self._online_statuses(now) if not status.leader}

    def _online_statuses(self, now: Nanos) -> list[ServerStatus]:
        return [status for server, status in self._statuses.items() if self.is_online(server, now)]

    def can_serve_account(self, server: ServerId, account: str, now: Nanos) -> bool:
        """Return whether ``server`` is online and has JetStream enabled for ``account``."""
        status = self._statuses.get(server)
        return status is not None and account not in status.asleep and self.is_online(server, now)

    def is_staying(self, server: ServerId, now: Nanos) -> bool:
        """Return whether ``server`` is online, runs JetStream, and is not in lame duck mode."""
        status = self.status(server)
        return status is not None and not status.leaving and self.is_online(server, now)

    def is_online(self, server: ServerId, now: Nanos) -> bool:
        """Return whether ``server`` is this server or has sent a status message recently."""
        return server == self.me or (server in self._heard and now - self._heard[server] <= SILENCE_MAX)
