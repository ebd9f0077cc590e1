"""Finds the lines of a change that never ran, from the coverage output of a candidate that is written in Go."""

import posixpath
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from refjs.conform.reports.diffs import ChangedLines
from refjs.support.input_files import RECORDS_MAX, read_text_file
from refjs.support.wording import format_count

_BLOCK: Final = re.compile(r"(.+):(\d{1,9})\.\d+,(\d{1,9})\.(\d{1,9}) (\d{1,9}) (\d{1,20})")
_BEFORE_CODE: Final = re.compile(rb"[\s}]*")
_CONVERSION_SECONDS: Final = 300


class CoverageError(Exception):
    """The coverage output is missing or invalid. The exception message is one sentence."""


class _Block(NamedTuple):
    """Statements that run together. ``end`` is the line and the column behind the last one."""

    first_line: int
    end: tuple[int, int]


type Profile = Mapping[str, Mapping[_Block, bool]]
"""Whether each block has run, by the import path of its file."""


class ChangeCoverage(NamedTuple):
    """How many changed lines can run, and which of them never did.

    ``absent`` has the changed files without any statement in the candidate, such as those for another system.
    """

    executable: int
    not_run: Mapping[str, Sequence[int]]
    absent: Sequence[str]

    @property
    def is_mostly_not_run(self) -> bool:
        """Whether so little of the change ran that a pass would say nothing about it."""
        return 2 * sum(map(len, self.not_run.values())) > self.executable

    def describe(self) -> str:
        """Return a sentence that says how much of the change ran."""
        if not self.executable:
            return "The diff changes no executable line of the candidate."
        ran = self.executable - sum(map(len, self.not_run.values()))
        return f"The candidate ran {ran:,} of {format_count(self.executable, 'changed line')}."

    def list_gaps(self) -> list[str]:
        """Return the lines that never ran, as one text such as ``server/stream.go: 7, 10-12`` for each file."""
        gaps = [f"{name}: {_format_ranges(numbers)}" for name, numbers in self.not_run.items()]
        return [*gaps, *(f"{name}: the candidate has no statement from this file" for name in self.absent)]


def _format_ranges(numbers: Sequence[int]) -> str:
    runs = ([number for _, number in run] for _, run in groupby(enumerate(numbers), lambda each: each[1] - each[0]))
    return ", ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)


def read_profile(path: Path) -> Profile:
    """Read a text profile, or a folder that a program has filled as its ``GOCOVERDIR``. Raise ``CoverageError``."""
    try:
        if not path.is_dir():
            return _parse_profile(read_text_file(path, RECORDS_MAX), path)
        with tempfile.TemporaryDirectory() as folder:
            return _parse_profile(_convert_to_text(path, Path(folder, "profile")), path)
    except OSError as error:
        raise CoverageError(f"{error.filename or path}: {error.strerror}.") from error


def _convert_to_text(folder: Path, output: Path) -> str:
    programs = len(list(folder.glob("covmeta.*")))
    if programs > 1:
        advice = "Empty it, and build only the candidate with -cover"
        raise CoverageError(f"{folder} has the coverage of {programs} different programs. {advice}.")
    if not programs or not any(folder.glob("covcounters.*")):
        advice = "Build the candidate with go build -cover, and let it exit normally after SIGTERM"
        raise CoverageError(f"No server wrote its coverage to {folder}. {advice}.")
    # The option -i splits its value at commas, so the folder's name must not be in it.
    command = ["go", "tool", "covdata", "textfmt", "-i=.", f"-o={output}"]
    try:
        subprocess.run(command, cwd=folder, capture_output=True, check=True, timeout=_CONVERSION_SECONDS)  # noqa: S603
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        reason = " ".join((error.stderr or b"it timed out").decode(errors="replace").split())
        raise CoverageError(f"go tool covdata cannot read {folder}: {reason.rstrip('.')}.") from error
    return read_text_file(output, RECORDS_MAX)


def _parse_profile(text: str, path: Path) -> Profile:
    """Parse a profile. It may be the concatenation of several, so a block can appear more than once."""
    files: defaultdict[str, dict[_Block, bool]] = defaultdict(dict)
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if found := _BLOCK.fullmatch(line):
            first, last, column, statements, count = map(int, found.groups()[1:])
            block, blocks = _Block(first, (last, column)), files[found[1]]
            if statements:
                blocks[block] = blocks.get(block, False) or count > 0
        elif line and not line.startswith("mode:"):
            raise CoverageError(f"{path}, line {number}: this is not a Go coverage profile.")
    if not files:
        raise CoverageError(f"{path} has no coverage. Build the candidate with go build -cover.")
    return files


def measure_change(changed: ChangedLines, profile: Profile) -> ChangeCoverage:
    """Return which of the changed lines ran. A line outside every block, such as a declaration, is not executable."""
    executable, not_run, absent = 0, dict[str, list[int]](), list[str]()
    for name, lines in changed.items():
        if (file := _find_import_path(name, profile)) is None:
            absent.append(name)
            continue
        for number, text in sorted(lines.items()):
            # A line such as "} else if x {" begins with the end of another block.
            start = number, len(text.encode()) - len(_BEFORE_CODE.sub(b"", text.encode(), count=1)) + 1
            ran = [each for block, each in profile[file].items() if block.first_line <= number and start < block.end]
            executable += bool(ran)
            if ran and not any(ran):
                not_run.setdefault(name, []).append(number)
    return ChangeCoverage(executable, not_run, absent)


def _find_import_path(name: str, files: Collection[str]) -> str | None:
    """Return the import path of a repository's file. The module may be in a folder of the repository."""
    root = posixpath.commonpath(posixpath.dirname(each).lstrip("/") for each in files)
    matches = []
    for file in files:
        inner = file.lstrip("/").removeprefix(root).lstrip("/")
        # A bare name such as main.go also ends the paths of other programs.
        if f"/{name}".endswith(f"/{inner}") and ("/" in inner or f"/{file}".endswith(f"/{name}")):
            matches.append(file)
    return max(matches, key=len, default=None)
