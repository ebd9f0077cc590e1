"""The full conformance pass, which runs every vector and every recorded trace once on fault-free servers.

A wrong response often appears in only one of thousands of conformance cases. Choosing conformance cases at random would
repeat many cases before reaching the one that fails.
"""

from collections.abc import Sequence
from itertools import islice
from typing import Final

from refjs.core.types.rng import Rng
from sim.plans.actions import Play
from sim.plans.plan import Plan
from sim.scenarios.drawn_sizes import with_drawn_sizes
from sim.scenarios.fuzz import single_vector_plan
from sim.scenarios.plan_generator import FAULT_FREE_MS
from sim.world.setup import Setup, Weather

_TALKING: Final = "vectors"
_PLAYING: Final = "traces"
_TOGETHER: Final = 40
"""The number of conformance traces in one plan.

More traces per plan would make a failing plan slower to shrink. With fewer traces per plan, most of the time would be
spent starting servers.
"""
_BETWEEN_MS: Final = 500
_ALONE: Final = Setup(1, 50_000, Weather(10_000), quicker=8)
"""A single server with shortened timeouts.

The checkers ignore responses until the election deadline has passed, and shortened timeouts make that deadline earlier.
"""


def conformance_plans(rng: Rng, scenarios: Sequence[str] = (_TALKING, _PLAYING)) -> list[Plan]:
    """Return the plans of the full conformance pass that belong to ``scenarios``, in random order."""
    plans = [
        *(plans_for_vectors() if _TALKING in scenarios else ()),
        *(_build_trace_plans(rng) if _PLAYING in scenarios else ()),
    ]
    return sorted(plans, key=lambda _plan: rng.next64())


def plans_for_vectors() -> list[Plan]:
    """Return a plan for each conformance vector."""
    from sim.clients.vector_client import vectors_expected_to_pass  # noqa: PLC0415 - reading the corpus takes a second

    return [single_vector_plan(entry.vector.id, len(entry.vector.servers) or 1) for entry in vectors_expected_to_pass()]


def _build_trace_plans(rng: Rng) -> list[Plan]:
    from sim.traces.adaptation import list_recorded_traces  # noqa: PLC0415 - generating all cases takes seconds

    named_traces, plans = iter(sorted(list_recorded_traces(), key=lambda _: rng.next64())), list[Plan]()
    while some := list(islice(named_traces, _TOGETHER)):
        playing = Play(FAULT_FREE_MS, "x1", tuple(named.name for named in some), replicas=1)
        end_ms = 3 * FAULT_FREE_MS + sum(named.trace.end + _BETWEEN_MS for named in some)
        plan = Plan(1, end_ms, (), (playing,), _ALONE, _PLAYING, rng.below(1 << 32))
        plans.append(with_drawn_sizes(rng, plan))
    return plans
