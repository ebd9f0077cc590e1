"""Usage reports, which make an account's limits and counters apply to the whole cluster (CLU-ACC-002, CLU-ACC-003).

A server reports only the figures that matter: connections and stored bytes if the account has a limit on them, and
the figures in ``/jsz``. It always reports leaf nodes, because they may serve an account's JetStream API (STR-API-012).
It reports a change in connections immediately, and other changes with its status.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT
from refjs.core.broker.clients.connection_limit import close_excess_connection
from refjs.core.cluster.accounts.notes import USAGE, NoteReceiver, Notes
from refjs.core.engine.connection import Connection
from refjs.core.engine.jobs import JobQueue, walk_values
from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.log_line import Level
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos, ServerId

if TYPE_CHECKING:
    from refjs.core.broker.broker import Broker
    from refjs.core.jetstream.api.account_streams import AccountStreams


@final
@dataclass(frozen=True, slots=True)
class _Connections:
    """The number of an account's clients or leaf nodes on one server, and the time at which the newest connected."""

    count: int = 0
    newest: Nanos = 0


_NONE: Final = _Connections()


@final
@dataclass(frozen=True, slots=True)
class _Sizes:
    """The stored bytes of an account's streams. Every report repeats them, so their encoding is kept."""

    encoded: bytes
    by_stream: dict[str, int]


_NO_SIZES: Final = _Sizes(b"\0", {})


@final
@dataclass(frozen=True, slots=True)
class _Report:
    """One account's usage on one server."""

    clients: _Connections = _NONE
    leafnodes: _Connections = _NONE
    api_total: int = 0
    api_errors: int = 0
    sizes: _Sizes = _NO_SIZES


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
        self._sizes: dict[str, _Sizes] = {}
        self._receiving = JobQueue(self._engine.timers, self._engine.turn)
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
        for report in self._reports.get(account.name, {}).values():
            finish(self._update_remote_sizes(account.name, list(report.sizes.by_stream)))

    def on_account_changed(self, account: Account) -> None:
        """Report and enforce the account's limits, which may have changed."""
        self.on_connections_changed(account)
        self._enforce_connection_limits(account.name)

    def on_account_removed(self, account: Account) -> None:
        """Report that the account no longer uses anything on this server."""
        self._sizes.pop(account.name, None)
        self.changed[account.name] = account

    def measure_accounts(self) -> Steps[None]:
        """Measure the streams of each account, and let ``send_changed_usage`` report the account."""
        jetstream = self._broker.jetstream
        self._ticks += 1
        for account in walk_values(self._engine.accounts.by_name):
            streams = None if jetstream is None else jetstream.streams.get(account.name)
            if streams is not None and (streams.quota.limits_bytes or not self._ticks % _TICKS_FOR_MONITORING):
                self._sizes[account.name] = yield from self._measure_streams(streams)
            self.changed[account.name] = account
            yield 1

    def _measure_streams(self, streams: AccountStreams) -> Steps[_Sizes]:
        sizes: dict[str, int] = {}
        for host in walk_values(streams.hosts):
            if streams.quota.limits_bytes or (host.leading and len(host.assignment.peers) <= len(self._notes.peers)):
                sizes[host.name] = host.replica.stream.store.bytes
            yield 1
        return (yield from _encode_sizes(sizes))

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
        sizes = self._sizes.get(account.name, _NO_SIZES)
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
            out.write_raw_bytes(report.sizes.encoded)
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
        self._receiving.run(self._forget_connections(peer))

    def _forget_connections(self, peer: ServerId) -> Steps[None]:
        """Stop counting an offline server's connections. Its streams still take up space, so they keep counting."""
        for name in list(self._reports):
            known = self._reports[name].get(peer)
            if known is not None:
                # Without the encoding, the server's next report counts as changed.
                sizes = _Sizes(b"", known.sizes.by_stream)
                yield from self._record_report(name, peer, replace(known, clients=_NONE, leafnodes=_NONE, sizes=sizes))

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic == USAGE:
            self._receiving.run(self._receive_reports(sender, body))

    def _receive_reports(self, sender: ServerId, body: Reader) -> Steps[None]:
        news: dict[str, _Report] = {}
        try:
            is_complete, wants_reply = body.read_bool(), body.read_bool()
            for _ in range(body.count()):
                name = body.text()
                news[name] = yield from _read_report(body, self._reports.get(name, {}).get(sender, _EMPTY).sizes)
        except CorruptData as error:
            self._engine.log_rate_limited(Level.ERROR, f"Invalid account state from {sender}: {error}")
            return
        if is_complete:
            news = {name: _EMPTY for name, reports in self._reports.items() if sender in reports} | news
        for name, report in news.items():
            yield from self._record_report(name, sender, report)
            self._enforce_connection_limits(name)
        if wants_reply:
            self._send_usage([sender], self._sent, is_complete=True, wants_reply=False)

    def _record_report(self, name: str, sender: ServerId, report: _Report) -> Steps[None]:
        reports = self._reports.setdefault(name, {})
        before, reports[sender] = reports.get(sender, _EMPTY).sizes, report
        self._update_remote_usage_totals(name)
        if report.sizes is not before:
            yield from self._update_remote_sizes(name, list(before.by_stream | report.sizes.by_stream))
        yield 1

    def _update_remote_sizes(self, name: str, stream_names: list[str]) -> Steps[None]:
        """Give each stream the largest size that an online server reports, or else an offline one."""
        jetstream = self._broker.jetstream
        for stream in stream_names:
            account = self._engine.accounts.get(name)
            if account is None:
                return
            sizes = [
                (peer in self._notes.peers, each.sizes.by_stream[stream])
                for peer, each in self._reports[name].items()
                if stream in each.sizes.by_stream
            ]
            if sizes:
                account.remote.stream_bytes[stream] = max(sizes)[1]
            else:
                account.remote.stream_bytes.pop(stream, None)
            if jetstream is not None and name in jetstream.streams:
                jetstream.streams[name].quota.recount_stream(stream)
            yield 1

    def _update_remote_usage_totals(self, name: str) -> None:
        account, reports = self._engine.accounts.get(name), self._reports.get(name)
        if account is None or reports is None:
            return
        remote = account.remote
        remote.clients = sum([each.clients.count for each in reports.values()])
        remote.leafnodes = sum([each.leafnodes.count for each in reports.values()])
        remote.api_total = sum([each.api_total for each in reports.values()])
        remote.api_errors = sum([each.api_errors for each in reports.values()])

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


def _read_report(body: Reader, previous: _Sizes) -> Steps[_Report]:
    clients, leafnodes = _Connections(body.u64(), body.u64()), _Connections(body.u64(), body.u64())
    api_total, api_errors = body.u64(), body.u64()
    if previous.encoded and body.skip(previous.encoded):
        return _Report(clients, leafnodes, api_total, api_errors, previous)
    sizes: dict[str, int] = {}
    for _ in range(body.count()):
        stream = body.text()
        sizes[stream] = body.u64()
        yield 1
    return _Report(clients, leafnodes, api_total, api_errors, (yield from _encode_sizes(sizes)))


def _encode_sizes(sizes: dict[str, int]) -> Steps[_Sizes]:
    out = Writer()
    out.u64(len(sizes))
    for stream, size in sizes.items():
        out.text(stream)
        out.u64(size)
        yield 1
    return _Sizes(out.to_bytes(), sizes)
