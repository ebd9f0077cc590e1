"""Reads the changed lines of Go code from a unified diff."""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from refjs.support.input_files import read_text_file

type ChangedLines = Mapping[str, Mapping[int, str]]
"""The text of each changed line, by the path of its file and by its number in the new version."""

_HUNK: Final = re.compile(r"@@ -\d{1,9}(?:,(\d{1,9}))? \+(\d{1,9})(?:,(\d{1,9}))? @@")
_ESCAPE: Final = re.compile(rb"\\(?:([0-3][0-7]{2})|(.))")
_COLOUR: Final = re.compile(r"\x1b\[[\d;]*m")
_NO_CODE: Final = re.compile(r"[\s(){},]*(else\s*\{\s*)?(//.*|/\*.*\*/\s*)?")
_ADVICE: Final = "Write it with git diff"


class DiffError(Exception):
    """A diff is invalid. The exception message is one sentence."""


def read_changed_lines(path: Path) -> ChangedLines:
    """Return the changed lines that can hold code, in the Go files that are not tests.

    Code that was only removed counts as a change of the next line in its function. Raises ``OSError`` if the file is
    unreadable, and ``DiffError`` if it is not a diff.
    """
    text = _COLOUR.sub("", read_text_file(path, errors="replace"))
    # Go does not count a carriage return within a line.
    lines = enumerate(re.split(r"\r*\n" if "\n" in text else "\r", text.removesuffix("\n")), 1)
    changed: dict[str, dict[int, str]] = {}
    name: str | None = None
    headers: set[str] = set()
    for number, line in lines:
        if line.startswith("diff --git "):
            if line in headers:  # The line numbers of an earlier commit do not fit the final version.
                raise DiffError(f"{path}, line {number}: a file appears twice. {_ADVICE} between two commits.")
            headers.add(line)
        elif line.startswith("+++ "):
            name = _parse_file_name(line)
        elif line.startswith("@@"):
            hunk = _HUNK.match(line)
            body = hunk and _read_hunk(lines, int(hunk[1] or 1), int(hunk[3] or 1))
            if name is None or hunk is None or body is None:
                raise DiffError(f"{path}, line {number}: the hunk is invalid or incomplete. {_ADVICE}.")
            if name.endswith(".go") and not name.endswith("_test.go"):
                changed.setdefault(name, {}).update(_list_changes(body, int(hunk[2])))
    if name is None and not headers:
        raise DiffError(f"{path} is empty, or is not a unified diff. {_ADVICE}.")
    return {name: each for name, each in changed.items() if each}


def _parse_file_name(header: str) -> str:
    name = header.removeprefix("+++ ").partition("\t")[0].strip()
    if name.startswith('"'):  # Git quotes unusual names, and writes their bytes as octal escapes.
        data = _ESCAPE.sub(lambda found: found[2] or bytes([int(found[1], 8)]), name[1:-1].encode())
        name = data.decode(errors="replace")
    return name.removeprefix("b/")


def _read_hunk(lines: Iterator[tuple[int, str]], old: int, new: int) -> list[str] | None:
    """Return the lines of a hunk with ``old`` and ``new`` lines, or None if it has other numbers of them."""
    body: list[str] = []
    while old > 0 or new > 0:
        line = next(lines, (0, "end"))[1] or " "  # An editor may have removed the space from an empty line.
        if line[0] not in " +-\\":
            return None
        if line[0] != "\\":
            old, new = old - (line[0] != "+"), new - (line[0] != "-")
            body.append(line)
    return None if old or new else body


def _list_changes(body: Sequence[str], number: int) -> Iterator[tuple[int, str]]:
    has_removal = False
    for line in body:
        sign, text = line[0], line[1:]
        is_code, is_in_function = not _NO_CODE.fullmatch(text), text[:1] in {"", " ", "\t"}
        if is_code and (sign == "+" or (sign == " " and has_removal and is_in_function)):
            yield number, text
        has_removal = is_in_function and (sign == "-" if is_code else has_removal)
        number += sign != "-"
