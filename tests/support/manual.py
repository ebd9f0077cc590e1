"""Reads the sections, programs and commands of the manual of this version or of a release."""

import argparse
import json
import re
import shlex
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from importlib import import_module
from io import StringIO
from pathlib import Path
from textwrap import dedent
from typing import Final

from refjs.cli.main import COMMANDS, SERVE
from refjs.server.commands.flags import read_flags
from tools.tidy import ROOT

API_PAGE: Final = "docs/reference/python-api.md"
"""The only page that makes a name public."""
_PLACEHOLDERS: Final = {"URL": "nats://127.0.0.1:4222", "$cluster": ""}
_FENCE_OR_HEADING: Final = re.compile(r"^ *```(?s:.*?)^ *```|^(#+) (.+)$", re.MULTILINE)


def sections(page: str, *titles: str) -> str:
    """Return the sections of ``docs/PAGE`` that have these titles, with their subsections, or else the whole page.

    Raise ``ValueError`` unless each title occurs exactly once.
    """
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    headings = [found for found in _FENCE_OR_HEADING.finditer(text) if found[1]]
    parts = []
    for title in titles:
        [first] = [each for each in headings if each[2] == title]
        ends = (each.start() for each in headings if each.start() > first.start() and len(each[1]) <= len(first[1]))
        parts.append(text[first.start() : next(ends, len(text))])
    return "".join(parts) if titles else text


def read_pages(root: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of the README, of every page, and of every notebook's Markdown cells."""
    manual = [path for path in (root / "docs").rglob("*.md") if path.parent.name not in {"spec", "decisions"}]
    for path in (root / "README.md", *sorted(manual)):
        yield path.relative_to(root).as_posix(), path.read_text("utf-8")
    for path in sorted((root / "notebooks").glob("*.ipynb")):
        yield f"notebooks/{path.name}", "\n\n".join(_read_cells(path, "markdown"))


def _read_cells(path: Path, kind: str) -> list[str]:
    return ["".join(cell["source"]) for cell in json.loads(path.read_bytes())["cells"] if cell["cell_type"] == kind]


def find_python_blocks(text: str) -> list[str]:
    """Return the Python code blocks of a page."""
    return [dedent(block) for block in re.findall(r"``` ?python\n(.*?) *```", text, re.DOTALL)]


def read_programs(root: Path) -> dict[str, str]:
    """Return the Python of each page that has some, and of each notebook."""
    found = {}
    for name, text in read_pages(root):
        blocks = find_python_blocks(text)
        if name.startswith("notebooks/"):
            blocks = [re.sub(r"^%.*\n", "", cell, flags=re.MULTILINE) for cell in _read_cells(root / name, "code")]
        if blocks:
            found[name] = "\n\n".join(blocks)
    return found


def find_commands(root: Path) -> list[str]:
    """Return the ``refjs`` commands in the code blocks of a manual."""
    pages = "".join(text for _, text in read_pages(root))
    blocks = "".join(re.findall(r"```(?:sh|console)\n(.*?)```", pages, re.DOTALL)).replace("\\\n", " ")
    return [line for line in re.findall(r"(?m)^(?:\$ )?(refjs [^#>&\n]*)", blocks) if "--version" not in line]


@cache
def _build_parser() -> argparse.ArgumentParser:
    """Return the parser of all subcommands except ``serve``, which parses its own arguments."""
    parser = argparse.ArgumentParser(prog="refjs")
    commands = parser.add_subparsers(dest="command", required=True)
    for name, command in COMMANDS.items():
        if name != SERVE:
            import_module(command.module).add_parser(commands)
    return parser


def is_accepted(line: str) -> bool:
    """Return whether a command line parses without an error. Nothing is run."""
    try:
        words = [word for word in (_PLACEHOLDERS.get(word, word) for word in shlex.split(line)[1:]) if word]
        if words[:1] == [SERVE]:
            read = read_flags(words[1:])
            return isinstance(read, tuple) and not read[1]
        with redirect_stderr(StringIO()), redirect_stdout(StringIO()):
            _build_parser().parse_args(words)
    except SystemExit, ValueError:
        return False
    return True
