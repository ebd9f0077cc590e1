"""The checker of the README's commands runs them as a reader would, and detects the failures a reader would see."""

from pathlib import Path

import pytest

from tools.readme_commands import check, commands

pytestmark = pytest.mark.needs("git", "bash")

README = """
```console
$ git clone https://example.org/refjs.git
$ cd refjs  # a comment
Cloning is fast.
$ test -f pyproject.toml && \\
    X=1
```

```text
$ exit 9
```
"""


def test_commands_are_extracted_from_console_blocks() -> None:
    """Only the lines after a ``$`` prompt in console blocks are commands. Continuation lines are joined."""
    assert list(commands(README)) == [
        "git clone https://example.org/refjs.git",
        "cd refjs",
        "test -f pyproject.toml &&      X=1",
    ]


def test_commands_share_one_shell(tmp_path: Path) -> None:
    """The clone is of this repository, and the working directory and variables carry over to the next command."""
    more = "```console\n$ test $X = 1 && test -d refjs\n$ sleep 100 &\n```\n"
    assert check(README + more, tmp_path) == (5, 0)


@pytest.mark.parametrize(
    ("command", "seconds", "complaint"),
    [("false", 60, "exit code 1: false"), ("exit 3", 60, "FAILED"), ("sleep 100", 1, "no end after 1 s: sleep 100")],
)
def test_failing_or_hanging_command_is_reported(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str, seconds: int, complaint: str
) -> None:
    """A command that fails or times out is named and stops the check. The commands before it count as passed."""
    assert check(f"```console\n$ cat\n$ {command}\n$ true\n```\n", tmp_path, seconds) == (1, 1)
    assert complaint in capsys.readouterr().out
