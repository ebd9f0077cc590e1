"""Parses the exports and imports of accounts (CFG-TOP-006)."""

from dataclasses import field
from typing import Final, NamedTuple, final

from refjs.configuration.values import Value
from refjs.core.account.config import (
    LatencyConfig,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.digits import parse_u64
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import MINUTE, Nanos
from refjs.server.settings.block import Block, Notes, go_type_name

_RESPONSES: Final = {
    "single": ResponseType.SINGLETON,
    "singleton": ResponseType.SINGLETON,
    "stream": ResponseType.STREAM,
    "chunk": ResponseType.CHUNKED,
    "chunked": ResponseType.CHUNKED,
}
_ALL: Final = 100


@final
@dataclass(slots=True)
class Exports:
    """The streams and services that an account exports."""

    streams: list[StreamExport] = field(default_factory=list)
    services: list[ServiceExport] = field(default_factory=list)


@final
@dataclass(slots=True)
class Imports:
    """The streams and services that an account imports."""

    streams: list[StreamImport] = field(default_factory=list)
    services: list[ServiceImport] = field(default_factory=list)


class _Service(NamedTuple):
    """The export settings that apply only to services."""

    response: ResponseType | None
    threshold: Nanos | None
    latency: LatencyConfig | None
    trace: bool


def parse_exports(value: Value | None, notes: Notes) -> Exports:
    """Parse an array of exports."""
    found = Exports()
    for item in _parse_array_of_maps(value, notes, "Export"):
        _parse_export(item, notes, found)
    return found


def parse_imports(value: Value | None, notes: Notes) -> Imports:
    """Parse an array of imports."""
    found = Imports()
    services: dict[tuple[str, str], ServiceImport] = {}
    for item in _parse_array_of_maps(value, notes, "Import"):
        _parse_import(item, notes, found, services)
    return found


def _parse_array_of_maps(value: Value | None, notes: Notes, what: str) -> list[Value]:
    if value is None:
        return []
    if not isinstance(value.content, list):
        notes.add_error(value.location, f"{what}s should be an array, got {go_type_name(value.content)}")
        return []
    for item in value.content:
        if not isinstance(item.content, dict):
            kind = go_type_name(item.content)
            notes.add_error(item.location, f"{what} Items should be a map with type entry, got {kind}")
    return [item for item in value.content if isinstance(item.content, dict)]


# -- exports -----------------------------------------------------------------------------------------------------------


def _parse_export(value: Value, notes: Notes, found: Exports) -> None:
    block = Block(value, notes)
    stream, service = block.take_field("stream"), block.take_field("service")
    only = _parse_service_options(block, is_stream=stream is not None)
    listed = block.take_strings_with_locations("accounts")
    accounts = None if listed is None else tuple(name for name, _ in listed)
    position = block.take_integer("account_token_position")
    block.report_unknown_fields()
    if stream is not None and service is not None:
        later, what, other = (
            (service, "service", "stream") if service.location > stream.location else (stream, "stream", "service")
        )
        notes.add_error(
            later.location, f"Detected {what} {_quoted_string_or_type_name(later)} but already saw a {other}"
        )
        return
    for subject, what in ((stream, "stream"), (service, "service")):
        if subject is not None and not isinstance(subject.content, str):
            notes.add_error(subject.location, f"Expected {what} name to be string, got {go_type_name(subject.content)}")
    if stream is not None and isinstance(stream.content, str):
        found.streams.append(StreamExport(stream.content, accounts, position))
    if service is not None and isinstance(service.content, str):
        found.services.append(
            ServiceExport(
                service.content,
                accounts,
                only.response or ResponseType.SINGLETON,
                2 * MINUTE if only.threshold is None else only.threshold,
                only.latency,
                position,
                allow_trace=only.trace,
            )
        )


def _parse_service_options(block: Block, *, is_stream: bool) -> _Service:
    response, threshold = _parse_response_type(block), _parse_response_threshold(block)
    latency_at = block.take_field("latency")
    latency = None if latency_at is None else _parse_latency(latency_at, block.notes)
    trace_at = block.peek_field("allow_trace")
    trace = block.take_bool("allow_trace")
    if is_stream:
        for at, what in ((response[1], "response"), (threshold[1], "response"), (latency_at, "latency")):
            if at is not None and not block.notes:
                block.add_error(at, f"Detected {what} directive on non-service")
        if trace_at is not None and isinstance(trace_at.content, bool):
            block.add_error(trace_at, "Detected allow_trace directive on non-service")
    return _Service(response[0], threshold[0], latency, trace)


def _quoted_string_or_type_name(value: Value) -> str:
    return go_quote(value.content) if isinstance(value.content, str) else go_type_name(value.content)


def _parse_response_type(block: Block) -> tuple[ResponseType | None, Value | None]:
    value = block.take_field("response", "response_type")
    if value is None:
        return None, None
    if not isinstance(value.content, str):
        block.add_error(value, f"Expected response type to be string, got {go_type_name(value.content)}")
        return None, value
    found = _RESPONSES.get(value.content.lower())
    if found is None:
        block.add_error(value, f"Unknown response type: {go_quote(value.content)}")
    return found, value


def _parse_response_threshold(block: Block) -> tuple[Nanos | None, Value | None]:
    value = block.take_field("response_threshold", "threshold", "response_max_time", "response_time")
    if value is None:
        return None, None
    wanted = "Expected response threshold to be a parseable time duration"
    if not isinstance(value.content, str):
        block.add_error(value, f"{wanted}, got {go_type_name(value.content)}")
        return None, value
    found = parse_duration(value.content)
    if found is None:
        block.add_error(value, f"{wanted}, got {go_quote(value.content)}")
    return found, value


def _parse_latency(value: Value, notes: Notes) -> LatencyConfig | None:
    if isinstance(value.content, str):
        return LatencyConfig(value.content)
    if not isinstance(value.content, dict):
        notes.add_error(
            value.location, f"Expected latency entry to be a map/struct or string, got {go_type_name(value.content)}"
        )
        return None
    block = Block(value, notes)
    sampling, subject = block.take_field("sampling"), block.take_field("subject")
    if subject is None:
        notes.add_error(value.location, "Latency subject required, but missing")
        return None
    if not isinstance(subject.content, str):
        notes.add_error(
            subject.location, f"Expected latency subject to be a string, got {go_type_name(subject.content)}"
        )
        return None
    return LatencyConfig(subject.content, _ALL if sampling is None else _parse_latency_sampling(sampling, notes))


def _parse_latency_sampling(value: Value, notes: Notes) -> int:
    content = value.content
    if isinstance(content, str):
        if content.strip().lower() == "headers":
            return 0
        percent = parse_u64(content.strip().removesuffix("%").encode())
        if percent is None:
            wrong = go_quote(content.strip().removesuffix("%"))
            notes.add_error(
                value.location, f"Failed to parse latency sample: strconv.Atoi: parsing {wrong}: invalid syntax"
            )
            return _ALL
    elif isinstance(content, int) and not isinstance(content, bool):
        percent = content
    else:
        kind = go_type_name(content)
        notes.add_error(value.location, f"Expected latency sample to be a string or map/struct, got {kind}")
        return _ALL
    if not 1 <= percent <= _ALL:
        notes.add_error(value.location, "bad sampling percentage, should be 1-100")
    return percent


# -- imports -----------------------------------------------------------------------------------------------------------


def _parse_import(value: Value, notes: Notes, found: Imports, services: dict[tuple[str, str], ServiceImport]) -> None:
    block = Block(value, notes)
    stream, service = block.take_field("stream"), block.take_field("service")
    to, prefix, share = block.take_string("to"), block.take_string("prefix"), block.take_bool("share")
    trace_at = block.peek_field("allow_trace")
    trace = block.take_bool("allow_trace")
    block.report_unknown_fields()
    if stream is not None and service is not None:
        later, what, other = (
            (service, "service", "stream") if service.location > stream.location else (stream, "stream", "service")
        )
        notes.add_error(later.location, f"Detected {what} but already saw a {other}")
        return
    if trace_at is not None and service is not None and isinstance(trace_at.content, bool):
        notes.add_error(trace_at.location, "Detected allow_trace directive on a non-stream")
    if stream is not None:
        source = _parse_import_source(stream, notes, "Stream")
        if source is not None:
            found.streams.append(StreamImport(*source, to, prefix, allow_trace=trace))
    if service is not None:
        source = _parse_import_source(service, notes, "Service")
        if source is not None:
            wanted = ServiceImport(*source, to, share)
            _register_unique_service_import(wanted, value, notes, services)
            found.services.append(wanted)


def _register_unique_service_import(
    wanted: ServiceImport, value: Value, notes: Notes, services: dict[tuple[str, str], ServiceImport]
) -> None:
    local = wanted.to or wanted.subject
    before = services.setdefault((wanted.account, local), wanted)  # A request goes to every exporting account.
    if before is not wanted:
        notes.add_error(
            value.location,
            f"Duplicate service import subject {go_quote(local)}, previously used in import for account "
            f"{go_quote(before.account)}, subject {go_quote(before.subject)}",
        )


def _parse_import_source(value: Value, notes: Notes, what: str) -> tuple[str, str] | None:
    if not isinstance(value.content, dict):
        notes.add_error(value.location, f"{what} entry should be an account map, got {go_type_name(value.content)}")
        return None
    block = Block(value, notes)
    account, subject = block.take_string("account"), block.take_string("subject")
    block.report_unknown_fields()
    if not account or not subject:
        notes.add_error(value.location, "Expect an account name and a subject")
        return None
    return account, subject
