"""The simulator's operator mode: servers catch up with account changes, and the checker notices if they do not."""

import pytest

from refjs.core.broker.clients.claim_ledger import ClaimLedger
from refjs.core.cluster.accounts.claim_sync import ClaimSync
from sim.checkers.verdict import Verdict
from sim.faults import Kill
from sim.histories.records import AccountChangeSent, LoginTried
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from tests.compiled_core import needs_interpreted_core
from tests.sim.raft_runs import failed

SCENARIO = SCENARIOS["operator_mode"]
MISSES_CHANGES = Plan(40_000, 52_000, (Kill(18_000, 22_000, "n2"),), clients=())
SEED = 19
"""A seed in which an account that was open before the kill is deleted while the server is down."""


def accounts(outcome: Run) -> Verdict:
    """Return the verdict on the account changes."""
    return next(verdict for verdict in outcome.result.verdicts if verdict.property_id == "accounts")


@pytest.mark.req("PRO-AUT-019", "PRO-AUT-021", "CLU-ACC-001")
@pytest.mark.long
def test_servers_catch_up_under_faults() -> None:
    """All properties hold, in a run that has every kind of change and both admitted and refused logins."""
    outcome = run(SCENARIO, 2)

    assert failed(outcome) == []
    assert {each.change for each in outcome.history.of(AccountChangeSent)} == {"open", "close", "revoke", "delete"}
    assert {bool(each.error) for each in outcome.history.of(LoginTried)} == {False, True}


@pytest.mark.long
@needs_interpreted_core
@pytest.mark.parametrize(("owner", "method"), [(ClaimSync, "receive"), (ClaimLedger, "apply_remote_deletion")])
def test_the_checker_detects_a_stale_server(monkeypatch: pytest.MonkeyPatch, owner: type, method: str) -> None:
    """If servers do not synchronize at all, or do not synchronize deletions, the restarted server admits a user."""
    assert accounts(run(SCENARIO, SEED, MISSES_CHANGES)).ok
    monkeypatch.setattr(owner, method, lambda *_: False)

    assert any("n2 admitted" in finding for finding in accounts(run(SCENARIO, SEED, MISSES_CHANGES)).findings)
