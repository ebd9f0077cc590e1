"""The connections and routes whose write buffers are full. Stored messages for them wait until there is room."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import OutputChanged
from refjs.core.types.units import Subject


@final
class Outputs:
    """What the embedder has reported with ``OutputChanged``, and the senders that wait for a buffer to drain."""

    def __init__(self) -> None:
        self.full: dict[int, str] = {}
        """The IDs of the connections with a full write buffer, each with its peer's name if it is a route."""
        self.full_at_peers: dict[tuple[str, str, Subject], None] = {}
        """The other server, the account and the subject of the subscribers that have no room there."""
        self._waiting: dict[Callable[[], None], None] = {}

    def record_change(self, event: OutputChanged) -> None:
        """Record that a write buffer has filled or drained. The waiting senders then look at their subjects again."""
        if event.is_full:
            self.full[event.conn] = event.peer
        else:
            self.full.pop(event.conn, None)
            self._resume_senders()

    def record_peer_change(self, key: tuple[str, str, Subject], *, is_full: bool) -> None:
        """Record that the subscribers on another server have run out of room, or have room again."""
        if is_full:
            self.full_at_peers[key] = None
        else:
            self.full_at_peers.pop(key, None)
            self._resume_senders()

    def _resume_senders(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for resume in waiting:
            resume()

    def call_when_drained(self, resume: Callable[[], None]) -> None:
        """Call ``resume`` once, when the next write buffer has drained."""
        self._waiting[resume] = None

    def is_blocked(self, account: Account, subject: Subject, *, here: bool = False) -> bool:
        """Return whether all subscribers of ``subject``, or those ``here``, have no room. One delays no other."""
        if not self.full and not self.full_at_peers:
            return False
        routes = [account.route(subject)]
        if (shared := routes[0].cross_account) is not None:
            routes += [each.route for receivers in [shared.accounts, *shared.groups] for each in receivers]
        members = [member for route in routes for group in [route.plain, *route.groups] for member in group]
        members = [member for member in members if not (here and member.peer)]
        return len(members) > 0 and all(
            self._is_behind_full_buffer(each) or (each.peer, account.name, subject) in self.full_at_peers
            for each in members
        )

    def _is_behind_full_buffer(self, member: Subscription) -> bool:
        if member.link is not None:
            return member.link.conn in self.full
        if member.peer:
            return member.peer in self.full.values()
        return isinstance(member.client, Connection) and member.client.id in self.full
