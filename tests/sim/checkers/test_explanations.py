"""Every violation names a request, the expected result, the time and the actual result."""

import ast
from pathlib import Path
from typing import Final, get_args, get_type_hints

import pytest

import sim
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import Kind, verdict_from_findings
from sim.histories.records import Failed, Mark, Marked
from sim.scenarios.run_checks import check_run
from tests.sim.checkers.property_cases import CASES, given
from tests.sim.histories import SECOND, history, unexplained, verdict

SIM: Final = Path(sim.__file__).parent
TAKES_TEXT_AS_IT_IS: Final = {
    "checkers/verdict.py": 1,  # ``violation`` itself
    "deployments/leafnodes/deliveries.py": 1,  # violations that were built during the run, and stored in its history
    "deployments/flow/deployment.py": 1,  # the same
    "scenarios/run_checks.py": 2,  # the messages of a user's checker and of a user's application
}


@pytest.mark.parametrize("property_id", PROPERTY_IDS)
def test_each_checker_explains_its_violation(property_id: str) -> None:
    """The violation of each property has all four parts, and shows no Python object."""
    (case,) = [each for each in CASES if each.property_id == property_id]
    found = verdict(property_id, *case.bad)

    assert found.findings
    assert unexplained(found) == []
    assert not any(mark in finding for finding in found.findings for mark in ("Terms(", "object at 0x", "None"))


def test_finding_without_expected_and_actual_counts_as_unexplained() -> None:
    """The check that the other tests rely on can fail."""
    bare = verdict_from_findings("P1", "", ["the script leaves its text at some step"], examined=1)  # type: ignore[list-item]

    assert unexplained(bare) == list(bare.findings)


def test_every_checker_builds_findings_with_the_shared_helper() -> None:
    """``verdict_from_findings`` accepts only a ``Finding``, and no checker makes one without ``violation``."""
    casts: dict[str, int] = {}
    for path in SIM.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        if "verdict_from_findings(" not in text and "Verdict(" not in text:
            continue
        names = [getattr(node.func, "id", "") for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call)]
        assert "Verdict" not in names or path.name == "verdict.py", f"{path} must call verdict_from_findings"
        if "Finding" in names:
            casts[path.relative_to(SIM).as_posix()] = names.count("Finding")

    assert casts == TAKES_TEXT_AS_IT_IS


@pytest.mark.parametrize("what", get_args(get_type_hints(Failed)["what"]))
def test_crashed_or_stuck_run_is_explained_in_the_same_form(what: str) -> None:
    """An exception, a stuck simulation and a failed setup are reported in the same form as any violation."""
    (found,) = check_run(history(Failed(SECOND, what, ("it broke",)))).verdicts  # type: ignore[arg-type]

    assert found.kind is not Kind.OK
    assert unexplained(found) == []
    assert found.findings[0].endswith("at 1.000 s, it broke")


def test_timestamps_that_go_backwards_are_reported_with_the_clock_faults() -> None:
    """A clock fault is the likely cause, so the violation names it. Without one, it does not mention clocks."""
    backwards = given(1, 5 * SECOND, stored=4 * SECOND), given(2, 6 * SECOND, stored=SECOND)
    jump = Marked(2 * SECOND, Mark.STRUCK, "n2", detail="clock set by -3000 ms")
    healed = Marked(3 * SECOND, Mark.MENDED, "n2", detail="clock")

    (finding,) = verdict("P13", jump, healed, *backwards).findings

    assert finding.endswith("3,000.000 ms earlier; the run had 1 clock fault (n2's clock set by -3000 ms at 2.000 s)")
    assert "clock" not in verdict("P13", *backwards).findings[0]
