"""``make compiled``: the core as ``pip install`` compiles it, beside the tests.

The tree is copied to ``build/compiled`` and ``setup.py`` compiles the core there; the source tree stays as it is.
Edges, models, tests and most of the simulator stay interpreted: they find the compiled packages under the same names.
With ``--test`` the tests of the core and the server then run in the copy.  With ``CC="ccache gcc"``,
a second build compiles only what has changed.  With ``--wheel``, the libraries come from a wheel of the same sources,
and nothing is compiled.

Everything needed comes with ``.[dev]`` except a C compiler and Python's headers.
"""

from __future__ import annotations

import argparse
import filecmp
import os
import shutil
import subprocess
import sys
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
TREE: Final = ROOT / "build" / "compiled"
LINKED: Final = ("refjs/models", "refjs/conform/spec")
"""Folders that the package reaches by a link."""
COPIED: Final = (
    "setup.py",
    "pyproject.toml",
    "LICENSE",
    "refjs",
    *LINKED,
    "sim",
    "benchmarks",
    "tests",
    "tools",
    "docs",
)
BUILD_MARKER: Final = ".compiled"
TESTED: Final = tuple(
    f"tests/{name}"
    for name in ("cli", "control", "core", "explain", "oracle", "reference", "server", "support", "testing")
)


class CannotCompileError(Exception):
    """The core cannot be compiled here; ``str(error)`` is one sentence."""


def build() -> Path:
    """Make ``build/compiled`` current and return it; raise ``CannotCompileError`` where that is impossible."""
    _copy()
    started = time.monotonic()
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    if subprocess.run(command, cwd=TREE, env={**os.environ, "REFJS_CORE": "compiled"}, check=False).returncode:
        raise CannotCompileError("the core could not be compiled; the reason stands above")
    (TREE / BUILD_MARKER).touch()
    print(f"compiled into {TREE.relative_to(ROOT)} in {time.monotonic() - started:.0f} s", flush=True)
    return TREE


def unpack_core(wheel: Path) -> Path:
    """Make ``build/compiled`` current with the libraries of ``wheel``, and return it."""
    _copy()
    try:
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(TREE, [name for name in archive.namelist() if name.endswith(".so")])
    except (OSError, zipfile.BadZipFile) as error:
        raise CannotCompileError(f"{wheel} is not a wheel ({error}); make wheel builds one") from error
    (TREE / BUILD_MARKER).touch()
    return TREE


def _copy() -> None:
    """Make the files in ``TREE`` equal to ours, which removes the libraries of an earlier build."""
    wanted = {path.relative_to(ROOT) for name in COPIED for path in _files(ROOT / name)}
    for path in wanted:
        target = TREE / path
        if not target.is_file() or not filecmp.cmp(ROOT / path, target, shallow=False):
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / path, target)
    for name in COPIED:
        for target in _files(TREE / name):
            if target.relative_to(TREE) not in wanted:
                target.unlink()


def _files(path: Path) -> Iterator[Path]:
    if path.is_file():
        yield path
    for found in path.rglob("*"):
        if found.is_file() and "__pycache__" not in found.parts:
            yield found


def test(tree: Path, *, fast: bool) -> int:
    """Run ``TESTED``, or only its ``fast`` tests, on the compiled core in ``tree``; return pytest's exit code."""
    folders = [folder for folder in TESTED if (tree / folder).is_dir()]
    configuration = ["-c", str(ROOT / "pyproject.toml"), "--rootdir", str(tree)]
    selection = ["-m", "fast" if fast else "not long and not slow", *folders]
    command = [sys.executable, "-m", "pytest", *configuration, "-n", "2", "--dist", "worksteal", *selection]
    environment = {**os.environ, "REFJS_COMPILED": "1", "PYTHONPATH": str(tree)}
    return subprocess.run(command, cwd=tree, env=environment, check=False).returncode


def main(arguments: list[str]) -> int:
    """Build, and with ``--test`` test; return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.compile_core", description="Compile the core.")
    parser.add_argument(
        "--test", action="store_true", help="run the tests of the core and the server on the compiled core"
    )
    parser.add_argument("--fast", action="store_true", help="with --test, run only the tests that make test runs")
    parser.add_argument("--wheel", type=Path, help="take the compiled core from this wheel instead of compiling")
    wanted = parser.parse_args(arguments)
    try:
        tree = unpack_core(wanted.wheel) if wanted.wheel else build()
    except CannotCompileError as error:
        print(error, file=sys.stderr)
        return 1
    return test(tree, fast=wanted.fast) if wanted.test else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
