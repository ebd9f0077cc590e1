"""A refjs process that emulates the installed nats-server, which is an older release if Go is not installed."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final, final

import refjs
from refjs.core.types.profile import DEFAULT
from refjs.testing.peer import ServerProcess
from tests.released_server import followed

_ROOTS: Final = (Path(refjs.__file__).resolve().parent.parent, Path(__file__).resolve().parent.parent.parent)


def environment() -> dict[str, str]:
    """Return the environment for a refjs process, which can import refjs and the tests and may cache bytecode."""
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, _ROOTS))}
    variables.pop("PYTHONDONTWRITEBYTECODE", None)
    return variables


@final
class FollowingServer(ServerProcess):
    """``refjs serve`` for comparisons with the installed nats-server, whose release it announces."""

    def program(self) -> list[str]:
        """Return the ordinary serve command, unless the release is an older one."""
        release = followed().release
        serve = ["refjs", "serve"] if release == DEFAULT.release else ["tests.differential.serve_release", release]
        return [sys.executable, "-m", *serve]

    def environment(self) -> dict[str, str]:
        return environment()
