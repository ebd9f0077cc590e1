"""Generates random faults and client actions from their class definitions, so new classes are fuzzed automatically.

Most fields have a generator that is selected by field name. A field without its own generator gets a random value of
the field's type or keeps its default.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Annotated, Final, final, get_args, get_origin

import msgspec

from refjs.core.types.rng import Rng
from refjs.support.release_names import NEWEST, REFJS
from sim.deployments.long_work import LONG_WORK_CUES
from sim.faults import LEADER, Cue, Fate, Fault, HandOver
from sim.world.choices import pick_one

ELECTION_MS: Final = 600, 2_000
"""The approximate time range that a cluster with shortened timeouts needs to replace a lost leader."""
CUES_OF_ANY_PLAN: Final = tuple(cue for cue in Cue if cue not in LONG_WORK_CUES)
"""The other cues need the workload of ``long_operations``."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The servers, clients, streams, consumers and time range that generated faults and actions can refer to."""

    servers: tuple[str, ...]
    clients: tuple[str, ...]
    streams: tuple[str, ...]
    consumers: tuple[str, ...]
    """The consumer names, in the form ``stream/consumer``."""
    from_ms: int
    until_ms: int
    joining: tuple[str, ...] = ()
    """The servers that may join the cluster later in the run."""


type FieldGenerator = Callable[[Rng, Scope], object]


def random_subset[T](rng: Rng, choices: Sequence[T]) -> tuple[T, ...]:
    """Return a random non-empty subset of ``choices``, in the original order."""
    chosen = tuple(each for each in choices if rng.below(2))
    return chosen or (pick_one(rng, choices),)


def shuffled[T](rng: Rng, choices: Sequence[T]) -> tuple[T, ...]:
    """Return the elements of ``choices`` in random order."""
    left, order = list(choices), list[T]()
    while left:
        order.append(left.pop(rng.below(len(left))))
    return tuple(order)


def random_log_uniform(rng: Rng, most: int) -> int:
    """Return a random number from 1 to ``most``, with a roughly logarithmic distribution that favours small values."""
    return 1 + rng.below(min(most, 1 << rng.below(most.bit_length() + 1)))


def time_soon_after_fault(rng: Rng, earlier: Sequence[Fault]) -> int:
    """Return a random time just after a recent fault starts or ends, while servers are still reacting to it."""
    before = pick_one(rng, earlier[-3:])
    return before.at_ms + pick_one(rng, (0, before.lasting_ms, before.lasting_ms)) + random_log_uniform(rng, 400) - 1


def repeat_recent_fault(rng: Rng, earlier: Sequence[Fault]) -> Fault:
    """Repeat a recent fault just after it ends, to interrupt the cluster's recovery."""
    before = pick_one(rng, earlier[-3:])
    return msgspec.structs.replace(before, at_ms=before.at_ms + before.lasting_ms + random_log_uniform(rng, 400))


_THEMES: Final = {
    "api": "als",
    "clusters": "acdfilmorst",
    "consumers": "abcdfhlmnoprsuw",
    "errors": "cmps",
    "protocol": "abcehilmnopqrsuvw",
    "recovery": "acdefilmnprstuw",
    "streams": "bcdefilmnprstuw",
}
"""Maps each directory of conformance vectors to the first letters of the vector names in that directory."""


def generate_vector_patterns(rng: Rng, most: int) -> tuple[str, ...]:
    """Return random prefix patterns that select conformance vectors."""
    areas = [pick_one(rng, ("streams", "streams", "consumers", "consumers", "recovery", *_THEMES)) for _ in range(most)]
    return tuple(dict.fromkeys(f"{area}/{pick_one(rng, _THEMES[area])}*" for area in areas))


def _make_choice_generator(*choices: object) -> FieldGenerator:
    return lambda rng, _scope: pick_one(rng, choices)


def _make_size_generator(most: int, least: int = 0) -> FieldGenerator:
    return lambda rng, _scope: least + random_log_uniform(rng, most - least)


def _choose_target_server(rng: Rng, scope: Scope) -> str:
    return pick_one(rng, (LEADER, *scope.servers, *scope.joining))


def _choose_target_servers(rng: Rng, scope: Scope) -> tuple[str, ...]:
    servers = scope.servers + scope.joining
    return pick_one(rng, ((LEADER,), servers, random_subset(rng, servers)))


_KNOWN: Final[Mapping[str, FieldGenerator]] = {
    "at_ms": lambda rng, scope: rng.between(scope.from_ms, scope.until_ms),
    "lasting_ms": lambda rng, _scope: pick_one(rng, (50 + random_log_uniform(rng, 4_000), rng.between(*ELECTION_MS))),
    "target": _choose_target_server,
    "targets": _choose_target_servers,
    "isolated": _choose_target_servers,
    "server": lambda rng, scope: pick_one(rng, scope.servers + scope.joining),
    "to": lambda rng, scope: pick_one(rng, ("", pick_one(rng, scope.servers + scope.joining))),
    "members": lambda rng, scope: random_subset(rng, scope.servers),
    "order": lambda rng, scope: shuffled(rng, scope.servers),
    "back": lambda rng, scope: shuffled(rng, scope.servers),
    "client": lambda rng, scope: pick_one(rng, scope.clients),
    "stream": lambda rng, scope: pick_one(rng, scope.streams),
    "writes": lambda rng, _scope: random_log_uniform(rng, pick_one(rng, (4, 60))),
    "cue": _make_choice_generator(*CUES_OF_ANY_PLAN),
    "fate": _make_choice_generator(*Fate, Fate.TORN),
    "by_ms": lambda rng, _scope: rng.between(-5_000, 5_000),
    "drift_ppm": lambda rng, _scope: rng.between(-300_000, 300_000),
    "loss_ppm": lambda rng, _scope: rng.below(300_000),
    "duplicate_ppm": lambda rng, _scope: rng.below(300_000),
    "jitter_us": _make_size_generator(50_000),
    "step_us": _make_size_generator(5_000),
    "sync_ms": _make_size_generator(2_000),
    "delay_ms": _make_size_generator(1_500),
    "times": _make_choice_generator(1, 1, 2, 5, 10),
    "skip": _make_choice_generator(0, 0, 1, 2, 5),
    "late_ms": _make_choice_generator(0, 0, 0, 1, 3, 20, 100),
    "down_ms": _make_size_generator(1_000, 50),
    "remove_ms": _make_size_generator(6_000),
    "max_storage": _make_size_generator(200_000, 500),
    "max_memory": _make_choice_generator(0, 0, 2_000, 50_000),
    "max_bytes": _make_size_generator(50_000, 500),
    "max_streams": _make_choice_generator(0, 0, 1, 2),
    "max_consumers": _make_choice_generator(0, 0, 1, 2),
    "off": lambda rng, scope: pick_one(rng, ((), (), random_subset(rng, scope.servers))),
    "tags": _make_choice_generator((), (), ("!jetstream",), ("new",)),
    "sync_interval_ms": _make_choice_generator(0, 20, 500),
    "every_ms": _make_choice_generator(5, 20, 20, 50, 50, 200),
    "count": _make_choice_generator(1, 10, 50, 200),
    "batch": _make_size_generator(50),
    "work_ms": _make_choice_generator(0, 0, 1, 20, 300),
    "size": _make_size_generator(12, 1),
    "again_one_in": _make_choice_generator(0, 2, 5),
    "progress_ms": _make_choice_generator(0, 0, 100),
    "headed_one_in": _make_choice_generator(0, 2, 3),
    "nak_one_in": _make_choice_generator(0, 2, 7),
    "nak_delay_ms": _make_choice_generator(0, 2, 100, 600),
    "nak_again": _make_choice_generator(0, 0, 1, 2),
    "term_one_in": _make_choice_generator(0, 0, 5),
    "forget_one_in": _make_choice_generator(0, 0, 5),
    "ignore_one_in": _make_choice_generator(0),
    "again_after_ms": _make_choice_generator(0),
    "keep": _make_choice_generator(0, 0, 1, 10),
    "seq": _make_choice_generator(0),
    "first": _make_size_generator(200),
    "padding": _make_choice_generator(0, 0, 0, 100, 3_000),
    "keys": _make_size_generator(4),
    "subject": lambda _rng, _scope: "",
    "release": _make_choice_generator(REFJS, NEWEST, "2.12.1", "2.10.22", "2.10.21"),
    "vectors": lambda rng, _scope: generate_vector_patterns(rng, 2),
}


_OF_EXPERIMENTS: Final = frozenset({"from_ms", "until_ms", "work_p99_ms", "work_ms_samples", "work_seed", "leaf_node"})
"""The fields that keep their defaults. A random time would silence the client, and there are no leaf nodes."""


class CannotGenerateError(Exception):
    """A required field has neither a generator nor a default value."""


def generate_fault_or_action[S: msgspec.Struct](rng: Rng, kind: type[S], scope: Scope, **given: object) -> S:
    """Return a random instance of a fault or action class.

    Raises ``CannotGenerateError`` if a required field has no generator.
    """
    values = dict(given)
    if kind is HandOver:
        led = pick_one(rng, ("", pick_one(rng, scope.streams), pick_one(rng, scope.consumers or ("",))))
        values["stream"], _, values["consumer"] = led.partition("/")
    elif "consumer" in kind.__struct_fields__ and "consumer" not in given:
        values["stream"], _, values["consumer"] = pick_one(rng, scope.consumers or ("/",)).partition("/")
        if not values["consumer"]:
            raise CannotGenerateError(kind.__name__)
    for field in _list_generated_fields(kind):
        if field.name not in values:
            values[field.name] = _generate_field_value(rng, field, scope)
    return msgspec.convert(values, kind, str_keys=True, strict=False)


def regenerate_one_field[S: msgspec.Struct](rng: Rng, step: S, scope: Scope) -> S:
    """Return a copy of a fault or action with a new random value in one field."""
    field = pick_one(rng, _list_generated_fields(type(step)))
    if field.name in {"client", "consumer", "consumers", "stream", "subject", "ids"}:
        return step
    return msgspec.structs.replace(step, **{field.name: _generate_field_value(rng, field, scope)})


def _list_generated_fields(kind: type[msgspec.Struct]) -> list[msgspec.structs.FieldInfo]:
    return [field for field in msgspec.structs.fields(kind) if field.name not in _OF_EXPERIMENTS]


def _generate_field_value(rng: Rng, field: msgspec.structs.FieldInfo, scope: Scope) -> object:
    if field.name in _KNOWN:
        return _KNOWN[field.name](rng, scope)
    kind = get_args(field.type)[0] if get_origin(field.type) is Annotated else field.type
    if isinstance(kind, type) and issubclass(kind, Enum):
        return pick_one(rng, tuple(kind))
    if kind is bool:
        return rng.below(2) == 0
    if field.required:
        if kind is not int:
            raise CannotGenerateError(field.name)
        return random_log_uniform(rng, 1_000 if field.name.endswith("_ms") else 20)
    default: object = field.default if field.default is not msgspec.NODEFAULT else field.default_factory()
    return (
        random_log_uniform(rng, 2 * default + 2)
        if kind is int and isinstance(default, int) and rng.below(2)
        else default
    )
