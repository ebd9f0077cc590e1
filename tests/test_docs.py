"""The pages, sections, modules and classes that the documentation names exist, and its figures are current."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from benchmarks.generated import headlines
from refjs.conform.hunting.known_differences import load_known_differences
from tools import lists
from tools.tidy import ROOT, sources

PAGES: Final = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "notebooks").glob("*.md")])
_FENCED: Final = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
_LINK: Final = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)")
_PATH: Final = re.compile(r"`((?:refjs|sim|models|tests|tools|benchmarks|notebooks|docs)/[\w./*-]+)`")
_PATH_IN_DOCSTRING: Final = re.compile(r"(?<![\w/.])((?:refjs|sim|models|tests|tools|benchmarks|docs)/[\w./-]*\w)")
_DOTTED_NAME: Final = re.compile(
    r"``((?:refjs|sim|tests|tools|benchmarks|storage|raft|wire|broker|replica)(?:\.\w+)+)``"
)
_CLASS: Final = re.compile(r"^class (\w+)", re.MULTILINE)
_HEADING: Final = re.compile(r"^#+ +(.+)$", re.MULTILINE)
_ANCHOR: Final = re.compile(r'<a id="([^"]+)">')


@cache
def anchors(page: Path) -> frozenset[str]:
    """Return the anchors of ``page``: those that GitHub makes from its headings, and the explicit ones."""
    text = page.read_text(encoding="utf-8")
    found = (re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in _HEADING.findall(text))
    return frozenset([*found, *_ANCHOR.findall(text)])


def broken_links(page: Path) -> Iterator[str]:
    """Yield each link of ``page`` whose file or section does not exist."""
    text = _FENCED.sub("", page.read_text(encoding="utf-8"))
    for target, anchor in _LINK.findall(text):
        path = (page.parent / target).resolve() if target else page
        if not path.exists() or (anchor and path.suffix == ".md" and anchor not in anchors(path)):
            yield f"{target}#{anchor}".rstrip("#")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_point_to_existing_files_and_sections(page: Path) -> None:
    """Every link to a file of the repository points to an existing file and section."""
    assert list(broken_links(page)) == []


def test_paths_named_in_the_docs_exist() -> None:
    """Every file or folder of the source tree that a page names in backticks exists."""
    named = {
        (page.relative_to(ROOT).as_posix(), path)
        for page in PAGES
        for path in _PATH.findall(page.read_text(encoding="utf-8"))
    }
    assert [name for name in sorted(named) if not any(ROOT.glob(name[1].rstrip("/").replace("NNNN", "0002*")))] == []


def stale_references(docstring: str) -> Iterator[str]:
    """Yield each path and each dotted module name in ``docstring`` that does not exist."""
    for path in _PATH_IN_DOCSTRING.findall(docstring):
        if not any(ROOT.glob(f"{path}*")):
            yield path
    for name in _DOTTED_NAME.findall(docstring):
        if not any(is_defined(root, name.split(".")) for root in (ROOT, ROOT / "refjs", ROOT / "refjs" / "core")):
            yield name


def is_defined(folder: Path, parts: list[str]) -> bool:
    """Return whether ``parts`` name a module below ``folder``, followed only by words that occur in that module."""
    if parts and (folder / parts[0] / "__init__.py").is_file():
        return is_defined(folder / parts[0], parts[1:])
    is_module = bool(parts) and (folder / f"{parts[0]}.py").is_file()
    module = folder / f"{parts[0] if is_module else '__init__'}.py"
    return module.is_file() and set(parts[is_module:]) <= set(re.findall(r"\w+", module.read_text(encoding="utf-8")))


def test_paths_and_modules_named_in_docstrings_exist() -> None:
    """Every path and every dotted module name in a docstring of the source exists."""
    stale = [
        (source.name, name)
        for source in sources("refjs", "sim", "models")
        for node in source.nodes
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        for name in stale_references(str(node.value.value))
    ]
    assert stale == []
    sample = (
        "``storage.usage``, ``refjs.core.raft.following``, docs/gone.md, ``refjs.core.raft.node.Raft``, docs/README.md."
    )
    assert sorted(stale_references(sample)) == ["docs/gone.md", "refjs.core.raft.following", "storage.usage"]


@cache
def classes(*folders: str) -> frozenset[str]:
    """Return the names of all classes below ``folders``."""
    paths = [path for folder in folders for path in (ROOT / folder).rglob("*.py")]
    return frozenset(name for path in paths for name in _CLASS.findall(path.read_text(encoding="utf-8")))


@pytest.mark.parametrize("page", ["internals/README.md", "reference/glossary.md"])
def test_documented_classes_exist_in_the_named_packages(page: str) -> None:
    """Each class that the page names exists. In a table row, it is in one of the packages that the row names."""
    wrong = []
    for line in (ROOT / "docs" / page).read_text(encoding="utf-8").splitlines():
        packages = re.findall(r"`((?:refjs|sim|models)/[\w/]*)`", line) if line.startswith("|") else []
        cells = line.split("|")
        beside = "|".join(cells[:-2]) if packages else ""  # The last column also mentions other packages.
        for name in re.findall(r"`([A-Z]\w*[a-z]\w*)`", line):
            there = classes(*packages) if f"`{name}`" in beside else classes("refjs", "sim", "models")
            if name not in there:
                wrong.append((name, packages))
    assert wrong == []


def test_readme_figures_match_the_measured_tables() -> None:
    """README.md shows the current figures of the measured tables. ``python -m benchmarks.generated`` updates it."""
    assert headlines(ROOT) in (ROOT / "README.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("name", lists.PAGES)
def test_generated_list_matches_its_source(name: str) -> None:
    """``make lists`` would change nothing."""
    text = (lists.FOLDER / name).read_text(encoding="utf-8")
    assert lists.PAGES[name](text) == text


def test_every_stored_difference_is_listed() -> None:
    """A reader who meets the ID of a known difference finds it in a list, and each listed trace can be played."""
    listed = {name for each in (*lists.load_bugs(), *lists.load_differences()) for name in each.traces}
    of_clusters = {each.stem for each in ROOT.glob("tests/conform/cluster_differences/*.json")}
    assert listed == {each.id for each in load_known_differences()} | of_clusters
