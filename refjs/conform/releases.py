"""Releases of nats-server, as verdicts need them: by which one a server is judged, and which fail a vector, too.

What a release meant to do is its profile (``refjs.types.profile``).  What it got wrong stands in ``releases.json``:
``python -m tests.tools.releases`` runs every vector on every released server, and writes it.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache
from pathlib import Path
from typing import Final

from refjs.types.profile import DEFAULT, RELEASES

RECORD: Final = Path(__file__).with_name("releases.json")
_RELEASE: Final = re.compile(r"(\d+\.\d+)\.(\d{1,9})")


def named(text: str) -> str:
    """Return the release that ``text`` names; a line, such as ``2.12``, stands for its newest one.

    Raises ``ValueError`` with one sentence where there is none.
    """
    found = text if text in RELEASES else _newest_of(text)
    if found is None:
        lines = ", ".join(dict.fromkeys(_line_of(release) for release in RELEASES))
        raise ValueError(
            f"Unknown release {text}: use one from {RELEASES[0]} to {RELEASES[-1]}, or a release line ({lines})"
        )
    return found


def meant_by(version: str) -> str:
    """Return the release by whose intentions a server is judged that says it is ``version``.

    A release of nats-server is judged by its own, and one that is newer than all that are known of its line by the
    newest of these.  Whatever else a server calls itself, it is judged by the newest release of all.
    """
    if version in RELEASES:
        return version
    parts = _RELEASE.fullmatch(version)
    newest = None if parts is None else _newest_of(parts[1])
    if parts is None or newest is None or int(parts[2]) < int(newest.rpartition(".")[2]):
        return DEFAULT.release
    return newest


def known(vector: str) -> tuple[str, ...]:
    """Return which releases of nats-server fail the vector with this id, such as ``2.10.25 to 2.12.8``."""
    return _record().get(vector, ())


def defects_of(release: str) -> dict[str, str]:
    """Return the vectors that a release of nats-server is known to fail, as a baseline that excuses them."""
    location = RELEASES.index(release)
    ends = {vector: [each.split(" to ") for each in by] for vector, by in _record().items()}
    return {
        vector: f"a known bug in nats-server {release}"
        for vector, by in ends.items()
        if any(RELEASES.index(end[0]) <= location <= RELEASES.index(end[-1]) for end in by)
    }


@lru_cache(1)
def _record() -> dict[str, tuple[str, ...]]:
    failed = json.loads(RECORD.read_text(encoding="utf-8"))["failed"]
    return {vector: tuple(described["by"]) for vector, described in failed.items()}


def _line_of(release: str) -> str:
    return release.rpartition(".")[0]


def _newest_of(line: str) -> str | None:
    return next((release for release in reversed(RELEASES) if _line_of(release) == line), None)
