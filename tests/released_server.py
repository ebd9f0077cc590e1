"""Builds the nats-server release that refjs follows, because PyPI has only older releases.

The build runs only on a machine that has Go.
"""

import fcntl
import os
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

from refjs.core.types.release_behaviour import DEFAULT, RELEASES, ReleaseBehaviour, profile
from refjs.testing.peer import built_nats_server, find_nats_server

MODULE: Final = f"github.com/nats-io/nats-server/v2@v{DEFAULT.release}"
_NAME: Final = f"nats-server {DEFAULT.release}"
_AS_RELEASED: Final = {"GOFLAGS": "", "CGO_ENABLED": "0", "GOTOOLCHAIN": "local"}
_BUILD_SECONDS: Final = 900


def build_nats_server() -> str:
    """Build the release into the user's cache unless it is there. Return the reason for a failure, or "".

    Workers that call this at the same time wait for the first one.
    """
    target = built_nats_server()
    if target.exists():
        return ""
    if shutil.which("go") is None:
        return f"{_NAME} is not here, since Go, which builds it, is not installed."
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with target.with_name(f"{target.name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return "" if target.exists() else _build(target)
    except OSError as error:
        return f"{_NAME} could not be built: {error}."


@cache
def release_of(binary: Path) -> tuple[int, ...]:
    """Return the version of ``binary`` as numbers."""
    said = subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=60, check=True).stdout
    return numbers_of(said.rpartition("v")[2].strip())


@cache
def followed() -> ReleaseBehaviour:
    """Return the profile of the nats-server that tests compare with. Call it only in a test, after the build."""
    binary = find_nats_server()
    release = ".".join(map(str, release_of(binary))) if binary is not None else ""
    return profile(release) if release in RELEASES else DEFAULT


def numbers_of(release: str) -> tuple[int, ...]:
    """Return a release as numbers, which can be compared."""
    return tuple(map(int, release.split(".")))


def _build(target: Path) -> str:
    with tempfile.TemporaryDirectory(dir=target.parent) as name:
        folder = Path(name)
        try:
            run_go(folder, "go", "install", MODULE)
        except subprocess.CalledProcessError as error:
            last = str(error.stderr).strip().rpartition("\n")[2]
            return f"{_NAME} could not be built ({last})."
        except subprocess.TimeoutExpired:
            return f"{_NAME} could not be built within {_BUILD_SECONDS} seconds."
        (folder / "nats-server").replace(target)
    return ""


def run_go(folder: Path, *command: str) -> str:
    """Run a build command in ``folder`` and return its output. Each Go must find its own ``GOROOT``."""
    inherited = {name: value for name, value in os.environ.items() if name != "GOROOT"}
    return subprocess.run(
        command,
        cwd=folder,
        env={**inherited, **_AS_RELEASED, "GOBIN": str(folder)},
        capture_output=True,
        text=True,
        timeout=_BUILD_SECONDS,
        check=True,
    ).stdout
