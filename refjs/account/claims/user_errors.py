"""Validation of user JWTs, with nats-server's error messages (PRO-PRM-009, PRO-AUT-004)."""

from __future__ import annotations

from refjs.account.claims.claim_token import UserClaims
from refjs.account.claims.permission_errors import permission_faults
from refjs.account.claims.trust import out_of_force
from refjs.account.external_services import TimeZones
from refjs.account.networks import is_network
from refjs.types.units import Nanos


def user_faults(user: UserClaims, zones: TimeZones, now: Nanos) -> list[str]:
    """Return all validation errors in a user JWT at time ``now``, in the order in which the checks run."""
    limits = user.limits
    expired = out_of_force(user.claims, now)
    found = [expired] if expired else []
    found += permission_faults(limits.permissions)
    found += [f'invalid cidr "{each}" in user src limits' for each in limits.sources if not is_network(each)]
    if zones.offset(limits.times_location, now) is None:
        found.append(f"could not parse iana time zone by name: unknown time zone {limits.times_location}")
    return found
