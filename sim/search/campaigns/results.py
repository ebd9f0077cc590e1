"""Stores campaign results in a JSON Lines or Parquet file, with one row per run. Later campaigns can add rows.

Each row is written as soon as its run finishes, so an interrupted campaign loses no completed runs. Parquet files do
not support appending, so new rows go to a JSON Lines file with the suffix ``.part`` until the campaign ends.
"""

from functools import cache
from hashlib import sha256
from importlib import import_module
from io import BufferedWriter
from pathlib import Path
from types import ModuleType, TracebackType
from typing import Final, final

import msgspec

import refjs
import sim
from refjs.core.types.units import Nanos
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import RECORDS_MAX, read_input_file
from refjs.support.lazy_names import missing_extra_message
from sim.checkers.verdict import Kind
from sim.limits import INT64_MAX
from sim.nats_server.builder import build_server, read_checkout_release
from sim.plans.plan import Plan
from sim.plans.server_choice import DEFAULT_SERVER, ServerChoice
from sim.scenarios.custom import file_part_of_name

PARQUET: Final = ".parquet"
LINES: Final = ".jsonl"
_DIGEST_LENGTH: Final = 12
_ROW_BEGINS: Final = b'{"scenario":'

ServerKey = tuple[str, bool, str, str]
"""The choice of the server: the release or an empty string, ``real``, the checkout, and the settings' digest."""
Key = tuple[str, ServerKey, str, int]
"""Identifies a run by its scenario, server, plan digest and seed."""


class BadResultsError(BadInputError):
    """The file cannot store campaign results, or contains other data. The error message is one sentence."""


@final
class Row(msgspec.Struct, frozen=True):
    """The result of one run. ``violated`` lists the violated properties, and ``finding`` is the first violation."""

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
    """The digest of the source code that ran. Two results are comparable only if the same code produced them."""
    release: str | None = None
    """The release that the campaign chose, or None for the default."""
    waited_ns: Nanos = 0
    """The longest time that a client waited for the response to a publish."""
    leaderless_ns: Nanos | None = None
    """The longest time that a group had no leader, or None if leaders were not recorded or the run had one server."""
    plan: str = ""
    """The digest of the campaign's fixed plan, or an empty string if the seed generated the plan."""
    server: str = ""
    """The server that ran, such as ``an imitation of nats-server 2.15.4``. Files up to 0.6.0 lack it."""
    real: bool = False
    """Whether the campaign chose nats-server itself. A fixed plan can also do so, which only ``server`` shows."""
    checkout: str = ""
    config: str = ""
    """The digest of the settings that the campaign gave the servers, or an empty string."""

    @property
    def key(self) -> Key:
        """The identity of the run. A results file holds one row for each key."""
        return self.scenario, (self.release or "", self.real, self.checkout, self.config), self.plan, self.seed


@cache
def code_digest() -> str:
    """Return a digest of the installed source code of refjs and the simulator."""
    state = sha256()
    for package in (refjs, sim):
        root = Path(package.__path__[0])
        for file in sorted([*root.rglob("*.py"), *root.rglob("*.go")]):
            if file.is_relative_to(root / "models"):
                continue  # Simulation runs do not use the ``models`` directory, which is a symlink in a checkout.
            state.update(file.relative_to(root).as_posix().encode() + b"\0" + file.read_bytes())
    return state.hexdigest()[:_DIGEST_LENGTH]


def scenario_code_digest(scenario: str, server: ServerChoice = DEFAULT_SERVER, plan: Plan | None = None) -> str:
    """Return a digest of the code that a campaign runs, including a user's scenario file and nats-server's checkout."""
    file, setup = file_part_of_name(scenario), server.apply(plan or Plan(0, 1)).setup
    parts = [] if file is None else [read_input_file(file)]
    if setup is not None and setup.real and setup.checkout:  # The program's name is the digest of its source.
        parts.append(build_server(read_checkout_release(setup.checkout), setup.checkout).name.encode())
    return sha256(code_digest().encode() + b"".join(parts)).hexdigest()[:_DIGEST_LENGTH] if parts else code_digest()


def config_digest(server: ServerChoice) -> str:
    """Return a digest of the chosen settings, or an empty string if there are none."""
    return sha256(msgspec.json.encode(server.config)).hexdigest()[:_DIGEST_LENGTH] if server.config else ""


def plan_digest(plan: Plan | None) -> str:
    """Return a digest of a plan without its seed and recorded result, or an empty string if there is no plan."""
    if plan is None:
        return ""
    text = msgspec.structs.replace(plan, seed=None, came_to=None).dump()
    return sha256(text.encode()).hexdigest()[:_DIGEST_LENGTH]


@final
class Results:
    """A campaign results file. Use the object as a context manager, which finalizes the file on exit."""

    def __init__(self, path: Path) -> None:
        """Read the existing rows, or raise ``BadResultsError`` if the file has other data or an unsupported format."""
        if path.suffix not in (PARQUET, LINES):
            raise BadResultsError(f"the results file must end in {LINES} or {PARQUET}, not {path.suffix!r}")
        if path.suffix == PARQUET:
            _import_parquet()  # Fail before the first run if Parquet support is missing.
        self._path = path
        self._journal = path if path.suffix == LINES else path.with_name(path.name + ".part")
        self._whole, self._rows = self._read_rows()
        self._file: BufferedWriter | None = None

    def _read_rows(self) -> tuple[int, dict[Key, Row]]:
        """Return the size in bytes of the complete lines in the JSON Lines file, and all stored rows."""
        rows = _read_parquet(self._path) if self._path.suffix == PARQUET and self._path.exists() else []
        whole, lines = _read_complete_rows(self._journal) if self._journal.exists() else (0, [])
        return whole, {row.key: row for row in [*rows, *lines]}

    def find_completed_runs(
        self, scenario: str, seeds: range, server: ServerChoice = DEFAULT_SERVER, plan: Plan | None = None
    ) -> dict[int, Row]:
        """Return the stored runs that used the current code, the same server and the same plan, keyed by seed."""
        chosen = server.release or "", server.real, server.checkout, config_digest(server)
        wanted = scenario, chosen, plan_digest(plan), scenario_code_digest(scenario, server, plan)
        found = (row for row in self._rows.values() if (*row.key[:-1], row.code) == wanted)
        return {row.seed: row for row in sorted(found, key=lambda row: row.seed) if row.seed in seeds}

    def check_seeds_storable(self, seeds: range) -> None:
        """Raise ``BadResultsError`` if the file cannot store these seeds."""
        if self._path.suffix == PARQUET and not -INT64_MAX - 1 <= seeds.start <= seeds.stop <= INT64_MAX + 1:
            raise BadResultsError(f"Parquet stores seeds as signed 64-bit integers; change --seed, or use {LINES}")

    def add(self, row: Row) -> None:
        """Store a row, replacing any earlier row for the same run."""
        assert self._file is not None, "rows can be added only inside a `with` block"
        self._rows[row.key] = row
        self._file.write(msgspec.json.encode(row) + b"\n")
        self._file.flush()

    def __enter__(self) -> Results:
        """Open and lock the file, or raise ``BadResultsError`` if another campaign is writing to it."""
        self._file = self._journal.open("ab")
        from fcntl import LOCK_EX, LOCK_NB, flock  # noqa: PLC0415 - fcntl is not available on Windows

        try:
            flock(self._file, LOCK_EX | LOCK_NB)
        except BlockingIOError:
            self._file.close()
            raise BadResultsError(f"another campaign is writing to {self._path}") from None
        self._whole, self._rows = self._read_rows()  # Another campaign may have added rows before the lock was taken.
        self._file.truncate(self._whole)  # Drop an incomplete last line left by a crash.
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        assert self._file is not None
        with self._file:  # Hold the lock until the results file is complete.
            if self._path.suffix == PARQUET:
                rows = sorted(self._rows.values(), key=lambda row: row.key)
                _import_parquet().write(self._path, msgspec.to_builtins(rows))
                self._journal.unlink()


def _read_complete_rows(path: Path) -> tuple[int, list[Row]]:
    """Return the size in bytes of a file's complete lines, and their rows. An incomplete last line is ignored."""
    data = read_input_file(path, RECORDS_MAX)
    whole = data[: data.rfind(b"\n") + 1]
    # A file with a single unterminated line that does not start like a row was written by another program.
    if not whole and not data.startswith(_ROW_BEGINS[: len(data)]):
        raise BadResultsError(f"{path} does not contain campaign results")
    try:
        return len(whole), [_convert_row(msgspec.json.decode(line, type=dict)) for line in whole.splitlines()]
    except msgspec.MsgspecError as error:
        raise BadResultsError(f"{path} does not contain campaign results: {error}") from error


def _convert_row(stored: dict[str, object]) -> Row:
    """Return a stored row. Up to 0.5.0, the column ``release`` was called ``profile``."""
    return msgspec.convert({"release": stored.get("profile")} | stored, Row)


def _read_parquet(path: Path) -> list[Row]:
    try:
        return [_convert_row(each) for each in _import_parquet().read(path)]
    except (ValueError, OSError, msgspec.MsgspecError) as error:
        what = str(error).partition("\n")[0]
        raise BadResultsError(f"{path} does not contain campaign results: {what}") from error


def _import_parquet() -> ModuleType:
    """Import the Parquet module, which needs an optional dependency."""
    try:
        module = import_module("sim.search.campaigns.parquet")
    except ModuleNotFoundError as error:
        raise BadResultsError(missing_extra_message("Parquet", "campaign")) from error
    return module
