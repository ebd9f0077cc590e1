"""A leader is checked against the votes that it received in its term."""

from sim import SCENARIOS, run
from sim.checkers.evidence import collect
from sim.checkers.leadership import check_election_safety
from sim.histories.records import Elected
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import apply_mutants


def test_leader_elected_without_a_quorum_is_flagged() -> None:
    """A candidate that miscounts its votes is flagged at once, whereas two leaders in one term would take luck."""
    hasty = next(
        each
        for each in generate_module_mutants("refjs.core.raft.election")
        if each.operator == "early return left out" and each.function == "_count"
    )
    assert not any(each.lacks for each in run(SCENARIOS["raft_fuzz"], 1).history.of(Elected))

    with apply_mutants(hasty):
        done = run(SCENARIOS["raft_fuzz"], 1)

    hasty_leader = next(each for each in done.history.of(Elected) if each.lacks)
    findings = check_election_safety(collect(done.history)).findings
    finding = next(each for each in findings if "quorum" in each)
    assert f"{hasty_leader.server} became leader" in finding
    assert finding.endswith("short of a quorum")
