"""Sets up operator mode: validates the trust settings, creates the account JWT store and logs the operators."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from refjs.account.claims.account_errors import faults
from refjs.account.claims.claim_fields import ClaimsError
from refjs.account.claims.claim_token import OperatorClaims, read_account, read_user
from refjs.account.claims.jwt import Verify
from refjs.account.claims.nkey import Role, is_public
from refjs.account.claims.trust import Trust
from refjs.account.config import SYSTEM, SecurityConfig, TrustConfig
from refjs.account.external_services import ClaimStore, MemoryClaims
from refjs.server.claim_files import ClaimFiles
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.options import ResolverConfig, ResolverKind, ServerOptions
from refjs.types.log_line import Level

_FILES: Final = (ResolverKind.FULL, ResolverKind.CACHE)
_NO_SYSTEM: Final = (
    "using nats based account resolver - the system account needs to be specified in configuration or the operator jwt"
)


def is_operator_mode(options: ServerOptions) -> bool:
    """Return whether the server authenticates users with JWTs from trusted operators."""
    return bool(options.resolver.operators or options.resolver.trusted_keys)


def trusting(options: ServerOptions, verify: Verify) -> SecurityConfig:
    """Return the security configuration with the trusted operators added (PRO-AUT-018).

    Raise ``StartError`` if the operator settings are invalid.
    """
    security, resolver = options.security, options.resolver
    if not is_operator_mode(options):
        return security
    config = TrustConfig(
        operators=resolver.operators,
        trusted_keys=resolver.trusted_keys,
        pinned_accounts=resolver.pinned_accounts,
        default_sentinel=resolver.default_sentinel,
    )
    _refuse_contradictions(security, resolver)
    try:
        trust = Trust(config, verify)
        if config.default_sentinel and not read_user(config.default_sentinel, verify).limits.bearer:
            raise StartError("default sentinel must be a bearer token")
    except ClaimsError as error:
        raise StartError(str(error)) from error
    system = security.system_account
    if system == SYSTEM:
        system = trust.system_account or SYSTEM
    if resolver.kind in _FILES and system == SYSTEM:
        raise StartError(_NO_SYSTEM)
    if system != SYSTEM and not is_public(system, Role.ACCOUNT):
        raise StartError("error resolving system account: will only fetch valid account keys")
    return replace(security, trust=config, system_account=system)


def _refuse_contradictions(security: SecurityConfig, resolver: ResolverConfig) -> None:
    """Raise ``StartError`` if settings such as static users or accounts conflict with operator mode."""
    if security.accounts:
        raise StartError("operators do not allow Accounts to be configured directly")
    if security.callout is not None:
        raise StartError("operators do not allow authorization callouts to be configured directly")
    if security.users:
        raise StartError("operators do not allow users to be configured directly")
    if security.no_auth_user:
        raise StartError("no_auth_user not compatible with Trusted Operator")
    if resolver.operators and resolver.trusted_keys:
        raise StartError("conflicting options for 'TrustedKeys' and 'TrustedOperators'")


def claim_store(resolver: ResolverConfig, log: Log, system: str = "") -> ClaimStore:
    """Return the store for account JWTs. ``system`` is the public key of the system account.

    Raise ``StartError`` if the store cannot be created.
    """
    if resolver.kind is ResolverKind.URL:
        raise StartError("a URL as the account resolver is not supported by refjs")
    if resolver.kind not in _FILES:
        return MemoryClaims(resolver.preload)
    try:
        files = ClaimFiles(resolver)
    except OSError as error:
        raise StartError(f"could not create the directory of the account resolver: {error}") from error
    much = "all" if resolver.kind is ResolverKind.FULL else "some"
    log.note(f"Managing {much} jwt in exclusive directory {files.directory}")
    if system and not files.load(system):
        log.note("Using bootstrapping system account")
    return files


def greet(security: SecurityConfig, preload: tuple[tuple[str, str], ...], verify: Verify, log: Log) -> None:
    """Log the trusted operators, as nats-server does."""
    if security.trust is None:
        return
    if security.trust.operators:
        log.note("Trusted Operators")
    for operator in Trust(security.trust, verify).operators:
        _introduce(operator, log)
    for account, token in preload:
        _warn(account, token, verify, log)
    if security.system_account == SYSTEM:
        log.write(Level.WARN, "Trusted Operators should utilize a System Account")


def _warn(account: str, token: str, verify: Verify, log: Log) -> None:
    """Log a warning for each validation problem in a preloaded account JWT."""
    try:
        found = faults(read_account(token, verify), verify)
    except ClaimsError:
        return
    if found:
        log.write(Level.WARN, f"Account [{account}] has validation issues:")
    for fault in found:
        log.write(Level.WARN, f"  - {fault}")


def _introduce(operator: OperatorClaims, log: Log) -> None:
    claims = operator.claims
    log.note(f'  System  : "{claims.audience}"')
    log.note(f'  Operator: "{claims.name}"')
    log.note(f"  Issued  : {_time(claims.issued_at)}")
    log.note(f"  Expires : {_time(claims.expires) if claims.expires else 'Never'}")


def _time(seconds: int) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S} +0000 UTC"
