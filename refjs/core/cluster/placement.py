"""Stream placement: choosing the least loaded servers that satisfy a stream's constraints (CLU-PLC)."""

from collections.abc import Sequence
from dataclasses import field
from typing import Final, final

from refjs.core.cluster.routes.messages import ServerStatus
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import Placement, StorageKind, StreamConfig
from refjs.core.types.units import ServerId

DISK_FULL: Final = -2
"""The ``free_storage`` in the status of a server whose disk is full."""
_RESERVED: Final = "!jetstream"
"""The tag that excludes a server from new stream placements."""
_BOUNDLESS: Final = 1 << 63
_ROUGHLY: Final = 4
"""The number of significant bits used to compare the free space of servers.

Servers whose free space differs by less than about an eighth are ranked as equal.
"""


@final
@dataclass(slots=True)
class Candidate:
    """A candidate server for a stream. ``status`` is None if the server has never reported its status.

    ``kept`` is the number of streams on the server, and ``replicated`` is the number of those streams that are
    replicated. A server that is about to stop does not count as ``online``.
    """

    server: ServerId
    status: ServerStatus | None
    online: bool
    kept: int = 0
    replicated: int = 0


@final
@dataclass(slots=True)
class Spread:
    """The placement constraints that the operator has configured for all streams."""

    unique_tag: str = ""
    """A tag prefix. The servers that hold a stream's replicas must all have different tags with this prefix."""
    replicated_max: int = 0
    """The maximum number of replicated streams per server, or 0 for no limit."""
    preferred: dict[str, list[str]] = field(default_factory=dict)
    """The servers to choose first for a stream, by its name. The oracle uses this to follow another cluster."""


@final
@dataclass(slots=True)
class _Reasons:
    """The reasons why servers were rejected for a placement (CLU-PLC-002)."""

    offline: bool = False
    reserved: bool = False
    full: bool = False
    alike: bool = False
    overloaded: bool = False
    missing: dict[str, None] = field(default_factory=dict)
    excluded: dict[str, None] = field(default_factory=dict)

    def error(self) -> ApiError:
        text = "no suitable peers for placement"
        text += ", peer offline" if self.offline else ""
        text += ", exclude tag set" if self.reserved else ""
        text += ", insufficient storage" if self.full else ""
        text += ", server tag not unique" if self.alike else ""
        text += ", miscellaneous issue" if self.overloaded else ""
        text += _format_tags_for_error("not matched", list(self.missing)) if self.missing else ""
        text += _format_tags_for_error("excluded", list(self.excluded)) if self.excluded else ""
        return table.CLUSTER_NO_PEERS.filled(text)


def _format_tags_for_error(what: str, tags: list[str]) -> str:
    return f", tags {what} [{', '.join([repr(tag) for tag in tags])}]"


def choose(
    config: StreamConfig,
    candidates: list[Candidate],
    keep: Sequence[str],
    spread: Spread,
    taken: Sequence[str] = (),
) -> list[str] | ApiError:
    """Choose the servers for a stream. Prefer the servers in ``keep``, in order, and then online servers.

    A server that already holds the stream needs no additional free space, and counts as online. An offline server may
    be chosen if a majority of the chosen servers is online, because the offline server can catch up later.
    ``taken`` lists the ``unique_tag`` values that the stream's other replicas already use.
    """
    if len(candidates) < config.num_replicas:
        return _Reasons().error()
    reasons = _Reasons()
    fit = [
        each for each in candidates if _satisfies_constraints(each, config, reasons, spread, has_it=each.server in keep)
    ]
    positions = {server: index for index, server in enumerate(keep)}
    shrinks = len(keep) > config.num_replicas  # when scaling down, drop offline servers first
    preferred = spread.preferred.get(config.name, [])
    fit.sort(
        key=lambda each: (
            each.server not in preferred,
            each.server not in positions,
            shrinks and not each.online,
            positions.get(each.server, 0),
            *_placement_sort_key(each, config),
        )
    )
    fit = _filter_by_unique_tag(fit, config, spread, list(taken), keep, reasons)
    if len(fit) < config.num_replicas:
        return table.INSUFFICIENT_RESOURCES if keep and reasons.overloaded else reasons.error()
    chosen = fit[: config.num_replicas]
    if not taken and 2 * sum(each.online or each.server in keep for each in chosen) <= len(chosen):
        reasons.offline = True
        return reasons.error()
    return [str(each.server) for each in chosen]


def _placement_sort_key(each: Candidate, config: StreamConfig) -> tuple[bool, int, int, int, ServerId]:
    """Return a sort key that ranks servers for placement (CLU-PLC-003).

    The key prefers online servers, then more free space, then fewer replicated streams, then fewer streams.
    """
    free_space = 0 if each.status is None else _free_space(each.status, config)
    free_space = _BOUNDLESS if free_space < 0 else free_space
    small = max(free_space.bit_length() - _ROUGHLY, 0)
    groups = each.replicated if config.num_replicas > 1 else 0
    return not each.online, -(free_space >> small << small), groups, each.kept, each.server


def _free_space(status: ServerStatus, config: StreamConfig) -> int:
    return status.free_memory if config.storage is StorageKind.MEMORY else status.free_storage


def _filter_by_unique_tag(
    fit: list[Candidate], config: StreamConfig, spread: Spread, taken: list[str], keep: Sequence[str], reasons: _Reasons
) -> list[Candidate]:
    """Filter out the servers whose ``unique_tag`` value is missing or already used by another replica.

    The servers in ``keep`` are never filtered out. The ``unique_tag`` rule does not apply if the stream's own placement
    requires a tag with the same prefix.
    """
    tags = (config.placement or Placement()).tags or []
    if not spread.unique_tag or any(tag.startswith(spread.unique_tag) for tag in tags):
        return fit
    apart: list[Candidate] = []
    for each in fit:
        zone = unique_tag_of(each, spread)
        if each.server in keep or (zone and zone not in taken):
            taken.append(zone)
            apart.append(each)
        else:
            reasons.alike = True
    return apart


def unique_tag_of(each: Candidate, spread: Spread) -> str:
    """Return the server's tag with the ``unique_tag`` prefix, or an empty string if it has no such tag."""
    tags = [] if each.status is None else each.status.tags
    return next((tag.lower() for tag in tags if tag.lower().startswith(spread.unique_tag)), "")


def _satisfies_constraints(
    candidate: Candidate, config: StreamConfig, reasons: _Reasons, spread: Spread, *, has_it: bool
) -> bool:
    """Return whether a server satisfies the stream's constraints. If not, record the reason in ``reasons``."""
    status = candidate.status
    if status is None:
        reasons.offline = reasons.offline or not has_it
        return has_it
    placement = Placement() if config.placement is None else config.placement
    if placement.cluster not in ("", status.cluster):
        return False
    if _RESERVED in status.tags and not has_it:
        reasons.reserved = True
        return False
    if not _matches(placement.tags or [], status.tags, reasons):
        return False
    if not has_it and (status.free_storage == DISK_FULL or 0 <= _free_space(status, config) < max(config.max_bytes, 0)):
        reasons.full = True
        return False
    if not has_it and config.num_replicas > 1 and 0 < spread.replicated_max <= candidate.replicated:
        reasons.overloaded = True
        return False
    return True


def matches_tags(wanted: list[str], tags: list[str]) -> bool:
    """Return whether a server with ``tags`` satisfies the placement tags in ``wanted``."""
    return _matches(wanted, tags, _Reasons())


def _matches(wanted: list[str], tags: list[str], reasons: _Reasons) -> bool:
    """Return whether ``tags`` has every required tag and no tag excluded with "!", ignoring case."""
    known = {tag.lower() for tag in tags}
    missing = [tag for tag in wanted if not tag.startswith("!") and tag.lower() not in known]
    excluded = [tag[1:] for tag in wanted if tag.startswith("!") and tag[1:].lower() in known]
    reasons.missing.update(dict.fromkeys(missing))
    reasons.excluded.update(dict.fromkeys(excluded))
    return not missing and not excluded
