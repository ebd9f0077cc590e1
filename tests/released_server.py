"""The released nats-server that refjs follows, built by Go where Go is here: PyPI has older releases only."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

from refjs.testing.peer import built_nats_server, find_nats_server
from refjs.types.profile import DEFAULT, RELEASES, Profile, profile

MODULE: Final = f"github.com/nats-io/nats-server/v2@v{DEFAULT.release}"
_NAME: Final = f"nats-server {DEFAULT.release}"
_AS_RELEASED: Final = {"GOFLAGS": "", "CGO_ENABLED": "0"}
_BUILD_SECONDS: Final = 900


def build_nats_server() -> str:
    """Build the release into the user's cache unless it is there; return why it cannot be had, or nothing.

    Workers that ask at once wait for the first.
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
    """Return the numbers of the release that ``binary`` is."""
    said = subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=60, check=True).stdout
    return numbers_of(said.rpartition("v")[2].strip())


@cache
def followed() -> Profile:
    """Return the profile of the nats-server that tests compare with; ask in tests only, before which it is built."""
    binary = find_nats_server()
    release = ".".join(map(str, release_of(binary))) if binary is not None else ""
    return profile(release) if release in RELEASES else DEFAULT


def numbers_of(release: str) -> tuple[int, ...]:
    """Return a release as numbers, which can be compared."""
    return tuple(map(int, release.split(".")))


def _build(target: Path) -> str:
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        try:
            subprocess.run(
                ["go", "install", MODULE],
                cwd=folder,
                env={**os.environ, **_AS_RELEASED, "GOBIN": folder},
                capture_output=True,
                text=True,
                timeout=_BUILD_SECONDS,
                check=True,
            )
        except subprocess.CalledProcessError as error:
            last = str(error.stderr).strip().rpartition("\n")[2]
            return f"{_NAME} could not be built by Go ({last})."
        except subprocess.TimeoutExpired:
            return f"{_NAME} could not be built by Go within {_BUILD_SECONDS} seconds."
        (Path(folder) / "nats-server").replace(target)
    return ""
