"""Parses the arguments of a subcommand with argparse and runs it. ``refjs serve`` does not use this module."""

import argparse
import sys
from contextlib import redirect_stderr
from io import StringIO, TextIOWrapper
from types import ModuleType

from refjs.support.exit_codes import Exit


def run(module: ModuleType, words: list[str]) -> int:
    """Run a subcommand and return its exit code.

    ``module`` must define ``add_parser(subparsers)`` and ``run(arguments)``. It may define
    ``report_wrong_usage(words, problem)``, which can return another exit code for an invalid command line.
    """
    # A subcommand may print names from input files, which can contain characters that the terminal cannot encode.
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    parser = argparse.ArgumentParser(prog="refjs")
    module.add_parser(parser.add_subparsers(dest="command", required=True))
    report = getattr(module, "report_wrong_usage", lambda _words, _problem: None)
    complaint = StringIO()
    try:
        with redirect_stderr(complaint):
            parsed, unknown = parser.parse_known_args(words)
    except SystemExit as ended:  # argparse has already printed the error or the help text.
        if ended.code == Exit.INVALID:
            return report(words, complaint.getvalue().rpartition(": error: ")[2].strip()) or Exit.INVALID
        return ended.code if isinstance(ended.code, int) else Exit.INVALID
    finally:
        sys.stderr.write(complaint.getvalue())
    # For an unknown argument, argparse would print the usage of ``refjs`` instead of the usage of the subcommand.
    if unknown:
        names = ("refjs", parsed.command, getattr(parsed, f"{parsed.command}_command", ""))
        command = " ".join([name for name in names if name])
        sys.stderr.write(
            f"{command}: unrecognized arguments: {' '.join(unknown)}; run {command} --help to list the options\n"
        )
        return report(words, f"an argument is unknown; run {command} --help to list the options") or Exit.INVALID
    return int(module.run(parsed))
