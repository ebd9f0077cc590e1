"""Read-only access to the current state of the servers that a recorder observes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple, final

from refjs.core.broker.broker import Broker
from refjs.explain_rules.phrases import backtick, client_label, join_first_few
from refjs.explain_rules.record import ClientKey, Decision
from refjs.support.wording import format_count

if TYPE_CHECKING:
    from refjs.core.engine.connection import Connection
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.replica.metadata_entries import AssignStream
    from refjs.core.types.config import StreamConfig
    from refjs.core.types.units import Nanos


class StreamView(NamedTuple):
    """A stream, with its best replica on the observed servers. ``host`` is None if they hold no replica."""

    assignment: AssignStream
    config: StreamConfig
    host: StreamHost | None


@final
class Servers:
    """The running servers of one recorder, by name."""

    def __init__(self, clock: Callable[[], Nanos]) -> None:
        self.now = clock
        self.running: dict[str, tuple[int, Broker]] = {}
        """Each server's broker, with the number that identifies this start of the server."""
        self.faults: dict[str, Decision] = {}
        """The injected fault that currently stops or isolates a server, by the server's name."""

    def running_brokers(self) -> list[Broker]:
        """Return the brokers of the running servers."""
        return [broker for _, broker in self.running.values()]

    def accounts(self) -> list[str]:
        """Return the accounts that have JetStream enabled."""
        services = [broker.jetstream for broker in self.running_brokers() if broker.jetstream is not None]
        return sorted({name for service in services for name in service.streams})

    def streams(self, account: str) -> list[StreamView]:
        """Return the streams of an account, sorted by name."""
        known = [each.jetstream.streams.get(account) for each in self.running_brokers() if each.jetstream is not None]
        names = sorted({name for streams in known if streams is not None for name in streams.assignments})
        return [view for name in names if (view := self.stream(account, name)) is not None]

    def stream(self, account: str, name: str) -> StreamView | None:
        """Return a stream with its leader's replica if possible, or None if no running server knows the stream."""
        views = []
        for broker in self.running_brokers():
            streams = None if broker.jetstream is None else broker.jetstream.streams.get(account)
            if streams is not None and name in streams.assignments:
                views.append(StreamView(streams.assignments[name], streams.configs[name], streams.hosts.get(name)))
        return views[0] if len(views) == 1 else max(views, key=_replica_reachability_rank, default=None)

    def connections(self) -> dict[ClientKey, Connection]:
        """Return the open client connections of all servers."""
        return {
            (start, connection.id): connection
            for start, broker in self.running.values()
            for connection in broker.engine.router.connections.values()
        }

    def subscriptions(self) -> list[tuple[str, str, bytes, bytes]]:
        """Return the account, the client, the subject and the queue group of every client subscription."""
        return [
            (connection.account.name, client_label(connection), each.subject, each.queue)
            for connection in self.connections().values()
            for each in connection.subs.values()
        ]

    def explain_stream_outage(self, view: StreamView) -> list[Decision]:
        """Return why a stream cannot commit changes, or an empty list if nothing prevents it."""
        found = self._explain_unavailability(view)
        if found:
            return found + [self.faults[each] for each in view.assignment.peers if each in self.faults]
        engine = None if view.host is None else view.host.engine
        holders = [name for name, (_, broker) in self.running.items() if broker.engine is engine]
        return [self.faults[each] for each in holders if each in self.faults]

    def explain_total_outage(self) -> list[Decision]:
        """Return the injected faults if they affect every server, or else an empty list."""
        return list(self.faults.values()) if self.running.keys() <= self.faults.keys() else []

    def has_lost_jetstream(self) -> bool:
        """Return whether injected faults have stopped JetStream on every server."""
        return bool(self.explain_total_outage()) and all(
            each.jetstream and each.jetstream.fault for each in self.running_brokers()
        )

    def _explain_unavailability(self, view: StreamView) -> list[Decision]:
        name, peers = backtick(view.config.name), view.assignment.peers
        faults = [each.jetstream.fault for each in self.running_brokers() if each.jetstream and each.jetstream.fault]
        if view.host is None and all(each in self.faults for each in peers):
            text = (
                f"Stream {name} is unavailable. Every server that holds it is down "
                f"({join_first_few(map(backtick, peers))})."
            )
            change = "Restart a server. A stream needs three replicas to survive the failure of a server."
            return [Decision("replicas_down", text, "CLU-RD-004", change)]
        if view.host is None:
            text = (
                f"Stream {name} is on {join_first_few(map(backtick, peers))}, and no server that answers here holds a "
                "replica."
            )
            return [Decision("stream_elsewhere", text, "CLU-RD-004", "Start one of those servers, or ask it directly.")]
        if lost := explain_lost_quorum(view.config.name, peers, list_reachable_peers(view)):
            return lost
        if not view.host.leading and not view.host.engine.cluster_view.leader_of(view.assignment):
            text = f"Stream {name} has no leader." + (f" A disk failed: {faults[0]}" if faults else "")
            return [Decision("no_leader", text, "CLU-RD-002", "Wait for the election to finish, and retry.")]
        return []


def explain_lost_quorum(stream: str, peers: Sequence[str], online: Sequence[str]) -> list[Decision]:
    """Return the finding that a stream has no quorum, or an empty list if enough of its ``peers`` are online."""
    needed = len(peers) // 2 + 1
    if len(online) >= needed:
        return []
    missing = join_first_few(backtick(each) for each in peers if each not in online)
    text = (
        f"Stream {backtick(stream)} has no quorum. "
        f"With {format_count(len(peers), 'replica')} it needs {needed} servers, "
        f"and it cannot reach {missing}."
    )
    change = "Restore the missing servers. Three replicas tolerate one failure, but two replicas tolerate none."
    return [Decision("no_quorum", text, "CLU-PUB-001", change)]


def advise_for_stated_reason(reason: str) -> str:
    """Return the advice for a stream or a consumer that the server keeps offline for this reason."""
    if "unsupported" in reason or "API level" in reason:
        return "Run the newer release that wrote it again. Before a downgrade, remove the settings that need it."
    return "Remove that cause, which the server's log describes, and restart the server."


def list_reachable_peers(view: StreamView) -> list[str]:
    """Return the servers of a stream that the holder of ``view.host`` can reach, including itself."""
    if view.host is None:
        return []
    cluster = view.host.engine.cluster_view
    if cluster.is_standalone or len(view.assignment.peers) == 1:
        return list(view.assignment.peers)
    return [each.name for each in cluster.members(view.assignment.group) if not each.offline]


def _replica_reachability_rank(view: StreamView) -> tuple[int, bool]:
    """Prefer the replica that reaches the most servers, because an isolated server may still believe that it leads."""
    return len(list_reachable_peers(view)), view.host is not None and view.host.leading
