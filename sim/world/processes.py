"""The public name of a run's SimPy environment."""

import simpy

from sim.world.world import World


def Environment(world: World) -> simpy.Environment:  # noqa: N802 - the manual shows it as a class
    """Return the SimPy environment of a run, which is the ``world`` that a scenario's ``deploy`` gets."""
    return world
