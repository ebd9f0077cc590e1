"""Copies the trace files that ``play`` actions name into those actions, so that a saved plan is self-contained."""

from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from sim.plans.actions import Action, Play

SUFFIX: Final = ".json"
"""The suffix by which a trace's name is recognised as the path of a trace file."""


class BadTraceError(Exception):
    """A trace of a ``play`` action is unreadable or invalid. The message is one sentence without a full stop."""


def embed_traces(action: Action, folder: Path) -> Action:
    """Return ``action`` with the content of each trace file that it names. A relative path starts at ``folder``."""
    if not isinstance(action, Play):
        return action
    names = [name for name in action.scripts if name.endswith(SUFFIX) and name not in action.traces]
    return replace(action, traces=action.traces | {name: read_trace(folder / name) for name in names})


def read_trace(path: Path) -> dict[str, object]:
    """Return the trace in a file as plain data. Raise ``BadTraceError`` if the file is unreadable or invalid."""
    from refjs.conform.traces import trace  # noqa: PLC0415 - few plans need refjs.conform

    try:
        saved = trace.read(path)
    except trace.TraceError as error:
        raise BadTraceError(str(error).removesuffix(".")) from error
    except ValueError as error:  # The path contains a null character.
        raise BadTraceError(f"{str(path)!r} is not a valid path") from error
    if trace.needs_cluster(saved):
        raise BadTraceError(f"{path} operates a real cluster; remove those steps, and add faults to the plan instead")
    return msgspec.json.decode(trace.encode(saved), type=dict[str, object])
