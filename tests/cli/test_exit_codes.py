"""All commands that give a verdict share their exit codes, and the first word of the output agrees with the code."""

import json
import re
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.support.exit_codes import Exit
from sim.checkers.headline import HARMS, choose_exit_code, describe_failure
from sim.checkers.verdict import Kind
from tests.cli.parsers import PARSERS


def test_help_gives_each_verdict_the_same_code_in_every_command() -> None:
    """No help lists another code for a pass, a failure or an inconclusive run."""
    listed = {
        (word, int(code))
        for name, parser in PARSERS.items()
        if name.startswith(("conform", "sim", "models"))
        for code, word in re.findall(r"^  (\d+) +(passed|failed|inconclusive):", parser.format_help(), re.MULTILINE)
    }
    assert listed == {("passed", Exit.PASSED), ("failed", Exit.FAILED), ("inconclusive", Exit.INCONCLUSIVE)}


@pytest.mark.parametrize("kind", [Kind.SAFETY, Kind.LIVENESS, Kind.STUCK])
def test_every_harm_fails_with_code_1_unless_the_run_says_nothing(kind: Kind) -> None:
    """The kind of a violation changes only the words."""
    others = {"simulator": ("inconclusive", 5), "clients": ("inconclusive", 6)}
    for name in HARMS:
        word = describe_failure(kind, [name]).partition(":")[0]
        assert (word, choose_exit_code(kind, [name])) == others.get(name, ("failed", 1))


def test_history_without_evidence_is_inconclusive(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A recorder that has written no operation must not pass a CI job."""
    path = tmp_path / "run.jsonl"
    assert main(["sim", "run", "leader_crash", "--history", str(path)]) == 0
    path.write_text(path.read_text().splitlines()[0])
    capsys.readouterr()
    assert main(["sim", "check", str(path), "--partial", "--json"]) == Exit.INCONCLUSIVE
    assert json.loads(capsys.readouterr().out)["verdict"] == "inconclusive"


@pytest.mark.parametrize(
    ("line", "function"),
    [("sim run leader_crash", "sim.commands.run_command.run"), ("models", "refjs.models.command._explore_in_parallel")],
)
def test_internal_error_gets_one_sentence_and_no_code_of_a_verdict(
    line: str, function: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A traceback would exit with 1, which means that the test failed."""
    monkeypatch.setattr(function, lambda *_, **__: 1 / 0)
    assert main(line.split()) == Exit.INTERNAL_ERROR
    assert re.fullmatch(r"refjs had an internal error .*ZeroDivisionError.*\n", capsys.readouterr().err)
