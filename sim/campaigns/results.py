"""The results of a campaign in a file: a row a run, as JSON lines or Parquet, added to as long as one likes.

Each row is on disk as soon as its run is over, so nothing that was done is lost, however the campaign ends.  Parquet
cannot be appended to: until the end its rows stand as JSON lines in a file beside it, which ends in ``.part``.
"""

from __future__ import annotations

from functools import cache
from hashlib import sha256
from importlib import import_module
from io import BufferedWriter
from pathlib import Path
from types import ModuleType, TracebackType
from typing import Final, TypeAlias, final

import msgspec

import refjs
import sim
from refjs.lazy_names import missing_extra
from refjs.types.units import Nanos
from sim.bad_input import BadInputError
from sim.checkers.verdict import Kind
from sim.limits import INT64_MAX
from sim.scenarios.custom import file_of
from sim.world.releases import Release

PARQUET: Final = ".parquet"
LINES: Final = ".jsonl"
_DIGEST_LENGTH: Final = 12
_ROW_BEGINS: Final = b'{"scenario":'

Key: TypeAlias = tuple[str, str, int]
"""Scenario, release (empty: the scenario's own) and seed."""


class BadResultsError(BadInputError):
    """The file cannot hold a campaign's results, or holds something else; ``str(error)`` is one sentence."""


@final
class Row(msgspec.Struct, frozen=True):
    """What one run came to; ``violated`` lists properties, ``finding`` is the first of the findings."""

    scenario: str
    seed: int
    kind: Kind
    violated: tuple[str, ...]
    finding: str
    fingerprint: str
    operations: int
    simulated_ns: Nanos
    cpu_seconds: float
    code: str
    """The digest of the code that ran: only rows of the same code say the same thing."""
    profile: Release | None = None
    """The release whose rules the servers were told to follow; None: the scenario's own."""
    waited_ns: Nanos = 0
    """The longest that a client waited for the answer to a publish."""
    leaderless_ns: Nanos | None = None
    """The longest that a group was without a leader; None where leaders are not recorded, or there is one server."""

    @property
    def key(self) -> Key:
        """What was run: a file holds one row of each."""
        return self.scenario, self.profile or "", self.seed


@cache
def code_digest() -> str:
    """Return the digest of refjs and the simulator as they are here."""
    state = sha256()
    for package in (refjs, sim):
        root = Path(package.__path__[0])
        for file in sorted(root.rglob("*.py")):
            if file.is_relative_to(root / "models"):
                continue  # no run needs them, and in a clone they are behind a link
            state.update(file.relative_to(root).as_posix().encode() + b"\0" + file.read_bytes())
    return state.hexdigest()[:_DIGEST_LENGTH]


def code_of(scenario: str) -> str:
    """Return the digest of the code that a scenario's runs depend on: the user's file is a part of it."""
    file = file_of(scenario)
    if file is None:
        return code_digest()
    return sha256(code_digest().encode() + file.read_bytes()).hexdigest()[:_DIGEST_LENGTH]


@final
class Results:
    """The rows in a file; to be used in a ``with`` statement, at whose end the file is whole."""

    def __init__(self, path: Path) -> None:
        """Read what is there; raise ``BadResultsError`` where it is no campaign's, or could not be written."""
        if path.suffix not in (PARQUET, LINES):
            raise BadResultsError(f"the results file must end in {LINES} or {PARQUET}, not {path.suffix!r}")
        if path.suffix == PARQUET:
            _parquet()  # what cannot be written in the end is refused before the first run
        self._path = path
        self._journal = path if path.suffix == LINES else path.with_name(path.name + ".part")
        self._whole, self._rows = self._read()
        self._file: BufferedWriter | None = None

    def _read(self) -> tuple[int, dict[Key, Row]]:
        """Return how many bytes of the journal are whole lines, and all rows."""
        rows = _read_parquet(self._path) if self._path.suffix == PARQUET and self._path.exists() else []
        whole, lines = _read_lines(self._journal) if self._journal.exists() else (0, [])
        return whole, {row.key: row for row in [*rows, *lines]}

    def done(self, scenario: str, seeds: range, profile: Release | None = None) -> dict[int, Row]:
        """Return, by seed, the runs that need not be repeated: those of this very code under the same release."""
        code = code_of(scenario)
        found = (
            row for row in self._rows.values() if (row.scenario, row.profile, row.code) == (scenario, profile, code)
        )
        return {row.seed: row for row in sorted(found, key=lambda row: row.seed) if row.seed in seeds}

    def check_seeds(self, seeds: range) -> None:
        """Raise ``BadResultsError`` if the file cannot store these seeds."""
        if self._path.suffix == PARQUET and not -INT64_MAX - 1 <= seeds.start <= seeds.stop <= INT64_MAX + 1:
            raise BadResultsError(f"Parquet stores seeds as signed 64-bit integers; change --first, or use {LINES}")

    def add(self, row: Row) -> None:
        """Keep a row, in the place of an older one of the same run."""
        assert self._file is not None, "results are written within `with`"
        self._rows[row.key] = row
        self._file.write(msgspec.json.encode(row) + b"\n")
        self._file.flush()

    def __enter__(self) -> Results:
        """Open the file for this campaign alone; raise ``BadResultsError`` where another one writes to it."""
        self._file = self._journal.open("ab")
        from fcntl import LOCK_EX, LOCK_NB, flock  # noqa: PLC0415 - Windows has none

        try:
            flock(self._file, LOCK_EX | LOCK_NB)
        except BlockingIOError:
            self._file.close()
            raise BadResultsError(f"another campaign is writing to {self._path}") from None
        self._whole, self._rows = self._read()  # another one may have ended since
        self._file.truncate(self._whole)  # a line that was being written when the power failed
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        assert self._file is not None
        with self._file:  # until its end no other run may begin
            if self._path.suffix == PARQUET:
                rows = sorted(self._rows.values(), key=lambda row: row.key)
                _parquet().write(self._path, msgspec.to_builtins(rows))
                self._journal.unlink()


def _read_lines(path: Path) -> tuple[int, list[Row]]:
    """Return the rows of a file of lines, and how many bytes they take: the last line may have been cut short."""
    data = path.read_bytes()
    whole = data[: data.rfind(b"\n") + 1]
    if not whole and not data.startswith(_ROW_BEGINS[: len(data)]):  # the only line of another program, without its end
        raise BadResultsError(f"{path} does not contain campaign results")
    try:
        return len(whole), [msgspec.json.decode(line, type=Row) for line in whole.splitlines()]
    except msgspec.MsgspecError as error:
        raise BadResultsError(f"{path} does not contain campaign results: {error}") from error


def _read_parquet(path: Path) -> list[Row]:
    try:
        return msgspec.convert(_parquet().read(path), list[Row])
    except (ValueError, OSError, msgspec.MsgspecError) as error:
        what = str(error).partition("\n")[0]
        raise BadResultsError(f"{path} does not contain campaign results: {what}") from error


def _parquet() -> ModuleType:
    """Return the module that reads and writes Parquet, which an extra brings."""
    try:
        module = import_module("sim.campaigns.parquet")
    except ModuleNotFoundError as error:
        raise BadResultsError(missing_extra("Parquet", "campaign")) from error
    return module
