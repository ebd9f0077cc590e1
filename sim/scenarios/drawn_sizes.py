"""Draws the sizes of a generated plan: those of its servers, and those of its payloads."""

from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from sim.plans.actions import Publish, Vary
from sim.plans.plan import Plan, with_small_sizes
from sim.world.choices import pick_one
from sim.world.setup import ALL_SIZES, SizeGroup

_PADDINGS: Final = (0, 0, 100, 700)
"""With small sizes, the largest of these payloads exceeds a block and a write."""


def draw_small_sizes(rng: Rng) -> tuple[SizeGroup, ...]:
    """Return no group for half of the runs, every group for a quarter, and a random selection for the rest."""
    some = tuple(group for group in ALL_SIZES if rng.below(2))
    return pick_one(rng, ((), (), ALL_SIZES, some))


def with_drawn_sizes(rng: Rng, plan: Plan) -> Plan:
    """Return the plan with random sizes for its servers."""
    return with_small_sizes(plan, draw_small_sizes(rng))


def with_drawn_sizes_and_payloads(rng: Rng, plan: Plan) -> Plan:
    """Do what ``with_drawn_sizes`` does, and give a random padding to each publisher that has none."""
    plan = with_drawn_sizes(rng, plan)
    clients = tuple(
        replace(each, padding=each.padding or pick_one(rng, _PADDINGS)) if isinstance(each, Publish | Vary) else each
        for each in plan.clients or ()
    )
    return replace(plan, clients=clients)
