"""The examples in Go, JavaScript and Java: the tests that use ``testkits``, and the five mistakes under ``--exec``."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from tests.support.toolchains import build_examples

LANGUAGES = ["go", "javascript", "java"]
MISTAKES = {
    "retry_without_id": "was stored more than once",
    "ack_before_work": "was acknowledged but never shipped",
    "not_idempotent": "was charged 2 times",
    "short_ack_wait": "is with two workers",
    "update_without_revision": "is not in the cart",
}
IN_CI = {("go", "retry_without_id")}


@pytest.mark.parametrize(
    "runs", [pytest.param(1, marks=pytest.mark.interop), pytest.param(100, marks=pytest.mark.slow)]
)
@pytest.mark.parametrize("language", LANGUAGES)
def test_example_tests_start_their_own_server_and_pass(language: str, runs: int) -> None:
    """The tests cover a lost ack, a handler of advisories, a handler that holds the clock, and a killed leader."""
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    for _ in range(runs):
        command = build_examples(language)[0]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]


def search(language: str, arguments: list[str], seeds: int, folder: Path) -> int:
    command = shlex.join([*build_examples(language)[1], *arguments])
    options = ["--seeds", str(seeds), "--jobs", "4", "--fail-fast", "--json", "--out", str(folder / "plan.yaml")]
    options += ["--level", "severe"]
    return main(["sim", "app", "--exec", command, *options, *["--kill"] * ("ack_before_work" in arguments)])


@pytest.mark.parametrize(
    ("language", "mistake"),
    [
        pytest.param(language, each, marks=pytest.mark.interop if (language, each) in IN_CI else pytest.mark.slow)
        for language in LANGUAGES
        for each in MISTAKES
    ],
)
def test_mistake_fails_within_50_seeds(
    language: str, mistake: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The timeline ends with the program's own message."""
    assert search(language, [mistake], 50, tmp_path) == 1
    assert MISTAKES[mistake] in json.loads(capsys.readouterr().out)["timeline"][-1]


@pytest.mark.slow
@pytest.mark.parametrize("mistake", MISTAKES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_corrected_program_passes_200_seeds(language: str, mistake: str, tmp_path: Path) -> None:
    """No fault raises a false alarm."""
    assert search(language, [mistake, "fixed"], 200, tmp_path) == 0
