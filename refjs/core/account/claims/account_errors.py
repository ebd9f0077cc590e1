"""Validation of the contents of an account JWT, regardless of which key signed it (PRO-AUT-004)."""

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, read_activation_jwt
from refjs.core.account.claims.jwt import Verify
from refjs.core.account.claims.permission_errors import find_permission_errors
from refjs.core.account.config import NO_LIMIT, ServiceImport, StreamImport
from refjs.core.subject.grammar import has_wildcards, is_subset


def find_account_errors(claims: AccountClaims, verify: Verify) -> list[str]:
    """Return all validation errors in nats-server's wording, or an empty list if the claims are valid."""
    found: list[str] = []
    imports: list[StreamImport | ServiceImport] = [*claims.stream_imports, *claims.service_imports]
    for each in imports:
        found += _find_import_errors(claims.claims.subject, each, verify)
    exports = [each.subject for each in claims.stream_exports] + [each.subject for each in claims.service_exports]
    found += ["subject cannot be empty" for subject in exports if not subject]
    found += find_permission_errors(claims.default_permissions)
    limits = claims.limits
    if NO_LIMIT < limits.max_imports < len(imports):
        found.append("the account contains more imports than allowed by the operator")
    if NO_LIMIT < limits.max_exports < len(exports):
        found.append("the account contains more exports than allowed by the operator")
    if not limits.wildcard_exports and any(has_wildcards(subject.encode()) for subject in exports):
        found.append("the account contains wildcard exports that are not allowed by the operator")
    return found


def _find_import_errors(account: str, wanted: StreamImport | ServiceImport, verify: Verify) -> list[str]:
    found: list[str] = []
    if not wanted.account:
        found.append("account to import from is not specified")
    if not wanted.subject:
        found.append("subject cannot be empty")
    if not wanted.token:
        return found
    try:
        activation = read_activation_jwt(wanted.token, verify)
    except ClaimsError:
        return [*found, f'import "{wanted.subject}" contains an invalid activation token']
    if activation.claims.subject != account:
        found.append(f'activation token doesn\'t match account it is being included in, "{wanted.subject}"')
    if wanted.account not in {activation.claims.issuer, activation.issuer_account}:
        found.append(f'activation token doesn\'t match account for import "{wanted.subject}"')
    given, asked = (
        _import_kind_name(is_service=activation.is_service),
        _import_kind_name(is_service=isinstance(wanted, ServiceImport)),
    )
    if given != asked:
        found.append(f"mismatch between token import type {given} and type of import {asked}")
    if not is_subset(wanted.subject.encode(), activation.subject.encode()):
        covered = activation.subject
        found.append(f'activation token import subject "{covered}" doesn\'t match import "{wanted.subject}"')
    return found


def _import_kind_name(*, is_service: bool) -> str:
    return "service" if is_service else "stream"
