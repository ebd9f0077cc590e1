"""The JavaScript vector runner gives the same verdicts as ``refjs conform run``.

docs/test-an-implementation/vectors.md therefore suffices to write a runner.
"""

import json
import subprocess
from itertools import islice
from pathlib import Path
from typing import Final

import pytest

from refjs.conform import corpus
from refjs.conform.reports.as_vector import convert_to_vector
from refjs.conform.traces.builder import has_pause
from refjs.conform.traces.stored import read_named_cases
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.conform.spoiled_vectors import expectations, spoiled
from tests.support.toolchains import node

pytestmark = [pytest.mark.interop, pytest.mark.peer]

RUNNER: Final = corpus.VECTORS.parent / "runner.mjs"
_SECONDS: Final = 300
_EACH: Final = 50


def run(url: str, *words: str) -> tuple[int, list[str]]:
    """Return the exit code of the runner and the lines that it printed."""
    done = subprocess.run(
        [node(), str(RUNNER), url, *words], capture_output=True, text=True, timeout=_SECONDS, check=False
    )
    return done.returncode, (done.stdout + done.stderr).splitlines()


@pytest.mark.parametrize("server", [RefjsServer, RealServer])
def test_both_servers_pass_every_vector(server: type[ServerProcess]) -> None:
    """Both servers pass all vectors that apply to them."""
    with RefjsServer("--release", "2.15.4") if server is RefjsServer else server() as target:
        code, lines = run(target.url)
    assert (code, len(lines)) == (0, 1), lines
    assert lines[0].endswith("'not met': 0 }")


@pytest.mark.parametrize("server", [RefjsServer, RealServer])
def test_both_servers_pass_generated_vectors(server: type[ServerProcess], tmp_path: Path) -> None:
    """Both servers give the reference's responses in a sample of generated stream cases that need no clock."""
    for number, case in enumerate(islice(read_named_cases(), 0, None, _EACH)):
        if case.rules[0].startswith("STR-") and not has_pause(case.trace):
            (tmp_path / f"{number}.json").write_text(json.dumps(convert_to_vector(case)))
    with server() as target:
        code, lines = run(target.url, str(tmp_path))
    assert (code, len(lines)) == (0, 1), lines


def test_vector_with_a_wrong_expectation_fails(tmp_path: Path) -> None:
    """A vector fails if its last expected value is replaced with another."""
    count = 0
    for path in sorted(corpus.VECTORS.glob("*/*.json")):
        vector = json.loads(path.read_text())
        positions = list(expectations(vector["steps"], []))
        if positions:
            (tmp_path / f"{path.parent.name}-{path.name}").write_text(json.dumps(spoiled(vector, positions[-1])))
            count += 1
    with RefjsServer() as target:
        code, lines = run(target.url, str(tmp_path))
    assert code == 1
    assert count > 300
    assert lines[-1].startswith("{ met: 0, ")


def test_failure_report_names_the_step_and_the_difference(tmp_path: Path) -> None:
    """The report has the ID, the step and the first difference. A vector with an unknown step is skipped."""
    request = {"op": "request", "subject": "$JS.API.INFO"}
    wrong = {**request, "expect": {"json": {"streams": {"$range": [5, None]}}}}
    vector = {"id": "STR-API-020/9", "title": "wrong", "requirements": ["STR-API-020"]}
    inner = [{"op": "connect"}, {"op": "repeat", "times": 2, "steps": [request, wrong]}]
    (tmp_path / "wrong.json").write_text(json.dumps({**vector, "steps": inner}))
    (tmp_path / "unknown.json").write_text(json.dumps({**vector, "steps": [{"op": "connect"}, {"op": "levitate"}]}))
    with RefjsServer() as target:
        assert run(target.url, str(tmp_path)) == (
            1,
            [
                "STR-API-020/9 wrong",
                '  steps[1] repeat [1] request .json.streams expected {"$range":[5,null]}, got 0',
                "{ met: 0, skipped: 1, 'not met': 1 }",
            ],
        )


def test_unreachable_server_exits_with_code_3() -> None:
    """If no server is listening, the exit code is 3, as for ``refjs conform run``."""
    with RefjsServer() as target:
        url = target.url
    code, lines = run(url)
    assert (code, len(lines)) == (3, 1), lines
