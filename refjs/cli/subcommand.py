"""How a subcommand other than ``serve`` is run: it adds its arguments to a parser and gets back what was parsed."""

from __future__ import annotations

import argparse
import sys
from io import TextIOWrapper
from types import ModuleType
from typing import Final

WRONG_USAGE: Final = 2


def run(module: ModuleType, words: list[str]) -> int:
    """Run ``module``, which offers ``add_parser(subparsers)`` and ``run(arguments)``; return the exit code."""
    if isinstance(sys.stdout, TextIOWrapper):  # names from files may have letters that a terminal's encoding has not
        sys.stdout.reconfigure(errors="backslashreplace")
    parser = argparse.ArgumentParser(prog="refjs")
    module.add_parser(parser.add_subparsers(dest="command", required=True))
    try:
        parsed, unknown = parser.parse_known_args(words)
    except SystemExit as ended:  # argparse has said why
        return ended.code if isinstance(ended.code, int) else WRONG_USAGE
    if unknown:  # argparse would show the usage of `refjs` alone
        names = ("refjs", parsed.command, getattr(parsed, f"{parsed.command}_command", ""))
        command = " ".join([name for name in names if name])
        sys.stderr.write(
            f"{command}: unrecognized arguments: {' '.join(unknown)}; run {command} --help to list the options\n"
        )
        return WRONG_USAGE
    return int(module.run(parsed))
