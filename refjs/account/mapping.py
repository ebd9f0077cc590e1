"""The mappings of an account: what is published on one subject goes to another (PRO-ACC-005, CFG-TOP-007).

A mapping has weighted destinations, in hundredths of the messages; what is left over stays on its subject.
Destinations named for this server's cluster stand in place of those named for none.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, final

from refjs.account.config import MappingConfig, MapTarget
from refjs.subject.grammar import is_valid_config_subject
from refjs.subject.interest import Interest
from refjs.subject.transform import Transform, parse_transform
from refjs.types.quoting import go_quote
from refjs.types.rng import Rng
from refjs.types.units import Subject

_ALL: Final = 100
_API: Final = ("INFO", "STREAM.>", "CONSUMER.>", "DIRECT.>", "META.>", "SERVER.>", "ACCOUNT.>")
_BUCKETS: Final = ("$KV.>", "$OBJ.>")


@final
class Mapping:
    """One source with its destinations, each for the messages whose draw is below its bound."""

    __slots__ = ("_bounds", "position", "source")

    def __init__(self, source: Subject, position: int, choices: Iterable[tuple[Transform, int]]) -> None:
        self.source = source
        self.position = position
        self._bounds: list[tuple[int, Transform]] = []
        total = 0
        for transform, weight in choices:
            total += weight
            if weight:
                self._bounds.append((total, transform))

    def rewrite(self, subject: Subject, rng: Rng) -> Subject:
        """Return where a message on ``subject``, which the source matches, goes."""
        bounds = self._bounds
        if not bounds:
            return subject
        draw = 0 if bounds[0][0] == _ALL else rng.below(_ALL)
        for bound, transform in bounds:
            if draw < bound:
                return transform.rewrite(subject, rng)
        return subject


@final
class Mappings:
    """All mappings of an account; of several that match, the first as configured applies."""

    __slots__ = ("_found",)

    def __init__(self, mappings: Sequence[Mapping]) -> None:
        self._found: Interest[Mapping] = Interest()
        for mapping in mappings:
            self._found.insert(mapping.source, mapping)

    def apply(self, subject: Subject, rng: Rng) -> Subject:
        """Return what ``subject`` becomes for one message; itself where no mapping applies."""
        found = self._found.match(subject)
        if not found:
            return subject
        first = found[0] if len(found) == 1 else min(found, key=_position)
        return first.rewrite(subject, rng)


def _position(mapping: Mapping) -> int:
    return mapping.position


def make_mappings(configs: Sequence[MappingConfig], cluster: str) -> Mappings | None:
    """Return the mappings without faults for a server of ``cluster``; None where there are none.

    A file with faults is refused before it comes here; claims are not, and what is wrong in them does nothing.
    """
    made: list[Mapping] = []
    for position, config in enumerate(configs):
        if find_mapping_fault(config):
            continue
        source = config.source.encode()
        chosen = [t for t in config.targets if t.cluster == cluster] if cluster else []
        choices: list[tuple[Transform, int]] = []
        for target in chosen or [t for t in config.targets if not t.cluster]:
            transform = parse_transform(source, target.subject.encode())
            assert isinstance(transform, Transform), transform
            choices.append((transform, target.weight))
        made.append(Mapping(source, position, choices))
    return Mappings(made) if made else None


def domain_mappings(domain: str) -> tuple[MappingConfig, ...]:
    """Return how a server of ``domain`` takes JetStream requests that name it for its own (STR-API-019)."""
    plain = [(f"$JS.{domain}.API.{words}", f"$JS.API.{words}") for words in _API]
    buckets = [(f"$JS.{domain}.API.{words}", words) for words in _BUCKETS]
    return tuple([MappingConfig(source, (MapTarget(to),)) for source, to in plain + buckets])


def default_domain_mapping(domain: str) -> MappingConfig:
    """Return how all JetStream requests of an account go to ``domain`` (CFG-TOP-008)."""
    return MappingConfig("$JS.API.>", (MapTarget(f"$JS.{domain}.API.>"),))


def find_mapping_fault(config: MappingConfig) -> str:
    """Return nats-server's text of what is wrong with a mapping, empty where nothing is (CFG-TOP-007).

    A destination must not be empty, which nats-server accepts and then does not survive.
    """
    source = config.source.encode()
    if not is_valid_config_subject(source):
        return f"Subject {go_quote(config.source)} is not a valid subject"
    seen: set[str] = set()
    totals: dict[str, int] = {}
    for target in config.targets:
        if target.subject in seen:
            return f"duplicate entry for {go_quote(target.subject)}"
        seen.add(target.subject)
        totals[target.cluster] = totals.get(target.cluster, 0) + target.weight
        if totals[target.cluster] > _ALL:
            return "total weight needs to be <= 100"
        transform = parse_transform(source, target.subject.encode())
        if not isinstance(transform, Transform):
            return transform
    return ""
