"""A correct server that only looks foreign passes, and one harmful change gives one finding with the right rule."""

import json
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.cli.main import main
from refjs.testing.peer import RealServer
from tests.conform.foreign import HARMFUL, HARMLESS, NO_JETSTREAM, Change, Proxy, disguise_in_process

COSMETIC: Final = [change for change in HARMLESS.values() if change is not NO_JETSTREAM]


def _run(folder: Path, *words: str) -> tuple[int, dict[str, Any]]:
    code = main(["conform", "run", *words, f"--json={folder / 'report.json'}"])
    return code, json.loads((folder / "report.json").read_text())


def _harmful(report: dict[str, Any]) -> list[str]:
    """Return the rule of each finding that fails the run."""
    return [each["rules"][0]["id"] for each in report["deviations"]]


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param(COSMETIC, id="all together", marks=pytest.mark.long),
        pytest.param([*COSMETIC, NO_JETSTREAM], id="all together, without JetStream"),
        *(pytest.param([change], id=name, marks=pytest.mark.slow) for name, change in HARMLESS.items()),
    ],
)
def test_harmless_changes_fail_nothing(changes: list[Change], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No vector fails and no level is blocked."""
    disguise_in_process(monkeypatch, *changes)
    code, report = _run(tmp_path, "in-process", "--jobs=1")
    assert (code, _harmful(report), report["scorecard"]["percent"]) == (0, [], 100)
    passed = [row for row in report["scorecard"]["levels"] if row["result"] == "pass"]
    assert len(passed) == (2 if NO_JETSTREAM in changes else 9)


@pytest.mark.parametrize(
    "every_level", [pytest.param(False, marks=pytest.mark.long), pytest.param(True, marks=pytest.mark.slow)]
)
@pytest.mark.parametrize("name", HARMFUL)
def test_a_harmful_change_gives_one_finding(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, every_level: bool
) -> None:
    """The finding cites the violated rule, although the server also looks foreign in every harmless way."""
    change = HARMFUL[name]
    disguise_in_process(monkeypatch, change, *COSMETIC)
    levels = [] if every_level else ["--level=core,headers" if change.rule.startswith("PRO-") else "--level=streams"]
    code, report = _run(tmp_path, "in-process", "--jobs=1", *levels)
    assert (code, _harmful(report)) == (1, [change.rule])


@pytest.mark.peer
@pytest.mark.slow
def test_generated_vectors_tolerate_a_foreign_nats_server(nats_server_binary: Path, tmp_path: Path) -> None:
    """The proxy in front of the released server fails no generated vector of a sample."""
    with RealServer(binary=nats_server_binary) as server, Proxy(server.url, *COSMETIC) as proxy:
        code, report = _run(tmp_path, proxy.url, "--vector=*/*00")
    assert (code, _harmful(report)) == (0, [])
    assert report["counts"]["deviates"] > 50
