"""The programs on the page about the Python API run, print the documented output, and use every name."""

import ast
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from typing import Final

import pytest

from refjs.support.cache_folder import find_cache_folder
from refjs.support.release_names import NEWEST
from sim.nats_server.builder import build_server
from tests.release.api.documented_programs import EXAMPLES, TEXT, Example
from tests.support.manual import API_PAGE, read_pages, read_programs
from tools.tidy import ROOT

PROGRESS: Final = re.compile(r"(?m)^.* \(\d+:\d\d\)\n")
"""Matches the progress line of work that takes over three seconds, as it can on a busy machine."""
DOTTED_NAME: Final = r"`((?:refjs|sim|models)\.[\w.]*\w)[`(]"
PACKAGES: Final = (
    "refjs.testing",
    "refjs.control",
    "refjs.broker",
    "refjs.broker.events",
    "refjs.broker.effects",
    "refjs.raft",
    "refjs.conform",
    "sim",
    "sim.actions",
    "sim.analysis",
    "sim.app",
    "sim.faults",
    "sim.gallery",
    "sim.histories",
    "sim.pictures",
)
"""The packages that a program may import from."""


def marked(example: Example) -> object:
    """Return an example as a test parameter. Those that use nats-server take a minute, and a server never exits."""
    marks = [pytest.mark.peer, pytest.mark.slow] if "RealServer" in example.code else []
    marks += [pytest.mark.needs("go")] if "Experiment" in example.code else []
    return pytest.param(example, id=example.name, marks=marks)


@pytest.mark.parametrize("example", [marked(each) for each in EXAMPLES if "start_server" not in each.code])
@pytest.mark.long
def test_example_prints_its_documented_output(example: Example, tmp_path: Path) -> None:
    """Each program runs in its own directory without warnings, and prints the output that is shown below it."""
    command = [sys.executable, "-W", "error", "-c", example.code]
    environment = {"PYTHONPATH": str(ROOT), "MPLBACKEND": "agg", "HOME": str(tmp_path)}
    if "Experiment" in example.code:  # Without PATH, the program cannot build its server.
        build_server(NEWEST)
        environment["XDG_CACHE_HOME"] = str(find_cache_folder().parent)
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    complaints = PROGRESS.sub("", done.stderr)
    assert (complaints, done.stdout) == ("", done.stdout if example.output is None else example.output)
    assert done.returncode == 0


def imported(code: str) -> set[tuple[str, str]]:
    """Return the module and the name of each ``from`` import in a program."""
    nodes = [node for node in ast.walk(ast.parse(code)) if isinstance(node, ast.ImportFrom)]
    return {(node.module or "", alias.name) for node in nodes for alias in node.names}


def used(code: str) -> set[tuple[str, str]]:
    """Return the names that a program uses from modules, by import or as attributes of an imported module."""
    found = imported(code)
    modules = {name: f"{module}.{name}" for module, name in found}
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in modules:
            found.add((modules[node.value.id], node.attr))
    packages = {tuple(module.rpartition(".")[::2]) for module, _ in found}
    return found | {(package, name) for package, name in packages}


@pytest.mark.parametrize("package", PACKAGES)
def test_every_public_name_appears_in_an_example(package: str) -> None:
    """The documented programs use every name that a package exports, and no other name."""
    declared = set(import_module(package).__all__)
    shown = {name for example in EXAMPLES for module, name in used(example.code) if module == package}
    assert (declared - shown, shown - declared) == (set(), set())


@pytest.mark.parametrize(("page", "code"), read_programs(ROOT).items())
def test_docs_and_notebooks_import_only_public_names(page: str, code: str) -> None:
    """No program on a page or in a notebook imports anything that may move without notice."""
    ours = {(module, name) for module, name in imported(code) if module.partition(".")[0] in {"refjs", "sim", "models"}}
    assert ours <= {(package, name) for package in PACKAGES for name in import_module(package).__all__}, page


def test_other_pages_use_only_the_dotted_names_of_the_python_api() -> None:
    """A page links to the file of an internal name, so that no reader takes that name for a promise."""
    pages = dict(read_pages(ROOT))
    public = {f"{package}.{name}" for package in PACKAGES for name in import_module(package).__all__}
    public |= {*PACKAGES, *re.findall(DOTTED_NAME, pages[API_PAGE])}
    named = {(page, name) for page, text in pages.items() for name in re.findall(DOTTED_NAME, text)}
    assert len(named) > len(PACKAGES)
    assert sorted((page, name) for page, name in named if name not in public) == []


@pytest.mark.parametrize("package", PACKAGES)
def test_every_public_name_is_importable_and_has_a_docstring(package: str) -> None:
    """Each exported name can be imported. Classes, functions and modules have a docstring."""
    module = import_module(package)
    assert module.__doc__
    for name in module.__all__:
        value = getattr(module, name)
        assert not (callable(value) or hasattr(value, "__path__")) or value.__doc__, f"{package}.{name} says nothing"


LOADED: Final = "refjs refjs.conform refjs.support refjs.support.lazy_names refjs.testing sim"
EXTRAS: Final = ("bcrypt", "cryptography", "h11", "jsonschema", "matplotlib", "msgspec", "nacl", "uvloop", "wsproto")


def run(program: str) -> str:
    """Return the output of a program that runs without the packages that the extras install."""
    without = f"import sys; sys.modules.update(dict.fromkeys({EXTRAS})); "
    command = [sys.executable, "-W", "error", "-c", without + program]
    return subprocess.run(command, env={"PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=True).stdout


def test_packages_import_lazily_without_their_extras() -> None:
    """A package whose names need an extra can be imported without it, loads nothing yet, and lists its names."""
    program = (
        "import refjs.testing, refjs.conform, sim; assert {*sim.__all__} <= {*dir(sim)}; print(*sorted(name for name "
    )
    assert run(f"{program} in sys.modules if name.split('.')[0] in ('refjs', 'sim')))") == f"{LOADED}\n"


@pytest.mark.parametrize(
    ("name", "extra"),
    [("refjs.testing.InProcessServer", "server"), ("refjs.conform.run_vectors", "conform"), ("sim.run", "sim")],
)
def test_import_error_names_the_missing_extra(name: str, extra: str) -> None:
    """A name that needs an extra says so in one sentence. A virtual server needs no extra."""
    package, _, last = name.rpartition(".")
    reported = run(
        f"from refjs.testing import VirtualServer; VirtualServer()\n"
        f"try:\n    from {package} import {last}\nexcept ModuleNotFoundError as error: print(error)"
    )
    assert reported.startswith(
        f'{name} needs the [{extra}] extra: run pip install ".[{extra}]" in a clone of the repository'
    )


def test_api_reference_lists_exactly_the_public_names() -> None:
    """The tables about the Python API list exactly the names that the packages export."""
    for package in ("refjs.testing", "refjs.broker", "refjs.raft", "refjs.conform", "sim"):
        section = TEXT.partition(f"\n## `{package}`\n")[2].partition("\n```")[0]
        rows = [line for line in section.splitlines() if line.startswith("| `")]
        named = {name for row in rows for name in re.findall(r"`(\w+)`", row.split(" | ")[0])}
        also = {name for row in rows for name in re.findall(r"`(\w+)`", row)}
        declared = set(import_module(package).__all__)
        assert (named - declared, declared - also) == (set(), set()), package


@pytest.mark.slow
def test_examples_pass_mypy_strict(tmp_path: Path) -> None:
    """`mypy --strict` finds no errors in the programs, and everything that they import is typed."""
    for example in EXAMPLES:
        (tmp_path / f"{example.name.replace('-', '_')}.py").write_text(example.code)
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--disallow-any-unimported",
        "--cache-dir",
        str(tmp_path / "cache"),
    ]
    programs = [str(path) for path in sorted(tmp_path.glob("*.py"))]
    environment = {"PYTHONPATH": str(ROOT), "MYPYPATH": str(ROOT), "HOME": str(tmp_path)}
    done = subprocess.run(
        [*command, *programs], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
