"""Records what a released version documents, so that ``test_former_version.py`` can check later versions.

``PYTHONPATH=CHECKOUT python tests/tools/documented.py CHECKOUT > tests/release/api/version_0_1.json`` writes the table
of the version in ``CHECKOUT``: the Python of its README, docs and notebooks, its public modules, and its commands.
"""

from __future__ import annotations

import argparse
import json
import re
import shlex
import sys
from collections.abc import Callable, Iterator
from contextlib import redirect_stderr, redirect_stdout, suppress
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from io import StringIO
from pathlib import Path
from pkgutil import resolve_name
from textwrap import dedent
from types import ModuleType
from typing import Any, Final

MEANT: Final = {"URL": "nats://127.0.0.1:4222", "$cluster": "", "&": ""}
"""Placeholders in documented command lines, and their replacements."""
API_PAGE: Final = "docs/reference/python-api.md"
"""The only page that makes a name public. Up to version 0.4.0, every page did."""
DOTTED_NAME: Final = r"`((?:refjs|sim|models)\.[\w.]*\w)[`(]"


# --- commands of the version that is on the path -----------------------------------------------------------------


def _commands() -> dict[str, ModuleType]:
    """Return the module of each subcommand."""
    table = import_module("refjs.cli.main").COMMANDS
    return {name: import_module(command.module) for name, command in table.items()}


@cache
def _parser() -> argparse.ArgumentParser:
    """Return the parser of all subcommands except ``serve``, which parses its own arguments."""
    parser = argparse.ArgumentParser(prog="refjs")
    inner = parser.add_subparsers(dest="command", required=True)
    for name, module in _commands().items():
        if name != "serve":
            module.add_parser(inner)
    return parser


def _serving() -> ModuleType:
    """Return the module that knows the flags of ``refjs serve``."""
    return import_module(_commands()["serve"].__name__.rpartition(".")[0] + ".flags")


def flags() -> dict[str, list[str]]:
    """Return the flags of every command."""
    found = {"refjs serve": re.findall(r"(?<![\w-])--?[a-zA-Z]\w*", _serving().usage())}
    waiting = [("refjs", _parser())]
    for command, parser in waiting:
        found[command] = [flag for action in parser._actions for flag in action.option_strings]
        for action in parser._actions:
            if isinstance(action, argparse._SubParsersAction):
                waiting += [(f"{command} {name}", each) for name, each in action.choices.items()]
    return {name: sorted(set(those)) for name, those in found.items()}


def accepts(line: str) -> bool:
    """Return whether a command line parses without an error. Nothing is run."""
    try:
        words = [word for word in (MEANT.get(word, word) for word in shlex.split(line)[1:]) if word]
        if words[:1] == ["serve"]:
            read = _serving().read_flags(words[1:])
            return isinstance(read, tuple) and not read[1]
        with redirect_stderr(StringIO()), redirect_stdout(StringIO()):
            _parser().parse_args(words)
    except (SystemExit, ValueError):
        return False
    return True


# --- pages -------------------------------------------------------------------------------------------------------


def read_pages(root: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of the README, of every page, and of every notebook's Markdown cells."""
    manual = [path for path in (root / "docs").rglob("*.md") if path.parent.name not in {"spec", "decisions"}]
    for path in (root / "README.md", *sorted(manual)):
        yield path.relative_to(root).as_posix(), path.read_text("utf-8")
    for path in sorted((root / "notebooks").glob("*.ipynb")):
        yield f"notebooks/{path.name}", "\n\n".join(_cells(path, "markdown"))


def _cells(path: Path, kind: str) -> list[str]:
    return ["".join(cell["source"]) for cell in json.loads(path.read_bytes())["cells"] if cell["cell_type"] == kind]


def programs(root: Path) -> dict[str, str]:
    """Return the Python of each page that has some, and of each notebook."""
    found = {}
    for name, text in read_pages(root):
        blocks = [dedent(block) for block in re.findall(r"```python\n(.*?)```", text, re.DOTALL)]
        if name.startswith("notebooks/"):
            blocks = [re.sub(r"^%.*\n", "", cell, flags=re.MULTILINE) for cell in _cells(root / name, "code")]
        if blocks:
            found[name] = "\n\n".join(blocks)
    return found


def _named(root: Path, pattern: str, holds: Callable[[str], bool], page: str = "") -> list[str]:
    """Return the matches of ``pattern`` for which ``holds`` is true in this version. The rest is prose.

    Every page is searched, unless ``page`` names one.
    """
    found = {
        match.strip() for name, text in read_pages(root) if page in ("", name) for match in re.findall(pattern, text)
    }
    return sorted(each for each in found if holds(each))


def is_there(name: str) -> bool:
    """Return whether a dotted name refers to a module or to something in one."""
    with suppress(ModuleNotFoundError):
        return find_spec(name) is not None
    try:
        resolve_name(name)  # The name can be nested, such as that of a method.
    except AttributeError:
        return False
    return True


def table(root: Path) -> dict[str, Any]:
    """Return everything that the version in ``root``, which is on the path, documents."""
    return {
        "commands": _named(root, r"(?m)(?:^\s*|[`/$]\s?)(refjs [a-z-][^`#>\n]*)(?=[`#>\n])", accepts),
        "flags": flags(),
        "modules": _named(root, DOTTED_NAME, is_there, API_PAGE),
        "programs": programs(root),
        "run as modules": _named(root, r"python -m ((?:benchmarks|models|sim)[\w.]*)", is_there),
        "targets": _named(root, r"`?make ([a-z-]+)`", lambda target: f"\n{target}:" in (root / "Makefile").read_text()),
    }


if __name__ == "__main__":
    json.dump(table(Path(sys.argv[1]).resolve()), sys.stdout, indent=1, ensure_ascii=False)
    sys.stdout.write("\n")
