"""The unit test in docs/test-an-implementation/oracle.md, in which JavaScript code is checked against the oracle."""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.toolchains import node
from tools.tidy import ROOT

pytestmark = pytest.mark.interop

_PROGRAM: Final = re.compile(r"```js\n(.*?)```", re.DOTALL)
_SECONDS: Final = 120


def run(program: str, folder: Path) -> tuple[int, str]:
    """Return the exit code and the output of a test program, which uses the ``refjs`` of this clone."""
    command = folder / "refjs"
    command.write_text(f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" -m refjs "$@"\n')
    command.chmod(0o755)
    (folder / "window.test.mjs").write_text(program)
    environment = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"}
    done = subprocess.run(
        [node(), "--test", "window.test.mjs"],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=_SECONDS,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("", ""),
        ("< this.size", "<= this.size"),
        ("return true;", "return this.times.set(id, now);"),
    ],
    ids=["as it stands", "a nanosecond too long", "prolonged by duplicates"],
)
def test_documented_example_passes_and_catches_injected_bugs(right: str, wrong: str, tmp_path: Path) -> None:
    """The program has at most fifty lines, passes unchanged, and fails if the window that it tests has a bug."""
    found = _PROGRAM.search((ROOT / "docs" / "test-an-implementation" / "oracle.md").read_text(encoding="utf-8"))
    assert found is not None
    assert found[1].count("\n") <= 50
    assert right in found[1]
    code, said = run(found[1].replace(right, wrong, 1) if right else found[1], tmp_path)
    assert (code == 0) == (right == wrong), said
    assert ("ERR_ASSERTION" in said) == (right != wrong), said
