"""Subject mappings, which redirect an account's messages to other subjects (PRO-ACC-005, CFG-TOP-007).

Each destination of a subject mapping receives a configured percentage of the messages. If a mapping's percentages add
up to less than 100, the remaining messages keep their original subject. If a mapping has destinations for this server's
cluster, the server ignores the destinations that name no cluster.
"""

from collections.abc import Iterable, Sequence
from typing import Final, final

from refjs.core.account.config import MappingConfig, MapTarget
from refjs.core.subject.grammar import is_valid_config_subject
from refjs.core.subject.interest import Interest
from refjs.core.subject.transform import Transform, parse_transform
from refjs.core.types.quoting import go_quote
from refjs.core.types.rng import Rng
from refjs.core.types.units import Subject

_ALL: Final = 100
_API: Final = ("INFO", "STREAM.>", "CONSUMER.>", "DIRECT.>", "META.>", "SERVER.>", "ACCOUNT.>")
_BUCKETS: Final = ("$KV.>", "$OBJ.>")


@final
class Mapping:
    """A source subject with weighted destinations, one of which is chosen at random for each message."""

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

    def rewrite_subject(self, subject: Subject, rng: Rng) -> Subject:
        """Return the destination for a message on ``subject``, which must match the mapping's source."""
        bounds = self._bounds
        if not bounds:
            return subject
        draw = 0 if bounds[0][0] == _ALL else rng.below(_ALL)
        for bound, transform in bounds:
            if draw < bound:
                return transform.rewrite_subject(subject, rng)
        return subject


@final
class Mappings:
    """All subject mappings of an account.

    If several mappings match a subject, the mapping that comes first in the configuration is applied.
    """

    __slots__ = ("_found",)

    def __init__(self, mappings: Sequence[Mapping]) -> None:
        self._found: Interest[Mapping] = Interest()
        for mapping in mappings:
            self._found.insert(mapping.source, mapping)

    def applies_to(self, subject: Subject) -> bool:
        """Return whether the source of a mapping matches ``subject``."""
        return self._found.has_interest(subject)

    def map_subject(self, subject: Subject, rng: Rng) -> Subject:
        """Return the mapped subject for one message, or the original subject if no mapping applies."""
        found = self._found.match(subject)
        if not found:
            return subject
        first = found[0] if len(found) == 1 else min(found, key=_mapping_position)
        return first.rewrite_subject(subject, rng)


def _mapping_position(mapping: Mapping) -> int:
    return mapping.position


def make_mappings(configs: Sequence[MappingConfig], cluster: str) -> Mappings | None:
    """Build the valid subject mappings for a server in ``cluster``. Return None if there are no valid mappings.

    A configuration file with an invalid subject mapping is rejected when the file is loaded. Invalid subject mappings
    in an account JWT are ignored.
    """
    made: list[Mapping] = []
    for position, config in enumerate(configs):
        if find_mapping_error(config):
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


def domain_to_local_api_mappings(domain: str) -> tuple[MappingConfig, ...]:
    """Return the mappings that route JetStream requests addressed to ``domain`` to the local API (STR-API-019)."""
    plain = [(f"$JS.{domain}.API.{words}", f"$JS.API.{words}") for words in _API]
    buckets = [(f"$JS.{domain}.API.{words}", words) for words in _BUCKETS]
    return tuple([MappingConfig(source, (MapTarget(to),)) for source, to in plain + buckets])


def default_domain_mappings(domain: str) -> tuple[MappingConfig, ...]:
    """Return the mappings that redirect all of an account's JetStream requests to ``domain`` (CFG-TOP-008)."""
    buckets = [MappingConfig(words, (MapTarget(f"$JS.{domain}.API.{words}"),)) for words in _BUCKETS]
    return (MappingConfig("$JS.API.>", (MapTarget(f"$JS.{domain}.API.>"),)), *buckets)


def find_mapping_error(config: MappingConfig) -> str:
    """Return nats-server's error message for an invalid mapping, or an empty string if it is valid (CFG-TOP-007).

    A mapping with an empty destination is also rejected. nats-server accepts an empty mapping destination but crashes
    later.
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
