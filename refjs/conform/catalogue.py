"""Parses the specification rules in ``docs/spec`` into records with an ID, a text and a source.

A rule is a Markdown list item that starts with its ID in bold. A long rule continues in a nested list. Each JetStream
API error is written as a table row and also counts as a rule. The parser ignores any other text. The coverage
matrix (``make matrix``) and the conformance reports use the parsed rules.
"""

import re
from pathlib import Path
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass

ID: Final = re.compile(r"[A-Z]{2,4}(?:-[A-Z0-9]+)?-\d{3,5}")


def catalogue_directory(package: Path) -> Path:
    """Return the directory of the rule catalogue, given the directory of the ``refjs.conform`` package.

    A built package contains the catalogue files. In a Git clone, ``spec`` is a symbolic link to ``docs/spec``, or a
    text file if the clone was made without symbolic links.
    """
    return package / "spec" if (package / "spec").is_dir() else package.parents[1] / "docs" / "spec"


INSTALLED: Final = catalogue_directory(Path(__file__).parent)
_ANCHOR: Final = r'(?:<a id="[^"]*"></a>)?'
_LINK_END: Final = r"(?:\]\([^)]*\))?"
_ITEM: Final = re.compile(rf"- {_ANCHOR}\[?\*\*({ID.pattern})\*\*{_LINK_END} +(.*)")
_ROW: Final = re.compile(rf"\| (?:{_ANCHOR}|<a [^>]*></a>\[)({ID.pattern}){_LINK_END} \|(.*)\|")
_BELOW: Final = "\n  - "
_HEADING: Final = re.compile(r"#+ +(.*)")
_SOURCE: Final = re.compile(r" — source: (.*)$")
_OBSERVED: Final = re.compile(r"\[observed ([^\]]*)\]")
_RELEASE: Final = re.compile(r"(?<![\d.])2\.1[0-9](?![0-9])")


class CatalogueError(Exception):
    """The catalogue is missing or inconsistent. The message is one sentence that names the file or directory."""


@final
@dataclass(frozen=True, slots=True)
class Requirement:
    """One rule about server behaviour that a client can observe.

    ``text`` is the wording of the rule, without its source citation and annotations. ``releases`` lists the nats-server
    release lines, such as ``2.12``, that the rule or its heading mentions. ``releases`` is empty if all releases behave
    the same. ``observed`` names the nats-server binary on which the behaviour was observed, and is empty if the
    behaviour was not observed.
    """

    id: str
    text: str
    source: str
    file: str
    section: str
    releases: tuple[str, ...]
    observed: str

    @property
    def group(self) -> str:
        """The rule ID without its number, such as ``STR-DUP`` or ``ERR``."""
        return self.id.rpartition("-")[0]


def load_rules(folder: Path) -> dict[str, Requirement]:
    """Return the rules in all files of ``folder``, keyed by ID and ordered by file name and line.

    Raises ``CatalogueError`` if an ID is defined twice or if there are no rules.
    """
    rules: dict[str, Requirement] = {}
    for path in sorted(folder.glob("*.md")):
        for rule in parse_rules(path.read_text(encoding="utf-8"), path.name):
            if rule.id in rules:
                raise CatalogueError(f"{rule.id} is defined in {rules[rule.id].file} and again in {path.name}")
            rules[rule.id] = rule
    if not rules:
        raise CatalogueError(f"no rules in {folder}")
    return rules


def parse_rules(text: str, file: str) -> list[Requirement]:
    """Return the rules in the text of one catalogue file, in order."""
    rules: list[Requirement] = []
    section, general_source = "", ""
    for line in text.replace(_BELOW, " ").splitlines():
        if heading := _HEADING.fullmatch(line):
            section = heading[1]
        elif line.startswith("Source: "):
            general_source = line.removeprefix("Source: ").partition(".")[0]
        elif item := _ITEM.fullmatch(line):
            rules.append(_rule_from_list_item(item[1], item[2], file, section))
        elif row := _ROW.fullmatch(line):
            rules.append(_rule_from_error_table_row(row[1], row[2], file, section, general_source))
    return rules


def _rule_from_list_item(identity: str, body: str, file: str, section: str) -> Requirement:
    found = _SOURCE.search(body)
    words = _SOURCE.sub("", body)
    return Requirement(
        id=identity,
        text=re.sub(rf" *{_OBSERVED.pattern}", "", words).strip(),
        source="" if found is None else found[1],
        file=file,
        section=section,
        releases=_release_numbers_in_text(_OBSERVED.sub("", f"{section} {words}")),
        observed="; ".join(_OBSERVED.findall(words)),
    )


def _rule_from_error_table_row(identity: str, cells: str, file: str, section: str, source: str) -> Requirement:
    err_code, code, _constant, description, when, since = (cell.strip() for cell in cells.split(" | "))
    return Requirement(
        id=identity,
        text=f"{code}/{err_code} `{description}`: {when}",
        source=source,
        file=file,
        section=section,
        releases=_release_numbers_in_text(since.replace("<=2.10", "")),
        observed="",
    )


def _release_numbers_in_text(text: str) -> tuple[str, ...]:
    return tuple(sorted(set(_RELEASE.findall(text))))
