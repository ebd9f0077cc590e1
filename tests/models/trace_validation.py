"""Uses SPIN to check that the specification allows the history of a simulated Raft group."""

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from refjs.models.specification.spin import SOURCES, SpinError, run_command

_HISTORY_PART: Final = 4_000
"""The maximum number of statements per Promela process. SPIN's parsing time is quadratic in this number."""


def history_rejection_reason(servers: int, transitions: Sequence[str]) -> str:
    """Return the reason why the specification rejects a history, or an empty string if the history is allowed.

    Each transition consists of a message name that ``replay.pml`` accepts, followed by integer arguments. Raise
    ``SpinError`` if SPIN fails without a verdict.
    """
    numbers = [[int(word) for word in line.split()[1:]] for line in transitions]
    most = max((max(each, default=0) for each in numbers), default=0)
    states = [each for line, each in zip(transitions, numbers, strict=True) if line.startswith(("is ", "again "))]
    terms = max((each[1] for each in states), default=0)
    parts = [transitions[at : at + _HISTORY_PART] for at in range(0, len(transitions), _HISTORY_PART)]
    with TemporaryDirectory() as folder:
        sizes = {"SERVERS": servers, "TERMS": terms + 1, "ENTRIES": most + 1, "INDEX": "short"}
        _write_promela_file(Path(folder) / "history.pml", sizes, SOURCES / "replay.pml", _history_to_promela(parts))
        written = (Path(folder) / "history.pml").read_text(encoding="utf-8").splitlines()
        said = run_command(folder, "spin", "-T", "history.pml")
    if "admitted" in said:
        return ""
    failed = re.search(r"text of failed assertion: (.*)", said)
    position = re.search(r"\((history_\d+):1\) history.pml:(\d+)", said)
    if failed is None or position is None:
        raise SpinError(said[-2000:])
    refused = int(position[2]) - 1  # SPIN reports the line after the rejected transition.
    number = (
        int(position[1].partition("_")[2]) * _HISTORY_PART + refused - written.index(f"proctype {position[1]}() {{") - 1
    )
    return f"{failed[1]} fails at transition {number}, {transitions[number - 1]}"


def _history_to_promela(parts: Sequence[Sequence[str]]) -> Iterable[str]:
    """Yield the Promela source that replays a history as a chain of processes.

    Each recorded transition is sent to the specification as a Promela message. Each Promela process ends by starting
    the next process in the chain.
    """
    yield f'proctype history_{len(parts)}() {{ printf("admitted\\n") }}'
    for number in range(len(parts) - 1, -1, -1):
        yield f"proctype history_{number}() {{"
        for line in parts[number]:
            name, *numbers = line.split()
            values = ",".join(numbers)
            yield f"{name}!{values};" if name in {"is", "again"} else f"does!{name},{values};"
        yield f"run history_{number + 1}() }}"
    yield "init { run history_0() }"


def _write_promela_file(path: Path, defines: Mapping[str, object], source: Path, rest: Iterable[str]) -> None:
    lines = [f"#define {name} {value}" for name, value in defines.items()]
    path.write_text("\n".join([*lines, f'#include "{source}"', *rest, ""]), encoding="utf-8")
