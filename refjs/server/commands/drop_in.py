"""``refjs install-nats-server``: installs refjs under the name ``nats-server`` for existing test harnesses.

The installed ``nats-server`` is a small script that starts refjs with ``exec``. Because of the ``exec``, the server has
the same process ID as the script. The ports file, which lists the server's listening ports, is named after the script.
``refjs install-nats-server`` never replaces or removes a file that refjs did not install.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    type SubParsers = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 - argparse has no public name for this type

NAME: Final = "install-nats-server"
PROGRAM: Final = "nats-server"
_OURS: Final = f"# refjs in the place of nats-server: refjs {NAME} --remove takes it away"
_SCRIPT: Final = """#!/bin/sh
{ours}
''''exec {python} "$0" "$@" #'''
import sys

from refjs.cli.main import main

sys.exit(main(["serve", *sys.argv[1:]]))
"""
"""The ``nats-server`` script, which is valid as both shell and Python code and works with any interpreter path.

When the shell runs the script, the script's third line starts Python on the same file. When Python runs the script, the
shell command is only an unused string literal.
"""
_EXECUTABLE: Final = 0o755
_DONE: Final = 0
_REFUSED: Final = 1


def add_parser(subparsers: SubParsers) -> None:
    """Add ``install-nats-server`` to the command line."""
    parser = subparsers.add_parser(
        NAME,
        allow_abbrev=False,
        help="install refjs as the program nats-server",
        epilog=f"Exit codes: 0 done, {_REFUSED} refused or not possible. Example: refjs {NAME} ~/.local/bin",
    )
    parser.add_argument(
        "directory",
        nargs="?",
        type=Path,
        default=Path(sys.executable).parent,
        help="the directory to install into; it should be on PATH (default: %(default)s)",
    )
    parser.add_argument("--remove", action="store_true", help="remove the installed program")


def run(arguments: argparse.Namespace) -> int:
    """Install or remove the ``nats-server`` script and return the exit code."""
    path: Path = arguments.directory / PROGRAM
    if os.path.lexists(path) and not is_refjs_drop_in_script(path):
        sys.stderr.write(
            f"{path} is not refjs, so it was left unchanged: choose another directory that comes earlier on PATH\n"
        )
        return _REFUSED
    try:
        if arguments.remove:
            path.unlink(missing_ok=True)
            sys.stdout.write(f"{path} was removed\n")
        else:
            import_module("refjs.server.commands.running")  # Fail early if a dependency of the server is missing.
            _write_nats_server_script(path)
            sys.stdout.write(f"{path} now runs refjs{_format_path_env_advice(path)}\n")
    except OSError as error:
        sys.stderr.write(f"{path}: {(error.strerror or str(error)).lower()}\n")
        return _REFUSED
    return _DONE


def is_refjs_drop_in_script(path: Path) -> bool:
    """Return whether the file is a ``nats-server`` script that refjs installed."""
    try:
        with path.open("rb") as program:
            return _OURS.encode() in program.read(len(_SCRIPT) + len(_OURS))
    except OSError:
        return False


def _write_nats_server_script(path: Path) -> None:
    """Write the ``nats-server`` script atomically, because an older version of the script may be running."""
    quoted = "'" + sys.executable.replace("'", "'\"'\"'") + "'"
    temporary = path.with_name(f".{PROGRAM}.{os.getpid()}")
    temporary.write_bytes(os.fsencode(_SCRIPT.format(ours=_OURS, python=quoted)))
    temporary.chmod(_EXECUTABLE)
    temporary.replace(path)


def _format_path_env_advice(path: Path) -> str:
    """Return advice on changing PATH, or an empty string if a shell already finds ``nats-server`` at ``path``."""
    found = shutil.which(PROGRAM)
    if found is not None and Path(found).resolve() == path.resolve():
        return ""
    return f'; to use it, put its directory first on PATH: export PATH="{path.parent.resolve()}:$PATH"'
