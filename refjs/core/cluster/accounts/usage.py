"""Usage reports, which make an account's limits and counters apply to the whole cluster (CLU-ACC-002, CLU-ACC-003).

A server reports only the figures that matter: connections and stored bytes if the account has a limit on them, and
the figures in ``/jsz``. It always reports leaf nodes, because they may serve an account's JetStream API (STR-API-012).
It reports a change in connections immediately, and other changes with its status.
"""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT
from refjs.core.broker.clients.connection_limit import close_excess_connection
from refjs.core.cluster.accounts.notes import USAGE, NoteReceiver, Notes
from refjs.core.engine.connection import Connection
from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.units import Nanos, ServerId

if TYPE_CHECKING:
    from refjs.core.broker.broker import Broker


@final
@dataclass(frozen=True, slots=True)
class _Connections:
    """The number of an account's clients or leaf nodes on one server, and the time at which the newest connected."""

    count: int = 0
    newest: Nanos = 0


_NONE: Final = _Connections()


@final
@dataclass(frozen=True, slots=True)
class _Report:
    """One account's usage on one server."""

    clients: _Connections = _NONE
    leafnodes: _Connections = _NONE
    api_total: int = 0
    api_errors: int = 0
    stream_bytes: dict[str, int] = field(default_factory=dict)


_EMPTY: Final = _Report()
_TICKS_FOR_MONITORING: Final = 5
"""Without a storage limit, only ``/jsz`` needs the sizes of streams that some server lacks, so they change rarely."""


@final
class ClusterUsage(NoteReceiver):
    """Reports this server's usage, keeps ``Account.remote`` current, and closes connections above a limit."""

    def __init__(self, notes: Notes, broker: Broker) -> None:
        self._notes = notes
        self._broker = broker
        self._engine = broker.engine
        self._ticks = 0
        self._sent: dict[str, _Report] = {}
        self._reports: dict[str, dict[ServerId, _Report]] = {}
        """The other servers' latest reports, by account and server. The account may not be loaded here."""
        self.changed: dict[str, Account] = {}
        """The accounts whose usage ``send_changed_usage`` must measure."""

    # -- this server's usage ------------------------------------------------------------------------------------

    def on_connections_changed(self, account: Account) -> None:
        """Note that a client or leaf node has joined or left ``account``."""
        has_leafnodes = len(account.leafnodes) > 0 or self._sent.get(account.name, _EMPTY).leafnodes.count > 0
        if has_leafnodes or account.config.limits.max_connections > NO_LIMIT:
            self.changed[account.name] = account

    def on_account_added(self, account: Account) -> None:
        """Apply the reports that arrived before the account was loaded."""
        self._update_remote_usage_totals(account.name)

    def on_account_changed(self, account: Account) -> None:
        """Report and enforce the account's limits, which may have changed."""
        self.on_connections_changed(account)
        self._enforce_connection_limits(account.name)

    def on_account_removed(self, account: Account) -> None:
        """Report that the account no longer uses anything on this server."""
        self.changed[account.name] = account

    def mark_all_for_measurement(self) -> None:
        """Measure all accounts in the next call to ``send_changed_usage``."""
        self._ticks += 1
        self.changed.update(self._engine.accounts.by_name)

    def send_changed_usage(self) -> None:
        """Report the accounts in ``changed`` whose usage differs from their previous report."""
        changed, self.changed = self.changed, {}
        news: dict[str, _Report] = {}
        for name, account in changed.items():
            report = self._measure_usage(account)
            if report != self._sent.get(name, _EMPTY):
                news[name] = self._sent[name] = report
        if news:
            self._send_usage(list(self._notes.peers), news, is_complete=False, wants_reply=False)

    def _measure_usage(self, account: Account) -> _Report:
        limits, jetstream = account.config.limits, self._broker.jetstream
        clients = leafnodes = _NONE
        if limits.max_connections > NO_LIMIT and account.connections:
            newest = self._engine.router.connections[next(reversed(account.connections))]
            clients = _Connections(len(account.connections), newest.started)
        if account.leafnodes and (inbound := _inbound_leafnodes(account)):
            leafnodes = _Connections(len(inbound), inbound[-1].started)
        streams = None if jetstream is None else jetstream.streams.get(account.name)
        if streams is None:
            return _Report(clients, leafnodes)
        if streams.quota.limits_bytes:
            sizes = {name: host.replica.stream.store.bytes for name, host in streams.hosts.items()}
        elif self._ticks % _TICKS_FOR_MONITORING:
            sizes = self._sent.get(account.name, _EMPTY).stream_bytes
        else:
            others = len(self._notes.peers)
            led = [host for host in streams.hosts.values() if host.leading and len(host.assignment.peers) <= others]
            sizes = {host.name: host.replica.stream.store.bytes for host in led}
        return _Report(clients, leafnodes, streams.api_total, streams.api_errors, sizes)

    def _send_usage(
        self, peers: list[ServerId], news: dict[str, _Report], *, is_complete: bool, wants_reply: bool
    ) -> None:
        out = Writer()
        out.write_bool(is_complete)
        out.write_bool(wants_reply)
        out.u64(len(news))
        for name, report in news.items():
            out.text(name)
            for connections in (report.clients, report.leafnodes):
                out.u64(connections.count)
                out.u64(connections.newest)
            out.u64(report.api_total)
            out.u64(report.api_errors)
            out.u64(len(report.stream_bytes))
            for stream, size in report.stream_bytes.items():
                out.text(stream)
                out.u64(size)
        self._notes.send(peers, USAGE, out)

    # -- the other servers' usage -------------------------------------------------------------------------------

    def on_peer_online(self, peer: ServerId) -> None:
        if self._has_any_account_limits() or any(each.leafnodes.count for each in self._sent.values()):
            self._send_usage([peer], self._sent, is_complete=True, wants_reply=True)
        else:  # Without limits, nothing is urgent, so the counters travel with the next status.
            self._sent = {}

    def _has_any_account_limits(self) -> bool:
        if self._broker.identities.claimed is not None:
            return True
        streams = {} if self._broker.jetstream is None else self._broker.jetstream.streams
        limits = [account.config.limits for account in self._engine.accounts.by_name.values()]
        return any(max(each.max_connections, each.max_leafnodes) > NO_LIMIT for each in limits) or any(
            each.quota.limits_bytes for each in streams.values()
        )

    def on_peer_offline(self, peer: ServerId) -> None:
        """Stop counting an offline server's connections. Its streams still take up space, so they keep counting."""
        for name, reports in self._reports.items():
            known = reports.get(peer)
            if known is not None:
                reports[peer] = _Report(_NONE, _NONE, known.api_total, known.api_errors, known.stream_bytes)
                self._update_remote_usage_totals(name)

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic != USAGE:
            return
        is_complete, wants_reply = body.read_bool(), body.read_bool()
        news: dict[str, _Report] = {}
        for _ in range(body.count()):
            name = body.text()
            news[name] = _read_report(body)
        if is_complete:
            news = {name: _EMPTY for name, reports in self._reports.items() if sender in reports} | news
        for name, report in news.items():
            self._reports.setdefault(name, {})[sender] = report
            self._update_remote_usage_totals(name)
            self._enforce_connection_limits(name)
        if wants_reply:
            self._send_usage([sender], self._sent, is_complete=True, wants_reply=False)

    def _update_remote_usage_totals(self, name: str) -> None:
        account, reports = self._engine.accounts.get(name), self._reports.get(name)
        if account is None or reports is None:
            return
        remote = account.remote
        remote.clients = sum([each.clients.count for each in reports.values()])
        remote.leafnodes = sum([each.leafnodes.count for each in reports.values()])
        remote.api_total = sum([each.api_total for each in reports.values()])
        remote.api_errors = sum([each.api_errors for each in reports.values()])
        offline: dict[str, int] = {}
        online: dict[str, int] = {}
        for peer, report in reports.items():
            sizes = online if peer in self._notes.peers else offline
            for stream, size in report.stream_bytes.items():
                sizes[stream] = max(size, sizes.get(stream, 0))
        remote.stream_bytes = offline | online

    # -- limits -------------------------------------------------------------------------------------------------

    def _enforce_connection_limits(self, name: str) -> None:
        """Close this server's share of the connections that exceed an account's limits in the whole cluster.

        The limit can be exceeded after it was lowered, after a partition, or if two servers admit clients at the same
        time. A server closes a connection only if it is the account's newest in the cluster, so that the servers
        together close no more than necessary.
        """
        account, reports = self._engine.accounts.get(name), self._reports.get(name)
        if account is None or reports is None:
            return
        limits, remote = account.config.limits, account.remote
        if NO_LIMIT < limits.max_connections < len(account.connections) + remote.clients:
            clients = [self._engine.router.connections[conn] for conn in account.connections]
            self._close_newest_over_limit(
                clients, {peer: each.clients for peer, each in reports.items()}, limits.max_connections
            )
        if NO_LIMIT < limits.max_leafnodes < len(account.leafnodes) + remote.leafnodes:
            others = {peer: each.leafnodes for peer, each in reports.items()}
            self._close_newest_over_limit(_inbound_leafnodes(account), others, limits.max_leafnodes)

    def _close_newest_over_limit(
        self, ours: list[Connection], others: dict[ServerId, _Connections], limit: int
    ) -> None:
        ours = [each for each in ours if not each.closing]
        room = limit - sum([each.count for each in others.values()])
        newest_elsewhere = max([(each.newest, str(peer)) for peer, each in others.items()])
        while ours and len(ours) > room and (ours[-1].started, str(self._notes.me)) > newest_elsewhere:
            close_excess_connection(self._engine, ours.pop())


def _inbound_leafnodes(account: Account) -> list[Connection]:
    return [each for each in account.leafnodes.values() if isinstance(each, Connection) and each.admitted is not None]


def _read_report(body: Reader) -> _Report:
    clients, leafnodes = _Connections(body.u64(), body.u64()), _Connections(body.u64(), body.u64())
    report = _Report(clients, leafnodes, body.u64(), body.u64())
    for _ in range(body.count()):
        stream = body.text()
        report.stream_bytes[stream] = body.u64()
    return report
