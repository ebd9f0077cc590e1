"""The page ``docs/spec/releases.md``: the intentional changes and the defects of each nats-server release."""

import ast
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from refjs.conform import catalogue, corpus
from refjs.conform.catalogue import Requirement
from refjs.core.types.release_behaviour import RELEASES, ReleaseBehaviour, profile

_RULES_OF_FIELD: Final = re.compile(r"\s*\(([A-Z][^()]*)\)")
INTRODUCTION: Final = """\
# The released servers, rule by rule

This page lists the intentional changes and the defects of each nats-server release. [Version profiles](profiles.md)
explains how the two are distinguished.

`make matrix` generates this page from the profiles (`refjs/core/types/release_behaviour.py`), the conformance
vectors and `refjs/conform/releases.json`. To update that JSON file, run `python -m tools.releases FOLDER`, which runs
every vector against every release."""


@dataclass(frozen=True)
class Change:
    """An intentional difference between releases. ``when`` names the release that introduced or removed it."""

    rule: str
    when: str
    words: str


def record_of(released: Sequence[str], failed: Mapping[str, object]) -> str:
    """Return the record as JSON, with one line per failed vector. Vectors that no longer exist are omitted."""
    there = [entry.vector.id for entry in corpus.load_vectors() if entry.vector.id in failed]
    lines = ",\n".join(f"    {json.dumps(vector)}: {json.dumps(failed[vector])}" for vector in there)
    return f'{{\n  "released": {json.dumps(released)},\n  "failed": {{\n{lines}\n  }}\n}}\n'


def current(record: str) -> str:
    """Return the record without the vectors that no longer exist."""
    known = json.loads(record)
    return record_of(known["released"], known["failed"])


def render(root: Path, text: str) -> str:
    """Return the page for the repository at ``root``, whose record is ``text``."""
    rules = catalogue.load_rules(root / "docs" / "spec")
    entries = corpus.load_vectors()
    record = json.loads(text)
    parts = [
        INTRODUCTION,
        "## Changed on purpose",
        _changes(rules, [*_of_fields(root), *_of_vectors(entries)]),
        "## Defects",
        "The column *fixed in* names the next release that passes the vector.",
        _defects(rules, entries, record["failed"], record["released"]),
        "## Vectors that a release fails",
        _counts(record["failed"], record["released"]),
    ]
    return "\n\n".join(parts) + "\n"


def _of_fields(root: Path) -> Iterator[Change]:
    """Yield each change of a profile field, described by the field's docstring."""
    source = ast.parse((root / "refjs" / "core" / "types" / "release_behaviour.py").read_text(encoding="utf-8"))
    [record] = [
        node for node in source.body if isinstance(node, ast.ClassDef) and node.name == ReleaseBehaviour.__name__
    ]
    for node, below in zip(record.body, record.body[1:], strict=False):
        match node, below:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(reported))):
                cited = _RULES_OF_FIELD.search(reported)
                words = _RULES_OF_FIELD.sub("", " ".join(reported.split()), count=1).rstrip(".")
                for when in _moves(name):
                    yield Change(cited[1].split(",")[0] if cited else "", when, words)
            case _:
                pass


def _moves(field: str) -> Iterator[str]:
    """Yield each release in which a field changed, with the new value."""
    before = getattr(profile(RELEASES[0]), field)
    for release in RELEASES[1:]:
        value = getattr(profile(release), field)
        if isinstance(value, frozenset) and value != before:
            yield f"{release}: {', '.join(sorted(before - value))}"
        elif value != before:
            yield (
                f"since {release}" if value is True else f"until {release}" if value is False else f"{release}: {value}"
            )
        before = value


def _of_vectors(entries: Sequence[corpus.Entry]) -> Iterator[Change]:
    for entry in entries:
        vector = entry.vector
        if vector.since is not None:
            yield Change(vector.requirements[0], f"since {_whole(vector.since)}", vector.title)
        if vector.until is not None:
            yield Change(vector.requirements[0], f"until {_whole(vector.until)}", vector.title)


def _whole(release: str) -> str:
    return ".".join(str(number) for number in corpus.parse_release(release))


def _changes(rules: Mapping[str, Requirement], changes: Sequence[Change]) -> str:
    lines = ["| rule | release | behaviour |", "|---|---|---|"]
    distinct: dict[tuple[str, str, str], Change] = {}
    for each in changes:  # A profile field and a vector can describe a change in the same words.
        distinct.setdefault((each.rule, each.when, each.words.replace("`", "")), each)
    ordered = sorted(distinct.values(), key=lambda each: each.rule)
    lines += [f"| {_link(rules, each.rule)} | {each.when} | {_cell(each.words)} |" for each in ordered]
    return "\n".join(lines)


def _defects(
    rules: Mapping[str, Requirement],
    entries: Sequence[corpus.Entry],
    failed: Mapping[str, Mapping[str, Sequence[str]]],
    released: Sequence[str],
) -> str:
    lines = ["| rule | expected behaviour | releases that fail | fixed in | vector |", "|---|---|---|---|---|"]
    vectors = [entry.vector for entry in entries if entry.vector.id in failed]
    for vector in sorted(vectors, key=lambda each: each.id):
        by = failed[vector.id]["by"]
        fixed = ", ".join(_next(each, released) for each in by)
        rule = _link(rules, vector.requirements[0])
        lines.append(f"| {rule} | {_cell(vector.title)} | {', '.join(by)} | {fixed} | {vector.id} |")
    return "\n".join(lines)


def _next(failing: str, released: Sequence[str]) -> str:
    """Return the first release after a range of failing releases."""
    position = released.index(failing.rsplit(" to ", maxsplit=1)[-1]) + 1
    return released[position] if position < len(released) else "none yet"


def _counts(failed: Mapping[str, Mapping[str, Sequence[str]]], released: Sequence[str]) -> str:
    count = dict.fromkeys(released, 0)
    for reported in failed.values():
        for failing in reported["by"]:
            first, last = released.index(failing.split(" to ")[0]), released.index(failing.split(" to ")[-1])
            for release in released[first : last + 1]:
                count[release] += 1
    return "\n".join(
        ["| release | failed vectors |", "|---|---:|", *(f"| {name} | {number} |" for name, number in count.items())]
    )


def _link(rules: Mapping[str, Requirement], rule: str) -> str:
    return f"[{rule}]({rules[rule].file}#{rule})" if rule in rules else rule


def _cell(text: str) -> str:
    return text.replace("``", "`").replace("|", "\\|").replace("<", "&lt;").replace("*", "\\*")
