"""The full responses behind the digests in ``sim.traces.recorded_digests``.

A digest shows that a trace got a wrong response, but not which one. If a bug affects the reference server too, only
this archive can supply the expected response. The archive is read only after a digest has differed.
``python -m tools.recorded_answers`` keeps it current.
"""

import json
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final
from zipfile import ZipFile

from refjs.conform.traces.compare import Observations
from sim.traces.adaptation import NamedTrace
from sim.traces.recorded_digests import load_recorded_digests, response_digest, trace_digest_key

ARCHIVE: Final = Path(__file__).with_suffix(".zip")

_RANDOM_PER_FILE: Final = 200


def load_trace_responses(named: NamedTrace) -> Observations | None:
    """Return a trace's recorded responses, or None if the archive has none that match the recorded digest."""
    key = trace_digest_key(named.trace)
    line = _read_responses(archive_file_for_trace(named.name)).get(key)
    responses: Observations | None = None if line is None else json.loads(line)
    return (
        responses if responses is not None and response_digest(responses) == load_recorded_digests().get(key) else None
    )


def archive_file_for_trace(name: str) -> str:
    """Return the file that holds a trace's responses. Similar traces share a file, so that they compress well."""
    first, second, *rest = name.split("/")
    return f"random-{second}-{int(rest[0]) // _RANDOM_PER_FILE}" if first == "recorded" else f"{first}-{second}"


@lru_cache(maxsize=4)
def _read_responses(name: str) -> Mapping[str, str]:
    with ZipFile(ARCHIVE) as archive:
        lines = archive.read(name).decode().splitlines() if name in archive.namelist() else []
    return dict(line.split(" ", 1) for line in lines)
