"""Parsing of the limits, exports, imports and mappings in an account JWT into ``account.config`` records."""

from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError, Fields, require_integer
from refjs.core.account.config import (
    NO_LIMIT,
    AccountLimits,
    JetStreamLimits,
    LatencyConfig,
    MappingConfig,
    MapTarget,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_syntax import Json
from refjs.core.types.units import MINUTE

_HEADERS: Final = "headers"
"""The ``sampling`` value that lets the request headers decide whether latency is tracked."""


@final
@dataclass(frozen=True, slots=True)
class AccountLimitClaims:
    """The limits that an account JWT sets."""

    shared: AccountLimits
    max_data: int
    max_imports: int
    max_exports: int
    wildcard_exports: bool
    disallow_bearer: bool
    jetstream: JetStreamLimits | None
    """The account's default JetStream limits, or None if the account JWT sets none.

    JetStream is disabled for an account that has neither default limits nor per-tier limits (PRO-AUT-010).
    """
    jetstream_tiers: tuple[tuple[str, JetStreamLimits], ...]


@final
@dataclass(frozen=True, slots=True)
class Exports:
    """The exports of an account. ``revocations`` lists the revoked importing accounts for each export subject."""

    streams: tuple[StreamExport, ...]
    services: tuple[ServiceExport, ...]
    revocations: dict[str, dict[str, int]]


@final
@dataclass(frozen=True, slots=True)
class Imports:
    """The stream and service imports of an account."""

    streams: tuple[StreamImport, ...]
    services: tuple[ServiceImport, ...]


def read_limits(body: Fields) -> AccountLimitClaims:
    """Parse the account limits in ``body``. Raise ``ClaimsError`` if a field is invalid."""
    default = _read_jetstream_limits(body)
    tiers = tuple(
        [(name, _read_jetstream_limits(Fields(tier))) for name, tier in body.get_object_items("tiered_limits")]
    )
    return AccountLimitClaims(
        shared=AccountLimits(
            max_connections=body.get_integer("conn"),
            max_subscriptions=body.get_integer("subs"),
            max_payload=body.get_integer("payload"),
            max_leafnodes=body.get_integer("leaf"),
        ),
        max_data=body.get_integer("data"),
        max_imports=body.get_integer("imports"),
        max_exports=body.get_integer("exports"),
        wildcard_exports=body.get_bool("wildcards"),
        disallow_bearer=body.get_bool("disallow_bearer"),
        jetstream=default if _allows_storage(default) else None,
        jetstream_tiers=tiers if any(_allows_storage(limits) for _, limits in tiers) else (),
    )


def _allows_storage(limits: JetStreamLimits) -> bool:
    return bool(limits.max_memory or limits.max_storage)


def _read_jetstream_limits(body: Fields) -> JetStreamLimits:
    return JetStreamLimits(
        max_memory=body.get_integer("mem_storage"),
        max_storage=body.get_integer("disk_storage"),
        max_streams=body.get_integer("streams"),
        max_consumers=body.get_integer("consumer"),
        max_ack_pending=max(body.get_integer("max_ack_pending"), 0) or NO_LIMIT,
        memory_max_stream_bytes=max(body.get_integer("mem_max_stream_bytes"), 0) or NO_LIMIT,
        storage_max_stream_bytes=max(body.get_integer("disk_max_stream_bytes"), 0) or NO_LIMIT,
        max_bytes_required=body.get_bool("max_bytes_required"),
    )


def read_exports(items: list[Fields]) -> Exports:
    """Parse the exports of an account. Raise ``ClaimsError`` if an export is invalid."""
    streams: list[StreamExport] = []
    services: list[ServiceExport] = []
    revocations: dict[str, dict[str, int]] = {}
    for item in items:
        subject = item.get_string("subject")
        if item.get_string("type") == "stream":
            streams.append(_read_stream_export(item, subject))
        elif item.get_string("type") == "service":
            services.append(_read_service_export(item, subject))
        else:
            raise ClaimsError(f"invalid export type: {item.get_string('type')}")
        revocations[subject] = {name: require_integer(value) for name, value in item.get_object_items("revocations")}
    return Exports(tuple(streams), tuple(services), revocations)


def _read_stream_export(item: Fields, subject: str) -> StreamExport:
    return StreamExport(
        subject,
        account_token_position=item.get_integer("account_token_position"),
        token_required=item.get_bool("token_req"),
    )


def _read_service_export(item: Fields, subject: str) -> ServiceExport:
    try:
        response = ResponseType(item.get_string("response_type") or ResponseType.SINGLETON.value)
    except ValueError as error:
        raise ClaimsError(f"invalid response type for service: {item.get_string('response_type')}") from error
    latency = None
    if item.has_field("service_latency"):
        service = item.get_object("service_latency")
        latency = LatencyConfig(service.get_string("results"), _read_sampling_percent(service.get_value("sampling")))
    return ServiceExport(
        subject,
        response=response,
        response_threshold=item.get_integer("response_threshold") or 2 * MINUTE,
        latency=latency,
        account_token_position=item.get_integer("account_token_position"),
        token_required=item.get_bool("token_req"),
        allow_trace=item.get_bool("allow_trace"),
    )


def _read_sampling_percent(value: Json | None) -> int:
    """Return the percentage of requests whose latency is tracked, or 0 if tracing headers select the requests."""
    if value is None or (value.kind == "string" and value.text.lower() == _HEADERS):
        return 0
    if value.kind != "string":
        return require_integer(value)
    digits = value.text.removesuffix("%")
    if not (digits.isascii() and digits.isdecimal()):
        raise ClaimsError("unable to parse sampling")
    return int(digits)


def read_imports(items: list[Fields]) -> Imports:
    """Parse the imports of an account. Raise ``ClaimsError`` if an import is invalid."""
    streams: list[StreamImport] = []
    services: list[ServiceImport] = []
    for item in items:
        if item.get_string("type") == "stream":
            streams.append(_read_stream_import(item))
        elif item.get_string("type") == "service":
            services.append(_read_service_import(item))
        else:
            raise ClaimsError(f"invalid import type: {item.get_string('type')}")
    return Imports(tuple(streams), tuple(services))


def _read_stream_import(item: Fields) -> StreamImport:
    """Parse a stream import from an account JWT.

    If a stream import has no ``local_subject`` field, the legacy ``to`` field gives the prefix for local subjects.
    """
    return StreamImport(
        account=item.get_string("account"),
        subject=item.get_string("subject"),
        to=item.get_string("local_subject"),
        prefix="" if item.has_field("local_subject") else item.get_string("to"),
        token=item.get_string("token"),
        allow_trace=item.get_bool("allow_trace"),
    )


def _read_service_import(item: Fields) -> ServiceImport:
    """Parse a service import from an account JWT.

    If a service import has no ``local_subject`` field, ``to`` is the exporter's subject and ``subject`` is the
    importer's subject.
    """
    local, remote = item.get_string("local_subject"), item.get_string("subject")
    if not local:
        local, remote = item.get_string("subject"), item.get_string("to") or item.get_string("subject")
    return ServiceImport(
        account=item.get_string("account"),
        subject=remote,
        to="" if local == remote else local,
        share=item.get_bool("share"),
        token=item.get_string("token"),
    )


def read_mappings(members: list[tuple[str, Json]]) -> tuple[MappingConfig, ...]:
    """Parse the subject mappings, with a default weight of 100. Raise ``ClaimsError`` if a mapping is invalid."""
    mappings = []
    for source, value in members:
        if value.kind != "array":
            raise ClaimsError("mapping is no array")
        mappings.append(MappingConfig(source, tuple([_read_map_target(Fields(item)) for item in value.items])))
    return tuple(mappings)


def _read_map_target(item: Fields) -> MapTarget:
    return MapTarget(item.get_string("subject"), item.get_integer("weight") or 100, item.get_string("cluster"))
