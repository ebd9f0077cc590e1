"""Everything that a released version documented still works: imports, arguments, fixtures, commands and flags.

``tests.tools.documented`` generated one table from each release, such as ``version_0_3.json``.
"""

from __future__ import annotations

import ast
import inspect
import json
import re
import subprocess
import sys
import warnings
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NewType

import pytest

from refjs.support.former_names import find_current_name
from sim.former_names import MOVED
from tests.tools import documented
from tests.tools.tidy import ROOT

TABLES: Final = {
    version: json.loads((Path(__file__).parent / f"version_{version.replace('.', '_')}.json").read_bytes())
    for version in ("0.1", "0.2", "0.3", "0.4")
}
PROGRAMS: Final[dict[str, str]] = {
    f"{version}/{page}": code for version, table in TABLES.items() for page, code in table["programs"].items()
}
OURS: Final = ("refjs", "sim", "models")


def listed(section: str) -> list[str]:
    """Return the entries of one section of all tables, each once."""
    return sorted({entry for table in TABLES.values() for entry in table[section]})


@pytest.fixture(autouse=True)
def _quietly() -> Iterator[None]:
    """Ignore the deprecation warnings of moved names, which are expected."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        yield


def imports(code: str) -> dict[str, tuple[str, str]]:
    """Return the module and name of each import from this project, keyed by the name that the program uses."""
    found: dict[str, tuple[str, str]] = {}
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.ImportFrom) and node.module and node.module.partition(".")[0] in OURS:
            found |= {alias.asname or alias.name: (node.module, alias.name) for alias in node.names}
    return found


def load(module: str, name: str) -> Any:  # noqa: ANN401 - whatever a program may import
    """Return what ``from module import name`` gives."""
    try:
        return getattr(import_module(module), name)
    except (ImportError, AttributeError) as error:
        pytest.fail(f"a release documented `from {module} import {name}`, which fails now: {error}", pytrace=False)


@pytest.mark.parametrize("page", PROGRAMS)
def test_documented_imports_still_work(page: str) -> None:
    """Everything that a documented program imported can still be imported."""
    for module, name in imports(PROGRAMS[page]).values():
        load(module, name)


@pytest.mark.parametrize("page", PROGRAMS)
def test_documented_call_arguments_are_still_accepted(page: str) -> None:
    """Every function and class that a documented program called still accepts the same arguments."""
    known = imports(PROGRAMS[page])
    for call in ast.walk(ast.parse(PROGRAMS[page])):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.func.id in known:
            module, name = known[call.func.id]
            if isinstance(load(module, name), NewType):
                continue  # A NewType has no signature, and takes exactly one argument.
            given = [each for each in call.args if not isinstance(each, ast.Starred)]
            named = {keyword.arg: None for keyword in call.keywords if keyword.arg}
            try:
                inspect.signature(load(module, name)).bind_partial(*given, **named)
            except TypeError as error:
                pytest.fail(f"{page} has `{ast.unparse(call)}`, which fails now: {error}", pytrace=False)


def with_names_of_today(code: str) -> str:
    """Return the program with the current module names, which are the only ones that mypy knows."""
    for former, position in MOVED.items():
        code = code.replace(f"from {former} import", f"from {position.module} import")
    return re.sub(r"(?<=from )refjs[\w.]+", lambda found: find_current_name(found[0]), code)


@pytest.mark.slow
def test_documented_attributes_still_exist(tmp_path: Path) -> None:
    """mypy finds every attribute, method and argument that a documented program used."""
    for number, code in enumerate(PROGRAMS.values()):
        (tmp_path / f"program_{number}.py").write_text(with_names_of_today(code))
    # The examples of one page reuse variable names for values of different types.
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--check-untyped-defs",
        "--allow-redefinition",
        "--cache-dir",
        "cache",
        ".",
    ]
    environment = {"PYTHONPATH": str(ROOT), "MYPYPATH": str(ROOT), "HOME": str(tmp_path)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "checked" in done.stdout, done.stdout + done.stderr
    errors = [line for line in done.stdout.splitlines() if re.search(r"\[(attr-defined|call-arg|import)", line)]
    # A notebook of 0.3.0 passes an argument that matplotlib declares only in a subclass of ``Locator``.
    assert [line for line in errors if '"set_params" of "Locator"' not in line] == []


@pytest.mark.parametrize("name", listed("modules"))
def test_documented_modules_still_exist(name: str) -> None:
    """Every module that the documentation named still exists."""
    assert documented.is_there(name), f"a release documented {name}, which is not there now"


def test_documented_python_m_modules_still_load() -> None:
    """Each module documented for ``python -m`` loads in the same way, except for its main block."""
    load_all = (
        "import runpy, sys\n"
        "for name in sys.argv[1:]:\n"
        "    sys.modules.pop(name, None)  # an earlier one may have imported it\n"
        "    runpy.run_module(name, run_name='loaded', alter_sys=True)"
    )
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", load_all, *listed("run as modules")]
    done = subprocess.run(command, cwd=ROOT, env={"PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize("command", listed("flags"))
def test_documented_flags_still_exist(command: str) -> None:
    """Every command still has the flags that it had in earlier releases."""
    lost = {flag for table in TABLES.values() for flag in table["flags"].get(command, ())} - set(
        documented.flags().get(command, [])
    )
    assert not lost, f"a release had `{command}` with {', '.join(sorted(lost))}"


@pytest.mark.parametrize("line", listed("commands"))
def test_documented_command_lines_are_still_accepted(line: str) -> None:
    """Every documented command line is still accepted."""
    assert documented.accepts(line), f"a release documented `{line}`, which is refused now"


def test_documented_make_targets_still_exist() -> None:
    """Every make target that the documentation named still exists."""
    makefile = (ROOT / "Makefile").read_text()
    assert [target for target in listed("targets") if not re.search(rf"^{target}:", makefile, re.MULTILINE)] == []


def test_documented_fixtures_still_work(tmp_path: Path) -> None:
    """A project that enables the plugin gets both fixtures, with their documented methods and attributes."""
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["refjs.testing.plugin"]\n')
    (tmp_path / "test_it.py").write_text(
        "def test_it(refjs_server, virtual_server):\n"
        "    refjs_server.advance(10**9)\n"
        "    virtual_server.advance(10**9)\n"
        "    assert refjs_server.url and refjs_server.port and refjs_server.log\n"
        "    assert virtual_server.connect().receive()\n"
    )
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    environment = {"PYTHONPATH": str(ROOT), "HOME": str(tmp_path)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
