"""Builds nats-server for the simulator from a release or a checkout, and caches the program."""

import json
import os
import re
import shutil
import subprocess
import sys
from functools import cache
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from refjs.support.bad_input import BadInputError
from refjs.support.cache_folder import find_cache_folder
from refjs.support.terminal import Progress
from sim.nats_server.go_edits import EDITS, SOURCES, EditError, edit_standard_library

GO: Final = "1.27"
_MODULE: Final = "github.com/nats-io/nats-server/v2"
_INSTALL: Final = f"install Go {GO} from https://go.dev/dl, and put it first on PATH"
_ENVIRONMENT: Final = {"CGO_ENABLED": "0", "GOFLAGS": "-mod=mod", "GOTOOLCHAIN": "local", "GOWORK": "off"}
_CROSS_COMPILING: Final = ("GOOS", "GOARCH", "GOEXPERIMENT", "GOFIPS140")
_DIGEST_SIZE: Final = 12
_VERSION: Final = re.compile(r'\bVERSION\s*=\s*"(\d+\.\d+\.\d+)')


class BuildError(BadInputError):
    """nats-server cannot be built. The message is one sentence."""


@cache
def build_server(release: str, checkout: str = "") -> Path:
    """Return the program for a full release number, or else for the folder ``checkout``. Build it unless it is cached.

    Raises ``BuildError``. A cached program needs no Go.
    """
    if sys.platform != "linux":
        raise BuildError("the simulator runs nats-server only on Linux; use a container or WSL")
    import fcntl  # noqa: PLC0415 - not available on Windows

    inputs = [repr(EDITS).encode(), *(path.read_bytes() for path in sorted(SOURCES.glob("*.go")))]
    name, source = release, Path(checkout).resolve()
    if checkout:
        read_checkout_release(checkout)
        name = f"checkout-{_digest(bytes(source))}"
        files = [source / "go.mod", *sorted(path for path in source.rglob("*.go") if not path.stem.endswith("_test"))]
        inputs += [path.read_bytes() for path in files]
    program = find_cache_folder() / "simulated-nats-server" / name / _digest(*inputs)
    if not program.exists():
        program.parent.mkdir(parents=True, exist_ok=True)
        with program.parent.with_name(f"{name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # The workers of a search all ask at once.
            if not program.exists():
                _build_program(program, release, source if checkout else None)
    return program


def read_checkout_release(checkout: str) -> str:
    """Return the release that a checkout of nats-server calls itself, without a suffix such as ``-dev``."""
    constants = Path(checkout, "server", "const.go")
    found = _VERSION.search(constants.read_text(encoding="utf-8", errors="replace")) if constants.is_file() else None
    if found is None or not Path(checkout, "go.mod").is_file():
        raise BuildError(f"{checkout} is not a checkout of nats-server; name the folder that has go.mod and server")
    return found[1]


def _digest(*parts: bytes) -> str:
    return sha256(b"\0".join(parts)).hexdigest()[:_DIGEST_SIZE]


def _build_program(program: Path, release: str, checkout: Path | None) -> None:
    what = f"nats-server {release}" if checkout is None else f"nats-server in {checkout}"
    if shutil.which("go") is None:
        raise BuildError(f"building {what} needs Go, which is not on PATH; {_INSTALL}")
    with TemporaryDirectory(prefix="refjs-build-") as work, Progress(f"building {what}, once") as progress:
        folder = Path(work)
        _write_overlay(folder, what)
        shutil.copyfile(SOURCES / "main.go", folder / "main.go")
        needs = f"require {_MODULE} v{release}\n"
        if checkout is not None:
            needs += f"replace {_MODULE} => {json.dumps(str(checkout), ensure_ascii=False)}\n"
        (folder / "go.mod").write_text(f"module simulated\ngo {GO}\n{needs}", encoding="utf-8")
        progress.update(description=f"downloading {what}")
        _run_go(folder, f"download {what}", "list", "-deps", ".")
        progress.update(description=f"compiling {what}, which takes up to two minutes, once")
        flags = "-tags=faketime", "-overlay=overlay.json", "-trimpath", "-buildvcs=false", "-ldflags=-s -w"
        _run_go(folder, f"compile {what}", "build", *flags, f"-o={program}.new", ".")
    for older in program.parent.glob("?" * _DIGEST_SIZE) if checkout else ():  # Each edit would add 20 MB.
        older.unlink()
    Path(f"{program}.new").replace(program)


def _write_overlay(folder: Path, what: str) -> None:
    """Write the edited files of Go's standard library, and the list with which ``go build`` finds them."""
    version, root, arch = _run_go(folder, "run Go", "env", "GOVERSION", "GOROOT", "GOARCH").splitlines()
    if not re.match(rf"go{re.escape(GO)}(\D|$)", version):
        raise BuildError(f"building {what} needs Go {GO}, but PATH has {version:.40}; {_INSTALL}")
    try:
        texts = edit_standard_library(Path(root, "src"), arch)
    except EditError as error:
        raise BuildError(f"the file {error} of {version} is not as refjs expects; {_INSTALL}") from None
    copies = {str(path): str(folder / f"{number}.edited") for number, path in enumerate(texts)}
    for path, text in texts.items():
        Path(copies[str(path)]).write_text(text, encoding="utf-8")
    (folder / "overlay.json").write_text(json.dumps({"Replace": copies}), encoding="utf-8")


def _run_go(folder: Path, purpose: str, *arguments: str) -> str:
    environment = {name: value for name, value in os.environ.items() if name not in _CROSS_COMPILING} | _ENVIRONMENT
    done = subprocess.run(  # noqa: S603 - no shell, and the release is a number
        ["go", *arguments],  # noqa: S607 - the user's Go
        cwd=folder,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        lines = (line for line in done.stderr.splitlines() if not line.startswith(("#", "go: downloading")))
        reason = re.sub(r"//[^/@\s]+@", "//", next(lines, "Go gave no reason"))  # A proxy's URL can hold a password.
        raise BuildError(f"cannot {purpose}: {reason:.300}")
    return done.stdout
