"""The ``/healthz`` page, which reports whether the server, a stream or a consumer is healthy (EVT-MON-007)."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, final

from refjs.core.broker.monitoring.page_options import PageOptions
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.raft import meta_group_view
from refjs.core.engine.cluster_state import GroupView
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND, Nanos

if TYPE_CHECKING:
    from refjs.core.jetstream.api.jetstream import JetStream
    from refjs.core.replica.metadata_entries import AssignStream

_OK: Final = 200
_BAD_REQUEST: Final = 400
_NOT_FOUND: Final = 404
_NOT_LISTENING: Final = 500
_UNAVAILABLE: Final = 503
_CREATION: Final[Nanos] = 10 * SECOND
"""The time that a new stream may spend electing its first leader before the health check reports it as unhealthy.

The response to a stream create request is not sent until the stream has a leader. A stream that is older than
the server process gets no such time, because the server may lack its messages.
"""


@final
@dataclass(slots=True)
class HealthzOptions:
    """The ``/healthz`` options. Each ``*_only`` flag ends the check early. ``meta_only`` applies only in a cluster."""

    enabled_only: bool = False
    server_only: bool = False
    meta_only: bool = False
    account: str = ""
    stream: str = ""
    consumer: str = ""
    details: bool = False
    leaf_remotes: bool = False
    """Whether the health check requires a connection to every configured hub."""
    operators_valid: bool = False
    """Whether the health check requires a trusted operator whose JWT has not expired."""

    def includes_stream(self, stream: AssignStream) -> bool:
        """Return whether the ``account`` and ``stream`` options include ``stream``."""
        return self.account in ("", stream.account) and self.stream in ("", stream.name)


@final
@dataclass(frozen=True, slots=True)
class Health:
    """The result of a health check, including its HTTP status code.

    A failed health check also has an error message and names the affected account, stream or consumer.
    """

    code: int = _OK
    error: str = ""
    kind: str = ""
    """The error type shown when ``details`` is requested."""
    account: str = ""
    stream: str = ""
    consumer: str = ""
    others: tuple[Health, ...] = ()
    """The errors after the first one, which ``/healthz`` lists only if the request sets ``details``."""

    def text(self, *, details: bool, with_code: bool = False) -> str:
        """Return the result as compact JSON. ``with_code`` adds the status code for requests made over NATS."""
        members = Members()
        if self.code == _OK:
            members.text("status", "ok")
        elif self.code in (_BAD_REQUEST, _NOT_LISTENING) or details:
            members.text("status", "error")
        else:
            members.text("status", "unavailable")
        if with_code:
            members.number("status_code", self.code)
        if self.error and details:
            members.add_raw_json("errors", json_array([each.error_detail_json() for each in (self, *self.others)]))
        else:
            members.add_string_if_set("error", self.error)
        return members.to_json()

    def failure_summary_for_log(self, *, details: bool) -> str:
        """Return the summary of a failed health check for the server log."""
        return f"{1 + len(self.others)} errors" if details else go_quote(self.error)

    def error_detail_json(self) -> str:
        """Return this error as an entry of the detailed ``errors`` array."""
        members = Members()
        members.text("type", self.kind)
        members.add_string_if_set("account", self.account)
        members.add_string_if_set("stream", self.stream)
        members.add_string_if_set("consumer", self.consumer)
        members.text("error", self.error)
        return members.to_json()


def read_healthz_options(given: PageOptions) -> HealthzOptions:
    """Parse the ``/healthz`` options. Raise ``BadOptionError`` if an option is invalid."""
    return HealthzOptions(
        enabled_only=given.get_bool("js-enabled") or given.get_bool("js-enabled-only"),
        server_only=given.get_bool("js-server-only"),
        meta_only=given.get_bool("js-meta-only"),
        account=given.get_string("account"),
        stream=given.get_string("stream"),
        consumer=given.get_string("consumer"),
        details=given.get_bool("details"),
        leaf_remotes=given.get_bool("leaf-remotes-connected"),
        operators_valid=given.get_bool("operators-valid"),
    )


def healthz(source: PageSource, options: HealthzOptions) -> Health:
    """Run the health check and return its result."""
    if not options.account and options.stream:
        return Health(_BAD_REQUEST, '"account" must not be empty when checking stream health', "BAD_REQUEST")
    if not options.stream and options.consumer:
        return Health(_BAD_REQUEST, '"stream" must not be empty when checking consumer health', "BAD_REQUEST")
    faults = _check_server_readiness(source, options)
    if not faults and source.jetstream is not None and not options.server_only:
        faults = _check_jetstream(source, source.jetstream, options)
    return replace(faults[0], others=tuple(faults[1:])) if faults else Health()


def _check_server_readiness(source: PageSource, options: HealthzOptions) -> list[Health]:
    """Check that the server accepts clients, and run the optional checks of its hubs and operators."""
    closed = source.process.figures().closed_listeners
    if closed or source.clients.announcement.lame_duck:
        error = f"failed to be ready for connections after 1ms: {', '.join(closed) or 'server'}"
        return [Health(_NOT_LISTENING, error, "CONNECTION")]
    faults = _check_hub_connections(source) if options.leaf_remotes else []
    if not faults and options.operators_valid and source.engine.profile.strict_jwts:
        return _check_operator_expiry(source)
    return faults


def _check_operator_expiry(source: PageSource) -> list[Health]:
    """Return a health error that names the first trusted operator, if the JWTs of all operators have expired."""
    trust = source.engine.options.security.trust
    if trust is None or not trust.operators:
        return []
    from refjs.core.account.claims.jwt import decode_jwt  # noqa: PLC0415 - needed only in operator mode

    operators = [decode_jwt(token, source.engine.crypto.signature_matches) for token in trust.operators]
    if not all(0 < each.expires < source.engine.now // SECOND for each in operators):
        return []
    first = operators[0]
    error = f"trusted operator {go_quote(first.subject)} JWT expired at {format_time(first.expires * SECOND)}"
    return [Health(_UNAVAILABLE, error, "CONNECTION")]


def _check_hub_connections(source: PageSource) -> list[Health]:
    """Return one health error for each configured hub that is not connected."""
    faults: list[Health] = []
    for remote in source.process.remotes():
        if not remote.connected:
            urls = " ".join(map(go_quote, remote.urls))
            error = f"leafnode remote for account {go_quote(remote.account)} (urls=[{urls}]) is not connected"
            faults.append(Health(_UNAVAILABLE, error, "CONNECTION"))
    return faults


def _check_jetstream(source: PageSource, jetstream: JetStream, options: HealthzOptions) -> list[Health]:
    """Check JetStream itself, then the metadata, and then the streams that ``options`` selects."""
    is_standalone = source.engine.cluster_view.is_standalone
    if jetstream.fault:
        return [Health(_UNAVAILABLE, f"JetStream is disabled: {jetstream.fault}", "JETSTREAM")]
    if jetstream.ended:
        return [Health(_UNAVAILABLE, "JetStream not enabled (10076)", "JETSTREAM")]
    if options.enabled_only:
        return []
    disk = source.engine.logs.disk
    disk.refresh_free_space()
    if disk.is_full:
        return [Health(_UNAVAILABLE, "JetStream refuses new messages because the disk is full", "JETSTREAM")]
    if is_standalone:
        return (
            _check_reads(jetstream, options)
            or _check_standalone_streams(jetstream, options)
            or _check_named_assets_exist(source, jetstream, options)
        )
    faults = _check_meta_group_current(source)
    if faults or options.meta_only:
        return faults
    return (
        _check_reads(jetstream, options)
        or _check_named_assets_exist(source, jetstream, options)
        or _check_replicas(source, jetstream, options)
    )


def _check_reads(jetstream: JetStream, options: HealthzOptions) -> list[Health]:
    """Check that none of the selected streams waits for a read that the disk has failed."""
    return [
        _build_stream_health_error(assignment, f"cannot be read, and waits for the disk: {reason}")
        for assignment, reason in jetstream.read_retries.list_failures()
        if options.includes_stream(assignment)
    ]


def _check_named_assets_exist(source: PageSource, jetstream: JetStream, options: HealthzOptions) -> list[Health]:
    """Check that this server has the account, stream and consumer that ``options`` names."""
    account, stream, consumer = options.account, options.stream, options.consumer
    is_standalone = source.engine.cluster_view.is_standalone
    if not account:
        return []
    streams = jetstream.streams.get(account)
    unserved = (
        [] if is_standalone else [each for each in jetstream.unserved_stream_assignments() if each.account == account]
    )
    # A cluster knows only the accounts that have streams.
    if not unserved and (streams is None or not (streams.assignments or is_standalone)):
        return [Health(_NOT_FOUND, f'JetStream account "{account}" not found', "ACCOUNT", account)]
    host = None if streams is None else streams.hosts.get(stream)
    if (
        stream
        and host is None
        and not any(each.name == stream and _is_assigned_here(source, each) for each in unserved)
    ):
        error = f'JetStream stream "{stream}" not found on account "{account}"'
        return [Health(_NOT_FOUND, error, "STREAM", account, stream)]
    if consumer and (host is None or not (host.log.fault or consumer in host.replica.consumers)):
        error = f'JetStream consumer "{consumer}" not found for stream "{stream}" on account "{account}"'
        return [Health(_NOT_FOUND, error, "CONSUMER", account, stream, consumer)]
    return []


def _check_standalone_streams(jetstream: JetStream, options: HealthzOptions) -> list[Health]:
    """Check the selected streams of a standalone server. A stream that needs a newer release is not unhealthy."""
    return [
        _build_stream_health_error(host.assignment, "could not be recovered")
        for streams in jetstream.streams.values()
        for host in streams.hosts.values()
        if host.log.fault and options.includes_stream(host.assignment)
    ]


def _check_meta_group_current(source: PageSource) -> list[Health]:
    """Check that this server is up to date in the meta group (CLU-REC-004)."""
    meta = meta_group_view(source)
    if meta is None or not meta.leader or not meta.is_member:
        return [Health(_UNAVAILABLE, "JetStream has not established contact with a meta leader", "JETSTREAM")]
    if meta.heals or not meta.is_current:
        return [Health(_UNAVAILABLE, "JetStream is not current with the meta leader", "JETSTREAM")]
    return []


def _check_replicas(source: PageSource, jetstream: JetStream, options: HealthzOptions) -> list[Health]:
    """Check this server's replicas of the selected streams (CLU-REC-008)."""
    groups = {group.name: group for group in source.raft_groups()}
    hosted = [host.assignment for streams in jetstream.streams.values() for host in streams.hosts.values()]
    faults = [
        _build_stream_health_error(each, "is not current: group node unhealthy")
        for each in hosted
        if options.includes_stream(each)
        and not _is_raft_group_healthy(groups.get(each.group), source.engine.now - each.timestamp)
    ]
    unserved: dict[str, list[AssignStream]] = {}
    for each in jetstream.unserved_stream_assignments():
        if options.includes_stream(each) and _is_assigned_here(source, each):
            unserved.setdefault(each.account, []).append(each)
    for account, assignments in unserved.items():
        faults += _build_jetstream_disabled_errors(source, account, assignments, is_named=options.account != "")
    return faults


def _is_raft_group_healthy(group: GroupView | None, age: Nanos) -> bool:
    if group is None or group.fault or group.heals or group.lacks_space:
        return False
    return group.is_current or (group.is_new and age < _CREATION)


def _build_jetstream_disabled_errors(
    source: PageSource, account: str, streams: list[AssignStream], *, is_named: bool
) -> list[Health]:
    """Return the errors for streams that are assigned to this server, although their account has no JetStream here.

    An expired or deleted account is reported only on request, because it would keep every server unhealthy for ever.
    """
    claimed = source.claimed
    if claimed is not None and claimed.is_deleted_or_expired(account):
        error = f'JetStream account "{account}" is expired'
        return [Health(_UNAVAILABLE, error, "ACCOUNT", account)] if is_named else []
    if source.engine.accounts.get(account) is None:
        error = f'JetStream can not lookup account "{account}": account missing'
        return [Health(_UNAVAILABLE, error, "ACCOUNT", account)]
    reason = "is not current: stream assignment error: JetStream not enabled for account (10039)"
    return [_build_stream_health_error(each, reason) for each in streams]


def _is_assigned_here(source: PageSource, stream: AssignStream) -> bool:
    return source.engine.options.server_name in stream.replica_servers()


def _build_stream_health_error(stream: AssignStream, reason: str) -> Health:
    error = f"JetStream stream '{stream.account} > {stream.name}' {reason}"
    return Health(_UNAVAILABLE, error, "STREAM", stream.account, stream.name)
