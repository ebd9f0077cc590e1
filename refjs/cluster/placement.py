"""Which servers keep a stream: those that satisfy what was asked for, the emptiest first (CLU-PLC)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field
from typing import Final, final

from refjs.cluster.messages import ServerStatus
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.lazy_dataclass import dataclass
from refjs.types.config import Placement, StorageKind, StreamConfig
from refjs.types.units import ServerId

_RESERVED: Final = "!jetstream"
"""The tag of servers that keep nothing new."""
_BOUNDLESS: Final = 1 << 63
_ROUGHLY: Final = 4
"""How many leading bits of a size count: what is less than an eighth apart is as large."""


@final
@dataclass(slots=True)
class Candidate:
    """A server that might keep a stream; ``status`` None is one never heard.

    ``kept`` counts the streams that it has, ``replicated`` those of them that others have, too.
    """

    server: ServerId
    status: ServerStatus | None
    online: bool
    kept: int = 0
    replicated: int = 0


@final
@dataclass(slots=True)
class Spread:
    """What the operator asks of every placement."""

    unique_tag: str = ""
    """Each server of a stream has a tag that begins so, and no two have the same one."""
    replicated_max: int = 0
    """How many replicated streams a server keeps at most; 0 for any number."""


@final
@dataclass(slots=True)
class _Reasons:
    """Why servers were passed over (CLU-PLC-002)."""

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
        text += _tags("not matched", list(self.missing)) if self.missing else ""
        text += _tags("excluded", list(self.excluded)) if self.excluded else ""
        return table.CLUSTER_NO_PEERS.filled(text)


def _tags(what: str, tags: list[str]) -> str:
    return f", tags {what} [{', '.join([repr(tag) for tag in tags])}]"


def choose(
    config: StreamConfig,
    candidates: list[Candidate],
    keep: Sequence[str],
    spread: Spread,
    taken: Sequence[str] = (),
) -> list[str] | ApiError:
    """Return the servers for a stream of ``config``; those of ``keep`` go first, in that order, then who is online.

    A server that has the stream already need have no room for it once more.  One that is offline may be chosen as long
    as most of the others are there: the stream works, and it will catch up.  ``taken`` are unique tags of others.
    """
    if len(candidates) < config.num_replicas:
        return _Reasons().error()
    reasons = _Reasons()
    fit = [each for each in candidates if _fits(each, config, reasons, spread, has_it=each.server in keep)]
    positions = {server: index for index, server in enumerate(keep)}
    shrinks = len(keep) > config.num_replicas  # then who is away goes first
    fit.sort(
        key=lambda each: (
            each.server not in positions,
            shrinks and not each.online,
            positions.get(each.server, 0),
            *_load_rank(each, config),
        )
    )
    fit = _apart(fit, config, spread, list(taken), keep, reasons)
    if len(fit) < config.num_replicas:
        return table.INSUFFICIENT_RESOURCES if keep and reasons.overloaded else reasons.error()
    chosen = fit[: config.num_replicas]
    if not keep and 2 * sum(each.online for each in chosen) <= len(chosen):
        reasons.offline = True
        return reasons.error()
    return [str(each.server) for each in chosen]


def _load_rank(each: Candidate, config: StreamConfig) -> tuple[bool, int, int, int, ServerId]:
    """Return what puts a server behind others: offline, little room, many groups, many streams (CLU-PLC-003)."""
    free_space = 0 if each.status is None else _free_space(each.status, config)
    free_space = _BOUNDLESS if free_space < 0 else free_space
    small = max(free_space.bit_length() - _ROUGHLY, 0)
    groups = each.replicated if config.num_replicas > 1 else 0
    return not each.online, -(free_space >> small << small), groups, each.kept, each.server


def _free_space(status: ServerStatus, config: StreamConfig) -> int:
    return status.free_memory if config.storage is StorageKind.MEMORY else status.free_storage


def _apart(
    fit: list[Candidate], config: StreamConfig, spread: Spread, taken: list[str], keep: Sequence[str], reasons: _Reasons
) -> list[Candidate]:
    """Leave out who has no tag of its own, unless the stream asks for such a tag itself; those of ``keep`` stay."""
    tags = (config.placement or Placement()).tags or []
    if not spread.unique_tag or any(tag.startswith(spread.unique_tag) for tag in tags):
        return fit
    apart: list[Candidate] = []
    for each in fit:
        zone = zone_of(each, spread)
        if each.server in keep or (zone and zone not in taken):
            taken.append(zone)
            apart.append(each)
        else:
            reasons.alike = True
    return apart


def zone_of(each: Candidate, spread: Spread) -> str:
    """Return the tag that no other server of a stream may have; empty where there is none."""
    tags = [] if each.status is None else each.status.tags
    return next((tag.lower() for tag in tags if tag.lower().startswith(spread.unique_tag)), "")


def _fits(candidate: Candidate, config: StreamConfig, reasons: _Reasons, spread: Spread, *, has_it: bool) -> bool:
    """Tell whether a server satisfies what is asked for, and note why not."""
    status = candidate.status
    if status is None:
        reasons.offline = reasons.offline or not has_it
        return has_it
    placement = Placement() if config.placement is None else config.placement
    if placement.cluster not in ("", status.cluster):
        return False
    if status.leaving and not has_it:
        reasons.offline = True
        return False
    if _RESERVED in status.tags and not has_it:
        reasons.reserved = True
        return False
    if not _matches(placement.tags or [], status.tags, reasons):
        return False
    if not has_it and 0 <= _free_space(status, config) < max(config.max_bytes, 0):
        reasons.full = True
        return False
    if not has_it and config.num_replicas > 1 and 0 < spread.replicated_max <= candidate.replicated:
        reasons.overloaded = True
        return False
    return True


def matches_tags(wanted: list[str], tags: list[str]) -> bool:
    """Tell whether a server with ``tags`` is one that is ``wanted``."""
    return _matches(wanted, tags, _Reasons())


def _matches(wanted: list[str], tags: list[str], reasons: _Reasons) -> bool:
    """Tell whether all tags are there, in any case, and none of those with an exclamation mark."""
    known = {tag.lower() for tag in tags}
    missing = [tag for tag in wanted if not tag.startswith("!") and tag.lower() not in known]
    excluded = [tag[1:] for tag in wanted if tag.startswith("!") and tag[1:].lower() in known]
    reasons.missing.update(dict.fromkeys(missing))
    reasons.excluded.update(dict.fromkeys(excluded))
    return not missing and not excluded
