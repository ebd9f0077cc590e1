"""``make compiled``: a copy of this clone in ``build/compiled``, with the core as ``pip install`` compiles it.

The libraries are cached, and are built again only if a module that they contain or import has changed.
With ``--test``, the tests of the core and the server then run in the copy. With ``--more``, the tests of
``make test-more`` do. Those that are skipped there, because they patch or trace the core, then run in this clone.
"""

import argparse
import filecmp
import os
import shutil
import subprocess
import sys
import time
import tomllib
from pathlib import Path
from typing import Final

import grimp

from refjs.support.cache_folder import find_cache_folder
from tools.inputs import BUILD, ROOT, digest_files, list_files

TREE: Final = ROOT / "build" / "compiled"
BUILD_MARKER: Final = ".compiled"
TESTED: Final = tuple(
    f"tests/{name}"
    for name in (
        *("cli", "control", "core", "explain", "oracle", "reference", "server", "support", "testing"),
        "sim/test_compiled_deployments.py",
    )
)
TIMES: Final = ROOT / "build" / "times"
_BUILDS_KEPT: Final = 3
_PYTEST: Final = (sys.executable, "-m", "pytest", "-n", "2", "--dist", "worksteal")


class CannotCompileError(Exception):
    """The core cannot be compiled here; ``str(error)`` is one sentence."""


def build() -> None:
    """Make ``build/compiled`` current; raise ``CannotCompileError`` where that is impossible."""
    _copy_clone()
    settings = [os.environ.get(name, "") for name in ("CC", "CFLAGS", "MYPYC_OPT_LEVEL")]
    digest, marker = digest_files(list_sources_of_libraries(), *settings), TREE / BUILD_MARKER
    if marker.is_file() and marker.read_text() == digest:
        return
    for path in [marker, *TREE.rglob("*.so")]:
        path.unlink(missing_ok=True)
    cached = find_cache_folder() / "compiled" / digest
    if not cached.is_dir():
        _compile_into(cached)
    cached.touch()
    shutil.copytree(cached, TREE, dirs_exist_ok=True)
    marker.write_text(digest)


def list_sources_of_libraries() -> list[str]:
    """Return the files on which the libraries depend. mypyc copies constants and types from imported modules."""
    compiled = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["refjs"]["core"]["compiled"]
    graph = grimp.build_graph("refjs", "sim", cache_dir=None)
    modules = {each for name in compiled for each in _list_modules_in(graph, name.replace("/", "."))}
    unread = list(modules)
    while unread:
        imported = graph.find_modules_directly_imported_by(unread.pop()) - modules
        modules |= imported
        unread += imported
    paths = sorted(module.replace(".", "/") for module in modules)
    return [*list_files(*BUILD), *(f"{path}{ending}" for path in paths for ending in (".py", "/__init__.py"))]


def _list_modules_in(graph: grimp.ImportGraph, name: str) -> set[str]:
    return {name, *graph.find_descendants(name)}


def _compile_into(cached: Path) -> None:
    started, partial = time.monotonic(), cached.with_suffix(f".{os.getpid()}")
    shutil.rmtree(TREE / "build", ignore_errors=True)
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--build-lib", str(partial)]
    if subprocess.run(command, cwd=TREE, env=os.environ | {"REFJS_CORE": "compiled"}, check=False).returncode:
        raise CannotCompileError("The core could not be compiled. The reason is printed above.")
    shutil.rmtree(TREE / "build")
    partial.rename(cached)
    for old in sorted(cached.parent.iterdir(), key=os.path.getmtime)[:-_BUILDS_KEPT]:
        shutil.rmtree(old)
    print(f"Compiled the core in {time.monotonic() - started:.0f} s.", flush=True)


def _copy_clone() -> None:
    """Make the files and the history of ``TREE`` equal to ours. Unchanged files keep their bytecode."""
    wanted = list_files()
    TREE.mkdir(parents=True, exist_ok=True)
    _run_git("init", "--quiet")
    (TREE / ".git/objects/info/alternates").write_text(
        _run_git("-C", str(ROOT), "rev-parse", "--path-format=absolute", "--git-path", "objects")
    )
    _run_git("reset", "--quiet", _run_git("-C", str(ROOT), "rev-parse", "HEAD").strip())
    present = _run_git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    for name in set(present) - {"", *wanted}:
        (TREE / name).unlink(missing_ok=True)
    for name in wanted:
        source, target = ROOT / name, TREE / name
        if not target.is_file() or not filecmp.cmp(source, target):
            target.parent.mkdir(parents=True, exist_ok=True)
            target.unlink(missing_ok=True)
            shutil.copy2(source, target, follow_symlinks=False)


def _run_git(*words: str) -> str:
    return subprocess.run(["git", *words], cwd=TREE, stdout=subprocess.PIPE, text=True, check=True).stdout


def run_core_tests(*, fast: bool) -> int:
    """Run ``TESTED``, or only its ``fast`` tests, on the compiled core. Return pytest's exit code."""
    return _run_in_tree(f"--times={TIMES / 'compiled.txt'}", "-m", "fast" if fast else "not long and not slow", *TESTED)


def run_further_tests(options: list[str]) -> int:
    """Run each test that ``make test`` leaves out once, on the compiled core if possible. Return an exit code."""
    skipped = TIMES / "skipped.txt"
    TIMES.mkdir(parents=True, exist_ok=True)
    skipped.write_text("")
    selection = ["-m", "not fast and not slow and not interop", f"--list-skipped={skipped}"]
    code = _run_in_tree(f"--times={TIMES / 'more.txt'}", *selection, *options)
    if not skipped.stat().st_size:
        return code
    command = [*_PYTEST, f"--times={TIMES / 'more-interpreted.txt'}", *options, f"@{skipped}"]
    return subprocess.run(command, cwd=ROOT, check=False).returncode or code


def _run_in_tree(*options: str) -> int:
    environment = os.environ | {"REFJS_COMPILED": "1", "PYTHONPATH": str(TREE)}
    return subprocess.run([*_PYTEST, *options], cwd=TREE, env=environment, check=False).returncode


def main(arguments: list[str]) -> int:
    """Build, and with ``--test`` test; return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tools.compile_core", description=__doc__)
    parser.add_argument("--test", action="store_true", help="run the tests of the core and the server")
    parser.add_argument("--fast", action="store_true", help="with --test, run only the tests that make test runs")
    parser.add_argument("--more", nargs=argparse.REMAINDER, help="run make test-more with these options for pytest")
    wanted = parser.parse_args(arguments)
    try:
        build()
    except CannotCompileError as error:
        print(error, file=sys.stderr)
        return 1
    if wanted.more is not None:
        return run_further_tests(wanted.more)
    return run_core_tests(fast=wanted.fast) if wanted.test else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
