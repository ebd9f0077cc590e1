"""Every seeded fault."""

from __future__ import annotations

from typing import Final

from sim.mutants import jetstream_mutants, operation_mutants, raft_mutants, stream_mutants, told_mutants

MUTANTS: Final = (
    *raft_mutants.MUTANTS,
    *stream_mutants.MUTANTS,
    *jetstream_mutants.MUTANTS,
    *told_mutants.MUTANTS,
    *operation_mutants.MUTANTS,
)
"""In the order of the table."""
