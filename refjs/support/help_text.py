"""Lays out the help of a command: its description, examples and exit codes, and its subcommands by task."""

import argparse
import textwrap
from collections.abc import Mapping, Sequence
from typing import Final

type SubParsers = "argparse._SubParsersAction[argparse.ArgumentParser]"  # noqa: SLF001 - it has no public name

_WIDTH: Final = 78


def add_command[Code: int](
    commands: SubParsers,
    name: str,
    summary: str,
    *,
    about: str = "",
    examples: Sequence[str] = (),
    exit_codes: Mapping[Code, str] | None = None,
) -> argparse.ArgumentParser:
    """Add a command. ``about`` continues the summary, and has one paragraph per line. Examples omit ``refjs``."""
    paragraphs = f"{summary[0].upper()}{summary[1:]}. {about}".split("\n")
    sections = ["\n".join(["examples:", *(f"  refjs {each}" for each in examples)])] if examples else []
    sections += [format_exit_codes(exit_codes)] if exit_codes else []
    return commands.add_parser(
        name,
        allow_abbrev=False,  # A new option would change what an abbreviation means.
        help=summary,
        description="\n\n".join(textwrap.fill(each, _WIDTH, break_on_hyphens=False) for each in paragraphs),
        epilog="\n\n".join(sections),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )


def format_exit_codes[Code: int](meanings: Mapping[Code, str]) -> str:
    """Return the section of a help text that lists the exit codes."""
    rows = (
        textwrap.fill(text, _WIDTH, initial_indent=f"  {code:<5}", subsequent_indent=" " * 7, break_on_hyphens=False)
        for code, text in sorted(meanings.items())
    )
    return "\n".join(["exit codes:", *rows])


def group_commands(parser: argparse.ArgumentParser, commands: SubParsers, tasks: Mapping[str, Sequence[str]]) -> None:
    """List the subcommands under the headings of ``tasks``. Call it after adding them all."""
    # argparse has no public way to group subcommands, so their rows are moved to argument groups.
    rows = {row.dest: row for row in commands._choices_actions}  # noqa: SLF001
    for title, names in tasks.items():
        parser.add_argument_group(title)._group_actions.extend(rows.pop(name) for name in names)  # noqa: SLF001
    parser.add_argument_group("other commands")._group_actions.extend(rows.values())  # noqa: SLF001
    _positionals, options, *groups = parser._action_groups  # noqa: SLF001
    parser._action_groups[:] = [*groups, options]  # noqa: SLF001
