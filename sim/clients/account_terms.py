"""Random limits, permissions, imports and mappings for an account, as JWT claims and as what they must allow."""

from dataclasses import dataclass
from typing import Final, NamedTuple, final

from refjs.core.errors import table
from refjs.core.types.rng import Rng
from refjs.reference.subjects import matches
from sim.clients.requester import Object
from sim.world import realm
from sim.world.choices import pick_one

TENANT: Final = "tenant"
SUPPLIER: Final = "supplier"
"""The account that exports the stream ``news.*`` and the service ``ask`` to the tenant."""
_TOKENS: Final = ("a", "b", realm.SCOPED_USER)
OWN_SUBJECTS: Final = tuple(f"{first}.{token}" for first in ("own", "old") for token in _TOKENS)
SUPPLIED_SUBJECTS: Final = tuple(f"news.{token}" for token in _TOKENS)


class Limits(NamedTuple):
    """The JetStream limits of an account or a tier, with the names that they have in a JWT."""

    streams: int
    consumer: int
    disk_storage: int
    mem_storage: int
    disk_max_stream_bytes: int
    max_bytes_required: bool


class StreamShape(NamedTuple):
    """The settings of a stream that count against limits."""

    num_replicas: int
    storage: str
    max_bytes: int


@final
@dataclass(frozen=True, slots=True)
class Terms:
    """What the operator grants the tenant."""

    tiers: dict[str, Limits]
    """The limits by tier, such as ``R3``. An account without tiers has one entry with an empty name."""
    publish_denied: str
    subscribe_denied: str
    maps: bool
    """Whether ``old.*`` is mapped to ``new.*``."""
    is_private: bool
    has_tokens: bool

    @property
    def imports(self) -> bool:
        """Whether the tenant's imports are authorised."""
        return self.has_tokens or not self.is_private

    def find_limits(self, stream: StreamShape) -> Limits | None:
        """Return the limits that apply to a stream, or None if its tier is missing."""
        return self.tiers.get("") or self.tiers.get(f"R{stream.num_replicas}")

    def list_refusals(self, new: StreamShape, existing: list[StreamShape]) -> set[int]:
        """Return the error codes of all reasons to refuse a new stream (STR-ACC-001)."""
        limits, is_file = self.find_limits(new), new.storage == "file"
        if limits is None:
            return {table.NO_LIMITS.code}
        same_tier = [each for each in existing if "" in self.tiers or each.num_replicas == new.num_replicas]
        reserved = sum(
            max(each.max_bytes, 0) * (each.num_replicas if "" in self.tiers else 1)
            for each in (new, *same_tier)
            if each.storage == new.storage
        ) + (new.max_bytes < 0)  # A stream without a limit needs one free byte.
        full = table.STORAGE_RESOURCES_EXCEEDED if is_file else table.MEMORY_RESOURCES_EXCEEDED
        reasons = {
            table.MAXIMUM_STREAMS_LIMIT.code: 0 < limits.streams <= len(same_tier),
            table.STREAM_MAX_BYTES_REQUIRED.code: limits.max_bytes_required and new.max_bytes < 0,
            table.STREAM_MAX_STREAM_BYTES_EXCEEDED.code: is_file and 0 < limits.disk_max_stream_bytes < new.max_bytes,
            full.code: 0 <= (limits.disk_storage if is_file else limits.mem_storage) < reserved,
        }
        return {code for code, applies in reasons.items() if applies}

    def list_deliveries(self) -> list[str]:
        """Return what a subscriber of the tenant gets if each subject is published once in its account."""
        sent = [each for each in OWN_SUBJECTS if not _is_denied(self.publish_denied, each)]
        sent = [each.replace("old.", "new.") if self.maps else each for each in sent]
        sent += [each.replace("news.", "in.") for each in SUPPLIED_SUBJECTS if self.imports]
        return sorted(each for each in sent if not _is_denied(self.subscribe_denied, each))

    def build_claims(self) -> dict[str, Object]:
        """Return the claims of the supplier and of the tenant."""
        shared = (("stream", "news.*", "in.*"), ("service", "ask", "ask"))
        exports = [{"type": kind, "subject": subject, "token_req": self.is_private} for kind, subject, _ in shared]
        imports = [
            {"type": kind, "subject": subject, "local_subject": local, "account": realm.account_key(SUPPLIER)}
            | ({"token": realm.activation_jwt(SUPPLIER, TENANT, kind, subject)} if self.has_tokens else {})
            for kind, subject, local in shared
        ]
        tiers = {name: limits._asdict() for name, limits in self.tiers.items()}
        denied: Object = {"pub": {"deny": [self.publish_denied]}, "sub": {"deny": [self.subscribe_denied]}}
        only_responds: Object = {"pub": {"allow": ["news.*"]}, "resp": {"max": 1}}
        return {
            SUPPLIER: {"exports": exports, "signing_keys": [realm.build_user_scope(SUPPLIER, only_responds)]},
            TENANT: {
                "limits": realm.UNLIMITED | (tiers.get("") or {"tiered_limits": tiers}),
                "imports": imports,
                "mappings": {"old.*": [{"subject": "new.{{wildcard(1)}}"}]} if self.maps else {},
                "signing_keys": [realm.build_user_scope(TENANT, denied)],
            },
        }


def _is_denied(template: str, subject: str) -> bool:
    return matches(template.replace("{{name()}}", realm.SCOPED_USER), subject)


def draw_terms(rng: Rng) -> Terms:
    """Return random terms, whose limits a few streams reach."""
    names = pick_one(rng, (("",), ("",), ("R1", "R3"), ("R1",), ("R3",)))
    return Terms(
        {name: _draw_limits(rng) for name in names},
        publish_denied=pick_one(rng, ("none", "own.a", "own.*", "own.{{name()}}")),
        subscribe_denied=pick_one(rng, ("none", "*.b", "in.*", "*.{{name()}}")),
        maps=rng.below(2) == 0,
        is_private=rng.below(2) == 0,
        has_tokens=rng.below(2) == 0,
    )


def _draw_limits(rng: Rng) -> Limits:
    counts, sizes = (-1, 1, 2, 3), (-1, 3_000, 6_000, 12_000)
    most = pick_one(rng, counts), pick_one(rng, counts), pick_one(rng, sizes), pick_one(rng, sizes)
    return Limits(*most, pick_one(rng, (0, 0, 2_000)), max_bytes_required=rng.below(4) == 0)


def draw_stream_shape(rng: Rng, servers: int) -> StreamShape:
    """Return random settings for a stream. Some sizes fill a limit exactly."""
    replicas = min(servers, pick_one(rng, (1, 3)))
    return StreamShape(replicas, pick_one(rng, ("file", "memory")), pick_one(rng, (-1, 1_000, 2_000, 3_000)))
