"""The Raft mutants of the catalogue in their former shape, which tests/models still imports."""

from __future__ import annotations

from typing import Final, final

from sim.mutants.campaign import raft_rules
from sim.mutants.patch import CATALOGUE, Mutant, locate, read_patches
from sim.mutants.triggers import TRIGGERS


@final
class Fault:
    """A mutant under its former name."""

    def __init__(self, mutant: Mutant) -> None:
        patch = mutant.patch
        self.mutant, self.name, self.clients = mutant, patch.alias or patch.name, patch.clients
        self.contested, self.prevotes, self.troubles = patch.contested, patch.prevotes, TRIGGERS.get(patch.trigger)
        self.rules = raft_rules(patch) if patch.switch else None


MUTANTS: Final = [Fault(locate(patch)) for patch in read_patches(CATALOGUE) if patch.scenario == "raft_group"]
