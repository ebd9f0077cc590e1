"""The write buffers of a server's connections, and the subjects whose receivers have no room (docs/decisions/0037)."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.connection_kind import LEAF_KINDS
from refjs.core.account.subscription import Subscription
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import OutputChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.output import Output
from refjs.core.types.units import Nanos, Subject

_SENDER_BYTES: Final = 1024
"""What a waiting sender, such as a batch of direct gets, counts for."""


@final
class Outputs:
    """What the embedder has reported with ``OutputChanged``, and the senders that wait for a buffer to drain."""

    def __init__(self, options: BrokerOptions) -> None:
        self._options = options
        self.routes: dict[str, Output] = {}
        """The output to each other server of the cluster. That of a client or a leaf node is in its ``Connection``."""
        self.full: dict[Output, None] = {}
        self.full_at_peers: dict[tuple[str, str, Subject], None] = {}
        """The other server, the account and the subject of the subscribers that have no room there."""
        self._waiting: dict[Callable[[], None], None] = {}

    def get_route_output(self, peer: str) -> Output:
        """Return the output to the server ``peer``."""
        output = self.routes.get(peer)
        if output is None:
            output = self.routes[peer] = Output(is_link=True)
            output.limit = self._options.flow.held_bytes
        return output

    def record_route_report(self, report: OutputChanged) -> tuple[str, str] | None:
        """Record the state of a route's buffer. Return the reason and the log text if the route must be closed."""
        output, limits = self.get_route_output(report.peer), self._options.flow
        self._record_report(output, report)
        return output.find_reason_to_close(limits.route_write_deadline)

    def record_connection_report(
        self, connection: Connection, report: OutputChanged, now: Nanos
    ) -> tuple[str, str] | None:
        """Do the same as ``record_route_report`` for a client or a leaf node connection."""
        output, limits = connection.output, self._options.flow
        if output is None:
            output = connection.output = Output(is_link=connection.kind in LEAF_KINDS)
        output.limit = limits.held_bytes if output.is_link else limits.max_pending
        if self._record_report(output, report):
            connection.pings_out = 0  # The PING may still be in the buffer.
        while output.waiting and output.waiting[0][0] <= max(connection.flushed - output.unwritten, 0):
            output.waiting.popleft()[1](now)
        if not output.unwritten:
            connection.output = None
        return output.find_reason_to_close(limits.leaf_write_deadline if output.is_link else limits.write_deadline)

    def _record_report(self, output: Output, report: OutputChanged) -> bool:
        unwritten = report.unwritten or (self._find_threshold(output) + 1 if report.is_full else 0)
        has_moved = output.record_report(unwritten, report.written, report.elapsed, self._options.flow)
        self.update_fullness(output)
        return has_moved

    def _find_threshold(self, output: Output) -> int:
        return min(self._options.sizes.backlog_bytes, output.limit // 2)

    def update_fullness(self, output: Output) -> None:
        """Note that ``output`` has changed. It is full above the threshold, until half of that is left."""
        size, threshold = max(output.unwritten, output.unread), self._find_threshold(output)
        if size > threshold:
            output.is_full, self.full[output] = True, None
        elif output.is_full and 2 * size <= threshold:
            self._mark_drained(output)

    def _mark_drained(self, output: Output) -> None:
        output.is_full = False
        del self.full[output]
        self._resume_senders()

    def discard(self, output: Output) -> None:
        """Release everything that waits for the output of a closed connection."""
        output.unwritten = 0
        if output.is_full:
            self._mark_drained(output)
        while output.waiting:
            output.waiting.popleft()[1](None)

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
        members = [member for member in list_receivers(account, subject) if not (here and member.peer)]
        return len(members) > 0 and all(
            self._find_output(each) in self.full or (each.peer, account.name, subject) in self.full_at_peers
            for each in members
        )

    def is_behind_full_links(self, account: Account, subject: Subject) -> bool:
        """Return whether a message on ``subject`` can reach nobody without crossing a full link."""
        outputs = [self._find_output(member) for member in list_receivers(account, subject)]
        return len(outputs) > 0 and all(each is not None and each.is_link and each.is_full for each in outputs)

    def count_backlog(self, account: Account, subject: Subject) -> int:
        """Return the bytes that wait for the receiver of ``subject`` that has the fewest, and for any full buffer."""
        outputs = [self._find_output(member) for member in list_receivers(account, subject)] if self.full else []
        size = min([0 if each is None else max(each.unwritten, each.unread) for each in outputs], default=0)
        return size + _SENDER_BYTES * len(self._waiting) if size else 0

    def _find_output(self, member: Subscription) -> Output | None:
        client = member.client if member.link is None else member.link.client
        if isinstance(client, Connection):
            return client.output
        return self.routes.get(member.peer)


def list_receivers(account: Account, subject: Subject) -> list[Subscription]:
    """Return the subscriptions that can get a message on ``subject``, also in the accounts that import it."""
    routes = [account.route(subject)]
    if (shared := routes[0].cross_account) is not None:
        routes += [each.route for receivers in [shared.accounts, *shared.groups] for each in receivers]
    return [member for route in routes for group in [route.plain, *route.groups] for member in group]
