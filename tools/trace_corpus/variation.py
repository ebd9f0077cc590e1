"""Makes new traces: from the generator, by mutating a trace, and by splicing two."""

from collections.abc import Sequence
from hashlib import blake2b
from random import Random
from typing import Final

import msgspec

from refjs.conform.environments import ending, settings
from refjs.conform.environments.replaying import Replay, list_interruptible_positions
from refjs.conform.generator import generate, values
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.themes import draw_theme
from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.levels import needs_global_subjects
from refjs.conform.traces.builder import Case, Object
from refjs.conform.traces.replication import map_stream_config
from refjs.conform.traces.trace import REST, Request, Step, Trace
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.types.release_behaviour import DEFAULT

TITLE: Final = "Every response matches the reference."
_STEPS_MAX: Final = 70
_MS_MAX: Final = 9_000
_TIMED_MS_MAX: Final = 5_000
_UNTIMED: Final = {**generate.CONSUMERS, Option.TIME: False, Option.LONG: False, Option.CLIENTS: False}
_KEPT_IN_STREAMS: Final = ("name", "subjects", "mirror", "sources", "sealed", "storage", "num_replicas", "placement")
_KEPT_IN_CONSUMERS: Final = ("name", "durable_name", "deliver_subject", "direct", "sourcing", "replay_policy")


def name_trace(trace: Trace) -> Case:
    """Return a case whose name depends only on its steps, so that a renewal keeps the entries of baselines valid."""
    return Case(f"corpus/{blake2b(msgspec.json.encode(trace), digest_size=5).hexdigest()}", TITLE, (), trace)


def can_vary(trace: Trace) -> bool:
    """Return whether a trace is short, uses the generator's main stream, and does not depend on time."""
    creates = any(isinstance(step, Request) and step.subject.endswith("STREAM.CREATE.%S") for step in trace.steps)
    is_plain = restart_or_timing_requirement(trace) is Need.NOTHING and not settings.starts_short_timer(trace)
    return creates and is_plain and len(trace.steps) < _STEPS_MAX and not needs_global_subjects(trace)


def depends_on_timers(trace: Trace) -> bool:
    """Return whether a timer can fire while the trace is played."""
    return restart_or_timing_requirement(trace) is Need.TIME or settings.starts_short_timer(trace)


def is_quick(trace: Trace) -> bool:
    """Return whether a trace ends long before the default timers of a server. A timed one is played in real time."""
    is_timed = restart_or_timing_requirement(trace) is not Need.NOTHING
    return len(trace.steps) < 3 * _STEPS_MAX and trace.end < (_TIMED_MS_MAX if is_timed else _MS_MAX)


def draw_trace(chance: Random, parents: Sequence[Trace]) -> Trace:
    """Return a new trace. The later ones of ``parents`` are newer, and are varied more often."""
    seed, theme = chance.getrandbits(48), draw_theme(chance)
    if not parents or chance.random() < 0.4:  # noqa: PLR2004
        fixed = {**generate.ANY_SERVER, Option.TIME: chance.random() < 0.2}  # noqa: PLR2004
        return generate.generate_trace(seed, 0, fixed, DEFAULT, theme).trace
    draft = Draft(seed, 0, DEFAULT, _UNTIMED, theme)
    first, second = (parents[int(len(parents) * chance.random() ** 0.5)] for _ in range(2))
    chance.choice((_insert_operations, _insert_operations, _change_settings, _splice))(draft, first, second)
    return draft.trace()


def _insert_operations(draft: Draft, trace: Trace, _: Trace) -> None:
    operations, replay = generate.list_enabled_operations(draft), Replay(draft, trace)
    for position in sorted(draft.chance.choices(list_interruptible_positions(trace), k=draft.pick(1, 2, 3))):
        replay.add_steps_before(position)
        for _ in range(draft.pick(1, 2, 4, 8)):
            generate.add_random_operation(draft, operations)
    _add_remaining_steps(draft, replay, trace)


def _change_settings(draft: Draft, trace: Trace, _: Trace) -> None:
    of_streams = values.change_fields(draft, STREAM_CONFIG, {}, 0.3, _KEPT_IN_STREAMS) if draft.happens(0.6) else {}
    of_consumers: Object = {}
    if not of_streams or draft.happens(0.3):
        of_consumers = values.change_fields(draft, CONSUMER_CONFIG, {}, 0.3, _KEPT_IN_CONSUMERS)

    def rewrite(step: Step) -> list[Step]:
        step = map_stream_config(step, lambda config: config | of_streams)
        return [settings.map_consumer_config(step, lambda config: config | of_consumers)]

    Replay(draft, trace, rewrite).add_steps_before(len(trace.steps))


def _splice(draft: Draft, head: Trace, tail: Trace) -> None:
    Replay(draft, head).add_steps_before(draft.pick(*list_interruptible_positions(head)[-len(head.steps) // 2 :]))
    start = draft.pick(*list_interruptible_positions(tail)[: len(tail.steps) // 2 + 1])
    rest = Trace(steps=tail.steps[start:], end=tail.end)
    _add_remaining_steps(draft, Replay(draft, rest), rest)


def _add_remaining_steps(draft: Draft, replay: Replay, trace: Trace) -> None:
    """Add steps that were drawn for another state, in which there may have been no mirror to wait for."""
    for position in list_interruptible_positions(trace):
        if position > replay.position:
            replay.add_steps_before(position)
            if not draft.steps or not getattr(draft.steps[-1], "lane", "").startswith((REST, "info", "get")):
                ending.wait_for_copies(draft)
