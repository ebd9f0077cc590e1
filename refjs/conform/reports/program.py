"""Assembles a reproduction program that needs only Python, from the lines that perform a test's steps.

Text from a test or a server enters a program only as a string literal or as an escaped comment.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from textwrap import wrap
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.reports.contrast import Kind, classify_deviation
from refjs.conform.reports.harm import describe_finding
from refjs.support.wording import escape_non_printable

KEYS: Final = re.compile(r"\[(\d+)\]|\.([^.\[]+)")
"""Matches each index and each field name in a path such as ``[0].json.state``."""
_WIDTH: Final = 116
_PROGRAM: Final = """\
{comment}
# Run: python3 FILE {arguments}
# The exit code is 1 if the server shows the difference, 0 if it does not, and 3 if it cannot be reached.

{imports}


def main():
{steps}


# The rest of this file is a small NATS client.

{helpers}


try:
    sys.exit(main())
except (OSError, ValueError) as error:
    print("The server cannot be used:", error, file=sys.stderr)
    sys.exit(3)
"""


def assemble_program(finding: Deviation, lines: Sequence[str], *, starts_server: bool) -> str:
    """Return a program whose main function has ``lines``, followed by the helpers that those lines use."""
    steps = "\n".join(f"    {line}" for line in lines)
    helpers, used = _read_helpers(), {"sys", "annotations"}
    while (
        missing := _list_names("\n".join([f"def main():\n{steps}", *map(helpers.__getitem__, used)]))
        & helpers.keys() - used
    ):
        used |= missing
    parts = list(dict.fromkeys(source for name, source in helpers.items() if name in used))
    imports = [each for each in parts if each.startswith(("import ", "from "))]
    return _PROGRAM.format(
        comment=format_comment(describe_finding(finding)),
        arguments="[COMMAND], where COMMAND starts the server (default: nats-server)" if starts_server else "[URL]",
        imports="\n".join(imports),
        steps=steps,
        helpers="\n\n\n".join(each for each in parts if each not in imports),
    )


def format_comment(text: str) -> str:
    """Return ``text`` as comment lines for Python or a shell."""
    return "\n".join(f"# {line}" for line in wrap(escape_non_printable(text), _WIDTH))


def format_literal(value: Json, format_text: Callable[[str], str]) -> str:
    """Return a Python expression for a JSON value. ``format_text`` returns the expression for a string."""
    if isinstance(value, list):
        return f"[{', '.join(format_literal(each, format_text) for each in value)}]"
    if isinstance(value, Mapping):
        fields = (f"{format_text(name)}: {format_literal(each, format_text)}" for name, each in value.items())
        return f"{{{', '.join(fields)}}}"
    return format_text(value) if isinstance(value, str) else repr(value)


def join_text(parts: Sequence[str], format_placeholder: Callable[[str], str]) -> str:
    """Return an expression for a text whose ``parts`` alternate between literal text and placeholders."""
    terms = [format_placeholder(each) if index % 2 else repr(each) for index, each in enumerate(parts) if each]
    return f"({' + '.join(terms)})" if len(terms) > 1 else (terms or ["''"])[0]


def make_identifier(prefix: str, name: str) -> str:
    """Return a variable name for a lane or a connection. The prefix keeps it apart from keywords and helpers."""
    return f"{prefix}_{re.sub('[^A-Za-z0-9]', '_', name)}"


def find_wrong_path(failure: Deviation) -> list[str | int]:
    """Return the path of the wrong value within a message, or an empty path if whole messages differ."""
    contrast = classify_deviation(failure)
    if contrast.kind in {Kind.REFUSED, Kind.ACCEPTED, Kind.OTHER_ERROR}:
        return ["json", "error", "err_code"] if ".json" in failure.place else ["status"]
    keys = [int(index) if index else name for index, name in KEYS.findall(failure.place)][1:]
    fields = contrast.expected if contrast.kind is Kind.MISSING else contrast.actual
    if keys and contrast.kind in {Kind.MISSING, Kind.FURTHER} and isinstance(fields, dict):
        keys.append(next(iter(fields)))
    return keys


def _list_names(source: str) -> set[str]:
    return {node.id for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Name)}


@cache
def _read_helpers() -> Mapping[str, str]:
    """Return the source of each import and definition in ``program_helpers``, by the name that it binds."""
    source = Path(__file__).with_name("program_helpers.py").read_text(encoding="utf-8")
    helpers: dict[str, str] = {}
    for node in ast.parse(source).body[1:]:
        targets = getattr(node, "names", None) or getattr(node, "targets", None) or [getattr(node, "target", node)]
        names = (each.id if isinstance(each, ast.Name) else each.name for each in targets)
        helpers |= dict.fromkeys(names, ast.get_source_segment(source, node) or "")
    return helpers
