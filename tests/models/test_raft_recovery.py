"""A Raft group recovers from all faults of a small scope, and bugs that prevent recovery are detected."""

from dataclasses import replace

import pytest

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import NullStore, Recovered
from refjs.core.raft.node import Raft
from refjs.core.types.rng import Rng
from refjs.core.types.units import ServerId
from refjs.models.explorer import explore
from refjs.models.raft_recovery import Recovery
from refjs.models.raft_scopes import RECOVERIES
from refjs.models.raft_server import Server
from refjs.models.raft_small import RaftModel, Scope

NAMES = [ServerId(name) for name in "abc"]


@pytest.mark.req("CLU-PUB-004", "CLU-REC-001")
@pytest.mark.parametrize("scope", RECOVERIES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_group_recovers_from_every_reachable_state(scope: Scope) -> None:
    """From any state, the group elects a leader, and every member gets the leader's log and can vote again."""
    found = explore(RaftModel(scope), states_max=1_000_000)
    assert (found.complete, found.violation) == (True, None)


def test_group_recovers_only_with_a_majority() -> None:
    """No leader is elected if two of three servers are gone, but one is if only one server is gone."""
    servers = [_started(name) for name in NAMES]
    assert Recovery(NAMES, absent=(1, 2)).find_liveness_violation(servers) == "L1"
    assert Recovery(NAMES, absent=(1,)).find_liveness_violation(servers) == ""


def _started(name: ServerId) -> Server:
    server = Server(Raft.start(RaftConfig(name, tuple(NAMES)), NullStore(), Recovered(), Rng(0), 0), Recovered(), 0)
    server.take()
    return server


@pytest.mark.long
def test_new_server_mistaken_for_a_lost_disk_blocks_recovery() -> None:
    """One server has a damaged log, and another is new but believes that it lost its disk, so neither votes."""
    loss = next(scope for scope in RECOVERIES if scope.damage)
    violation = explore(RaftModel(replace(loss, is_new_group=False)), states_max=1_000_000).violation
    assert violation is not None
    assert violation.property_id == "L1"
    assert "a finds its log damaged" in violation.steps
