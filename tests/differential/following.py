"""A refjs process that emulates the installed nats-server, which is an older release if Go is not installed."""

import os
import sys
from pathlib import Path
from typing import Final, final

import refjs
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
        """Return a serve command that has the release's profile, and so also its wrong results."""
        return [sys.executable, "-m", "tests.differential.serve_release", followed().release]

    def environment(self) -> dict[str, str]:
        return environment()
