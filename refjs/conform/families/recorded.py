"""What the cases were answered when nats-server last agreed with all of them, as a digest each.

A case has no answers of its own, so a reference that goes wrong would take its judges along.  The digests tell.
``python -m tests.tools.recorded_answers`` writes them.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec

from refjs.conform.matching import Json
from refjs.conform.traces.compare import UNORDERED, Observations, without_times
from refjs.conform.traces.normalize import said
from refjs.conform.traces.trace import Trace

FILE: Final = Path(__file__).with_name("recorded.txt")
_OF_CLUSTERS: Final = frozenset({"cluster", "num_replicas"})
_CREATED: Final = "io.nats.jetstream.api.v1.stream_create_response"
_ELECTED: Final = ".LEADER_ELECTED."


def anywhere(lanes: Observations, *, restarts: bool = False) -> Observations:
    """Return what was heard without what only a cluster says; ``restarts`` is that of ``said``."""
    kept = {lane: [_alone(each) for each in heard if not _is_election(each)] for lane, heard in lanes.items()}
    return {
        lane: sorted(heard, key=without_times) if lane.startswith(UNORDERED) else heard
        for lane, heard in said(kept, restarts=restarts).items()
    }


def _is_election(described: Json) -> bool:
    return isinstance(described, dict) and _ELECTED in str(described.get("subject"))


def _alone(value: Json) -> Json:
    if isinstance(value, list):
        return [_alone(each) for each in value]
    if isinstance(value, dict):
        if value.get("type") == _CREATED:
            value = {name: _before_copying(each) for name, each in value.items()}
        return {name: _alone(each) for name, each in value.items() if name not in _OF_CLUSTERS}
    return value


def _before_copying(value: Json) -> Json:
    """Leave out that a cluster may have heard of an origin before it answers the creation of a copy."""
    if isinstance(value, list):
        return [_before_copying(each) for each in value]
    return value.get("name") if isinstance(value, dict) and "lag" in value else value


def key_of(trace: Trace) -> str:
    """Return what a trace is recorded by: a case that was changed is another one."""
    return blake2b(msgspec.json.encode(trace), digest_size=5).hexdigest()


def digest_of(lanes: Observations) -> str:
    """Return a digest of what ``anywhere`` has left, whenever it came."""
    return blake2b(without_times(dict(lanes)).encode(), digest_size=3).hexdigest()


@cache
def recorded() -> Mapping[str, str]:
    """Return the digest of each case's answers, by its key."""
    words = FILE.read_text(encoding="ascii").split()
    return dict(zip(words[::2], words[1::2], strict=True))
