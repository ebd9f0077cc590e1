"""The data source and the shared formatting helpers of the monitoring pages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.closed_counts import Tally
from refjs.core.account.subscription import Subscription
from refjs.core.broker.clients.clients import Clients
from refjs.core.broker.leafnodes.leaf_connections import LeafConnections
from refjs.core.broker.leafnodes.leafnode_link import LeafLink
from refjs.core.engine.cluster_state import GroupView
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.process_info import ProcessInfo
from refjs.core.types.json_members import Members
from refjs.core.types.units import HOUR, MINUTE, SECOND, Nanos

if TYPE_CHECKING:
    from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
    from refjs.core.jetstream.api.jetstream import JetStream

PAGE_LIMIT: Final = 1024
"""The default maximum number of entries on a monitoring page."""

_DAY: Final = 24 * HOUR
_YEAR: Final = 365 * _DAY
_DECIMALS: Final = 10_000


@final
class PageSource:
    """The view of a server's state from which the monitoring pages are rendered."""

    def __init__(
        self,
        engine: Engine,
        clients: Clients,
        leafnodes: LeafConnections,
        jetstream: JetStream | None,
        process: ProcessInfo,
    ) -> None:
        self.engine = engine
        self.clients = clients
        self.leafnodes = leafnodes
        self.jetstream = jetstream
        self.process = process
        self.claimed: ClaimedAccounts | None = None
        """The accounts that JWTs define, or None if the server is not in operator mode."""

    def raft_groups(self) -> list[GroupView]:
        """Return this server's Raft groups. A standalone server has no Raft groups."""
        return self.engine.cluster_view.groups()

    @property
    def server_id(self) -> str:
        """The server's ID, which defaults to the server's name."""
        return self.engine.options.server_id or self.engine.options.server_name

    def accounts(self) -> list[Account]:
        """Return all accounts."""
        return list(self.engine.accounts.by_name.values())

    def connections(self) -> list[Connection]:
        """Return all open client connections, oldest first."""
        return list(self.engine.router.connections.values())

    def connections_of(self, account: Account) -> list[Connection]:
        """Return the open client connections of one account."""
        connections = self.engine.router.connections
        return [connections[conn] for conn in account.connections if conn in connections]

    def leaf_links(self, account: Account | None = None) -> list[LeafLink]:
        """Return the leaf node links, optionally filtered by account."""
        return [link for link in self.leafnodes.links.values() if account in (None, link.connection.account)]

    def head(self) -> Members:
        """Return the JSON fields with which most monitoring pages begin."""
        members = Members()
        members.text("server_id", self.server_id)
        members.add_timestamp("now", self.engine.now)
        return members


def sum_traffic_counts(first: Tally, second: Tally) -> Tally:
    """Return the sum of the message and byte counts of two tallies."""
    tally = Tally()
    tally.in_msgs = first.in_msgs + second.in_msgs
    tally.in_bytes = first.in_bytes + second.in_bytes
    tally.out_msgs = first.out_msgs + second.out_msgs
    tally.out_bytes = first.out_bytes + second.out_bytes
    return tally


def sum_traffic(gone: Tally, connections: list[Connection]) -> Tally:
    """Return the total traffic counters of both closed connections (``gone``) and open ``connections``."""
    tally = Tally()
    tally.connections = gone.connections
    tally.slow_consumers = gone.slow_consumers
    tally.stale = gone.stale
    tally.in_msgs = gone.in_msgs + sum([connection.in_msgs for connection in connections])
    tally.in_bytes = gone.in_bytes + sum([connection.in_bytes for connection in connections])
    tally.out_msgs = gone.out_msgs + sum([connection.out_msgs for connection in connections])
    tally.out_bytes = gone.out_bytes + sum([connection.out_bytes for connection in connections])
    return tally


def effective_offset_and_limit(offset: int, limit: int) -> tuple[int, int]:
    """Return the effective offset and limit of a page, using the defaults for values that are not positive."""
    return max(offset, 0), limit if limit > 0 else PAGE_LIMIT


def subscription_json(subscription: Subscription, conn: int, account: tuple[str, str] | None = None) -> str:
    """Return a subscription's details as JSON, including the account's name and tag if ``account`` is given."""
    members = Members()
    if account is not None:
        members.text("account", account[0])
        members.text("account_tag", account[1])
    members.text("subject", subscription.subject.decode(errors="replace"))
    members.add_string_if_set("qgroup", subscription.queue.decode(errors="replace"))
    members.text("sid", subscription.sid.decode(errors="replace"))
    members.number("msgs", subscription.delivered)
    members.add_int_if_nonzero("max", subscription.max_msgs)
    members.number("cid", conn)
    return members.to_json()


def format_ratio(part: int, whole: int) -> str:
    """Return ``part`` divided by ``whole`` as a JSON number with up to four decimals, or 0 if ``whole`` is 0."""
    scaled = part * _DECIMALS // whole if whole else 0
    decimals = f"{scaled % _DECIMALS:04d}".rstrip("0")
    return f"{scaled // _DECIMALS}" + (f".{decimals}" if decimals else "")


def format_seconds(duration: Nanos) -> str:
    """Return a duration in seconds as a JSON number."""
    return format_ratio(duration // 100_000, _DECIMALS)


def format_time_span(duration: Nanos) -> str:
    """Format a duration in whole seconds, as in ``1y2d3h4m5s``, omitting leading zero units (EVT-MON-002)."""
    years, days, hours = duration // _YEAR, duration % _YEAR // _DAY, duration // HOUR % 24
    parts = [(years, "y"), (days, "d"), (hours, "h"), (duration // MINUTE % 60, "m"), (duration // SECOND % 60, "s")]
    while len(parts) > 1 and parts[0][0] == 0:
        parts.pop(0)
    return "".join([f"{count}{unit}" for count, unit in parts])
