"""``make readme-check``: run the commands of README.md as a newcomer would, on a bare machine.

Every ``$ command`` line of a ``console`` block runs, in order, in one shell.  The shell has the restricted environment
of ``tools.newcomer``.  If the first command is ``git clone``, its URL stands for this repository and the shell
starts in an empty directory.  Otherwise the shell starts in a fresh clone.  A command fails if its exit code is not 0
or if it takes longer than ``COMMAND_SECONDS``.  Blocks in other languages (``text``, ``sh``) are not run.
"""

import argparse
import os
import re
import selectors
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import IO, Final

from tools import newcomer

ROOT: Final = Path(__file__).parents[1]
COMMAND_SECONDS: Final = 1200
_BLOCK: Final = re.compile(r"^```console[^\n]*\n(.*?)^```", re.MULTILINE | re.DOTALL)
_CLONE: Final = re.compile(r"^git clone (\S+)")
_DONE: Final = "--- done:"


class StuckError(Exception):
    """A command did not end in time."""


def commands(readme: str) -> Iterator[str]:
    """Yield the commands of ``readme`` in order; join continuation lines and drop trailing comments."""
    for block in _BLOCK.findall(readme):
        for line in block.replace("\\\n", " ").splitlines():
            if line.startswith("$ "):
                yield line.removeprefix("$ ").partition("  #")[0].strip()


class Shell:
    """A bash process that runs one command at a time, and whose output is copied to stdout."""

    def __init__(self, folder: Path, environment: dict[str, str]) -> None:
        self._process = subprocess.Popen(
            ["bash", "--noprofile", "--norc"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=folder,
            env=environment,
            start_new_session=True,
        )

    def run(self, command: str, seconds: float) -> int:
        """Run ``command`` with no input and return its exit code; raise ``StuckError`` when the time is over."""
        stdin = self._process.stdin
        assert stdin is not None
        stdin.write(f"{{ {command}\n}} </dev/null; printf '\\n{_DONE}%d\\n' $?\n".encode())
        stdin.flush()
        return self._await(time.monotonic() + seconds)

    def close(self) -> None:
        """End the shell and whatever it left running."""
        os.killpg(self._process.pid, signal.SIGKILL)
        with self._process:  # closes the pipes and waits
            pass

    def _await(self, deadline: float) -> int:
        stdout = self._process.stdout
        assert stdout is not None
        seen = ""
        for text in _arriving(stdout, deadline):
            sys.stdout.write(text)
            sys.stdout.flush()
            seen = (seen + text)[-1000:]
            if found := re.search(rf"\n{_DONE}(\d+)\n", seen):
                return int(found[1])
        return -1  # The shell itself has exited.


def _arriving(stream: IO[bytes], deadline: float) -> Iterator[str]:
    """Yield what arrives on ``stream`` until it ends; raise ``StuckError`` at the deadline."""
    with selectors.DefaultSelector() as selector:
        selector.register(stream, selectors.EVENT_READ)
        while True:
            if not selector.select(max(0.0, deadline - time.monotonic())):
                raise StuckError
            data = os.read(stream.fileno(), 65536)
            if not data:
                return
            yield data.decode(errors="replace")


def _environment(folder: Path, clone_address: str) -> dict[str, str]:
    """Return a newcomer's environment.  If ``clone_address`` is given, Git is available and maps it to ``ROOT``."""
    environment = newcomer.environment(folder / "machine", *(["git"] if clone_address else []))
    if clone_address:
        environment |= {
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": f"url.{ROOT}.insteadOf",
            "GIT_CONFIG_VALUE_0": clone_address,
        }
    return environment


def check(readme: str, folder: Path, seconds: float = COMMAND_SECONDS, skip: Collection[str] = ()) -> tuple[int, int]:
    """Run the commands of ``readme`` in ``folder``, up to the first failure.  Return how many passed and failed."""
    typed = [command for command in commands(readme) if command not in skip]
    clone = _CLONE.match(typed[0]) if typed else None
    environment = _environment(folder, "" if clone is None else clone[1])
    if clone is None:
        folder = newcomer.clone(folder)
    shell = Shell(folder, environment)
    try:
        for passed, command in enumerate(typed):
            print(f"$ {command}", flush=True)
            started = time.monotonic()
            try:
                code = shell.run(command, seconds)
            except StuckError:
                print(f"\nFAILED: no end after {seconds:.0f} s: {command}")
                return passed, 1
            if code:
                print(f"\nFAILED with exit code {code}: {command}")
                return passed, 1
            print(f"--- took {time.monotonic() - started:.1f} s: {command}", flush=True)
    finally:
        shell.close()
    return len(typed), 0


def main() -> int:
    """Check README.md; return the exit code."""
    parser = argparse.ArgumentParser(description="Run the commands of README.md in a fresh clone on a bare machine.")
    parser.add_argument("--skip", action="append", default=[], metavar="COMMAND", help="do not run this command")
    skip = parser.parse_args().skip
    with tempfile.TemporaryDirectory(prefix="refjs-readme-") as folder:
        passed, failed = check((ROOT / "README.md").read_text(encoding="utf-8"), Path(folder), skip=skip)
    print(f"README commands: {passed} passed, {failed} failed")
    return failed or int(passed == 0)


if __name__ == "__main__":
    sys.exit(main())
