"""Installing refjs into new environments, bare and with each extra alone (``make package-check``).

The wheel is built from this clone, through a source distribution.  Everything runs as on a bare machine
(``tools.newcomer``), except that the wheel has a compiler and installing from a URL has Git.  A subcommand must
work if its extra is installed.  Otherwise it must say in one sentence what to install.

Each environment replaces the previous one in the same folder, so that Python and mypy can reuse their caches.
"""

import ast
import atexit
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Final, final

import pytest

from refjs.cli.main import COMMANDS
from refjs.testing.peer import ServerProcess
from tools import newcomer

pytestmark = pytest.mark.slow

ROOT: Final = Path(__file__).parents[3]
HERE: Final = Path(__file__).parent
PROJECT: Final = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

EXAMPLES: Final = {
    "serve": ("serve", "-c", "server.conf", "-t"),
    "install-nats-server": ("install-nats-server", "."),
    "conform": ("conform", "run", "in-process", "--requirement", "STR-DUP-001"),
    "sim": ("sim", "run", "raft_group", "--picture", "run.png", "--save-plan", "run.yaml"),
    "models": ("models", "--help"),  # uses_core.py explores a model.
    "oracle": ("oracle", "--help"),  # Without --help, it would wait for input.
    "demo": ("demo", "--help"),  # `make demo` runs it
    "ctl": ("ctl", "--help"),  # it needs a running server
    "explain": ("explain", "--help"),  # it needs a running server
}
"""The smallest example of each subcommand."""

OFFERS: Final = {
    "": ("ctl", "models", "oracle"),
    "proofs": ("ctl", "models", "oracle"),
    "server": ("ctl", "models", "oracle", "serve", "install-nats-server"),
    "sim": ("ctl", "models", "oracle", "sim", "conform", "explain"),
    "campaign": ("ctl", "models", "oracle", "sim", "conform", "explain"),
    "conform": ("ctl", "models", "oracle", "conform", "explain"),
    "explain": ("ctl", "models", "oracle", "serve", "install-nats-server", "conform", "explain"),
    "notebooks": ("ctl", "models", "oracle", "serve", "install-nats-server", "sim", "conform", "explain", "demo"),
    "demo": ("ctl", "models", "oracle", "serve", "install-nats-server", "sim", "conform", "explain", "demo"),
    "all": ("ctl", "models", "oracle", "serve", "install-nats-server", "sim", "conform", "explain", "demo"),
    "dev": ("ctl", "models", "oracle", "serve", "install-nats-server", "sim", "conform", "explain", "demo"),
}
"""The subcommands that work with each extra alone."""

USERS: Final = {
    "models": "uses_core.py",
    "serve": "uses_server.py",
    "sim": "uses_simulator.py",
    "conform": "uses_conform.py",
}
"""The sample project's test file for each subcommand, which runs wherever that subcommand works."""


@final
class Environment:
    """A new virtual environment and a project folder beside it, which replace the previous ones."""

    def __init__(self, position: Path) -> None:
        self.project = position / "project"
        self._home = position / "environment"
        self._compiled = position / "compiled"
        for folder in (self.project, self._home):
            shutil.rmtree(folder, ignore_errors=True)
        self.project.mkdir()
        uv("venv", "--seed", "--python", sys.executable, str(self._home))

    def install(self, *requirements: str) -> None:
        """Install from the package index, in the versions that ``constraints.txt`` names."""
        uv("pip", "install", "--python", str(self._home), "-c", str(ROOT / "constraints.txt"), *requirements)

    def path_of(self, program: str) -> str:
        """Return the path of an installed program."""
        return str(self._home / "bin" / program)

    def run(self, program: str, *words: str, **wanted: str) -> subprocess.CompletedProcess[str]:
        """Run an installed program in the project's folder, with the extra environment variables ``wanted``."""
        command = [self.path_of(program), *words]
        kept = {"PYTHONPYCACHEPREFIX": str(self._compiled / "python"), "MYPY_CACHE_DIR": str(self._compiled / "mypy")}
        return subprocess.run(
            command,
            cwd=self.project,
            env=outside() | kept | wanted,
            capture_output=True,
            text=True,
            check=False,
            timeout=300,
        )

    def succeed(self, program: str, *words: str, **wanted: str) -> str:
        """Run a program that must succeed; return what it printed."""
        ran = self.run(program, *words, **wanted)
        assert ran.returncode == 0, f"{program} {' '.join(words)}\n{ran.stdout}{ran.stderr}"
        return ran.stdout

    def files(self) -> set[str]:
        """Return the names of the modules and data that refjs has installed."""
        (record,) = self._home.glob("lib/python*/site-packages/refjs-*.dist-info/RECORD")
        return contents(line.partition(",")[0] for line in record.read_text().splitlines())


def contents(names: Iterable[str]) -> set[str]:
    """Return the files in ``names`` that belong to the packages and were not generated by an installer."""
    return {name for name in names if name.startswith(("refjs/", "sim/")) and "__pycache__" not in name}


@cache
def _machines() -> tempfile.TemporaryDirectory[str]:
    """Return the folder for the bare machines of this test run."""
    folder = tempfile.TemporaryDirectory(prefix="refjs-package-")
    atexit.register(folder.cleanup)
    return folder


@cache
def outside(*programs: str) -> dict[str, str]:
    """Return the environment of a bare machine that also has ``programs``.  Its home directory starts empty."""
    return newcomer.environment(Path(tempfile.mkdtemp(dir=_machines().name)), *programs)


@final
class InstalledServer(ServerProcess):
    """``refjs serve`` from an installed package."""

    def __init__(self, environment: Environment) -> None:
        super().__init__()
        self._program = environment.path_of("refjs")

    def program(self) -> list[str]:
        return [self._program, "serve"]

    def environment(self) -> dict[str, str]:
        return outside()


def check_the_three_commands(environment: Environment) -> None:
    """Run a simulation, start a server and check that server with the oracle, all outside the checkout."""
    assert "passed: " in environment.succeed("refjs", "sim", "run", "leader_crash")
    with InstalledServer(environment) as server:
        environment.succeed("refjs", "conform", "run", server.url, "--requirement", "STR-DUP-001", "--json", "run.json")
    assert '"verdict": "passed"' in (environment.project / "run.json").read_text()


def files_of(wheel: Path) -> set[str]:
    """Return the modules and data in ``wheel``, without the files that depend on whether the core is compiled."""
    with zipfile.ZipFile(wheel) as archive:
        return {name for name in contents(archive.namelist()) if not name.endswith(".so")}


def uv(*words: str, **wanted: str) -> None:
    """Run uv, which must succeed, with the extra environment variables ``wanted``."""
    command = [sys.executable, "-m", "uv", "--quiet", *words]
    ran = subprocess.run(command, env=outside() | wanted, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, f"uv {' '.join(words)}\n{ran.stderr}"


def copy_repository(folder: Path) -> Path:
    """Make ``folder`` a Git repository with the files of this clone as they are now, and nothing that was built."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        check=True,
    )
    for name in os.fsdecode(listed.stdout).rstrip("\0").split("\0"):
        if os.path.lexists(ROOT / name):  # A deleted file can still be in the index.
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, folder / name, follow_symlinks=False)
    author = ("-c", "user.name=refjs", "-c", "user.email=refjs@localhost")
    for words in (("init", "--quiet"), ("add", "--all"), (*author, "commit", "--quiet", "--message", "as it is")):
        subprocess.run(["git", *words], cwd=folder, check=True)
    return folder


def build_wheel(repository: Path, folder: Path, compiler: str) -> Path:
    """Build the wheel with the compiled core from the source distribution, without optimisation to save time."""
    toolchain = {"CC": compiler, "PATH": outside(compiler, "as", "ld")["PATH"], "MYPYC_OPT_LEVEL": "0"}
    uv("build", "--out-dir", str(folder), str(repository), REFJS_CORE="compiled", **toolchain)
    (built,) = folder.glob("*.whl")
    return built


@pytest.fixture(scope="session")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of this clone."""
    return copy_repository(tmp_path_factory.mktemp("repository"))


@pytest.fixture(scope="session")
def wheel(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel with the compiled core. It is built with clang if possible, because ``make compiled`` tests gcc."""
    return build_wheel(repository, tmp_path_factory.mktemp("dist"), "clang" if shutil.which("clang") else "gcc")


@pytest.fixture(scope="session")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The folder that each environment reuses. It is deleted here, because pytest would keep its gigabyte."""
    folder = tmp_path_factory.mktemp("place")
    yield folder
    shutil.rmtree(folder)


def imports_of_notebooks() -> Iterator[str]:
    """Yield the imports of all notebooks."""
    for path in sorted((ROOT / "notebooks").glob("*.ipynb")):
        for cell in json.loads(path.read_text())["cells"]:
            lines = [line for line in cell["source"] if not line.startswith("%")] if cell["cell_type"] == "code" else []
            for node in ast.walk(ast.parse("".join(lines))):
                if isinstance(node, ast.Import | ast.ImportFrom):
                    yield ast.unparse(node)


def notebook(code: str) -> str:
    """Return a notebook with one cell."""
    cell: dict[str, object] = {
        "cell_type": "code",
        "id": "a",
        "metadata": {},
        "source": code,
        "outputs": [],
        "execution_count": None,
    }
    return json.dumps({"cells": [cell], "metadata": {}, "nbformat": 4, "nbformat_minor": 5})


def check_command(environment: Environment, name: str, extra: str) -> None:
    """Run the example of a subcommand, which must work or say in one sentence what is missing."""
    if name in OFFERS[extra]:
        environment.succeed("refjs", *EXAMPLES[name])
        return
    needed = COMMANDS[name].extra
    reason = f'needs the [{needed}] extra: run pip install ".[{needed}]" in a clone of the repository (the module '
    refused = environment.run("refjs", *EXAMPLES[name])
    assert refused.returncode == 2
    assert refused.stderr.startswith(f"refjs {name} {reason}")
    assert refused.stderr.count("\n") == 1


def test_wheel_has_only_the_top_level_packages_refjs_and_sim(wheel: Path) -> None:
    """The wheel installs only ``refjs`` and ``sim`` at the top level."""
    with zipfile.ZipFile(wheel) as archive:
        names = {name.partition("/")[0] for name in archive.namelist()}
    assert names == {"refjs", "sim", f"refjs-{PROJECT['version']}.dist-info"}


def test_wheel_has_the_go_files_that_a_build_of_nats_server_needs(wheel: Path) -> None:
    """They are data files, which setuptools leaves out unless a pattern names them."""
    with zipfile.ZipFile(wheel) as archive:
        shipped = {name for name in archive.namelist() if name.startswith("sim/nats_server/go/")}
    assert shipped == {path.relative_to(ROOT).as_posix() for path in ROOT.glob("sim/nats_server/go/*.go")} != set()


def test_stale_build_files_are_not_in_the_wheel(repository: Path, tmp_path: Path) -> None:
    """A module that was removed from the tree is not in the wheel, even if ``build/lib`` still has it."""
    left = repository / "build" / "lib" / "sim" / "moved.py"
    left.parent.mkdir(parents=True)
    left.write_text("")
    uv("build", "--wheel", "--out-dir", str(tmp_path), str(repository))
    (built,) = tmp_path.glob("*.whl")
    with zipfile.ZipFile(built) as archive:
        assert "sim/moved.py" not in archive.namelist()


def test_build_prints_no_warning(repository: Path, tmp_path: Path) -> None:
    """A recent pip shows the warnings of setuptools to every user, even with ``--quiet``."""
    command = [sys.executable, "setup.py", "--quiet", "build_py", "--build-lib", str(tmp_path)]
    built = subprocess.run(command, cwd=repository, env=outside(), capture_output=True, text=True, check=True)
    assert built.stderr == ""


@pytest.mark.parametrize("extra", ["", *PROJECT["optional-dependencies"]], ids=lambda extra: extra or "bare")
def test_each_extra_installs_and_works_on_its_own(extra: str, wheel: Path, place: Path) -> None:
    """With any single extra, pytest runs, type checks pass, and each subcommand works or names what it needs."""
    environment = Environment(place)
    environment.install(f"refjs[{extra}] @ {wheel.as_uri()}", "pytest", "mypy")
    (environment.project / "server.conf").write_text("port: -1\n")
    users = [USERS[name] for name in OFFERS[extra] if name in USERS]
    for name in users:
        shutil.copyfile(HERE / name, environment.project / name)

    environment.succeed("pytest", "-q", *users)
    environment.succeed("mypy", "--strict", *users)
    reported = environment.succeed("refjs", "--version")
    assert reported.startswith(f"refjs {PROJECT['version']} ")
    assert reported.endswith("\ncore compiled\n")
    for name in COMMANDS:
        check_command(environment, name, extra)
    if extra == "sim":  # Scripts are loaded only when one is run.
        environment.succeed("refjs", "sim", "explore", "--scenario", "traces", "--runs", "2", "--jobs", "1")
    if extra == "demo":
        check_the_three_commands(environment)
    if extra == "campaign":
        environment.succeed("refjs", "sim", "campaign", "raft_group", "--seeds", "1", "--out", "runs.parquet")
        refused = environment.run("refjs", "sim", "campaign", "raft_group", "--scheduler", "nonsense")
        assert "a Dask scheduler address must have the form" in refused.stderr
    if extra == "notebooks":
        (environment.project / "all.ipynb").write_text(notebook("\n".join(sorted(set(imports_of_notebooks())))))
        environment.succeed("jupyter-execute", "all.ipynb")


def test_install_from_a_git_url_is_interpreted_although_a_compiler_exists(
    repository: Path, wheel: Path, place: Path
) -> None:
    """From a Git URL pip installs the same modules.  They work, and ``--version`` says how to compile them."""
    environment = Environment(place)
    requirement = f"refjs[server,sim] @ git+{repository.as_uri()}"
    install = ("install", "-q", "--no-compile", "-c", str(ROOT / "constraints.txt"), requirement)
    environment.succeed("pip", *install, CC="gcc", PATH=outside("git", "gcc", "as", "ld")["PATH"])

    assert environment.files() == files_of(wheel)
    check_the_three_commands(environment)
    assert environment.succeed("refjs", "--version").splitlines()[1] == (
        'core interpreted: for a faster one, run REFJS_CORE=compiled pip install ".[server]" '
        "in a clone of the repository"
    )


@pytest.mark.parametrize(
    ("core", "reason"),
    [("compiled", "REFJS_CORE=compiled needs the C compiler gcc"), ("yes", "REFJS_CORE must be compiled or python")],
)
def test_build_that_cannot_obey_refjs_core_says_why(core: str, reason: str, repository: Path) -> None:
    """The build stops at once with one sentence, instead of installing a core that the user did not ask for."""
    environment = outside() | {"REFJS_CORE": core, "CC": "gcc"}
    command = [sys.executable, "setup.py", "--quiet", "build"]
    ran = subprocess.run(command, cwd=repository, env=environment, capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stderr.count("\n")) == (1, 1)
    assert ran.stderr.startswith(f"refjs: {reason}")


def test_only_refjs_core_decides_whether_the_core_is_compiled(tmp_path: Path) -> None:
    """What an earlier build has left in the clone changes nothing. One small module stands for the core."""
    (tmp_path / "clone").mkdir()
    clone = copy_repository(tmp_path / "clone")
    settings = clone / "pyproject.toml"
    one_module = 'compiled = ["refjs/core/types/digits"]'
    settings.write_text(re.sub(r"(?ms)^compiled = \[.*?^\]", one_module, settings.read_text(), count=1))

    def build_libraries(*programs: str, **wanted: str) -> list[str]:
        folder = tempfile.mkdtemp(dir=tmp_path)
        options = ("--wheel", "--no-build-isolation", "--python", sys.executable, "--out-dir", folder)
        uv("build", *options, str(clone), CC="gcc", PATH=outside(*programs)["PATH"], **wanted)
        (built,) = Path(folder).glob("*.whl")
        with zipfile.ZipFile(built) as archive:
            libraries = sorted(name for name in archive.namelist() if name.endswith(".so"))
        assert built.name.endswith("-any.whl") == (not libraries)
        return libraries

    compiled = build_libraries("gcc", "as", "ld", REFJS_CORE="compiled")
    assert [name.partition(".")[0] for name in compiled] == ["refjs/core/types/digits", "refjs/core__mypyc"]
    assert build_libraries(REFJS_CORE="python") == []
    assert build_libraries() == []
    assert build_libraries("gcc", "as", "ld", REFJS_CORE="compiled") == compiled


def test_clone_without_symlinks_builds_complete_packages(
    repository: Path, wheel: Path, place: Path, tmp_path: Path
) -> None:
    """A clone made with ``core.symlinks=false`` gives a complete wheel, source distribution and editable install."""
    clone = tmp_path / "clone"
    subprocess.run(["git", "clone", "--quiet", "-c", "core.symlinks=false", repository, clone], check=True)
    assert (clone / "refjs" / "models").is_file()

    uv("build", "--wheel", "--out-dir", str(tmp_path / "direct"), str(clone))
    uv("build", "--out-dir", str(tmp_path / "through-sdist"), str(clone))
    assert [files_of(built) for built in tmp_path.glob("*/*.whl")] == 2 * [files_of(wheel)]

    environment = Environment(place)
    environment.install("--editable", f"{clone}[sim]")
    environment.succeed("refjs", "sim", "list")
    environment.succeed("refjs", *EXAMPLES["models"])
    environment.succeed("refjs", *EXAMPLES["conform"])
