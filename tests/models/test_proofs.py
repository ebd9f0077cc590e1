"""The theorems hold, none is vacuous, and a failed proof becomes a vector."""

import json
import re
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

from refjs.cli.main import main as run_refjs
from refjs.models import command
from refjs.models.__main__ import main
from refjs.models.injection import CodeChange, inject_changes
from refjs.models.proofs import findings, invariant, report, steps
from refjs.models.proofs.bugs import BUGS, Bug
from refjs.models.proofs.histories import search_history
from refjs.models.proofs.prover import check_obligation, list_obligations
from refjs.models.proofs.scopes import SCOPES
from refjs.models.proofs.theorems import THEOREMS
from tests.compiled_core import needs_interpreted_core

pytestmark = needs_interpreted_core

ROOT = Path(__file__).parents[2]


@pytest.fixture
def in_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run the obligations in this process, so that they see its injected bugs."""
    monkeypatch.setattr(report, "run_in_workers", lambda calls, *_, **__: [call() for call in calls])


@pytest.mark.req("CON-ACK-010", "CON-ACK-012", "CON-DLV-003", "CON-DLV-007", "CON-POS-011")
@pytest.mark.req("STR-RET-001", "STR-RET-005")
@pytest.mark.req("STR-SEQ-001", "STR-LIM-001", "STR-LIM-004", "STR-LIM-010", "STR-DUP-001", "STR-DUP-002")
@pytest.mark.parametrize("messages", [pytest.param(1, marks=pytest.mark.long), pytest.param(3, marks=pytest.mark.slow)])
def test_every_theorem_holds_and_every_old_bug_breaks_one(messages: int, capsys: pytest.CaptureFixture[str]) -> None:
    """The exit code also says that a path has reached every claim."""
    code = main(["prove", "--messages", str(messages)])
    held = f"all {len(THEOREMS)} theorems hold with --messages {messages}"
    assert capsys.readouterr().out.splitlines()[-1] == f"ok: {held}, and all {len(BUGS)} injected bugs were detected"
    assert code == 0


@pytest.mark.long
def test_a_stand_in_that_hides_a_bug_is_noticed() -> None:
    """The sampled paths are repeated on the code that the stand-in has replaced."""
    obligation = list_obligations(2)["ack all: Delete"]
    bug = CodeChange("refjs.core.consumer.pending", "PendingSet.add", "self._highest < seq", "self._highest > seq")

    assert not check_obligation(obligation).obstacle
    with inject_changes([bug]):
        assert "a stand-in is wrong" in check_obligation(obligation).obstacle


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_an_old_bug_becomes_a_vector_that_only_a_faulty_server_fails(bug: Bug, tmp_path: Path) -> None:
    """The core and the reference agree about the bug, so only the theorem has noticed it."""
    outcome = findings.refute_bug(BUGS.index(bug), searches=True)
    assert steps.AGREEMENT not in [each.theorem for each in outcome.result.counterexamples]
    (finding,) = outcome.findings
    assert finding.is_confirmed
    (tmp_path / "vector.json").write_text(json.dumps(finding.vector))
    words = ["conform", "run", "--server", "in-process", "--file", str(tmp_path / "vector.json")]

    assert run_refjs(words) == 0
    with inject_changes(bug.changes):
        assert run_refjs(words) == 1


@pytest.mark.usefixtures("in_process")
@pytest.mark.long
def test_a_failed_proof_prints_its_history_and_saves_a_vector(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Here the core forgets an ID too early."""
    with inject_changes(
        [
            CodeChange(
                "refjs.core.stream.stream",
                "Stream._remember",
                "seq, timestamp)\n\n    def roll",
                "seq, 1)\n\n    def roll",
            )
        ]
    ):
        assert main(["prove", "--messages", "1", "--scope", "duplicates", "--vectors", str(tmp_path)]) == 1
    printed = capsys.readouterr().out
    assert "This history breaks it too" in printed
    assert printed.splitlines()[-1].startswith("FAILED: duplicates: Publish breaks ")
    assert run_refjs(["conform", "validate", str(tmp_path / "duplicates-publish.json")]) == 0


@pytest.mark.usefixtures("in_process")
@pytest.mark.long
def test_a_weak_invariant_gives_a_counterexample_without_a_history(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """No history leaves a message in a work queue after its ack."""
    monkeypatch.setattr(invariant, "describe_retention", lambda *_: iter(()))
    monkeypatch.setattr(findings, "search_history", lambda scope, theorem: search_history(scope, theorem, 100))

    assert main(["prove", "--messages", "1", "--scope", "work queue"]) == 1
    assert "No history was found that breaks it." in capsys.readouterr().out


def test_a_claim_whose_premise_never_holds_is_reported() -> None:
    """Deletions alone reach the theorem about deletions, and not the one about purges."""
    unreached = report.list_unreached_claims([check_obligation(list_obligations(1)["keys: Delete"])])
    names = {each.partition(",")[0] for each in unreached}
    assert "a_purge_removes_exactly_what_it_selects" in names
    assert "a_delete_removes_exactly_its_message" not in names


@pytest.mark.usefixtures("in_process")
@pytest.mark.long
def test_an_invariant_that_no_state_satisfies_does_not_pass(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """An obligation without a path proves nothing."""
    monkeypatch.setattr(invariant, "describe_operation", lambda *_: iter([False]))

    assert main(["prove", "--messages", "1", "--scope", "keys", "--json"]) == 6
    assert "keys: Publish: no path" in json.loads(capsys.readouterr().out)["doubts"]


def test_a_missing_solver_is_explained(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """The message names the extra."""
    monkeypatch.setattr(command, "find_spec", lambda _name: None)

    assert main(["prove"]) == 2
    assert "refjs models prove needs the [proofs] extra" in capsys.readouterr().err


@pytest.mark.long
def test_the_theorems_and_the_model_checker_need_no_solver() -> None:
    """The catalogue imports the theorems."""
    program = "import sys; sys.modules['z3'] = None; import refjs.models.proofs.theorems, refjs.models.command"
    subprocess.run([sys.executable, "-c", program], check=True, cwd=ROOT)


@pytest.mark.long
def test_a_worker_imports_the_source_of_a_compiled_module(tmp_path: Path) -> None:
    """Python would prefer the extension module, which is unusable here."""
    (tmp_path / "package").mkdir()
    for name, text in {"__init__.py": "", "core.py": "KIND = 'source'", f"core{EXTENSION_SUFFIXES[0]}": ""}.items():
        (tmp_path / "package" / name).write_text(text)
    start = f"import sys; sys.path.append({str(tmp_path)!r}); from refjs.models.workers import prefer_python_sources; "
    codes = [
        subprocess.run([sys.executable, "-c", f"{start}{call}import package.core"], check=False, cwd=ROOT).returncode
        for call in ("", "prefer_python_sources('package'); ")
    ]
    assert codes == [1, 0]


def test_the_page_lists_exactly_the_theorems_and_the_scopes() -> None:
    """Each theorem has its sentence and its properties there, and each property exists."""
    page = (ROOT / "docs" / "internals" / "proofs.md").read_text()
    catalogue = (ROOT / "docs" / "spec" / "properties.md").read_text()

    rows = re.findall(r"^\| ((?:[A-Z]\d+(?:, )?)+) \| (.*) \|$", page, re.MULTILINE)
    assert rows == [(", ".join(each.property_ids), each.sentence) for each in THEOREMS]
    assert re.findall(r"^\| `([a-z ]+)` \|", page, re.MULTILINE) == [each.name for each in SCOPES]
    assert all(f"\n| {name} |" in catalogue for each in THEOREMS for name in each.property_ids)
