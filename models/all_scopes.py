"""The list of scopes (bounded configurations) that ``refjs models`` checks, and the model for each scope."""

from collections.abc import Callable
from typing import Final

from refjs.models import (
    membership_small,
    metadata_small,
    pull_small,
    raft_recovery,
    raft_scopes,
    raft_small,
    replicas_small,
)
from refjs.models.explorer import Exploration, Progress, explore, ignore_progress
from refjs.models.injection import inject_changes
from refjs.models.raft_small import RaftModel, Scope

type EveryScope = Scope | membership_small.Scope | replicas_small.Scope | pull_small.Scope | metadata_small.Scope

SCOPES: Final[tuple[EveryScope, ...]] = (
    *raft_scopes.SCOPES,
    *raft_scopes.RECOVERIES,
    *membership_small.SCOPES,
    *replicas_small.SCOPES,
    *pull_small.SCOPES,
    *metadata_small.SCOPES,
)
LARGE_SCOPES: Final[tuple[EveryScope, ...]] = (
    *raft_scopes.LARGE_SCOPES,
    *replicas_small.LARGE_SCOPES,
    *pull_small.LARGE_SCOPES,
    *metadata_small.LARGE_SCOPES,
)
MUTANTS: Final[tuple[tuple[EveryScope, str], ...]] = (
    *((mutant.scope, mutant.property_id) for mutant in raft_scopes.MUTANTS),
    *((mutant, "R9") for mutant in membership_small.MUTANTS),
    *replicas_small.MUTANTS,
    *((mutant, "C5") for mutant in pull_small.MUTANTS),
    *metadata_small.MUTANTS,
)
"""The scopes with an injected bug, each paired with the ID of the property that the bug violates."""
PROPERTIES: Final = {
    name: meaning
    for model in (
        metadata_small,
        pull_small,
        replicas_small,
        membership_small,
        raft_recovery,
        raft_small,
    )
    for name, meaning in model.PROPERTY_IDS.items()
}
"""A description of each checked property, keyed by its ID in the property catalogue."""


def changes_code(scope: EveryScope) -> bool:
    """Return whether ``scope`` injects its bug into the source of the core, which must then be interpreted."""
    return isinstance(scope, pull_small.Scope) and bool(scope.bug)


def run_exploration(
    scope: EveryScope, *, states_max: int, on_progress: Callable[[Progress], None] = ignore_progress
) -> Exploration:
    """Explore ``scope``, and stop after about ``states_max`` states."""
    match scope:
        case Scope():
            return explore(RaftModel(scope), states_max=states_max, on_progress=on_progress)
        case membership_small.Scope():
            return explore(membership_small.MembershipModel(scope), states_max=states_max, on_progress=on_progress)
        case replicas_small.Scope():
            return explore(replicas_small.ReplicasModel(scope), states_max=states_max, on_progress=on_progress)
        case pull_small.Scope():
            with inject_changes(scope.bug):
                return explore(pull_small.PullsModel(scope), states_max=states_max, on_progress=on_progress)
        case metadata_small.Scope():
            return explore(metadata_small.MetadataModel(scope), states_max=states_max, on_progress=on_progress)


def qualified_scope_name(scope: EveryScope) -> str:
    """Return the name of ``scope``, prefixed with the name of its model unless the model is Raft."""
    match scope:
        case Scope():
            return scope.name
        case membership_small.Scope():
            return f"members, {scope.name}"
        case replicas_small.Scope():
            return f"group, {scope.name}"
        case pull_small.Scope():
            return f"pulls, {scope.name}"
        case metadata_small.Scope():
            return f"metadata, {scope.name}"
