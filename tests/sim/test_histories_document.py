"""docs/study-failures/histories.md describes the format of histories correctly."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.checkers.catalogue import check_history
from sim.checkers.headline import describe_result
from sim.checkers.verdict import Kind
from sim.histories.history import load

PAGE = (Path(__file__).parents[2] / "docs" / "study-failures" / "histories.md").read_text()


def test_documented_example_gets_the_documented_verdict(tmp_path: Path) -> None:
    """The minimal example is a valid history, and gets the verdicts that the page shows."""
    output, example = re.findall(r"```(?:json|console)\n(.*?)```", PAGE, flags=re.DOTALL)[:2]
    (tmp_path / "history.jsonl").write_text(example)

    result = check_history(load(tmp_path / "history.jsonl"))

    said = [f"{v.property_id}: {finding}" for v in result.verdicts for finding in v.findings]
    assert [describe_result(result), *said] == output.splitlines()[1:]


def test_example_history_is_flagged_for_lost_messages(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The page's program records a history, and the checkers find the messages that its list has lost."""
    (program,) = re.findall(r"```python\n(.*?)```", PAGE, flags=re.DOTALL)
    seeded = program.replace("stored, history", "random.seed(1)\nstored, history", 1)
    done = subprocess.run([sys.executable, "-c", seeded], capture_output=True, text=True, check=True)
    (tmp_path / "list.jsonl").write_text(done.stdout)

    assert main(["sim", "check", str(tmp_path / "list.jsonl")]) == 1
    assert "of p1 are lost on every server" in capsys.readouterr().out


def test_loss_is_not_checked_without_observed_records(tmp_path: Path) -> None:
    """Without the records of what the servers hold, the minimal example violates nothing."""
    example = re.findall(r"```json\n(.*?)```", PAGE, flags=re.DOTALL)[0]
    lines = [line for line in example.splitlines() if '"observed"' not in line]
    (tmp_path / "history.jsonl").write_text("\n".join(lines))

    result = check_history(load(tmp_path / "history.jsonl"))

    assert result.kind is Kind.OK
    assert next(verdict.label for verdict in result.verdicts if verdict.property_id == "P3") == "not checked"


BEGAN = '{"type":"began","scenario":"x","seed":0,"servers":["n1"],"clients":["p1"]}'
INVOKED = '{"type":"invoked","at":5,"client":"p1","operation":1,"stream":"S","value":"a"}'
COMPLETED = '{"type":"completed","at":7,"client":"p1","operation":1,"outcome":"unknown"}'


@pytest.mark.parametrize(
    ("lines", "says"),
    [
        ([], " is empty: a history must start with a `began` record"),
        ([INVOKED, COMPLETED], ", line 1: a history must start with a `began` record"),
        ([BEGAN, BEGAN], ", line 2: only the first line can be a `began` record"),
        ([BEGAN, INVOKED, INVOKED], ", line 3: the operation number 1 is already in use"),
        ([BEGAN, INVOKED, COMPLETED, INVOKED], ", line 4: the operation number 1 is already in use"),
        ([BEGAN, COMPLETED, INVOKED], ", line 2: operation 1 is completed before it began"),
        ([BEGAN, INVOKED, COMPLETED, COMPLETED], ", line 4: operation 1 is already completed"),
        (
            [BEGAN, INVOKED, COMPLETED.replace("7", "4")],
            ", line 3: operation 1 is completed at 4, before it began",
        ),
    ],
)
def test_a_history_that_contradicts_itself_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], lines: list[str], says: str
) -> None:
    """The page's rules for the first line and for operations are enforced, and the error names the line."""
    path = tmp_path / "history.jsonl"
    path.write_text("".join(f"{line}\n" for line in lines))

    assert main(["sim", "check", str(path)]) == 2
    assert capsys.readouterr().err == f"refjs sim: {path}{says}\n"
