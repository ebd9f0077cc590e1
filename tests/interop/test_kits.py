"""Each test kit installs into an empty project as the guide says, and runs under that language's test frameworks."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from socket import create_server

import pytest

import refjs
from tests.support.missing_tools import require
from tests.support.toolchains import BUILD, EXAMPLES, PROGRAMS, build_examples, run_build

pytestmark = pytest.mark.interop
KITS = EXAMPLES.parent / "testkits"


def run_tests(*command: str, cwd: Path, **more: str) -> tuple[int, str]:
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"} | more
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=300, check=False)
    return done.returncode, done.stdout + done.stderr


def test_javascript_kit_has_types_and_runs_under_jest_vitest_and_node() -> None:
    """The frameworks stay installed between runs, but the kit is installed anew."""
    require("node", "npm")
    home = shutil.copytree(PROGRAMS / "kits" / "javascript", BUILD / "kit-javascript", dirs_exist_ok=True)
    shutil.rmtree(home / "node_modules" / "refjs-test", ignore_errors=True)
    quiet = "--no-audit", "--no-fund", "--no-package-lock", "--prefer-offline"
    run_build("npm", "install", "--save-dev", "--install-links", str(KITS / "javascript"), *quiet, cwd=home)
    for command in (
        "npx jest jest.test.js",
        "npx vitest run vitest.test.ts",
        "node --test node.test.mjs",
        "npx tsc --noEmit --strict --skipLibCheck --module preserve --target es2022 vitest.test.ts",
    ):
        code, output = run_tests(*command.split(), cwd=home)
        assert code == 0, output
    for name in ("first", "second"):  # Each process numbers its test servers from s1.
        (home / f"{name}.shared.test.js").write_text(
            'test("prints its ID", require("refjs-test").withServer(async (server) => '
            'console.log("ID", (await server.call("status")).server)), 60_000);'
        )
    code, output = run_tests("npx", "jest", "--runInBand", "shared.test.js", cwd=home)
    assert (code, "ID s1" in output, "ID s2" in output) == (0, True, True), output


def test_go_kit_works_from_a_local_clone(tmp_path: Path) -> None:
    """Nothing is downloaded."""
    require("go")
    home = shutil.copytree(PROGRAMS / "kits" / "go", tmp_path / "shop")
    run_build("go", "mod", "init", "shop", cwd=home)
    run_build("go", "mod", "edit", "-require=refjstest@v0.0.0", f"-replace=refjstest={KITS / 'go'}", cwd=home)
    code, output = run_tests("go", "test", "-vet=off", "-count=1", cwd=home)
    assert code == 0, output


def test_java_kit_installs_with_maven_and_explains_a_failed_junit_test(tmp_path: Path) -> None:
    """One of the project's two tests fails on purpose."""
    require("java", "mvn")
    maven = "mvn", "--batch-mode", f"-Dkit={refjs.__version__}"
    run_build(*maven, "--quiet", "install", cwd=shutil.copytree(KITS / "java", tmp_path / "kit"))
    home = shutil.copytree(PROGRAMS / "kits" / "java", tmp_path / "shop")
    run_build(*maven, "--quiet", "test-compile", cwd=home)
    _, output = run_tests(*maven, "test", cwd=home)
    assert ("Tests run: 2, Failures: 1, Errors: 0" in output, output.count("refjs explains:")) == (True, 1), output


@pytest.fixture(params=["start", "operation"])
def hanging_server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[dict[str, str]]:
    """The environment of a kit whose server never starts, or never responds."""
    (tmp_path / "refjs").write_text("#!/bin/sh\nexec sleep 600\n")
    (tmp_path / "refjs").chmod(0o755)
    with create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}" if request.param == "operation" else ""
        yield {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "REFJS_URL": url}


@pytest.mark.parametrize("language", ["go", "javascript", "java"])
def test_kit_gives_up_on_a_server_that_hangs(language: str, hanging_server: dict[str, str], tmp_path: Path) -> None:
    """The example's tests fail, and name the timeout."""
    code, output = run_tests(*build_examples(language)[0], cwd=tmp_path, REFJS_TIMEOUT="0.2", **hanging_server)
    assert (code, any(each in output.lower() for each in ("in time", "timeout", "timed out"))) == (1, True), output
