"""Finds the zones and regions of the user's servers, from their tags or from ``--site``."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from sim.whatif.nats_conf import ServerFile
from sim.whatif.settings import SERVERS_MAX, BadSettingsError, Layout, Place, Provenance, Used

_ZONE_PREFIXES: Final = ("az:", "zone:")
_REGION_PREFIX: Final = "region:"
_OPTION: Final = re.compile(r"(?:([\w.-]{1,60})/)?([\w.-]{1,60})=([1-9])", re.ASCII)
_NAME_MAX: Final = 60


class SiteOptions(NamedTuple):
    """The options about sites. ``sites`` has the values of ``--site``, and ``layout`` the latencies."""

    sites: Sequence[str] = ()
    layout: Layout = Layout()


def parse_site_options(sites: Sequence[str]) -> tuple[Place, ...]:
    """Return the place of each server that the values of ``--site`` describe."""
    places: list[Place] = []
    for text in sites:
        found = _OPTION.fullmatch(text)
        if found is None:
            raise BadSettingsError("--site takes a zone and its number of servers, such as a=2 or eu-west/a=2")
        places += [Place(_make_name(found[2]), _make_name(found[1] or ""))] * int(found[3])
    if len(places) > SERVERS_MAX:
        raise BadSettingsError(f"--site places {len(places)} servers; the limit is {SERVERS_MAX}")
    return tuple(places)


def choose_layout(
    configs: Sequence[ServerFile], size: int, holders: Sequence[str], options: SiteOptions, notes: Provenance
) -> Layout:
    """Return where the ``size`` servers are. ``holders`` names the real servers that have the stream's replicas."""
    unique_tag = next((each.unique_tag for each in configs if each.unique_tag), "")
    places, origin = parse_site_options(options.sites), "--site"
    if places and len(places) != size:
        raise BadSettingsError(f"--site places {len(places)} servers, but the cluster has {size}; place them all")
    if not places:
        places, origin = tuple(_find_place(each, unique_tag) for each in configs), "server_tags"
        if not any(place.zone for place in places):
            return Layout()
        if len(places) != size or not all(place.zone for place in places):
            notes.warnings.append("Sites are not simulated. Pass a file with tags for every server, or use `--site`.")
            return Layout()
    if len({bool(place.region) for place in places}) > 1:
        raise BadSettingsError("only some servers have a region; give one to all of them, or to none")
    spread = "" if not unique_tag else "region" if unique_tag.startswith("region") else "zone"
    names = [each.name for each in configs] if origin == "server_tags" else []
    known = tuple(sorted(names.index(name) for name in holders)) if set(holders) <= set(names) else ()
    layout = replace(options.layout, places=places, spread=spread, holders=known)
    counts = {"/".join(filter(None, (place.region, place.zone))): places.count(place) for place in places}
    notes.used.append(Used("sites", " ".join(f"{name}={count}" for name, count in counts.items()), origin))
    notes.used.append(Used("zone latency", f"{layout.zone_latency_ms} ms", "--zone-latency"))
    if places[0].region:
        notes.used.append(Used("region latency", f"{layout.region_latency_ms} ms", "--region-latency"))
    if known:
        notes.used.append(Used("replicas in", " ".join(places[each].zone for each in known), "stream info"))
    elif spread:
        notes.used.append(Used("unique_tag", f"one replica per {spread}", "jetstream.unique_tag"))
    return layout


def _find_place(config: ServerFile, unique_tag: str) -> Place:
    def read_tag(*prefixes: str) -> str:
        values = (tag.removeprefix(prefix) for prefix in prefixes for tag in config.tags if tag.startswith(prefix))
        return _make_name(next(values, "").lstrip(":-_"))

    region = read_tag(_REGION_PREFIX)
    custom = (unique_tag,) if unique_tag and not unique_tag.startswith("region") else ()
    return Place(read_tag(*custom, *_ZONE_PREFIXES) or region, region)


def _make_name(text: str) -> str:
    """Return ``text`` as a name that a plan accepts."""
    return re.sub(r"[^a-z0-9-]", "-", text.lower())[:_NAME_MAX]
