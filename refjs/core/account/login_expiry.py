"""The expiry of a login, which ends when the user JWT expires or its allowed time range ends (PRO-AUT-004)."""

from typing import Final

from refjs.core.account.claims.claim_token import TimeRange, UserClaims, UserLimits
from refjs.core.account.external_services import TimeZones
from refjs.core.types.units import HOUR, SECOND, Nanos

_DAY: Final = 24 * HOUR


def is_outside_allowed_times(limits: UserLimits, zones: TimeZones, now: Nanos) -> bool:
    """Return whether ``now`` is outside all the time-of-day ranges that the user JWT allows."""
    return bool(limits.times) and not _allowed_time_remaining(limits, zones, now)


def login_expiry_deadline(user: UserClaims, limits: UserLimits, zones: TimeZones, now: Nanos) -> Nanos | None:
    """Return when a user who connects at ``now`` must be disconnected, or None if the login never expires.

    A login outside the allowed time ranges expires immediately.
    """
    ends = [jwt_expiry_deadline(user.claims.expires, now)] if user.claims.expires else []
    if limits.times:
        ends.append(now + _allowed_time_remaining(limits, zones, now))
    return min(ends) if ends else None


def jwt_expiry_deadline(expires: int, now: Nanos) -> Nanos:
    """Return the time at which to close a connection whose JWT has the expiry timestamp ``expires``.

    As in nats-server, the JWT expiry timer runs for a whole number of seconds from ``now`` [observed 2.15.1].
    """
    return now + (expires - now // SECOND) * SECOND


def _allowed_time_remaining(limits: UserLimits, zones: TimeZones, now: Nanos) -> Nanos:
    """Return how much longer the user JWT's time-of-day ranges allow the user to stay connected.

    If several time ranges include ``now``, the range that ends last is used. Return 0 if no time range includes ``now``
    or if the time zone is unknown.
    """
    offset = zones.offset(limits.times_location, now)
    if offset is None:
        return 0
    time = (now + offset * SECOND) % _DAY
    return max([_time_left_in_range(span, time) for span in limits.times], default=0)


def _time_left_in_range(span: TimeRange, time: Nanos) -> Nanos:
    """Return the time left in ``span`` at the given time of day, or 0 if that time is outside the range."""
    start, end = span.start * SECOND, span.end * SECOND
    if start <= end:
        return end - time if start <= time < end else 0
    if time >= start:
        return end + _DAY - time
    return end - time if time < end else 0
