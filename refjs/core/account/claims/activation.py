"""Checking of activation tokens, which allow an account to import a private export (PRO-AUT-016)."""

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import ALL_USERS, AccountClaims, read_activation_jwt
from refjs.core.account.claims.jwt import Verify
from refjs.core.account.claims.trust import validity_period_error
from refjs.core.account.config import ServiceImport, StreamImport
from refjs.core.subject.grammar import is_subset
from refjs.core.types.units import SECOND, Nanos


def is_import_authorized(
    importer: str, exporter: AccountClaims, wanted: StreamImport | ServiceImport, verify: Verify, now: Nanos
) -> bool:
    """Return whether the exporting account authorizes an import.

    The exporting account must export the imported subject. If the export is private, the import also needs a valid
    activation token.
    """
    exports = exporter.service_exports if isinstance(wanted, ServiceImport) else exporter.stream_exports
    subject = wanted.subject.encode()
    for export in exports:
        if is_subset(subject, export.subject.encode()):
            return not export.token_required or _is_activation_token_valid(
                importer, exporter, export.subject, wanted, verify, now
            )
    return False


def _is_activation_token_valid(
    importer: str,
    exporter: AccountClaims,
    export: str,
    wanted: StreamImport | ServiceImport,
    verify: Verify,
    now: Nanos,
) -> bool:
    """Return whether ``exporter`` issued the activation token for this import and the token is still valid."""
    try:
        activation = read_activation_jwt(wanted.token, verify)
    except ClaimsError:
        return False
    claims = activation.claims
    revoked = exporter.export_revocations.get(export, {})
    return (
        claims.subject == importer
        and activation.is_service == isinstance(wanted, ServiceImport)
        and exporter.is_authorized_signer(claims.issuer)
        and activation.issuer_account in ("", exporter.claims.subject)
        and not validity_period_error(claims, now)
        and is_subset(wanted.subject.encode(), activation.subject.encode())
        and max(revoked.get(importer, -1), revoked.get(ALL_USERS, -1)) < claims.issued_at
    )


def activation_expiry_times(claims: AccountClaims, verify: Verify) -> list[Nanos]:
    """Return the expiry times of the account's activation tokens, omitting tokens that never expire."""
    ends: list[Nanos] = []
    imports: list[StreamImport | ServiceImport] = [*claims.stream_imports, *claims.service_imports]
    for each in imports:
        if each.token:
            # Parsing the activation token cannot fail here, because accounts with malformed tokens were rejected
            # earlier.
            expires = read_activation_jwt(each.token, verify).claims.expires
            ends += [(expires + 1) * SECOND] if expires else []
    return ends
