"""Looks up IANA time zones in the system's or Python's time zone database (PRO-AUT-004)."""

import time
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos

_UTC: Final = ("", "UTC")
"""The time zone names that refjs resolves without the time zone database.

Minimal container images have no time zone database, so even ``ZoneInfo("UTC")`` fails in them.
"""
_LOCAL: Final = "Local"
"""Go's name for the machine's local time zone."""


@final
class KnownZones:
    """The implementation of ``TimeZones`` that uses the time zone database."""

    def offset(self, zone: str, now: Nanos) -> int | None:
        """Return the UTC offset of ``zone`` in seconds at the time ``now``, or None if the zone is unknown."""
        if zone in _UTC:
            return 0
        if zone == _LOCAL:
            return time.localtime(now // SECOND).tm_gmtoff
        from datetime import UTC, datetime, timedelta  # noqa: PLC0415 - time zones are rarely used
        from zoneinfo import ZoneInfo, ZoneInfoNotFoundError  # noqa: PLC0415

        try:
            info = ZoneInfo(zone)
        except ZoneInfoNotFoundError, ValueError, OSError:
            return None
        ahead = (datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=now // SECOND)).astimezone(info).utcoffset()
        return None if ahead is None else int(ahead.total_seconds())
