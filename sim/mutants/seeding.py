"""The former name of ``sim.mutants.patch.applied``, which tests/models still imports."""

from __future__ import annotations

from contextlib import AbstractContextManager

from sim.mutants.patch import applied
from sim.mutants.raft_mutants import Fault


def planted(fault: Fault) -> AbstractContextManager[None]:
    """Apply the mutant for the duration of the block."""
    return applied(fault.mutant)
