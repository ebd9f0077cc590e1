"""``python -m tools.inputs CHECK COMMAND...``: run a check unless it has passed on this machine with the same inputs.

``make nightly`` runs these checks whatever has changed.
"""

import argparse
import hashlib
import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from refjs.support.cache_folder import find_cache_folder

ROOT: Final = Path(__file__).parents[1]
BUILD: Final = ("pyproject.toml", "setup.py", "constraints.txt", "tools/compiler")
_NEWCOMER: Final = (*BUILD, "tools/newcomer.py", "refjs/cli")
INPUTS: Final = {
    "package": (*_NEWCOMER, "tests/release/package", "refjs/*__init__.py", "sim/*__init__.py"),
    "image": (
        *(*BUILD, "Dockerfile", ".dockerignore", "docker", "refjs/server/commands", "refjs/server/settings"),
        *("tests/release/test_image.py", "tests/release/containers.py"),
    ),
    "readme": (*_NEWCOMER, "README.md", "Makefile", "tools/readme_commands.py"),
    "notebooks": (*BUILD, "notebooks", "tools/notebooks.py", "sim", "refjs/core"),
}
"""The Git pathspecs of each check's inputs. A new or removed file of the package is an input of every check."""


def list_files(*pathspecs: str) -> list[str]:
    """Return the files of this clone that Git does not ignore, whether they are committed or not."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *pathspecs]
    listed = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    return sorted({name for name in os.fsdecode(listed).split("\0") if name and os.path.lexists(ROOT / name)})


def digest_files(names: Iterable[str], *settings: str) -> str:
    """Return a digest of the files' names and contents, of ``settings``, and of the version of Python."""
    contents = [
        (name, hashlib.sha256((ROOT / name).read_bytes()).digest()) for name in names if (ROOT / name).is_file()
    ]
    return hashlib.sha256(repr((sys.version, settings, contents)).encode()).hexdigest()


def run_if_changed(check: str, command: list[str]) -> int:
    """Run ``command`` if the inputs of ``check`` differ from those of its last pass. Return its exit code."""
    record = find_cache_folder() / "passed" / check
    digest = digest_files(list_files(*INPUTS[check]), *command, *list_files("refjs", "sim", "models"))
    if record.is_file() and record.read_text() == digest:
        print(f"The check {check} has passed with the same inputs. To run it again, delete {record}.")
        return 0
    code = subprocess.run(command, check=False).returncode
    if code == 0:
        record.parent.mkdir(parents=True, exist_ok=True)
        record.write_text(digest)
    return code


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tools.inputs", description=__doc__)
    parser.add_argument("check", choices=INPUTS)
    parser.add_argument("command", nargs=argparse.PARSER)
    arguments = parser.parse_args()
    sys.exit(run_if_changed(arguments.check, arguments.command))
