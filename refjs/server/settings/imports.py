"""Checks that every account import has a matching export (CFG-TOP-006, PRO-ACC-013).

An error that involves several accounts is reported at the location of the ``accounts`` block.
"""

from dataclasses import replace

from refjs.configuration.values import Location
from refjs.core.account.config import AccountConfig
from refjs.core.account.sharing_rules import find_import_export_errors
from refjs.core.subject.account_hash import EXPORTER, OWN, AccountHashError, expand_hash_placeholders
from refjs.core.types.quoting import go_quote
from refjs.server.settings.block import Notes


def expand_account_hashes(account: AccountConfig, location: Location, notes: Notes) -> AccountConfig:
    """Return ``account`` with the account hash placeholders in its imports and exports expanded (PRO-ACC-017)."""

    def fill(subject: str, about: str, exporter: str = "") -> str:
        try:
            return expand_hash_placeholders(
                subject, {OWN: account.name, EXPORTER: exporter} if exporter else {OWN: account.name}
            )
        except AccountHashError as error:
            notes.add_error(location, f"Error adding {about}: {error}")
            return subject

    streams, services = [], []
    for stream in account.stream_imports:
        about = f"stream import {go_quote(stream.subject)}"
        subject, to, prefix = [fill(each, about, stream.account) for each in (stream.subject, stream.to, stream.prefix)]
        streams.append(replace(stream, subject=subject, to=to, prefix=prefix))
    for service in account.service_imports:
        about = f"service import {go_quote(service.subject)}"
        subject, to = [fill(each, about, service.account) for each in (service.subject, service.to)]
        services.append(replace(service, subject=subject, to=to))
    return replace(
        account,
        stream_exports=tuple(
            [
                replace(each, subject=fill(each.subject, f"stream export {go_quote(each.subject)}"))
                for each in account.stream_exports
            ]
        ),
        service_exports=tuple(
            [
                replace(each, subject=fill(each.subject, f"service export {go_quote(each.subject)}"))
                for each in account.service_exports
            ]
        ),
        stream_imports=tuple(streams),
        service_imports=tuple(services),
    )


def check_imports_and_exports(accounts: tuple[AccountConfig, ...], location: Location, notes: Notes) -> None:
    """Report each import or export that names an unknown account, and each invalid import."""
    for fault in find_import_export_errors(accounts):
        notes.add_error(location, fault)
