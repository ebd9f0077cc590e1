"""The ``/healthz`` page, which reports whether the server, a stream or a consumer is healthy (EVT-MON-007)."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, final

from refjs.broker.monitoring.page_options import PageOptions
from refjs.broker.monitoring.page_source import PageSource
from refjs.broker.monitoring.raft import meta_of
from refjs.lazy_dataclass import dataclass
from refjs.types.json_members import Members, array
from refjs.types.quoting import go_quote
from refjs.types.time_text import format_time
from refjs.types.units import SECOND, Nanos

_OK: Final = 200
_BAD_REQUEST: Final = 400
_NOT_FOUND: Final = 404
_UNAVAILABLE: Final = 503
_CREATION: Final[Nanos] = 10 * SECOND
"""The time that a new stream may spend electing its first leader before the health check reports it as unhealthy.

The response to a stream create request is not sent until the stream has a leader.
"""


@final
@dataclass(slots=True)
class HealthzOptions:
    """The ``/healthz`` options. The three ``*_only`` flags skip the checks on streams and consumers."""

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


@final
@dataclass(frozen=True, slots=True)
class Health:
    """The result of a health check, including its HTTP status code.

    A failed health check also has an error message and names the affected account, stream or consumer.
    """

    code: int = _OK
    error: str = ""
    kind: str = ""
    """The error type shown when ``details`` is requested, or an empty string for an invalid request."""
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
        elif self.code == _BAD_REQUEST or details:
            members.text("status", "error")
        else:
            members.text("status", "unavailable")
        if with_code:
            members.number("status_code", self.code)
        if self.error and details and self.kind:
            members.raw("errors", array([each.detail() for each in (self, *self.others)]))
        else:
            members.some_text("error", self.error)
        return members.done()

    def in_short(self, *, details: bool) -> str:
        """Return the summary of a failed health check for the server log."""
        return f"{1 + len(self.others)} errors" if details and self.kind else go_quote(self.error)

    def detail(self) -> str:
        """Return this error as an entry of the detailed ``errors`` array."""
        members = Members()
        members.text("type", self.kind)
        members.some_text("account", self.account)
        members.some_text("stream", self.stream)
        members.some_text("consumer", self.consumer)
        members.text("error", self.error)
        return members.done()


def read_options(given: PageOptions) -> HealthzOptions:
    """Parse the ``/healthz`` options. Raise ``BadOptionError`` if an option is invalid."""
    return HealthzOptions(
        enabled_only=given.flag("js-enabled") or given.flag("js-enabled-only"),
        server_only=given.flag("js-server-only"),
        meta_only=given.flag("js-meta-only"),
        account=given.text("account"),
        stream=given.text("stream"),
        consumer=given.text("consumer"),
        details=given.flag("details"),
        leaf_remotes=given.flag("leaf-remotes-connected"),
        operators_valid=given.flag("operators-valid"),
    )


def healthz(source: PageSource, options: HealthzOptions) -> Health:
    """Run the health check and return its result."""
    if not options.account and options.stream:
        return Health(_BAD_REQUEST, '"account" must not be empty when checking stream health')
    if not options.stream and options.consumer:
        return Health(_BAD_REQUEST, '"stream" must not be empty when checking consumer health')
    missing = _expired_operator(source) if options.operators_valid and source.engine.profile.strict_jwts else []
    missing += _missing_hubs(source) if options.leaf_remotes else []
    if missing:
        return replace(missing[0], others=tuple(missing[1:]))
    if source.jetstream is not None and source.jetstream.fault:
        return Health(_UNAVAILABLE, f"JetStream is disabled: {source.jetstream.fault}", "JETSTREAM")
    # A clustered server can be healthy without being the meta leader.
    is_standalone = source.engine.cluster_view.is_standalone
    if source.jetstream is not None and is_standalone and not source.jetstream.leads():
        return Health(_UNAVAILABLE, "JetStream is not available: its metadata is damaged", "JETSTREAM")
    if source.jetstream is None or options.enabled_only:
        return Health()
    if not is_standalone:
        return Health() if options.server_only else _in_cluster(source, options)
    if not options.account:
        return _all_healthy(source) if not (options.server_only or options.meta_only) else Health()
    return _assets(source, options)


def _expired_operator(source: PageSource) -> list[Health]:
    """Return a health error that names the first trusted operator, if the JWTs of all operators have expired."""
    trust = source.engine.options.security.trust
    if trust is None or not trust.operators:
        return []
    from refjs.account.claims.jwt import read_token  # noqa: PLC0415 - needed only in operator mode

    operators = [read_token(token, source.engine.crypto.signature_matches) for token in trust.operators]
    if not all(0 < each.expires < source.engine.now // SECOND for each in operators):
        return []
    first = operators[0]
    error = f"trusted operator {go_quote(first.subject)} JWT expired at {format_time(first.expires * SECOND)}"
    return [Health(_UNAVAILABLE, error, "CONNECTION")]


def _missing_hubs(source: PageSource) -> list[Health]:
    """Return one health error for each configured hub that is not connected."""
    faults: list[Health] = []
    for remote in source.process.remotes():
        if not remote.connected:
            urls = " ".join(map(go_quote, remote.urls))
            error = f"leafnode remote for account {go_quote(remote.account)} (urls=[{urls}]) is not connected"
            faults.append(Health(_UNAVAILABLE, error, "CONNECTION"))
    return faults


def _assets(source: PageSource, options: HealthzOptions) -> Health:
    account, stream, consumer = options.account, options.stream, options.consumer
    streams = None if source.jetstream is None else source.jetstream.streams.get(account)
    # A cluster knows only the accounts that have streams.
    if streams is None or not (streams.assignments or source.engine.cluster_view.is_standalone):
        return Health(_NOT_FOUND, f'JetStream account "{account}" not found', "ACCOUNT", account)
    if not stream:
        return Health()
    host = streams.hosts.get(stream)
    if host is None:
        error = f'JetStream stream "{stream}" not found on account "{account}"'
        return Health(_NOT_FOUND, error, "STREAM", account, stream)
    if host.log.fault:
        return _unrecovered(account, stream)
    if consumer and consumer not in host.replica.consumers:
        error = f'JetStream consumer "{consumer}" not found for stream "{stream}" on account "{account}"'
        return Health(_NOT_FOUND, error, "CONSUMER", account, stream, consumer)
    return Health()


def _unrecovered(account: str, stream: str) -> Health:
    error = f"JetStream stream '{account} > {stream}' could not be recovered"
    return Health(_UNAVAILABLE, error, "STREAM", account, stream)


def _meta_health(source: PageSource) -> Health:
    """Check that this server is up to date in the meta group (CLU-REC-004)."""
    meta = meta_of(source)
    if meta is None or not meta.leader or not meta.is_member:
        return Health(_UNAVAILABLE, "JetStream has not established contact with a meta leader", "JETSTREAM")
    if not meta.has_quorum or meta.heals or meta.applied < meta.committed:
        return Health(_UNAVAILABLE, "JetStream is not current with the meta leader", "JETSTREAM")
    return Health()


def _in_cluster(source: PageSource, options: HealthzOptions) -> Health:
    """Check the meta group, and then the Raft group of each stream that ``options`` selects (CLU-REC-004)."""
    verdict = _meta_health(source)
    if verdict.code != _OK or options.meta_only:
        return verdict
    verdict = _assets(source, options) if options.account else verdict
    if verdict.code != _OK or source.jetstream is None:
        return verdict
    groups, faults = {group.name: group for group in source.groups()}, []
    for account, streams in source.jetstream.streams.items():
        for name, host in streams.hosts.items() if options.account in ("", account) else ():
            group = groups.get(host.assignment.group)
            is_new = source.engine.now - host.assignment.timestamp < _CREATION
            is_led = group is not None and group.has_quorum
            is_unhealthy = (group is not None and (group.fault != "" or group.heals)) or not (is_led or is_new)
            if is_unhealthy and options.stream in ("", name):
                error = f"JetStream stream '{account} > {name}' is not current: group node unhealthy"
                faults.append(Health(_UNAVAILABLE, error, "STREAM", account, name))
    return replace(faults[0], others=tuple(faults[1:])) if faults else verdict


def _all_healthy(source: PageSource) -> Health:
    """Check the health of all streams of a standalone server.

    A stream that was stored by a newer release of the server is not reported as unhealthy.
    """
    if source.jetstream is None:
        return Health()
    for account, streams in source.jetstream.streams.items():
        for name, host in streams.hosts.items():
            if host.log.fault:
                return _unrecovered(account, name)
    return Health()
