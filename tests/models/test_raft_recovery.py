"""After any faults of a small scope a group comes back, and what keeps one from that is found."""

from __future__ import annotations

from dataclasses import replace

import pytest

from refjs.models.explorer import explore
from refjs.models.raft_recovery import Recovery
from refjs.models.raft_scopes import RECOVERIES
from refjs.models.raft_server import Server
from refjs.models.raft_small import RaftModel, Scope
from refjs.raft.config import RaftConfig
from refjs.raft.durable_state import NullStore, Recovered
from refjs.raft.node import Raft
from refjs.types.rng import Rng
from refjs.types.units import ServerId

NAMES = [ServerId(name) for name in "abc"]


@pytest.mark.req("CLU-PUB-004", "CLU-REC-001")
@pytest.mark.parametrize("scope", RECOVERIES, ids=lambda scope: scope.name.partition(":")[0])
@pytest.mark.long
def test_a_group_comes_back_from_every_state(scope: Scope) -> None:
    """Whatever has happened, there is a leader again, every member has its log, and every member has its vote."""
    found = explore(RaftModel(scope), states_max=1_000_000)
    assert (found.complete, found.violation) == (True, None)


def test_a_group_without_a_majority_does_not_come_back() -> None:
    """With two of three servers gone there is no leader; with one of them there is."""
    servers = [_started(name) for name in NAMES]
    assert Recovery(NAMES, absent=(1, 2)).fault(servers) == "L1"
    assert Recovery(NAMES, absent=(1,)).fault(servers) == ""


def _started(name: ServerId) -> Server:
    server = Server(Raft.start(RaftConfig(name, tuple(NAMES)), NullStore(), Recovered(), Rng(0), 0), Recovered(), 0)
    server.take()
    return server


@pytest.mark.long
def test_a_server_that_takes_its_youth_for_a_loss_keeps_the_group_from_coming_back() -> None:
    """One log is damaged, another server has heard of nothing yet and believes it lost its disk: neither votes."""
    loss = next(scope for scope in RECOVERIES if scope.damage)
    violation = explore(RaftModel(replace(loss, is_new_group=False)), states_max=1_000_000).violation
    assert violation is not None
    assert violation.property_id == "L1"
    assert "a finds its log damaged" in violation.steps
