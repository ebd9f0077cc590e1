"""Turns the user's zones and regions into the sites of a plan."""

from itertools import combinations
from random import Random
from typing import Final

from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND
from sim.whatif.settings import Layout, Place
from sim.world.setup import Setup, server_name
from sim.world.sites import Site, SiteLink

HOLDER_TAG: Final = "holder"
"""The tag of the servers that have the replicas of the user's real stream."""


def list_failing_places(layout: Layout) -> dict[str, str]:
    """Return the description of each zone and region that can fail while another one remains, by its name in a plan."""
    zones = dict.fromkeys(layout.places)
    regions = [zone.region for zone in zones if zone.region]
    # A region with one zone fails when that zone does.
    found = {_name_zone(layout, zone): f"the zone {zone.zone}" for zone in zones if regions.count(zone.region) != 1}
    found |= {_name_region(region): f"the region {region}" for region in regions if len(set(regions)) > 1}
    return found if len(zones) > 1 else {}


def draw_holders(layout: Layout, replicas: int, site: str, seed: int) -> Layout:
    """Return the layout with a placement that ``unique_tag`` allows. Seed 0 puts the most replicas at ``site``."""
    order = list(enumerate(layout.places))
    Random(seed).shuffle(order)
    if seed == 0:
        order.sort(key=lambda each: site not in (_name_zone(layout, each[1]), _name_region(each[1].region)))
    chosen: dict[object, int] = {}
    for index, place in order:
        chosen.setdefault({"": index, "zone": place, "region": place.region}[layout.spread], index)
    return replace(layout, holders=tuple(chosen.values())[:replicas]) if len(chosen) >= replicas else layout


def place_servers(setup: Setup, layout: Layout) -> Setup:
    """Return ``setup`` with the sites, links and placement tags of ``layout``."""
    if not layout.places:
        return setup
    places = {server_name(number): place for number, place in enumerate(layout.places, 1)}
    sites = tuple(
        Site(
            _name_zone(layout, zone),
            tuple(name for name, place in places.items() if place == zone),
            region=zone.region and _name_region(zone.region),
        )
        for zone in dict.fromkeys(layout.places)
    )
    regions = dict.fromkeys(site.region for site in sites)
    holders = {server_name(index + 1): (HOLDER_TAG,) for index in layout.holders}
    tags = {
        name: (f"zone:{_name_zone(layout, place)}", f"region:{place.region}", *holders.get(name, ()))
        for name, place in places.items()
    }
    return replace(
        setup,
        sites=sites,
        links=tuple(SiteLink(pair, layout.region_latency_ms) for pair in combinations(regions, 2)),
        latency_ns=layout.zone_latency_ms * MILLISECOND,
        tags=tags,
        unique_tag="" if holders or not layout.spread else f"{layout.spread}:",
    )


def _name_zone(layout: Layout, zone: Place) -> str:
    is_ambiguous = any(other.zone == zone.zone and other != zone for other in layout.places)
    return f"zone_{zone.region}_{zone.zone}" if is_ambiguous else f"zone_{zone.zone}"


def _name_region(region: str) -> str:
    return f"region_{region}"
