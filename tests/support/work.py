"""Measures work as the number of executed lines of refjs, which does not depend on the machine or its load."""

import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any, Final

import refjs
from refjs.core.storage import memory

_PACKAGE: Final = str(Path(refjs.__file__).parent)


def lines_run(action: Callable[[], object]) -> int:
    """Return how many lines of refjs ``action`` executes. Each iteration of a loop or comprehension counts."""
    return runs_by_line(action).total()


def runs_by_line(action: Callable[[], object]) -> Counter[tuple[str, int]]:
    """Return how often ``action`` executes each line of refjs, by file and line number.

    ``MemoryDisk`` is left out, because it stands for the file system.
    """
    count: Counter[tuple[str, int]] = Counter()

    def on_line(frame: FrameType, _event: str, _argument: object) -> Any:  # noqa: ANN401 - a trace function
        count[frame.f_code.co_filename, frame.f_lineno] += 1
        return on_line

    def on_call(frame: FrameType, _event: str, _argument: object) -> Any:  # noqa: ANN401 - a trace function
        file = frame.f_code.co_filename
        return on_line if file.startswith(_PACKAGE) and file != memory.__file__ else None

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        action()
    finally:
        sys.settrace(before)
    return count
