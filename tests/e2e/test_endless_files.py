"""Every command refuses an endless input file in one sentence, and reads a pipe."""

import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.support.input_files import FileTooLargeError, read_input_file

_NOWHERE: Final = "--server tls://127.0.0.1:1"
_COMMANDS: Final = (
    "sim run --plan /dev/zero",
    "sim run --trace /dev/zero",
    "sim run zero.py:scenario",
    "sim app zero.py",
    "sim app --plan /dev/zero --exec true",
    "sim check /dev/zero",
    "sim replay /dev/zero",
    "sim shrink /dev/zero",
    "sim diff /dev/zero /dev/zero",
    "sim whatif /dev/zero",
    "sim campaign --plan /dev/zero",
    "sim campaign leader_crash --seeds 1 --out zero.jsonl",
    "conform validate /dev/zero",
    "conform run in-process --baseline /dev/zero",
    f"conform trace /dev/zero {_NOWHERE}",
    f"conform trace --random 1 --state /dev/zero {_NOWHERE}",
    *(
        f"{command} {_NOWHERE} {flag} /dev/zero"
        for command in ("conform run", "explain")
        for flag in ("--creds", "--tlsca")
    ),
    "serve -t -c /dev/zero",
    "serve -t -c operator.conf",
    "serve -t -c ca.conf",
    "serve -a 127.0.0.1 -p -1 --tlscert /dev/zero --tlskey /dev/zero",
)


def _run(words: str, folder: Path, given: str = "") -> subprocess.CompletedProcess[str]:
    """Run a command in 1.5 GB of address space, so that an unbounded read fails instead of harming the machine."""
    limited = ["sh", "-c", 'ulimit -v 1500000; exec "$@"', "sh", sys.executable, "-m", "refjs", *words.split()]
    return subprocess.run(limited, cwd=folder, input=given, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.long
@pytest.mark.parametrize("words", _COMMANDS)
def test_endless_file_is_refused_in_one_sentence(tmp_path: Path, words: str) -> None:
    """The sentence names the limit, or for a server's file gives the system's reason."""
    for name in ("zero.py", "zero.jsonl"):
        (tmp_path / name).symlink_to("/dev/zero")
    (tmp_path / "operator.conf").write_text('operator: "/dev/zero"\n')
    (tmp_path / "ca.conf").write_text('tls { ca_file: "/dev/zero" }\n')

    ran = _run(words, tmp_path)

    [sentence] = [line for line in (ran.stdout + ran.stderr).splitlines() if not line.startswith("Valid vector")]
    assert ran.returncode != 0
    assert " mib" in sentence.lower() or "file too large" in sentence


@pytest.mark.long
def test_plan_and_history_are_read_from_a_pipe(tmp_path: Path) -> None:
    """A command reads its input once, even if it accepts both kinds of file."""
    assert _run("sim run leader_crash --seed 1 --history h.jsonl --save-plan p.yaml", tmp_path).returncode == 0

    for command, name in (("check", "h.jsonl"), ("replay", "h.jsonl"), ("replay", "p.yaml")):
        ran = _run(f"sim {command} /dev/stdin", tmp_path, (tmp_path / name).read_text())
        assert ran.returncode == 0, ran.stderr


@pytest.mark.parametrize("size", [0, 1, 3 << 20])
def test_file_is_read_up_to_its_limit(tmp_path: Path, size: int) -> None:
    """A file of exactly the limit is read whole, and one more byte is refused."""
    path = tmp_path / "file"
    path.write_bytes(b"x" * size)
    assert read_input_file(path, size) == b"x" * size

    path.write_bytes(b"x" * (size + 1))
    with pytest.raises(FileTooLargeError):
        read_input_file(path, size)
