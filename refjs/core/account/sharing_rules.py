"""Validation of exports and imports, with nats-server's error messages (PRO-ACC-002, CFG-TOP-006)."""

from collections.abc import Mapping, Sequence
from typing import Final

from refjs.core.account.config import AccountConfig, ServiceExport, ServiceImport, StreamExport, StreamImport
from refjs.core.subject.grammar import (
    ANY_TOKEN,
    has_wildcards,
    is_subset,
    is_valid_config_subject,
    is_valid_pattern,
    patterns_overlap,
)
from refjs.core.subject.import_transform import (
    importer_subject,
    parse_service_import,
    parse_stream_import,
    references_to_wildcards,
)
from refjs.core.subject.transform import Transform
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import Subject

NOT_AUTHORIZED: Final = "import not authorized"


# -- subject transforms of imports -------------------------------------------------------------------------------------


def stream_import_transform(item: StreamImport) -> Transform | str | None:
    """Return a stream import's subject transform, None if the subject is unchanged, or an error message."""
    subject, to = item.subject.encode(), imported_stream_subject(item)
    return None if to == subject else parse_stream_import(subject, to)


def imported_stream_subject(item: StreamImport) -> Subject:
    """Return the subject on which the importing account receives the stream's messages."""
    return importer_subject(item.subject.encode(), item.to.encode(), item.prefix.encode())


def service_import_transform(item: ServiceImport) -> Transform | str | None:
    """Return a service import's subject transform, None if the subject is unchanged, or an error message."""
    subject, to = item.subject.encode(), local_service_subject(item)
    return None if to == subject else parse_service_import(to, subject)


def local_service_subject(item: ServiceImport) -> Subject:
    """Return the subject to which the importing account sends its requests."""
    return (item.to or item.subject).encode()


# -- matching imports to exports ---------------------------------------------------------------------------------------


def find_stream_export(exporter: AccountConfig, importer: str, item: StreamImport) -> StreamExport | None:
    """Return the stream export that authorizes ``importer`` to import ``item``, or None if there is no such export."""
    subject = item.subject.encode()
    if not is_valid_pattern(subject):
        return None
    exact = [export for export in exporter.stream_exports if export.subject == item.subject]
    for export in exact[-1:] or exporter.stream_exports:
        if _export_allows_import(export, subject, importer):
            return export
    return None


def find_service_export(exporter: AccountConfig, importer: str, item: ServiceImport) -> ServiceExport | None:
    """Return the service export that authorizes ``importer`` to import ``item``, or None if there is no such export."""
    subject = references_to_wildcards(item.subject.encode())
    exact = [export for export in exporter.service_exports if export.subject == item.subject]
    for export in exact[-1:] or exporter.service_exports:
        if _export_allows_import(export, subject, importer):
            return export
    return None


def _export_allows_import(export: StreamExport | ServiceExport, subject: Subject, importer: str) -> bool:
    if not is_subset(subject, export.subject.encode()):
        return False
    position = export.account_token_position
    if position and not has_account_token_wildcard(export):
        return False
    if position:
        tokens = subject.split(b".")
        return len(tokens) >= position and tokens[position - 1] == importer.encode()
    return export.accounts is None or not export.accounts or importer in export.accounts


# -- validation --------------------------------------------------------------------------------------------------------


def find_import_export_errors(configs: Sequence[AccountConfig]) -> list[str]:
    """Return nats-server's error messages for all invalid exports and imports in the given accounts."""
    accounts = {config.name: config for config in configs}
    unknown = [fault for config in configs for fault in _find_unknown_account_errors(config, accounts)]
    if unknown:
        return unknown
    faults = [fault for config in configs for fault in _find_export_errors(config)]
    made: dict[str, list[ServiceImport]] = {}
    for config in configs:
        seen: set[tuple[str, str]] = set()
        for item in config.stream_imports:
            fault = _find_stream_import_error(config, item, accounts, seen)
            seen.add((item.account, item.subject))
            faults += [fault] if fault else []
        for service in config.service_imports:
            fault = _find_service_import_error(config, service, accounts, made)
            faults += [fault] if fault else []
            made.setdefault(config.name, []).append(service)
    return faults


def _find_unknown_account_errors(config: AccountConfig, accounts: Mapping[str, AccountConfig]) -> list[str]:
    faults: list[str] = []
    for kind, exports in (("stream", config.stream_exports), ("service", config.service_exports)):
        names = [name for export in exports for name in export.accounts or ()]
        faults += [f"{go_quote(name)} account not defined for {kind} export" for name in names if name not in accounts]
    return faults


def _find_export_errors(config: AccountConfig) -> list[str]:
    faults = [
        f"Error adding {kind} export {go_quote(export.subject)}: sublist: invalid subject"
        for kind, exports in (("stream", config.stream_exports), ("service", config.service_exports))
        for export in exports
        if export.account_token_position and not has_account_token_wildcard(export)
    ]
    latencies = [_find_latency_config_error(service) for service in config.service_exports]
    return faults + [fault for fault in latencies if fault]


def has_account_token_wildcard(export: StreamExport | ServiceExport) -> bool:
    """Return whether the export's subject has a ``*`` wildcard at its ``account_token_position``."""
    tokens = export.subject.encode().split(b".")
    position = export.account_token_position
    return 0 < position <= len(tokens) and tokens[position - 1] == ANY_TOKEN


def _find_latency_config_error(export: ServiceExport) -> str:
    if export.latency is None:
        return ""
    subject = export.latency.subject.encode()
    start = f"Error adding service latency sampling for {go_quote(export.subject)} on subject "
    start += f"{go_quote(export.latency.subject)}: "
    if export.response.value != "Singleton":
        return start + "bad service response type"
    if not is_valid_config_subject(subject) or has_wildcards(subject) or is_subset(subject, export.subject.encode()):
        return start + "invalid publish subject"
    return ""


def _find_stream_import_error(
    config: AccountConfig, item: StreamImport, accounts: Mapping[str, AccountConfig], seen: set[tuple[str, str]]
) -> str:
    exporter = accounts.get(item.account)
    if exporter is None:
        return f"{go_quote(item.account)} account not defined for stream import"
    start = f"Error adding stream import {go_quote(item.subject)}: "
    if find_stream_export(exporter, config.name, item) is None:
        return start + "stream " + NOT_AUTHORIZED
    if item.prefix and has_wildcards(item.prefix.encode()):
        return start + "stream import prefix can not contain wildcard tokens"
    transform = stream_import_transform(item)
    if isinstance(transform, str):
        to = imported_stream_subject(item).decode()
        start += f"failed to create mapping transform for stream import subject from {go_quote(item.subject)} "
        return start + f"to {go_quote(to)}: {transform}"
    if _has_stream_import_cycle(item, accounts):
        return start + "import forms a cycle"
    if (item.account, item.subject) in seen:
        return start + "stream import already exists"
    return ""


def _find_service_import_error(
    config: AccountConfig,
    item: ServiceImport,
    accounts: Mapping[str, AccountConfig],
    made: Mapping[str, list[ServiceImport]],
) -> str:
    exporter = accounts.get(item.account)
    if exporter is None:
        return f"{go_quote(item.account)} account not defined for service import"
    start = f"Error adding service import {go_quote(item.subject)}: "
    if find_service_export(exporter, config.name, item) is None:
        return start + "service " + NOT_AUTHORIZED
    if creates_import_cycle(config.name, item, made):
        return start + "import forms a cycle"
    if not is_valid_config_subject(local_service_subject(item)):
        return start + "sublist: invalid subject"
    transform = service_import_transform(item)
    if isinstance(transform, str):
        to = local_service_subject(item).decode()
        start += f"failed to create mapping transform for service import subject from {go_quote(to)} "
        return start + f"to {go_quote(item.subject)}: {transform}"
    return ""


def _has_stream_import_cycle(first: StreamImport, accounts: Mapping[str, AccountConfig]) -> bool:
    """Return whether a message could pass through the stream import ``first`` more than once."""
    seen: list[StreamImport] = []
    found = [first]
    while found:
        item = found.pop()
        exporter = accounts.get(item.account)
        wanted = item.subject.encode()
        for each in exporter.stream_imports if exporter is not None else ():
            if (
                patterns_overlap(references_to_wildcards(imported_stream_subject(each)), wanted)
                and each.account != item.account
            ):
                if each is first:
                    return True
                if each not in seen:
                    seen.append(each)
                    found.append(each)
    return False


def creates_import_cycle(name: str, item: ServiceImport, made: Mapping[str, list[ServiceImport]]) -> bool:
    """Return whether adding the service import ``item`` to account ``name`` would create an import cycle."""
    return _has_service_import_cycle(item.account, references_to_wildcards(local_service_subject(item)), {name}, made)


def _has_service_import_cycle(
    name: str, wanted: Subject, seen: set[str], made: Mapping[str, list[ServiceImport]]
) -> bool:
    """Return whether requests on ``wanted`` would loop through a cycle of service imports.

    The search for import cycles follows the same steps as in nats-server [observed 2.15.1].
    """
    for item in made.get(name, ()):
        if patterns_overlap(wanted, references_to_wildcards(item.subject.encode())):
            if item.account in seen:
                return True
            seen.add(name)
            called = references_to_wildcards(local_service_subject(item))
            wanted = called if is_subset(called, wanted) else wanted
            if _has_service_import_cycle(item.account, wanted, seen, made):
                return True
    return False
