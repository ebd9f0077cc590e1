"""Selects the nats-server release to check a server against, and lists the vectors that each release fails.

``refjs.core.types.release_behaviour`` describes the intended behaviour of a nats-server release, and
``releases.json`` lists the release's known bugs. ``python -m tools.releases`` generates ``releases.json`` by
running every vector on every release.
"""

import json
import re
from functools import lru_cache
from pathlib import Path
from typing import Final

from refjs.core.types.release_behaviour import DEFAULT, RELEASES

RECORD: Final = Path(__file__).with_name("releases.json")
_RELEASE: Final = re.compile(r"(\d+\.\d+)\.(\d{1,9})")


def reference_release_for(version: str) -> str:
    """Return the release whose intended behaviour is expected of a server that reports ``version``.

    A known nats-server release is checked against its own intended behaviour. A patch release that is newer than all
    known releases of its minor version is checked against the newest known release of that minor version. A server with
    any other unknown version is checked against the newest known release.
    """
    if version in RELEASES:
        return version
    parts = _RELEASE.fullmatch(version)
    line = [each for each in RELEASES if parts is not None and each.startswith(f"{parts[1]}.")]
    if parts is None or not line or int(parts[2]) < int(line[-1].rpartition(".")[2]):
        return DEFAULT.release
    return line[-1]


def known(vector: str) -> tuple[str, ...]:
    """Return the ranges of nats-server releases that fail a vector, such as ``2.10.25 to 2.12.8``."""
    return _record().get(vector, ())


def last_failing_releases(vector: str, release: str) -> tuple[str, ...]:
    """Return the last release of each failing range from ``release`` on, or nothing if ``release`` passes the vector.

    Two vectors that fail because of one bug have the same result, because the same releases fixed them.
    """
    if release not in RELEASES:
        return ()
    position = RELEASES.index(release)
    ranges = [each.split(" to ") for each in known(vector)]
    left = [ends for ends in ranges if position <= RELEASES.index(ends[-1])]
    return tuple(ends[-1] for ends in left) if left and RELEASES.index(left[0][0]) <= position else ()


def known_failure_baseline(release: str) -> dict[str, str]:
    """Return a baseline of accepted failures that lists the vectors that a nats-server release is known to fail."""
    if release not in RELEASES:
        raise ValueError(f"Unknown release {release}")
    return {
        vector: f"a known bug in nats-server {release}"
        for vector in _record()
        if last_failing_releases(vector, release)
    }


@lru_cache(1)
def _record() -> dict[str, tuple[str, ...]]:
    failed = json.loads(RECORD.read_text(encoding="utf-8"))["failed"]
    return {vector: tuple(described["by"]) for vector, described in failed.items()}
