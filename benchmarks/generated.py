"""Blocks of the documentation that are written by programs, between two marks, so that no figure is copied by hand.

README.md has the headline figures, each taken from the page that has the whole table.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple


class Headline(NamedTuple):
    """A row of the README, and where its figures stand: a page below ``docs``, a row of a table there, its columns."""

    text: str
    page: str
    row: str
    columns: tuple[str, str, str]


_SERVER: Final = ("refjs", "refjs compiled", "nats-server")
HEADLINES: Final = tuple(
    Headline(f"{row}, msg/s", "evidence/benchmarks.md", row, _SERVER)
    for row in ("`pub` to `sub`", "`js pub async`", "`js consume`", "`js ordered`", "three replicas: `js pub sync`")
)
_RULE: Final = re.compile(r"\|[-: |]+\|")


def put(text: str, name: str, block: str) -> str:
    """Return ``text`` with ``block`` between the marks of ``name``; raise ``ValueError`` where they are missing."""
    begin, end = f"<!-- begin generated: {name} -->\n", f"<!-- end generated: {name} -->"
    before, found, rest = text.partition(begin)
    _, closed, after = rest.partition(end)
    if not found or not closed:
        raise ValueError(f"no marks for a generated block named {name!r}")
    return f"{before}{begin}{block}\n{closed}{after}"


def cell(page: str, row: str, column: str) -> str:
    """Return what a table of ``page`` says in ``column`` of the first ``row`` of that name, nothing without one."""
    lines = page.splitlines()
    heads: list[str] = []
    for line, following in zip(lines, [*lines[1:], ""], strict=True):
        cells = [text.strip() for text in line.strip().strip("|").split("|")]
        if _RULE.fullmatch(following):
            heads = cells
        elif line.startswith("|") and cells[0] == row and column in heads:
            return cells[heads.index(column)]
    return ""


def headlines(root: Path) -> str:
    """Return the table of headline figures of the repository at ``root``."""
    lines = ["| | refjs | compiled | nats-server |", "| --- | ---: | ---: | ---: |"]
    for text, page, row, columns in HEADLINES:
        found = (root / "docs" / page).read_text(encoding="utf-8")
        figures = " | ".join(cell(found, row, column) for column in columns)
        lines.append(f"| [{text}](docs/{page}) | {figures} |")
    return "\n".join(lines)


def put_headlines(root: Path) -> None:
    """Write the headline figures into README.md."""
    readme = root / "README.md"
    readme.write_text(put(readme.read_text(encoding="utf-8"), "figures", headlines(root)), encoding="utf-8")


if __name__ == "__main__":
    put_headlines(Path(__file__).parents[1])
