"""Time zone lookup on machines with and without zone files."""

import zoneinfo

import pytest

from refjs.core.types.units import SECOND
from refjs.server.machine.zones import KnownZones

SUMMER = 1_750_000_000 * SECOND


@pytest.mark.req("PRO-AUT-004")
def test_only_utc_and_local_are_known_without_zone_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """UTC and the local zone are always known, other zones need zone files, and an invalid name is unknown."""

    def missing(key: str) -> zoneinfo.ZoneInfo:
        raise zoneinfo.ZoneInfoNotFoundError(key)

    assert KnownZones().offset("No/Where", SUMMER) is None
    monkeypatch.setattr(zoneinfo, "ZoneInfo", missing)
    assert [KnownZones().offset(zone, SUMMER) for zone in ("", "UTC", "Europe/Berlin")] == [0, 0, None]
    assert KnownZones().offset("Local", SUMMER) is not None
