"""Links each rule of the catalogue to its functions in the reference, its vectors and its theorems.

``make matrix`` writes the page, and turns the ID of each rule that it lists into a link to its row.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, Literal, NamedTuple, get_args

from refjs.conform.catalogue import ID, Requirement
from refjs.models.proofs.theorem import Theorem

PAGE: Final = "docs/lists/rule-links.md"
_TARGET: Final = "../lists/rule-links.md"
_RULE_NAME: Final = re.compile(
    rf'^(?P<start>(?:- |\| )<a id="(?P<rule>[^"]*)"></a>)\[?(?P<name>(?:\*\*)?{ID.pattern}(?:\*\*)?)(?:\]\([^)]*\))?',
    re.MULTILINE,
)

Column = Literal["Reference", "Vectors", "Theorems"]


class Link(NamedTuple):
    """One function, vector or theorem of a rule. ``file`` is relative to the repository."""

    rule: str
    column: Column
    name: str
    file: str


def list_reference_links(root: Path) -> Iterator[Link]:
    """Yield the innermost function, class or module around each rule ID in the reference."""
    for path in sorted((root / "refjs" / "reference").glob("[!_]*.py")):
        text = path.read_text(encoding="utf-8")
        names = dict(_name_lines(ast.parse(text), path.stem))
        for number, line in enumerate(text.splitlines(), start=1):
            for rule in ID.findall(line):
                yield Link(rule, "Reference", names.get(number, path.stem), path.relative_to(root).as_posix())


def _name_lines(node: ast.AST, name: str) -> Iterator[tuple[int, str]]:
    """Yield each line with the name of every definition around it, from the outermost to the innermost."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.FunctionDef | ast.ClassDef):
            inner = f"{name}.{child.name}"
            yield from ((line, inner) for line in range(child.lineno, (child.end_lineno or 0) + 1))
            yield from _name_lines(child, inner)


def list_theorem_links(theorems: Iterable[Theorem], rules_of_property: Mapping[str, Iterable[str]]) -> Iterator[Link]:
    """Yield each theorem for the rules of the properties that it supports."""
    for theorem in theorems:
        file = theorem.list_claims.__module__.removeprefix("refjs.").replace(".", "/") + ".py"
        for name in theorem.property_ids:
            yield from (Link(rule, "Theorems", theorem.name, file) for rule in rules_of_property.get(name, ()))


def format_links(rules: Iterable[Requirement], links: Iterable[Link]) -> str:
    """Return a table for each file of the catalogue, with a row for each rule that has a link."""
    cells: defaultdict[str, defaultdict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for link in dict.fromkeys(links):
        cells[link.rule][link.column].append(f"[`{link.name}`](../../{link.file})")
    columns, tables = get_args(Column), dict[str, str]()
    for rule in (each for each in rules if each.id in cells):
        row = " | ".join("<br>".join(cells[rule.id][column]) for column in columns)
        tables.setdefault(rule.file, f"\n## {rule.file}\n\n| Rule | {' | '.join(columns)} |\n{'| --- ' * 4}|\n")
        tables[rule.file] += f'| <a id="{rule.id}"></a>[{rule.id}](../spec/{rule.file}#{rule.id}) | {row} |\n'
    return "".join(tables.values())


def link_rule_names(text: str, linked: Container[str]) -> str:
    """Return a file of the catalogue in which exactly the rules ``linked`` link to their rows."""

    def format_name(found: re.Match[str]) -> str:
        name, rule = found["name"], found["rule"]
        return found["start"] + (f"[{name}]({_TARGET}#{rule})" if rule in linked else name)

    return _RULE_NAME.sub(format_name, text)
