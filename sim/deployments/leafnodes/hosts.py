"""The part of a deployment of ``SiteServer`` objects that faults use."""

from collections.abc import Sequence
from typing import Final

from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from sim.deployments.leafnodes.servers import SiteServer
from sim.deployments.routes import MemberEvent
from sim.world.server import Server
from sim.world.settings import Settings


class SiteHosts:
    """What ``sim.faults.targets.Deployment`` needs from a deployment that has its own clients."""

    clients: Final[tuple[str, ...]] = ()
    consumers: Final[tuple[str, ...]] = ()

    def __init__(self, servers: list[SiteServer]) -> None:
        self._hosts = [server.host for server in servers]

    def undone(self) -> list[str]:
        """Return nothing, because the clients need no setup."""
        return []

    @property
    def hosts(self) -> Sequence[Server[MemberEvent]]:
        """All servers."""
        return self._hosts

    def retire(self, server: str) -> None:
        """Put a server into lame duck mode."""
        next(host for host in self._hosts if host.name == server).receive(Announced(Announcement(lame_duck=True)))

    def leader(self) -> str | None:
        """Return None, because no fault of these scenarios refers to a Raft group."""
        return None

    def step_down(self) -> None:
        """Do nothing, because no fault of these scenarios refers to a Raft group."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Do nothing, because no fault of these scenarios refers to a Raft group."""

    def configure(self, server: str, settings: Settings) -> None:
        """Do nothing, because these servers have fixed settings."""

    def reinstall(self, server: str, release: str) -> None:
        """Do nothing, because these servers imitate no release."""
