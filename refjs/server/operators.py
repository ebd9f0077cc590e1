"""Sets up operator mode: validates the trust settings, creates the account JWT store and logs the operators."""

import time
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from refjs.configuration.options import ResolverConfig, ResolverKind, ServerOptions
from refjs.core.account.claims.account_errors import find_account_errors
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import OperatorClaims, read_account_jwt, read_operator_jwt, read_user_jwt
from refjs.core.account.claims.jwt import Verify, decode_jwt, is_algorithm_allowed
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.claims.trust import Trust, validity_period_error
from refjs.core.account.config import SYSTEM, SecurityConfig, TrustConfig
from refjs.core.account.external_services import ClaimStore, MemoryClaims
from refjs.core.types.log_line import Level
from refjs.core.types.quoting import go_quote
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from refjs.server.claim_files import ClaimFiles
from refjs.server.listen import StartError
from refjs.server.log.logs import Log

_FILES: Final = (ResolverKind.FULL, ResolverKind.CACHE)
_NO_SYSTEM: Final = (
    "using nats based account resolver - the system account needs to be specified in configuration or the operator jwt"
)
_NO_LEAF_ACCOUNT: Final = (
    "operator mode requires account nkeys in remotes. Please add an `account` key to each remote in your `leafnodes` "
    "section, to assign it to an account. Each account value should be a valid account NKey ID starting with the "
    "letter 'A'"
)


def is_operator_mode(options: ServerOptions) -> bool:
    """Return whether the server authenticates users with JWTs from trusted operators."""
    return bool(options.resolver.operators or options.resolver.trusted_keys)


def with_trusted_operators(options: ServerOptions, verify: Verify) -> SecurityConfig:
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
        leaf_accounts=tuple(remote.account for remote in (options.leafnodes.remotes if options.leafnodes else ())),
    )
    if not all(is_public_key(account, Role.ACCOUNT) for account in config.leaf_accounts):
        raise StartError(_NO_LEAF_ACCOUNT)
    _reject_operator_mode_conflicts(security, resolver)
    try:
        for token in config.operators:
            _validate_operator_jwt(read_operator_jwt(token, verify), security)
        trust = Trust(config, verify)
        trust.check_server_version(DEFAULT.release)
        if config.default_sentinel and not read_user_jwt(config.default_sentinel, verify).limits.bearer:
            raise StartError("default sentinel must be a bearer token")
    except ClaimsError as error:
        raise StartError(str(error)) from error
    system = security.system_account
    if system == SYSTEM:
        system = trust.system_account or SYSTEM
    if resolver.kind in _FILES and system == SYSTEM:
        raise StartError(_NO_SYSTEM)
    if system != SYSTEM and not is_public_key(system, Role.ACCOUNT):
        raise StartError("error resolving system account: will only fetch valid account keys")
    return replace(security, trust=config, system_account=system)


def _validate_operator_jwt(operator: OperatorClaims, security: SecurityConfig) -> None:
    """Raise ``StartError`` if an operator JWT is invalid or contradicts the configuration (PRO-AUT-018)."""
    claims = operator.claims
    if not is_algorithm_allowed(claims, security.allowed_algorithms):
        raise StartError(f'operator {claims.subject} uses disallowed JWT algorithm "{claims.algorithm}"')
    wrong = [
        f"{key} is not an operator public key" for key in operator.signing_keys if not is_public_key(key, Role.OPERATOR)
    ]
    fault = wrong[0] if wrong else validity_period_error(claims, time.time_ns())
    if fault:
        raise StartError(f"operator {claims.subject} is not valid: {fault}")
    if security.system_account != SYSTEM and operator.system_account not in ("", security.system_account):
        raise StartError("system_account in config and operator JWT must be identical")


def why_not_reloadable(old: ResolverConfig, new: ResolverConfig) -> str:
    """Return why a reload cannot replace the trusted operators, or an empty string if it can (PRO-AUT-020)."""
    if old.trusted_keys != new.trusted_keys:
        return "TrustedKeys"
    if len(old.operators) != len(new.operators):
        return "TrustedOperators: operator count changed"
    after = {each.claims.subject: each for each in map(_parse_unverified_jwt, new.operators)}
    for before in map(_parse_unverified_jwt, old.operators):
        subject = before.claims.subject
        if subject not in after:
            return f'TrustedOperators: operator subject change from "{subject}" requires a server restart'
        if before.system_account != after[subject].system_account:
            return f'TrustedOperators: system_account changed for operator "{subject}"'
    return ""


def _parse_unverified_jwt(token: str) -> OperatorClaims:
    return read_operator_jwt(token, _accept_any_signature)


def _accept_any_signature(_key: bytes, _message: bytes, _signature: bytes) -> bool:
    """Accept a signature that the configuration parser has already verified."""
    return True


def reload_claim_store(store: ClaimStore, options: ServerOptions, security: SecurityConfig, log: Log) -> None:
    """Give a running server's JWT store the settings and the preloaded JWTs of a new configuration."""
    _warn_of_operator_expiry(security, log)
    tokens = filter_trusted_preload(options.resolver, security, log)
    if isinstance(store, MemoryClaims):
        store.replace(tokens)
    elif isinstance(store, ClaimFiles):
        try:
            store.configure(replace(options.resolver, preload=tokens))
        except OSError as error:
            log.write(Level.ERROR, f"Could not store a preloaded account: {error}")


def filter_trusted_preload(resolver: ResolverConfig, security: SecurityConfig, log: Log) -> tuple[tuple[str, str], ...]:
    """Return the preloaded JWTs that a trusted operator has signed, and log a warning for each of the others."""
    if security.trust is None:
        return resolver.preload
    trust = Trust(security.trust, _accept_any_signature)
    kept: list[tuple[str, str]] = []
    for account, token in resolver.preload:
        issuer = decode_jwt(token, _accept_any_signature).issuer
        if (
            trust.is_trusted_issuer(issuer) or account == security.system_account
        ):  # The system account gets its own error.
            kept.append((account, token))
        else:
            log.write(Level.WARN, f'Skipping preloaded account [{account}]: issuer "{issuer}" is not trusted')
    return tuple(kept)


def _reject_operator_mode_conflicts(security: SecurityConfig, resolver: ResolverConfig) -> None:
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


def open_claim_store(resolver: ResolverConfig, log: Log, system: str = "") -> ClaimStore:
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
    log.write_info(f"Managing {much} jwt in exclusive directory {files.directory}")
    if system and not files.load(system):
        log.write_info("Using bootstrapping system account")
    return files


def log_trusted_operators(
    security: SecurityConfig, preload: tuple[tuple[str, str], ...], verify: Verify, log: Log
) -> None:
    """Log the trusted operators, as nats-server does."""
    if security.trust is None:
        return
    if security.trust.operators:
        log.write_info("Trusted Operators")
    for operator in Trust(security.trust, verify).operators:
        _log_operator(operator, log)
    _warn_of_operator_expiry(security, log)
    for account, token in preload:
        _warn_of_jwt_problems(account, token, verify, log)
    if security.system_account == SYSTEM:
        log.write(Level.WARN, "Trusted Operators should utilize a System Account")


def _warn_of_operator_expiry(security: SecurityConfig, log: Log) -> None:
    """Log a warning for each operator JWT that will expire, because the server then refuses all logins."""
    for operator in map(_parse_unverified_jwt, security.trust.operators if security.trust is not None else ()):
        claims = operator.claims
        if claims.expires:
            who, when = f"{go_quote(claims.name)} ({claims.subject})", format_time(claims.expires * SECOND)
            advice = "renew and reload before expiry to avoid authentication outage"
            log.write(Level.WARN, f"Trusted operator {who} has an expiration at {when}; {advice}")


def _warn_of_jwt_problems(account: str, token: str, verify: Verify, log: Log) -> None:
    """Log a warning for each validation problem in a preloaded account JWT."""
    try:
        found = find_account_errors(read_account_jwt(token, verify), verify)
    except ClaimsError:
        return
    if found:
        log.write(Level.WARN, f"Account [{account}] has validation issues:")
    for fault in found:
        log.write(Level.WARN, f"  - {fault}")


def _log_operator(operator: OperatorClaims, log: Log) -> None:
    claims = operator.claims
    log.write_info(f'  System  : "{claims.audience}"')
    log.write_info(f'  Operator: "{claims.name}"')
    log.write_info(f"  Issued  : {_format_time(claims.issued_at)}")
    log.write_info(f"  Expires : {_format_time(claims.expires) if claims.expires else 'Never'}")


def _format_time(seconds: int) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S} +0000 UTC"
