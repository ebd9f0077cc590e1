"""Validation of user JWTs, with nats-server's error messages (PRO-PRM-009, PRO-AUT-004)."""

from refjs.core.account.claims.claim_token import UserClaims
from refjs.core.account.claims.permission_errors import find_permission_errors
from refjs.core.account.claims.trust import validity_period_error
from refjs.core.account.external_services import TimeZones
from refjs.core.account.networks import is_valid_cidr
from refjs.core.types.units import Nanos


def find_user_errors(user: UserClaims, zones: TimeZones, now: Nanos) -> list[str]:
    """Return all validation errors in a user JWT at time ``now``, in the order in which the checks run."""
    limits = user.limits
    expired = validity_period_error(user.claims, now)
    found = [expired] if expired else []
    found += find_permission_errors(limits.permissions)
    found += [f'invalid cidr "{each}" in user src limits' for each in limits.sources if not is_valid_cidr(each)]
    if zones.offset(limits.times_location, now) is None:
        found.append(f"could not parse iana time zone by name: unknown time zone {limits.times_location}")
    return found
