"""Blocks of the documentation that are written by programs, between two marks, so that no figure is copied by hand.

README.md repeats one table of the benchmark page.
"""

from pathlib import Path


def put(text: str, name: str, block: str) -> str:
    """Return ``text`` with ``block`` between the marks of ``name``; raise ``ValueError`` where they are missing."""
    begin, end = f"<!-- begin generated: {name} -->\n", f"<!-- end generated: {name} -->"
    before, found, rest = text.partition(begin)
    _, closed, after = rest.partition(end)
    if not found or not closed:
        raise ValueError(f"no marks for a generated block named {name!r}")
    return f"{before}{begin}{block}\n{closed}{after}"


def headlines(root: Path) -> str:
    """Return the table of headline figures of the repository at ``root``."""
    page = (root / "docs" / "evidence" / "benchmarks.md").read_text(encoding="utf-8")
    return page.partition("<!-- begin generated: defaults -->\n")[2].partition("\n\n")[0]


def put_headlines(root: Path) -> None:
    """Write the headline figures into README.md."""
    readme = root / "README.md"
    readme.write_text(put(readme.read_text(encoding="utf-8"), "figures", headlines(root)), encoding="utf-8")


if __name__ == "__main__":
    put_headlines(Path(__file__).parents[1])
