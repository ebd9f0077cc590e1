"""Conversion of account claims to account configurations, and of user claims to user limits."""

from dataclasses import replace
from typing import Final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, UserClaims, UserLimits
from refjs.core.account.claims.templates import Template
from refjs.core.account.config import AccountConfig, JetStreamLimits, Permissions

NOTHING: Final = Permissions()
"""The permissions of a user whose JWT specifies no permissions."""

_NO_DEFAULT: Final = JetStreamLimits(0, 0, 0, 0, 0, 0, 0)
"""The default JetStream limits of an account whose JWT sets limits only per replication tier."""

_UNSET: Final = UserLimits(NOTHING, 0, 0, 0)


def config_from_claims(claims: AccountClaims) -> AccountConfig:
    """Convert an account's JWT claims to an account configuration, without checking that imports are authorized."""
    limits = claims.limits
    default = claims.default_permissions
    return AccountConfig(
        claims.claims.subject,
        nkey=claims.claims.subject,
        name_tag=claims.claims.name,
        tags=claims.claims.tags,
        issuer=claims.claims.issuer,
        token=claims.claims.token,
        stream_exports=claims.stream_exports,
        service_exports=claims.service_exports,
        stream_imports=claims.stream_imports,
        service_imports=claims.service_imports,
        mappings=claims.mappings,
        limits=limits.shared,
        jetstream=_NO_DEFAULT if limits.jetstream_tiers else limits.jetstream,
        jetstream_tiers=limits.jetstream_tiers,
        default_permissions=None if default == NOTHING else default,
        trace_dest=claims.trace_dest,
    )


def effective_user_limits(user: UserClaims, account: AccountClaims) -> UserLimits:
    """Return a user's limits, from the user JWT or from the template of a scoped signing key (PRO-AUT-014)."""
    if not account.is_authorized_signer(user.claims.issuer):
        raise ClaimsError("User JWT issuer is not known")
    template = account.signing_keys.get(user.claims.issuer)
    if template is None:
        return user.limits
    if user.limits != _UNSET:
        raise ClaimsError("User JWT is not valid: scoped users require no permissions or limits set")
    return replace(template, permissions=Template(user.claims, account.claims).expand_permissions(template.permissions))
