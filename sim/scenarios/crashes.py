"""Turns an exception that ends a simulated run into a history record that says what the server was doing."""

import ast
import linecache
from traceback import FrameSummary, extract_tb
from typing import Final

from refjs.core.types.units import Nanos
from refjs.support.wording import truncate_for_quote
from sim.histories.records import Failed

_CALLERS_SHOWN: Final = 2


def record_from_exception(at: Nanos, error: Exception) -> Failed:
    """Describe an exception, the place where it was first raised, and the event that the server was handling.

    SimPy raises a copy of an exception, whose ``__cause__`` is the original. A simulated server adds the event to the
    original as a note.
    """
    origin: BaseException = error
    notes: list[str] = getattr(error, "__notes__", [])
    while origin.__cause__ is not None and origin.__cause__.__traceback__ is not None:
        origin = origin.__cause__
        notes = getattr(origin, "__notes__", notes)
    # The probes that measure an exploration's reach must not change the history.
    *callers, frame = (each for each in extract_tb(origin.__traceback__) if not each.filename.endswith("reach.py"))
    what = f"{type(error).__name__}: {error}"
    if isinstance(error, AssertionError) and (condition := _find_assert_condition(frame)):
        what = f"the assertion `{condition}` failed" + (f": {error}" if str(error) else "")
    functions = ", called by ".join(dict.fromkeys(each.name for each in (frame, *reversed(callers[-_CALLERS_SHOWN:]))))
    where = f"{frame.filename.rpartition('/')[2]}:{frame.lineno}, in {functions}"
    return Failed(at, "core", (f"{truncate_for_quote(what)} ({where})",), truncate_for_quote(notes[0]) if notes else "")


def _find_assert_condition(frame: FrameSummary) -> str:
    """Return the condition of the ``assert`` statement at a frame's line, or an empty string if there is none."""
    line = linecache.getline(frame.filename, frame.lineno or 0).strip()
    try:
        (statement,) = ast.parse(line).body
    except SyntaxError, ValueError:  # The statement spans several lines, or the source is not installed.
        return ""
    return ast.unparse(statement.test) if isinstance(statement, ast.Assert) else ""
