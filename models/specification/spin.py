"""Runs SPIN on the independent specification in ``models/promela``.

``compare_spec_and_code_states`` explores the same scope twice, once in the specification and once in the production
code. The specification and the code must reach the same set of state summaries, which are called views. If only the
specification or only the code can reach a state summary, one of the two has a bug.
"""

import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, final

from refjs.models.consumer_plain import ConsumerScope, reachable_consumer_views
from refjs.models.raft_plain import PlainRaft
from refjs.models.specification.spin_scopes import Edit, SharedScope, SpinScope

SOURCES: Final = Path(__file__).resolve().parents[1] / "promela"
HOW_TO_INSTALL: Final = "SPIN or its C compiler is missing. Install both, for example with `apt-get install spin gcc`."
_SECONDS: Final = 600
_OPTIONS: Final = ("-w", "-DSAFETY", "-DNOREDUCE", "-DPRINTF")
"""Compiler options that disable partial order reduction, so that every state is counted, and enable ``printf``."""
_MANY_STATES: Final = 50_000
"""For a search with fewer states than this, compiling SPIN's verifier with ``-O1`` costs more than it saves."""
_ASSERTED: Final = {
    "leader[term[s]]==255": "R1",
    "safe_last>term[s]": "R4",
    "i<safe_length": "R5",
    "common>=commit[s]": "R7",
    "keepers": "R8",
    "before[m]": "C4",
    "confirmed[m]": "C6",
}
"""Maps a fragment of each assertion, as SPIN prints it, to the ID of the property that it checks."""


type Views = frozenset[tuple[tuple[int, ...], ...]]
"""A set of state summaries, each with one tuple of integers per Raft server or per consumer message."""


class SpinError(Exception):
    """SPIN or the C compiler failed. ``str(error)`` contains the output of the failed tool."""


@final
@dataclass(frozen=True, slots=True)
class Explored:
    """The result of a SPIN search, with the state count, the state summaries and any failed assertion."""

    states: int
    views: Views
    broken: str


@final
@dataclass(frozen=True, slots=True)
class Compared:
    """The state summaries (views) that the specification and the code share, and those unique to each side."""

    specification: Explored
    both: int
    only_code: Views
    only_specification: Views


def is_spin_installed() -> bool:
    """Return whether SPIN and the C compiler that it needs are installed."""
    return shutil.which("spin") is not None and shutil.which("gcc") is not None


def run_spin_search(scope: SpinScope, edits: Sequence[Edit] = (), *, views: bool = False) -> Explored:
    """Apply ``edits`` to the specification, and explore it until an assertion fails or the search ends.

    Raise ``SpinError`` if SPIN cannot complete the search.
    """
    switches = [f"-D{word}" for word in scope.switches.split()]
    if views:
        switches.append("-DVIEWS")
    with TemporaryDirectory() as folder:
        for name, text in _read_spec_files_with_edits(edits).items():
            (Path(folder) / name).write_text(text, encoding="utf-8")
        run_command(folder, "spin", *switches, "-a", scope.source, must_succeed=True)
        run_command(
            folder,
            "gcc",
            *_OPTIONS,
            "-O1" if scope.states > _MANY_STATES else "-O0",
            "-o",
            "pan",
            "pan.c",
            must_succeed=True,
        )
        return parse_verifier_output(run_command(folder, "./pan", "-m100000", "-w21", "-n"))


def parse_verifier_output(said: str) -> Explored:
    """Parse the output of SPIN's verifier. Raise ``SpinError`` if the search stopped without a verdict."""
    states = re.search(r"(\d+) states, stored", said)
    failed = re.search(r"assertion violated (.*) \(at depth", said)
    trouble = re.search(r".*(pan:\d+: |out of memory|MEMLIM|depth too small|Search not completed|Interrupted).*", said)
    if states is None or (failed is None and (trouble or not re.search(r"errors: 0$", said, re.MULTILINE))):
        raise SpinError(f"the search is not complete: {trouble[0] if trouble else said[-2000:]}")
    broken = next((name for words, name in _ASSERTED.items() if words in failed[1]), failed[1]) if failed else ""
    views = frozenset(
        _parse_state_summary(line) for line in set(said.splitlines()) if re.fullmatch(r"([\d.]+ )+", line)
    )
    return Explored(int(states[1]), views, broken)


def _read_spec_files_with_edits(edits: Sequence[Edit]) -> dict[str, str]:
    """Return the text of each specification file with ``edits`` applied, keyed by file name."""
    files = {path.name: path.read_text(encoding="utf-8") for path in sorted(SOURCES.glob("*.pml"))}
    for old, new in edits:
        assert sum(text.count(old) for text in files.values()) == 1, (
            f"{old!r} must occur exactly once in the specification"
        )
        files = {name: text.replace(old, new) for name, text in files.items()}
    return files


def compare_spec_and_code_states(scope: SharedScope) -> Compared:
    """Explore one scope in both the specification and the production code. Raise ``SpinError`` if SPIN fails."""
    found = run_spin_search(scope.spin_scope, views=True)
    plain = scope.code
    code: Views = frozenset(
        reachable_consumer_views(plain)
        if isinstance(plain, ConsumerScope)
        else PlainRaft(plain).reachable_state_summaries()
    )
    return Compared(found, len(code & found.views), code - found.views, found.views - code)


def _parse_state_summary(line: str) -> tuple[tuple[int, ...], ...]:
    return tuple([tuple(map(int, part.split("."))) for part in line.split()])


def run_command(folder: str, *command: str, must_succeed: bool = False) -> str:
    """Run a command and return its output. A nonzero exit code is an error only if ``must_succeed`` is true."""
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SpinError(str(error)) from error
    if done.returncode and must_succeed:
        raise SpinError(done.stdout[-2000:])
    return done.stdout
